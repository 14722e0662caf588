"""Gitea and Forgejo: https://docs.gitea.com/api"""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from urllib.parse import quote

from cluster.agents.forges.base import (
    LABEL_COLOR,
    conversation,
    is_same_second_or_later,
    newest_between,
    reviews,
)
from cluster.agents.forges.documents import Document
from cluster.agents.forges.forge_type import ForgeType
from cluster.agents.forges.github_style import GitHubStyleClient, author_of, comment_of, quoted_lines
from cluster.agents.forges.http import Dialect, Rejected
from cluster.agents.forges.interface import Forbidden, ForgeError, NotFound
from cluster.agents.forges.policy.branch_rules import BranchRules, RulesForbidden, Unread
from cluster.agents.forges.policy.items import (
    CheckState,
    Conversation,
    Event,
    EventKind,
    ForgeCheck,
    Issue,
    Pull,
    Repository,
    Review,
    ReviewComment,
    ReviewKind,
    Reviews,
)
from swoosh.state import ForgeKind, PullState

_WRITERS = ("write", "admin", "owner")
_PAGE, _FEW = 50, 10
"""Gitea has no ETags, and runs git for each request that it lists. So a poll first asks for a short page."""
_LATEST_FIRST = {"sort": "recentupdate"}
_VERDICTS = {
    "APPROVED": ReviewKind.APPROVED,
    "REQUEST_CHANGES": ReviewKind.CHANGES_REQUESTED,
    "COMMENT": ReviewKind.COMMENTED,
}
_ACTIONS_JOB = re.compile(r"/actions/runs/\d+/jobs/\d+$")
_ACTIONS_STATES = {"Has been cancelled": CheckState.STOPPED, "Has been skipped": CheckState.NEUTRAL}
_EDIT_TIME = re.compile(r'datetime="([^"]+)"')


class Gitea(GitHubStyleClient):
    """A repository at Gitea or Forgejo. See ``Forge``."""

    DRAFT_PREFIX, DRAFT_TITLE = "WIP: ", re.compile(r"^(?:(?:WIP:|\[WIP\])\s*)+", re.IGNORECASE)

    async def repository(self) -> Repository:
        found = await self._http.get("")
        user = await self._http.get(self._http.api_url("/user"))
        return self._repository(found, user.login, may_push=bool(found["permissions"]["push"]))

    async def _may_write(self, login: str) -> bool:
        """Only admins may ask for another person's permission, and the answer leaves out what most teams may do.

        Everybody sees to whom issues can be assigned. Those are the writers, and the members of teams that may read.
        """
        with suppress(Forbidden):
            found = await self._http.get(f"/collaborators/{quote(login, safe='')}/permission")
            if found["permission"].text in _WRITERS:
                return True
        if login not in (each.login for each in (await self._http.get("/assignees")).objects):
            return False
        try:
            teams = (await self._http.get("/teams")).objects
        except Rejected:  # the repository belongs to a person
            return True
        writing = [each for each in teams if each["units_map"]["repo.code"].text in _WRITERS]
        return len(writing) == len(teams) or await self._is_in_one_of(writing, login)

    async def _is_in_one_of(self, teams: list[Document], login: str) -> bool:
        """As far as the token can see. It sees the members of its user's own teams, and who owns the organization."""
        if login == (own := await self.repository()).user:
            return own.may_push
        name, organization = quote(login, safe=""), quote((await self._full_name()).partition("/")[0])
        for each in teams:
            if await self._http.find(self._http.api_url(f"/teams/{each['id'].number}/members/{name}")):
                return True
        found = await self._http.find(self._http.api_url(f"/users/{name}/orgs/{organization}/permissions"))
        return bool(found["is_owner"])

    async def branch_rules(self, branch: str) -> BranchRules:
        """Everybody sees the checks that a branch requires. Only admins see its other rules."""
        try:
            found = await self._http.get(f"/branches/{quote(branch)}")
        except NotFound:
            return BranchRules()
        except Forbidden:
            right = "the scope write:repository"
            return BranchRules(forbidden=RulesForbidden.of(Unread.ALL, self._http.name, branch, right))
        if not found["protected"]:
            return BranchRules()
        checks = found["status_check_contexts"].strings if found["enable_status_check"] else []
        rules = BranchRules(tuple(checks), are_patterns=True)
        name = found["effective_branch_protection_name"].text
        if name and (rule := await self._http.find(f"/branch_protections/{quote(name, safe='')}")):
            return replace(rules, requires_signatures=bool(rule["require_signed_commits"]))
        right = "admin access to the repository"
        return replace(rules, forbidden=RulesForbidden.of(Unread.SIGNATURES, self._http.name, branch, right))

    async def ensure_label(self, name: str, description: str) -> None:
        if await self._labels_called(name):
            return
        owner = quote(self._address.path.partition("/")[0])
        with suppress(Forbidden, NotFound):  # the owner is a person, or the token may not read the organization
            shared = await self._http.items(self._http.api_url(f"/orgs/{owner}/labels"))
            if any(each["name"].text.lower() == name.lower() for each in shared):
                return
        await self._http.write("POST", "/labels", name=name, description=description, color=f"#{LABEL_COLOR}")

    async def _labels_called(self, name: str) -> list[str]:
        names = (each["name"].text for each in await self._http.items("/labels"))
        return [each for each in names if each.lower() == name.lower()]

    # --- issues -------------------------------------------------------------------------------------------------------

    async def labelled_issues(self, label: str) -> list[Issue]:
        """Gitea allows several labels of one name, and would then list only issues that have all of them."""
        names = await self._labels_called(label)
        query = {"state": "open", "type": "issues"} | ({"labels": names[0]} if len(names) == 1 else {})
        return [each for each in self._issues(await self._http.items("/issues", query)) if label.lower() in each.labels]

    async def changed_issues(self, since_ms: int) -> list[Issue]:
        query = {"state": "all", "type": "issues", "since": self._since(since_ms)}
        return self._issues(await self._http.items("/issues", query))

    async def issue_conversation(self, number: int) -> Conversation:
        timeline = await self._timeline(number)
        comments = (comment_of(each) for each in timeline if each["type"].text == "comment")
        return conversation(filter(None, map(_event, timeline)), comments)

    async def _timeline(self, number: int) -> list[Document]:
        try:
            return [each for each in await self._http.items(f"/issues/{number}/timeline") if each["id"].number]
        except ForgeError:
            await self._http.get(f"/issues/{number}")  # raises NotFound; a deleted issue's timeline is an HTTP 500
            raise

    async def may_be_edited_since(self, issue: Issue, at_ms: int) -> bool:
        """The timeline has changes of the title, but not of the text. Those are in the history on the issue's page,
        which takes no token. So in a private repository, any later change of the issue may have been an edit."""
        renames = (each for each in await self._timeline(issue.number) if each["type"].text == "change_title")
        if any(is_same_second_or_later(each["created_at"].time_ms, at_ms) for each in renames):
            return True
        page = f"/{quote(await self._full_name())}/issues/{issue.number}"
        history = await self._http.public(f"{page}/content-history/list")
        if isinstance(history.value, dict) and "results" in history.value:
            edits = [_EDIT_TIME.findall(each["name"].text) or [""] for each in history["results"].objects]
            return any(is_same_second_or_later(Document(each[-1]).time_ms, at_ms) for each in edits)
        found = await self._http.get(f"/issues/{issue.number}")
        return found["content_version"].value != 0 and not 0 < found["updated_at"].time_ms <= at_ms

    # --- pull requests ------------------------------------------------------------------------------------------------

    async def pull(self, number: int) -> Pull:
        """Other than in lists, Gitea gives a request that has ended the present tip of its branch as its head."""
        pull = await super().pull(number)
        if pull.state is PullState.OPEN:
            return pull
        refs = (await self._http.find(f"/git/refs/pull/{number}/head")).objects
        return replace(pull, head=next((each["object"]["sha"].commit for each in refs), pull.head))

    async def changed_pulls(self, since_ms: int) -> list[Pull]:
        latest = await self._latest_pulls(_FEW)
        recent = self._recent(latest, since_ms)
        if latest and len(recent) == len(latest):
            return await self._pulls_since(since_ms, _LATEST_FIRST)
        return self._pulls(recent)

    async def _latest_pulls(self, most: int) -> list[Document]:
        return (await self._http.get("/pulls", state="all", **_LATEST_FIRST, limit=most)).objects

    async def find_pull(self, branch: str, base: str) -> Pull | None:
        """Gitea finds only the oldest request between two branches, and before version 1.22 none at all."""
        oldest = self._pulls([await self._http.find(f"/pulls/{quote(base, safe='')}/{quote(branch)}")])
        if not oldest:
            return newest_between(self._pulls(await self._latest_pulls(_PAGE)), branch, base)
        if oldest[0].state is PullState.OPEN:
            return oldest[0]
        async for page in self._http.pages("/pulls", {"state": "all"}):  # the newest first
            if found := newest_between(self._pulls(page), branch, base):
                return found
        return newest_between(oldest, branch, base)

    def _branch(self, side: Document) -> str:
        """Once a branch is deleted, ``ref`` no longer has its name."""
        return side["label"].text or side["ref"].text

    async def pull_conversation(self, number: int) -> Conversation:
        return await self.issue_conversation(number)

    async def reviews(self, number: int) -> Reviews:
        verdicts, comments = [], list[ReviewComment]()
        for each in await self._http.items(f"/pulls/{number}/reviews"):
            if (kind := _VERDICTS.get(each["state"].text)) is None:  # a draft, or a request for a review
                continue
            review = Review(
                id=f"review-{each['id'].number}",
                kind=kind,
                by=author_of(each),
                at_ms=each["submitted_at"].time_ms,
                text=each["body"].text,
                commit=each["commit_id"].commit,
                by_writer=bool(each["official"]),
            )
            if not each["dismissed"]:
                verdicts.append(review)
            if each["comments_count"].number:
                found = await self._http.get(f"/pulls/{number}/reviews/{each['id'].number}/comments")
                comments += _review_comments(found.objects, each)
        return reviews(verdicts, comments)

    async def checks(self, commit: str) -> list[ForgeCheck]:
        """Gitea Actions reports a job that was cancelled as failed, and one that was skipped as passed."""
        return [
            replace(each, state=_ACTIONS_STATES.get(each.summary, each.state))
            if _ACTIONS_JOB.search(each.url or "")
            else each
            for each in await self._statuses(commit)
        ]

    async def check_log(self, check: ForgeCheck) -> str | None:
        """A status of Gitea Actions links to its job's page. The job is the one of this commit that has that page."""
        if (page := _ACTIONS_JOB.search(check.url or "")) is None:
            return None
        commit = check.id.split("-")[1]
        with suppress(Forbidden, NotFound):  # only Gitea 1.25 and later list runs, and only for an owner
            for run in await self._http.items("/actions/runs", {"head_sha": commit}, member="workflow_runs"):
                for job in await self._http.items(f"/actions/runs/{run['id'].number}/jobs", member="jobs"):
                    if job["html_url"].text.endswith(page[0]):
                        return await self._job_log(job["id"].number)
        return None


def _event(item: Document) -> Event | None:
    label = None
    match item["type"].text:
        case "label" if label := item["label"]["name"].text.lower():
            kind = EventKind.LABELLED if item["body"].text == "1" else EventKind.UNLABELLED
        case "close":
            kind = EventKind.CLOSED
        case "reopen":
            kind = EventKind.REOPENED
        case _:
            return None
    return Event(f"event-{item['id'].number}", kind, item["user"].login, item["created_at"].time_ms, label)


def _review_comments(items: list[Document], review: Document) -> list[ReviewComment]:
    """The comments of one review. Those on one line are a thread, of which only the first is marked as resolved.

    A later reply is filed under the review that it answers, so it may have another author and no part in its verdict.
    """

    def place(item: Document) -> tuple[str, int, int]:
        return item["path"].text, item["position"].number, item["original_position"].number

    finished_ms = max(review["submitted_at"].time_ms, review["updated_at"].time_ms)  # the first may be its draft's

    def is_optional(item: Document) -> bool:
        is_own = author_of(item) == author_of(review) and item["created_at"].time_ms <= finished_ms
        return is_own and (review["state"].text == "APPROVED" or bool(review["dismissed"]))

    resolved = {place(each) for each in items if each["resolver"]}
    return [
        ReviewComment(
            id=f"comment-{each['id'].number}",
            by=author_of(each),
            at_ms=max(each["created_at"].time_ms, review["submitted_at"].time_ms),
            text=each["body"].text,
            file=each["path"].text,
            line=each["position"].number or each["original_position"].number,
            quote=quoted_lines(each["diff_hunk"].text),
            removed=bool(each["original_position"].number and not each["position"].number),
            is_resolved=place(each) in resolved,
            thread=repr((*place(each), quoted_lines(each["diff_hunk"].text))),
            edited_ms=each["updated_at"].time_ms,
            is_optional=is_optional(each),
        )
        for each in items
        if each["id"].number
    ]


class GiteaType(ForgeType):
    """Describes the addresses and tokens of Gitea. See ``ForgeType``."""

    kind, client = ForgeKind.GITEA, Gitea
    dialect = Dialect(
        name="Gitea",
        rights="write access and the scopes write:repository, write:issue, read:user and read:organization",
        authorization=lambda token: {"Authorization": f"token {token}"},
        page_size=("limit", _PAGE),
        links_pages=False,
    )
    api_path = "/api/v1"
    hosts = ("codeberg.org", "gitea.com")
    token_variables = ("GITEA_TOKEN", "FORGEJO_TOKEN")
    host_variables = ("GITEA_HOST", "FORGEJO_HOST")
    login_folders = ("tea",)

    def recognizes(self, headers: Mapping[str, str], body: Document) -> bool:
        return bool(body["version"]) or "Only signed in user" in body["message"].text
