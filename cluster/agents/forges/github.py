"""GitHub, with its Enterprise Server and Enterprise Cloud: https://docs.github.com/rest

Some things are only in its GraphQL API: when an issue's text was edited, which review threads are resolved, whether a
protected branch requires signatures, and turning a request into a draft and back.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress
from urllib.parse import quote

from cluster.agents.forges.base import (
    LABEL_COLOR,
    conversation,
    is_same_second_or_later,
    newest_between,
    number_in,
    reviews,
)
from cluster.agents.forges.documents import Document
from cluster.agents.forges.forge_type import ForgeType, Run
from cluster.agents.forges.github_checks import check_runs
from cluster.agents.forges.github_style import GitHubStyleClient, comment_of, quoted_lines
from cluster.agents.forges.http import Dialect, Rejected
from cluster.agents.forges.interface import Forbidden, ForgeError, NotFound
from cluster.agents.forges.policy.branch_rules import BranchRules, RulesForbidden, Unread
from cluster.agents.forges.policy.items import (
    Conversation,
    Event,
    EventKind,
    ForgeCheck,
    Issue,
    Pull,
    RangeStart,
    Repository,
    Review,
    ReviewComment,
    ReviewKind,
    Reviews,
)
from cluster.agents.policy.text import short_line
from swoosh.state import ForgeKind

API_VERSION = "2022-11-28"
_LATEST_FIRST = {"sort": "updated", "direction": "desc"}
_EVENTS = {
    "labeled": EventKind.LABELLED,
    "unlabeled": EventKind.UNLABELLED,
    "closed": EventKind.CLOSED,
    "reopened": EventKind.REOPENED,
    "added_to_merge_queue": EventKind.QUEUED,
    "removed_from_merge_queue": EventKind.DEQUEUED,
}
_VERDICTS = {
    "APPROVED": ReviewKind.APPROVED,
    "CHANGES_REQUESTED": ReviewKind.CHANGES_REQUESTED,
    "COMMENTED": ReviewKind.COMMENTED,
}
_EDITS = """
query($owner: String!, $name: String!, $number: Int!) {
  repository(owner: $owner, name: $name) {
    issue(number: $number) {
      lastEditedAt
      timelineItems(itemTypes: [RENAMED_TITLE_EVENT], last: 1) { nodes { ... on RenamedTitleEvent { createdAt } } }
    }
  }
}"""
_THREADS = """
query($owner: String!, $name: String!, $number: Int!) {
  repository(owner: $owner, name: $name) {
    pullRequest(number: $number) {
      reviewThreads(last: 100) { nodes { isResolved comments(first: 1) { nodes { fullDatabaseId } } } }
    }
  }
}"""
_PROTECTION = """
query($owner: String!, $name: String!, $ref: String!) {
  repository(owner: $owner, name: $name) { ref(qualifiedName: $ref) { refUpdateRule { requiresSignatures } } }
}"""
_TO_DRAFT = """
mutation($id: ID!) { done: convertPullRequestToDraft(input: {pullRequestId: $id}) { pullRequest { id } } }"""
_TO_READY = """
mutation($id: ID!) { done: markPullRequestReadyForReview(input: {pullRequestId: $id}) { pullRequest { id } } }"""
_NO_DRAFTS, _NO_RULESETS = "Draft pull requests are not supported", "Upgrade to GitHub"
"""What GitHub says about a private repository whose plan lacks the feature."""


class GitHub(GitHubStyleClient):
    """A repository at GitHub. See ``Forge``."""

    DRAFT_PREFIX, DRAFT_TITLE = "[Draft] ", re.compile(r"^\[Draft\] ")  # only where the repository has no drafts

    async def repository(self) -> Repository:
        reply = await self._http.request("GET", "")
        found, user = Document.parse(reply.body), await self._user()
        scopes = reply.headers.get("x-oauth-scopes")  # missing or empty, but for classic and OAuth tokens
        if scopes and not {"repo", "public_repo"} & set(re.findall(r"[\w:]+", scopes)):
            raise Forbidden(f"The token for {self._http.name} may only read. Give it the scope repo.")
        return self._repository(found, user, may_push=bool(found["permissions"]["push"]) or _is_app(user))

    async def _user(self) -> str:
        try:
            return (await self._http.get(self._http.api_url("/user"))).login
        except Forbidden:  # the token of an app's installation, such as that of a workflow
            return (await self._graphql("query { viewer { login } }"))["viewer"].login

    async def _may_write(self, login: str) -> bool:
        """An app is no collaborator. The one that has our token counts, or SWOOSH would not know its own comments."""
        if _is_app(login):
            return login == await self._user()
        found = await self._http.get(f"/collaborators/{quote(login, safe='')}/permission")
        return found["permission"].text in ("write", "admin")

    async def branch_rules(self, branch: str) -> BranchRules:
        """Rulesets and the older branch protection both apply."""
        checks, is_signed, unread = list[str](), False, None
        try:
            for rule in await self._rulesets(branch):
                checks += (each["context"].text for each in rule["parameters"]["required_status_checks"].objects)
                is_signed |= rule["type"].text == "required_signatures"
            protection = (await self._http.get(f"/branches/{quote(branch)}"))["protection"]
            if protection["required_status_checks"]["enforcement_level"].text != "off":
                checks += protection["required_status_checks"]["contexts"].strings
            if protection["enabled"] and not is_signed:
                rule = (await self._query(_PROTECTION, ref=f"refs/heads/{branch}"))["ref"]["refUpdateRule"]
                is_signed, unread = bool(rule["requiresSignatures"]), None if rule else Unread.SIGNATURES
        except NotFound:  # the branch does not exist yet
            pass
        except Forbidden:
            checks, unread = [], Unread.ALL
        right = "read access to Administration" if unread is Unread.SIGNATURES else "read access to Contents"
        forbidden = RulesForbidden.of(unread, self._http.name, branch, right) if unread else None
        return BranchRules(tuple(dict.fromkeys(checks)), is_signed, forbidden=forbidden)

    async def _rulesets(self, branch: str) -> list[Document]:
        try:
            return await self._http.items(f"/rules/branches/{quote(branch)}")
        except NotFound:  # an old Enterprise Server
            return []
        except Forbidden as error:
            if _NO_RULESETS not in str(error):
                raise
            return []

    async def ensure_label(self, name: str, description: str) -> None:
        path = f"/labels/{quote(name, safe='')}"
        if await self._http.find(path):
            return
        try:
            await self._http.write("POST", "/labels", name=name, description=description[:100], color=LABEL_COLOR)
        except Rejected:
            if not await self._http.find(path):  # or else another helper was quicker
                raise

    @property
    def _graphql_url(self) -> str:
        return self._http.api_url("").removesuffix("/v3") + "/graphql"

    async def _graphql(self, query: str, **variables: object) -> Document:
        """The data of a query. What the token may not see, or does not exist, is null."""
        reply = await self._http.request("POST", self._graphql_url, body={"query": query, "variables": variables})
        found = Document.parse(reply.body)
        if found["errors"] and not found["data"]:
            raise ForgeError(
                f"{self._http.name} has not answered a GraphQL query. If that continues, check its status."
            )
        return found["data"]

    async def _query(self, query: str, **variables: object) -> Document:
        """The data of a query about the repository."""
        owner, _, name = (await self._full_name()).partition("/")
        return (await self._graphql(query, owner=owner, name=name, **variables))["repository"]

    # --- issues -------------------------------------------------------------------------------------------------------

    async def labelled_issues(self, label: str) -> list[Issue]:
        return self._issues(await self._http.items("/issues", {"state": "open", "labels": label}))

    async def changed_issues(self, since_ms: int) -> list[Issue]:
        query = {"state": "all", "since": self._since(since_ms), **_LATEST_FIRST}
        return self._issues(await self._http.items("/issues", query))

    async def issue_conversation(self, number: int) -> Conversation:
        timeline = [each for each in await self._http.items(f"/issues/{number}/timeline") if each["id"].number]
        events = (
            Event(
                id=f"event-{each['id'].number}",
                kind=kind,
                by=each["actor"].login,
                at_ms=each["created_at"].time_ms,
                label=each["label"]["name"].text.lower() or None,
            )
            for each in timeline
            if (kind := _EVENTS.get(each["event"].text))
        )
        return conversation(events, (comment_of(each) for each in timeline if each["event"].text == "commented"))

    async def may_be_edited_since(self, issue: Issue, at_ms: int) -> bool:
        found = (await self._query(_EDITS, number=issue.number))["issue"]
        times = [each["createdAt"] for each in found["timelineItems"]["nodes"].objects]
        times += filter(None, [found["lastEditedAt"]])
        return not found or any(is_same_second_or_later(each.time_ms, at_ms) for each in times)

    # --- pull requests ------------------------------------------------------------------------------------------------

    async def changed_pulls(self, since_ms: int) -> list[Pull]:
        return await self._pulls_since(since_ms, _LATEST_FIRST)

    async def find_pull(self, branch: str, base: str) -> Pull | None:
        had_moved, owner = self._http.has_moved, (await self._full_name()).partition("/")[0]
        found = await self._http.items("/pulls", {"state": "all", "head": f"{owner}:{branch}", "base": base})
        if self._http.has_moved != had_moved:
            return await self.find_pull(branch, base)
        return newest_between(self._pulls(found), branch, base)

    async def _create_draft(self, branch: str, base: str, title: str, text: str) -> Pull:
        try:
            created = await self._http.write(
                "POST", "/pulls", head=branch, base=base, title=title, body=text, draft=True
            )
        except Rejected as error:
            if _NO_DRAFTS not in str(error):
                raise
            return await super()._create_draft(branch, base, title, text)
        return self._pull(self._whole(created, "number"))

    async def set_draft(self, number: int, *, is_draft: bool) -> None:
        item = self._whole(await self._http.get(f"/pulls/{number}"), "number")
        if self._is_draft(item) == is_draft:
            return
        if is_draft or item["draft"]:
            query, variables = _TO_DRAFT if is_draft else _TO_READY, {"id": item["node_id"].text}
            answer = await self._http.write("POST", self._graphql_url, query=query, variables=variables)
            said = short_line(" ".join(each["message"].text for each in answer["errors"].objects), 300)
            if not answer["data"]["done"] and _NO_DRAFTS not in said:
                what = "a draft" if is_draft else "ready for review"
                raise Forbidden(
                    f"{self._http.name} does not let the token make #{number} {what} ({said}). "
                    "Give the token write access to Contents and Pull requests."
                )
        await super().set_draft(number, is_draft=is_draft)

    async def pull_conversation(self, number: int) -> Conversation:
        return await self.issue_conversation(number)

    async def reviews(self, number: int) -> Reviews:
        found = await self._http.items(f"/pulls/{number}/reviews")
        verdicts = (
            Review(
                id=f"review-{each['id'].number}",
                kind=kind,
                by=each["user"].login,
                at_ms=each["submitted_at"].time_ms,
                text=each["body"].text,
                commit=each["commit_id"].commit,
            )
            for each in found
            if (kind := _VERDICTS.get(each["state"].text))
        )
        by_id = {each["id"].number: each for each in found}
        lines = [
            (each, review)
            for each in await self._http.items(f"/pulls/{number}/comments")
            if (review := by_id.get(each["pull_request_review_id"].number, Document()))["state"].text != "PENDING"
        ]
        resolved = await self._resolved_threads(number) if lines else set()
        return reviews(verdicts, (_review_comment(each, review, resolved) for each, review in lines))

    async def _resolved_threads(self, number: int) -> set[str]:
        """The id of the first comment of each."""
        with suppress(Forbidden, NotFound):
            threads = (await self._query(_THREADS, number=number))["pullRequest"]["reviewThreads"]["nodes"].objects
            firsts = (first for each in threads if each["isResolved"] for first in each["comments"]["nodes"].objects)
            return {str(first["fullDatabaseId"].value) for first in firsts}
        return set()

    async def checks(self, commit: str) -> list[ForgeCheck]:
        return await self._statuses(commit) + await check_runs(self._http, commit)

    async def check_log(self, check: ForgeCheck) -> str | None:
        if check.id.startswith("job-"):
            return await self._job_log(number_in(check.id))
        if check.id.startswith("check-"):
            return (await self._http.find(f"/check-runs/{number_in(check.id)}"))["output"]["text"].text or None
        return None


def _is_app(login: str) -> bool:
    return login.endswith("[bot]")


def _review_comment(item: Document, review: Document, resolved: set[str]) -> ReviewComment:
    """Once its lines have changed, a comment has only their original numbers. Its part of the diff has only those."""
    is_on_file, thread = item["subject_type"].text == "file", str(item["in_reply_to_id"].number or item["id"].number)
    which = "" if item["line"] else "original_"
    last, first = item[f"{which}line"].number, item[f"{which}start_line"].number
    is_removed, starts_removed = item["side"].text == "LEFT", item["start_side"].text == "LEFT"
    is_range = bool(first) and not is_on_file and (first, starts_removed) != (last, is_removed)
    count = max(last - first + 1, 1) if is_range and starts_removed == is_removed else 1
    return ReviewComment(
        id=f"line-{item['id'].number}",
        by=item["user"].login,
        at_ms=max(item["created_at"].time_ms, review["submitted_at"].time_ms),
        text=item["body"].text,
        file=item["path"].text,
        line=0 if is_on_file else last,
        quote="" if is_on_file else quoted_lines(item["diff_hunk"].text, count),
        removed=is_removed,
        is_resolved=thread in resolved,
        start=RangeStart(first, starts_removed) if is_range else None,
        thread=thread,
        edited_ms=item["updated_at"].time_ms,
        is_optional=review["state"].text in ("APPROVED", "DISMISSED"),
    )


class GitHubType(ForgeType):
    """Describes the addresses and tokens of GitHub. See ``ForgeType``."""

    kind, client = ForgeKind.GITHUB, GitHub
    dialect = Dialect(
        name="GitHub",
        rights=(
            "the scope repo or, if it is fine-grained, write access to Contents, Issues and Pull requests "
            "and read access to Actions and Commit statuses"
        ),
        authorization=lambda token: {"Authorization": f"Bearer {token}"},
        page_size=("per_page", 100),
        write_seconds=1.0,
        headers={"Accept": "application/vnd.github+json", "X-GitHub-Api-Version": API_VERSION},
    )
    api_path, probe_path = "/api/v3", "/meta"
    hosts, public_host = ("github.com", "*.ghe.com"), "github.com"
    host_aliases = dict.fromkeys(("www.github.com", "ssh.github.com"), "github.com")
    token_variables = ("GH_TOKEN", "GITHUB_TOKEN")
    other_tokens = ("GH_ENTERPRISE_TOKEN", "GITHUB_ENTERPRISE_TOKEN")
    host_variables = ("GH_HOST",)
    git_user = "x-access-token"
    program, program_variables = "gh", {"GH_NO_UPDATE_NOTIFIER": "1"}
    login_folders, login_variables = ("gh", "hub"), ("GH_CONFIG_DIR",)

    def hosted_api(self, host: str) -> str:
        return f"https://api.{host}"

    def host_of_api(self, api_host: str) -> str:
        is_cloud = api_host == "api.github.com" or api_host.endswith(".ghe.com")
        return api_host.removeprefix("api.") if is_cloud else api_host

    def recognizes(self, headers: Mapping[str, str], body: Document) -> bool:
        return "x-github-request-id" in headers or "x-github-enterprise-version" in headers

    def variables_for(self, host: str, named: str | None) -> tuple[tuple[str, ...], str | None]:
        """An Enterprise Server has variables of its own."""
        if host == self.public_host:
            return self.token_variables, host
        return self.token_variables if host.endswith(".ghe.com") else self.other_tokens, named

    async def login_token(self, host: str, run: Run) -> str | None:
        return await run("auth", "token", "--hostname", host) or None
