"""Implements the part of GitHub's API that Gitea has copied: issues, pull requests, comments and commit statuses."""

import math
from collections.abc import Iterable
from datetime import UTC, datetime

from cluster.agents.forges.base import ForgeClient, parse_item_number
from cluster.agents.forges.http import Query
from cluster.agents.forges.interface import ForgeItemNotFound
from cluster.agents.forges.policy.items import (
    ForgeCheck,
    ForgeCheckState,
    ForgeComment,
    ForgeIssue,
    ForgePull,
    ForgeRepository,
)
from cluster.agents.forges.policy.job_logs import extract_failed_steps
from cluster.agents.policy.lenient_json import GHOST_LOGIN, LenientJson
from swoosh.state import PullState

_CHECK_STATES_BY_STATUS = {
    "success": ForgeCheckState.PASSED,
    "pending": ForgeCheckState.PENDING,
    "failure": ForgeCheckState.FAILED,
    **dict.fromkeys(("warning", "skipped"), ForgeCheckState.NEUTRAL),
}
"""A status in any other state is stopped. That includes ``error``, which says that the check itself went wrong."""


class GitHubStyleClient(ForgeClient):
    """Is the base class of the clients for GitHub and Gitea."""

    async def issue(self, number: int) -> ForgeIssue:
        issues = self._parse_issues([self._require_field(await self._http.get(f"/issues/{number}"), "number")])
        if not issues:
            raise ForgeItemNotFound(f"#{number} at {self._http.name} is a pull request, not an issue.")
        return issues[0]

    async def comment_on_issue(self, number: int, text: str) -> None:
        await self._http.write("POST", f"/issues/{number}/comments", body=text)

    async def edit_issue_comment(self, number: int, comment: str, text: str) -> None:
        await self._http.write("PATCH", f"/issues/comments/{parse_item_number(comment)}", body=text)

    async def delete_issue_comment(self, number: int, comment: str) -> None:
        await self._http.write("DELETE", f"/issues/comments/{parse_item_number(comment)}")

    async def close_issue(self, number: int) -> None:
        await self._http.write("PATCH", f"/issues/{number}", state="closed")

    async def list_open_pulls(self) -> list[ForgePull]:
        return self._parse_pulls(await self._http.list_all_items("/pulls", {"state": "open"}))

    async def read_pull_request(self, number: int) -> ForgePull:
        return self._parse_pull(self._require_field(await self._http.get(f"/pulls/{number}"), "number"))

    async def edit_pull(self, number: int, title: str, text: str) -> None:
        await self._http.write("PATCH", f"/pulls/{number}", title=title, body=text)

    async def _set_pull_title(self, number: int, title: str) -> None:
        await self._http.write("PATCH", f"/pulls/{number}", title=title)

    async def request_review(self, number: int, login: str) -> None:
        await self._http.write("POST", f"/pulls/{number}/requested_reviewers", reviewers=[login])

    async def close_pull(self, number: int) -> None:
        await self._http.write("PATCH", f"/pulls/{number}", state="closed")

    async def comment_on_pull(self, number: int, text: str) -> None:
        await self.comment_on_issue(number, text)

    async def _read_repository_full_name(self) -> str:
        """Return the repository's current owner and name, such as ``team/atlas``."""
        return (await self._http.get(""))["full_name"].text if self._http.has_moved else self._address.path

    async def _create_pull(self, branch: str, base: str, title: str, text: str) -> ForgePull:
        created = await self._http.write("POST", "/pulls", head=branch, base=base, title=title, body=text)
        return self._parse_pull(self._require_field(created, "number"))

    async def _list_pulls_since(self, since_ms: int, latest_first: Query) -> list[ForgePull]:
        """Return the pull requests that were changed at ``since_ms`` or later.

        Neither GitHub nor Gitea can filter pull requests by time, so pages are read, newest first, until a page has an
        older pull request.
        """
        pulls: list[ForgePull] = []
        async for page in self._http.iterate_pages("/pulls", {"state": "all", **latest_first}):
            recent = self._filter_changed_since(page, since_ms)
            pulls += self._parse_pulls(recent)
            if len(recent) < len(page):
                break
        return pulls

    def _filter_changed_since(self, items: Iterable[LenientJson], since_ms: int) -> list[LenientJson]:
        """Return the items that may have been changed at ``since_ms`` or later, and the items that have no
        timestamp.
        """
        return [each for each in items if not 0 < each["updated_at"].as_epoch_ms < self._compute_earliest_ms(since_ms)]

    def _format_since_parameter(self, since_ms: int) -> str:
        """Format ``since_ms`` as the timestamp for the query parameter ``since``, in whole seconds."""
        seconds = math.ceil(self._compute_earliest_ms(since_ms) / 1000)
        return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%dT%H:%M:%SZ}"

    def _parse_repository(self, item: LenientJson, user: str, *, may_push: bool) -> ForgeRepository:
        return ForgeRepository(
            url=item["html_url"].text or self._address.url,
            default_branch=self._require_field(item, "default_branch")["default_branch"].text,
            user=user,
            may_push=may_push and not item["archived"],
            has_issues=bool(item["has_issues"]) and not item["external_tracker"],
            addresses=tuple(filter(None, (item[name].text for name in ("clone_url", "html_url", "ssh_url")))),
            former=self._former,
        )

    def _parse_issues(self, items: Iterable[LenientJson]) -> list[ForgeIssue]:
        """Parse a list of issues. The forge includes pull requests in such lists, and those are left out."""
        return [
            ForgeIssue(
                number=each["number"].number,
                url=each["html_url"].text,
                title=each["title"].text,
                text=each["body"].text,
                author=parse_author_login(each),
                labels=frozenset(label["name"].text.lower() for label in each["labels"].as_objects),
                is_open=each["state"].text != "closed",
                updated_ms=self._compute_updated_ms(each),
                created_ms=each["created_at"].as_epoch_ms,
            )
            for each in items
            if each["number"].number and not each["pull_request"]
        ]

    def _parse_pulls(self, items: Iterable[LenientJson]) -> list[ForgePull]:
        return [self._parse_pull(each) for each in items if each["number"].number]

    def _parse_pull(self, item: LenientJson) -> ForgePull:
        head = item["head"]
        base = item["base"]
        is_merged = bool(item["merged_at"] or item["merged"])
        unmerged = PullState.CLOSED if item["state"].text == "closed" else PullState.OPEN
        return ForgePull(
            number=item["number"].number,
            url=item["html_url"].text,
            state=PullState.MERGED if is_merged else unmerged,
            branch=self._parse_branch_name(head),
            base=self._parse_branch_name(base),
            head=head["sha"].as_commit_id,
            title=item["title"].text,
            text=item["body"].text,
            author=parse_author_login(item),
            updated_ms=self._compute_updated_ms(item),
            merged=item["merge_commit_sha"].as_commit_id
            if is_merged
            else None,  # before that, GitHub names a trial merge
            is_from_fork=head["repo"]["id"].number != base["repo"]["id"].number,
            is_draft=self._is_draft_pull(item),
        )

    def _parse_branch_name(self, side: LenientJson) -> str:
        """Return the name of a pull request's head or base branch."""
        return side["ref"].text

    async def _read_commit_statuses(self, commit: str) -> list[ForgeCheck]:
        """Read the latest commit status of each CI context for ``commit``.

        Gitea numbers statuses separately for each commit, so the ids of the resulting checks include the commit.
        """
        return [
            ForgeCheck(
                id=f"status-{commit}-{each['id'].number}",
                name=each["context"].text or "status",
                state=_CHECK_STATES_BY_STATUS.get(each["state"].text or each["status"].text, ForgeCheckState.STOPPED),
                at_ms=each["created_at"].as_epoch_ms,
                summary=each["description"].text,
                url=self._make_absolute_url(each["target_url"].text),
            )
            for each in await self._http.list_all_items(f"/commits/{commit}/status", member="statuses")
        ]

    def _make_absolute_url(self, url: str) -> str | None:
        """Return a link as an absolute URL, or None if it is empty. Gitea's links to its own pages have no host."""
        return f"{self._address.origin}{url}" if url.startswith("/") else url or None

    async def _read_job_log(self, job: int) -> str | None:
        """Download the log of a job of GitHub Actions or Gitea Actions, and return its failed steps."""
        return extract_failed_steps(await self._http.download_log(f"/actions/jobs/{job}/logs") or "") or None


def parse_author_login(item: LenientJson) -> str:
    """Return the login of an item's author.

    Return ``GHOST_LOGIN`` for an imported item, because Gitea credits it to the importer.
    """
    return GHOST_LOGIN if item["original_author"] else item["user"].user_login


def parse_comment(item: LenientJson) -> ForgeComment:
    """Parse a comment in the timeline of an issue or a pull request."""
    return ForgeComment(
        f"comment-{item['id'].number}",
        parse_author_login(item),
        item["created_at"].as_epoch_ms,
        item["body"].text,
        edited_ms=item["updated_at"].as_epoch_ms,
    )


def extract_quoted_lines(diff_hunk: str, count: int = 1) -> str:
    """Return the ``count`` lines of code that a review comment is about. They are the last lines of its diff hunk.

    Count only lines on the same side of the diff as the very last line.
    """
    rows = [each for each in diff_hunk.rstrip("\n").split("\n")[1:] if not each.startswith("\\")]
    other_side = "+" if rows and rows[-1].startswith("-") else "-"
    return "\n".join([each[1:] for each in rows if not each.startswith(other_side)][-count:])
