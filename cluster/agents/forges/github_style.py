"""The part of GitHub's API that Gitea has copied: issues, pull requests, comments and commit statuses."""

from __future__ import annotations

import math
from collections.abc import Iterable
from datetime import UTC, datetime

from cluster.agents.forges.base import ForgeClient, number_in
from cluster.agents.forges.documents import GHOST, Document
from cluster.agents.forges.http import Query
from cluster.agents.forges.interface import NotFound
from cluster.agents.forges.policy.items import CheckState, Comment, ForgeCheck, Issue, Pull, Repository
from cluster.agents.forges.policy.job_logs import failed_steps
from swoosh.state import PullState

_STATUSES = {
    "success": CheckState.PASSED,
    "pending": CheckState.PENDING,
    "failure": CheckState.FAILED,
    "error": CheckState.FAILED,
}


class GitHubStyleClient(ForgeClient):
    """The base of the clients for GitHub and Gitea."""

    async def issue(self, number: int) -> Issue:
        found = self._issues([self._whole(await self._http.get(f"/issues/{number}"), "number")])
        if not found:
            raise NotFound(f"#{number} at {self._http.name} is a pull request, not an issue.")
        return found[0]

    async def comment_on_issue(self, number: int, text: str) -> None:
        await self._http.write("POST", f"/issues/{number}/comments", body=text)

    async def edit_issue_comment(self, number: int, comment: str, text: str) -> None:
        await self._http.write("PATCH", f"/issues/comments/{number_in(comment)}", body=text)

    async def close_issue(self, number: int) -> None:
        await self._http.write("PATCH", f"/issues/{number}", state="closed")

    async def open_pulls(self) -> list[Pull]:
        return self._pulls(await self._http.items("/pulls", {"state": "open"}))

    async def pull(self, number: int) -> Pull:
        return self._pull(self._whole(await self._http.get(f"/pulls/{number}"), "number"))

    async def edit_pull(self, number: int, title: str, text: str) -> None:
        await self._http.write("PATCH", f"/pulls/{number}", title=title, body=text)

    async def _set_title(self, number: int, title: str) -> None:
        await self._http.write("PATCH", f"/pulls/{number}", title=title)

    async def close_pull(self, number: int) -> None:
        await self._http.write("PATCH", f"/pulls/{number}", state="closed")

    async def comment_on_pull(self, number: int, text: str) -> None:
        await self.comment_on_issue(number, text)

    async def _full_name(self) -> str:
        """The repository's owner and name, as they are now."""
        return (await self._http.get(""))["full_name"].text if self._http.has_moved else self._address.path

    async def _create_pull(self, branch: str, base: str, title: str, text: str) -> Pull:
        created = await self._http.write("POST", "/pulls", head=branch, base=base, title=title, body=text)
        return self._pull(self._whole(created, "number"))

    async def _pulls_since(self, since_ms: int, latest_first: Query) -> list[Pull]:
        """Neither forge can filter requests by time, so pages are read until one has an older request."""
        found: list[Pull] = []
        async for page in self._http.pages("/pulls", {"state": "all", **latest_first}):
            recent = self._recent(page, since_ms)
            found += self._pulls(recent)
            if len(recent) < len(page):
                break
        return found

    def _recent(self, items: Iterable[Document], since_ms: int) -> list[Document]:
        """Those that may have been changed at this time or later, and those that have no time."""
        return [each for each in items if not 0 < each["updated_at"].time_ms < self._earliest_ms(since_ms)]

    def _since(self, since_ms: int) -> str:
        """The parameter ``since``, in whole seconds."""
        return f"{datetime.fromtimestamp(math.ceil(self._earliest_ms(since_ms) / 1000), UTC):%Y-%m-%dT%H:%M:%SZ}"

    def _repository(self, item: Document, user: str, *, may_push: bool) -> Repository:
        return Repository(
            url=item["html_url"].text or self._address.url,
            default_branch=self._whole(item, "default_branch")["default_branch"].text,
            user=user,
            may_push=may_push and not item["archived"],
            has_issues=bool(item["has_issues"]) and not item["external_tracker"],
            addresses=tuple(filter(None, (item[name].text for name in ("clone_url", "html_url", "ssh_url")))),
        )

    def _issues(self, items: Iterable[Document]) -> list[Issue]:
        """Lists of issues also have pull requests, which are left out."""
        return [
            Issue(
                number=each["number"].number,
                url=each["html_url"].text,
                title=each["title"].text,
                text=each["body"].text,
                author=author_of(each),
                labels=frozenset(label["name"].text.lower() for label in each["labels"].objects),
                is_open=each["state"].text != "closed",
                updated_ms=self._updated_ms(each),
            )
            for each in items
            if each["number"].number and not each["pull_request"]
        ]

    def _pulls(self, items: Iterable[Document]) -> list[Pull]:
        return [self._pull(each) for each in items if each["number"].number]

    def _pull(self, item: Document) -> Pull:
        head, base = item["head"], item["base"]
        is_merged = bool(item["merged_at"] or item["merged"])
        unmerged = PullState.CLOSED if item["state"].text == "closed" else PullState.OPEN
        return Pull(
            number=item["number"].number,
            url=item["html_url"].text,
            state=PullState.MERGED if is_merged else unmerged,
            branch=self._branch(head),
            base=self._branch(base),
            head=head["sha"].commit,
            title=item["title"].text,
            text=item["body"].text,
            author=author_of(item),
            updated_ms=self._updated_ms(item),
            merged=item["merge_commit_sha"].commit if is_merged else None,  # before that, GitHub names a trial merge
            is_from_fork=head["repo"]["id"].number != base["repo"]["id"].number,
            is_draft=self._is_draft(item),
        )

    def _branch(self, side: Document) -> str:
        """The name of a request's head or base branch."""
        return side["ref"].text

    async def _statuses(self, commit: str) -> list[ForgeCheck]:
        """The latest status of each context. Gitea numbers statuses for each commit, so ids name the commit."""
        return [
            ForgeCheck(
                id=f"status-{commit}-{each['id'].number}",
                name=each["context"].text or "status",
                state=_STATUSES.get(each["state"].text or each["status"].text, CheckState.NEUTRAL),
                at_ms=each["created_at"].time_ms,
                summary=each["description"].text,
                url=self._link(each["target_url"].text),
            )
            for each in await self._http.items(f"/commits/{commit}/status", member="statuses")
        ]

    def _link(self, url: str) -> str | None:
        """Gitea's links to its own pages have no host."""
        return f"{self._address.origin}{url}" if url.startswith("/") else url or None

    async def _job_log(self, job: int) -> str | None:
        """The steps of a job of Actions that have failed."""
        return failed_steps(await self._http.log(f"/actions/jobs/{job}/logs") or "") or None


def author_of(item: Document) -> str:
    """Who has written an item. Gitea gives what it has imported to the person who imported it."""
    return GHOST if item["original_author"] else item["user"].login


def comment_of(item: Document) -> Comment:
    """A comment in a timeline."""
    return Comment(f"comment-{item['id'].number}", author_of(item), item["created_at"].time_ms, item["body"].text)


def quoted_lines(diff_hunk: str, count: int = 1) -> str:
    """The code that a review comment is about, which ends the comment's part of the diff.

    Only lines on the side of the last one are counted.
    """
    rows = [each for each in diff_hunk.rstrip("\n").split("\n")[1:] if not each.startswith("\\")]
    other_side = "+" if rows and rows[-1].startswith("-") else "-"
    return "\n".join([each[1:] for each in rows if not each.startswith(other_side)][-count:])
