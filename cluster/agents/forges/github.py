"""Implements the client for GitHub, including Enterprise Server and Enterprise Cloud: https://docs.github.com/rest

It uses GitHub's GraphQL API for what the REST API lacks: when an issue's text was edited, which review threads are
resolved, whether a protected branch requires signatures, and turning a pull request into a draft and back.
"""

import re
from collections.abc import Mapping
from contextlib import suppress
from functools import cached_property
from urllib.parse import quote

from cluster.agents.forges.attachments import GitHubStorage
from cluster.agents.forges.base import (
    LABEL_COLOR,
    build_sorted_conversation,
    build_sorted_reviews,
    find_open_or_newest_pull,
    is_same_second_or_later,
    parse_item_number,
)
from cluster.agents.forges.forge_type import ForgeType, RunForgeProgram
from cluster.agents.forges.github_checks import GitHubCheckReader
from cluster.agents.forges.github_style import GitHubStyleClient, extract_quoted_lines, parse_comment
from cluster.agents.forges.http import ForgeHttpConventions, RequestRejected
from cluster.agents.forges.interface import ForgeError, ForgeItemNotFound, TokenLacksPermission
from cluster.agents.forges.policy.branch_rules import BranchRules, BranchRulesAccessDenied, UnreadableRules
from cluster.agents.forges.policy.items import (
    CommentRangeStart,
    ForgeCheck,
    ForgeComment,
    ForgeConversation,
    ForgeEvent,
    ForgeEventKind,
    ForgeIssue,
    ForgePull,
    ForgeRepository,
    ForgeReview,
    ForgeReviews,
    ReviewComment,
    ReviewKind,
)
from cluster.agents.policy.lenient_json import GHOST_LOGIN, LenientJson
from cluster.common.text import to_short_line
from swoosh import limits
from swoosh.state import ForgeKind

API_VERSION = "2022-11-28"
_LATEST_FIRST = {"sort": "updated", "direction": "desc"}
_EVENT_KINDS_BY_NAME = {
    "labeled": ForgeEventKind.LABELLED,
    "unlabeled": ForgeEventKind.UNLABELLED,
    "closed": ForgeEventKind.CLOSED,
    "reopened": ForgeEventKind.REOPENED,
    "added_to_merge_queue": ForgeEventKind.QUEUED,
    "removed_from_merge_queue": ForgeEventKind.DEQUEUED,
}
_REVIEW_KINDS_BY_STATE = {
    "APPROVED": ReviewKind.APPROVED,
    "CHANGES_REQUESTED": ReviewKind.CHANGES_REQUESTED,
    "COMMENTED": ReviewKind.COMMENTED,
}
_ISSUE_EDITS_QUERY = """
query($owner: String!, $name: String!, $number: Int!) {
  repository(owner: $owner, name: $name) {
    issue(number: $number) {
      lastEditedAt
      userContentEdits(last: 100) {
        pageInfo { hasPreviousPage }
        nodes { createdAt: editedAt actor: editor { __typename login } }
      }
      timelineItems(itemTypes: [RENAMED_TITLE_EVENT], last: 100) {
        pageInfo { hasPreviousPage }
        nodes { ... on RenamedTitleEvent { createdAt actor { __typename login } } }
      }
    }
  }
}"""
_REVIEW_THREADS_QUERY = """
query($owner: String!, $name: String!, $number: Int!) {
  repository(owner: $owner, name: $name) {
    pullRequest(number: $number) {
      reviewThreads(last: 100) { nodes { isResolved comments(first: 1) { nodes { fullDatabaseId } } } }
      reviews(last: 100) { nodes { fullDatabaseId lastEditedAt } }
    }
  }
}"""
_RULES_WITH_UNNAMED_CHECKS = ("workflows", "required_deployments", "code_scanning", "code_quality")
"""These types of rules require checks without naming them, so every check counts. GitHub itself enforces any other."""
_BRANCH_PROTECTION_QUERY = """
query($owner: String!, $name: String!, $ref: String!) {
  repository(owner: $owner, name: $name) { ref(qualifiedName: $ref) { refUpdateRule { requiresSignatures } } }
}"""
_CONVERT_TO_DRAFT_MUTATION = """
mutation($id: ID!) { done: convertPullRequestToDraft(input: {pullRequestId: $id}) { pullRequest { id } } }"""
_MARK_READY_MUTATION = """
mutation($id: ID!) { done: markPullRequestReadyForReview(input: {pullRequestId: $id}) { pullRequest { id } } }"""
_NO_DRAFTS, _NO_RULESETS = "Draft pull requests are not supported", "Upgrade to GitHub"
"""The errors that GitHub returns for a private repository whose plan lacks drafts or rulesets."""


class GitHubClient(GitHubStyleClient):
    """Implements the API client for one repository at GitHub. ``Forge`` describes the methods."""

    DRAFT_PREFIX, DRAFT_TITLE = "[Draft] ", re.compile(r"^\[Draft\] ")  # only where the repository has no drafts

    @cached_property
    def _checks(self) -> GitHubCheckReader:
        return GitHubCheckReader(self._http)

    @property
    def attachments(self) -> GitHubStorage:
        return GitHubStorage(self._address, self._http)

    async def read_repository(self) -> ForgeRepository:
        reply = await self._http.request("GET", "")
        item = LenientJson.from_json_bytes(reply.body)
        user = await self._read_own_login()
        scopes = reply.headers.get("x-oauth-scopes")  # only classic and OAuth tokens have scopes
        if scopes and not {"repo", "public_repo"} & set(re.findall(r"[\w:]+", scopes)):
            raise TokenLacksPermission(f"The token for {self._http.name} may only read. Give it the scope repo.")
        return self._parse_repository(item, user, may_push=bool(item["permissions"]["push"]) or _is_app_login(user))

    async def _read_own_login(self) -> str:
        try:
            return (await self._http.get(self._http.build_api_url("/user"))).user_login
        except TokenLacksPermission:  # the token of an app's installation, such as that of a workflow
            return (await self._run_graphql("query { viewer { login } }"))["viewer"].user_login

    async def _read_write_access(self, login: str) -> bool:
        """Return whether the person or GitHub App ``login`` may write to the repository.

        An app is never listed as a collaborator. The app that owns the token counts as a writer, because SWOOSH would
        otherwise not recognize its own comments.
        """
        if _is_app_login(login):
            return login == await self._read_own_login()
        response = await self._http.get(f"/collaborators/{quote(login, safe='')}/permission")
        return response["permission"].text in ("write", "admin")

    async def read_branch_rules(self, branch: str) -> BranchRules:
        """Read a branch's rules, both from rulesets and from the older branch protection."""
        checks = list[str]()
        is_signed = False
        unread = None
        has_other_rules = False
        try:
            for rule in await self._read_rulesets(branch):
                checks += (each["context"].text for each in rule["parameters"]["required_status_checks"].as_objects)
                is_signed |= rule["type"].text == "required_signatures"
                has_other_rules |= rule["type"].text in _RULES_WITH_UNNAMED_CHECKS
            protection = (await self._http.get(f"/branches/{quote(branch)}"))["protection"]
            if protection["required_status_checks"]["enforcement_level"].text != "off":
                checks += protection["required_status_checks"]["contexts"].as_strings
            if protection["enabled"] and not is_signed:
                rule = (await self._run_repository_graphql_query(_BRANCH_PROTECTION_QUERY, ref=f"refs/heads/{branch}"))[
                    "ref"
                ]["refUpdateRule"]
                is_signed = bool(rule["requiresSignatures"])
                unread = None if rule else UnreadableRules.SIGNATURES
        except ForgeItemNotFound:  # the branch does not exist yet
            pass
        except TokenLacksPermission:
            checks = []
            unread = UnreadableRules.ALL
        right = "read access to Administration" if unread is UnreadableRules.SIGNATURES else "read access to Contents"
        forbidden = (
            BranchRulesAccessDenied.from_missing_permission(unread, self._http.name, branch, right) if unread else None
        )
        names = tuple(dict.fromkeys(checks))
        return BranchRules(names, is_signed, forbidden=forbidden, may_require_other_checks=has_other_rules)

    async def _read_rulesets(self, branch: str) -> list[LenientJson]:
        try:
            return await self._http.list_all_items(f"/rules/branches/{quote(branch)}")
        except ForgeItemNotFound:  # an old Enterprise Server
            return []
        except TokenLacksPermission as error:
            if _NO_RULESETS not in str(error):
                raise
            return []

    async def ensure_label(self, name: str, description: str) -> None:
        path = f"/labels/{quote(name, safe='')}"
        if await self._http.get_json_if_exists(path):
            return
        try:
            await self._http.write("POST", "/labels", name=name, description=description[:100], color=LABEL_COLOR)
        except RequestRejected:
            if not await self._http.get_json_if_exists(path):  # otherwise another helper has just created it
                raise

    @property
    def _graphql_url(self) -> str:
        return self._http.build_api_url("").removesuffix("/v3") + "/graphql"

    async def _run_graphql(self, query: str, **variables: object) -> LenientJson:
        """Run a GraphQL query, and return its data. An item that is missing or hidden from the token is null."""
        reply = await self._http.request("POST", self._graphql_url, body={"query": query, "variables": variables})
        body = LenientJson.from_json_bytes(reply.body)
        if body["errors"] and not body["data"]:
            raise ForgeError(
                f"{self._http.name} has not answered a GraphQL query. If that continues, check its status."
            )
        return body["data"]

    async def _run_repository_graphql_query(self, query: str, **variables: object) -> LenientJson:
        """Run a GraphQL query about this repository, and return the repository's data."""
        owner, _, name = (await self._read_repository_full_name()).partition("/")
        return (await self._run_graphql(query, owner=owner, name=name, **variables))["repository"]

    # --- issues -------------------------------------------------------------------------------------------------------

    async def list_labelled_issues(self, label: str) -> list[ForgeIssue]:
        return self._parse_issues(await self._http.list_all_items("/issues", {"state": "open", "labels": label}))

    async def list_changed_issues(self, since_ms: int) -> list[ForgeIssue]:
        query = {"state": "all", "since": self._format_since_parameter(since_ms), **_LATEST_FIRST}
        return self._parse_issues(await self._http.list_all_items("/issues", query))

    async def read_issue_conversation(self, number: int) -> ForgeConversation:
        timeline = [each for each in await self._http.list_all_items(f"/issues/{number}/timeline") if each["id"].number]
        events = (
            ForgeEvent(
                id=f"event-{each['id'].number}",
                kind=kind,
                by=each["actor"].user_login,
                at_ms=each["created_at"].as_epoch_ms,
                label=each["label"]["name"].text.lower() or None,
            )
            for each in timeline
            if (kind := _EVENT_KINDS_BY_NAME.get(each["event"].text))
        )
        return build_sorted_conversation(
            events, (parse_comment(each) for each in timeline if each["event"].text == "commented")
        )

    async def list_issue_editors(self, issue: ForgeIssue) -> frozenset[str]:
        """Return the editors. ``GHOST_LOGIN`` stands for those whom GitHub's response leaves out."""
        item = (await self._run_repository_graphql_query(_ISSUE_EDITS_QUERY, number=issue.number))["issue"]
        histories = item["userContentEdits"], item["timelineItems"]
        editors = {_parse_editor(each) for history in histories for each in history["nodes"].as_objects}
        if not item or any(each["pageInfo"]["hasPreviousPage"] for each in histories):
            editors.add(GHOST_LOGIN)
        return frozenset(editors)

    async def list_editors_since(self, issue: ForgeIssue, at_ms: int) -> frozenset[str]:
        item = (await self._run_repository_graphql_query(_ISSUE_EDITS_QUERY, number=issue.number))["issue"]
        editors = set() if item else {GHOST_LOGIN}
        for name in "userContentEdits", "timelineItems":
            edits = item[name]["nodes"].as_objects
            later = [each for each in edits if is_same_second_or_later(each["createdAt"].as_epoch_ms, at_ms)]
            editors |= set(map(_parse_editor, later))
            is_cut = item[name]["pageInfo"]["hasPreviousPage"]
            last_edit = item["lastEditedAt"] if name == "userContentEdits" else LenientJson()
            is_unlisted = last_edit and not later and is_same_second_or_later(last_edit.as_epoch_ms, at_ms)
            if is_unlisted or (is_cut and len(later) == len(edits)):
                editors.add(GHOST_LOGIN)
        return frozenset(editors)

    # --- pull requests ------------------------------------------------------------------------------------------------

    async def list_changed_pulls(self, since_ms: int) -> list[ForgePull]:
        return await self._list_pulls_since(since_ms, _LATEST_FIRST)

    async def find_pull_request(self, branch: str, base: str) -> ForgePull | None:
        had_moved = self._http.has_moved
        owner = (await self._read_repository_full_name()).partition("/")[0]
        items = await self._http.list_all_items("/pulls", {"state": "all", "head": f"{owner}:{branch}", "base": base})
        if self._http.has_moved != had_moved:
            return await self.find_pull_request(branch, base)
        return find_open_or_newest_pull(self._parse_pulls(items), branch, base)

    async def _create_draft_pull(self, branch: str, base: str, title: str, text: str) -> ForgePull:
        try:
            created = await self._http.write(
                "POST", "/pulls", head=branch, base=base, title=title, body=text, draft=True
            )
        except RequestRejected as error:
            if _NO_DRAFTS not in str(error):
                raise
            return await super()._create_draft_pull(branch, base, title, text)
        return self._parse_pull(self._require_field(created, "number"))

    async def set_pull_draft_state(self, number: int, *, is_draft: bool) -> None:
        item = self._require_field(await self._http.get(f"/pulls/{number}"), "number")
        if self._is_draft_pull(item) == is_draft:
            return
        if is_draft or item["draft"]:
            query = _CONVERT_TO_DRAFT_MUTATION if is_draft else _MARK_READY_MUTATION
            variables = {"id": item["node_id"].text}
            response = await self._http.write("POST", self._graphql_url, query=query, variables=variables)
            message = to_short_line(" ".join(each["message"].text for each in response["errors"].as_objects), 300)
            if not response["data"]["done"] and _NO_DRAFTS not in message:
                what = "a draft" if is_draft else "ready for review"
                raise TokenLacksPermission(
                    f"{self._http.name} does not let the token make #{number} {what} ({message}). "
                    "Give the token write access to Contents and Pull requests."
                )
        await super().set_pull_draft_state(number, is_draft=is_draft)

    async def _reply_in_thread(
        self, number: int, comment: ForgeComment | ReviewComment, text: str, standalone_text: str
    ) -> None:
        """Reply to the first comment of the thread, since GitHub refuses a reply to a reply."""
        await self._http.write("POST", f"/pulls/{number}/comments/{comment.thread}/replies", body=text)

    async def read_pull_conversation(self, number: int) -> ForgeConversation:
        return await self.read_issue_conversation(number)

    async def read_pull_reviews(self, number: int) -> ForgeReviews:
        items = await self._http.list_all_items(f"/pulls/{number}/reviews")
        by_id = {each["id"].number: each for each in items}
        lines = [
            (each, review)
            for each in await self._http.list_all_items(f"/pulls/{number}/comments")
            if (review := by_id.get(each["pull_request_review_id"].number, LenientJson()))["state"].text != "PENDING"
        ]
        has_texts = lines or any(each["body"].text for each in items)
        details = await self._read_review_details(number) if has_texts else LenientJson()
        edits = {
            str(each["fullDatabaseId"].value): each["lastEditedAt"].as_epoch_ms if each["lastEditedAt"] else 0
            for each in details["reviews"]["nodes"].as_objects
        }
        verdicts = (
            ForgeReview(
                id=f"review-{each['id'].number}",
                kind=kind,
                by=each["user"].user_login,
                at_ms=each["submitted_at"].as_epoch_ms,
                text=each["body"].text,
                commit=each["commit_id"].as_commit_id,
                edited_ms=edits.get(str(each["id"].number), limits.HLC_MS_MAX if each["body"].text else 0),
            )
            for each in items
            if (kind := _REVIEW_KINDS_BY_STATE.get(each["state"].text))
        )
        threads = (each for each in details["reviewThreads"]["nodes"].as_objects if each["isResolved"])
        resolved = {
            str(first["fullDatabaseId"].value) for each in threads for first in each["comments"]["nodes"].as_objects
        }
        return build_sorted_reviews(verdicts, (_parse_review_comment(each, review, resolved) for each, review in lines))

    async def _read_review_details(self, number: int) -> LenientJson:
        """Read which threads of a pull request are resolved, and when its reviews were edited."""
        with suppress(TokenLacksPermission, ForgeItemNotFound):
            return (await self._run_repository_graphql_query(_REVIEW_THREADS_QUERY, number=number))["pullRequest"]
        return LenientJson()

    async def read_commit_checks(self, commit: str) -> list[ForgeCheck]:
        return await self._read_commit_statuses(commit) + await self._checks.read_check_runs(commit)

    async def read_check_log(self, check: ForgeCheck) -> str | None:
        if check.id.startswith("job-"):
            return await self._read_job_log(parse_item_number(check.id))
        if check.id.startswith("check-"):
            return (await self._http.get_json_if_exists(f"/check-runs/{parse_item_number(check.id)}"))["output"][
                "text"
            ].text or None
        return None


def _parse_editor(edit: LenientJson) -> str:
    actor = edit["actor"]
    return f"{actor.user_login}[bot]" if actor["__typename"].text == "Bot" else actor.user_login


def _is_app_login(login: str) -> bool:
    return login.endswith("[bot]")


def _parse_review_comment(item: LenientJson, review: LenientJson, resolved: set[str]) -> ReviewComment:
    """Parse a GitHub review comment on lines of a pull request.

    Once the commented lines have changed, GitHub gives only their original line numbers. The comment's diff hunk always
    has the original lines.
    """
    is_on_file = item["subject_type"].text == "file"
    thread = str(item["in_reply_to_id"].number or item["id"].number)
    which = "" if item["line"] else "original_"
    last, first = item[f"{which}line"].number, item[f"{which}start_line"].number
    is_removed = item["side"].text == "LEFT"
    starts_removed = item["start_side"].text == "LEFT"
    is_range = bool(first) and not is_on_file and (first, starts_removed) != (last, is_removed)
    count = max(last - first + 1, 1) if is_range and starts_removed == is_removed else 1
    return ReviewComment(
        id=f"line-{item['id'].number}",
        by=item["user"].user_login,
        at_ms=max(item["created_at"].as_epoch_ms, review["submitted_at"].as_epoch_ms),
        text=item["body"].text,
        file=item["path"].text,
        line=0 if is_on_file else last,
        quote="" if is_on_file else extract_quoted_lines(item["diff_hunk"].text, count),
        removed=is_removed,
        is_resolved=thread in resolved,
        start=CommentRangeStart(first, starts_removed) if is_range else None,
        thread=thread,
        edited_ms=item["updated_at"].as_epoch_ms,
        is_optional=review["state"].text in ("APPROVED", "DISMISSED"),
        review=f"review-{item['pull_request_review_id'].number}",
        written_ms=item["created_at"].as_epoch_ms,
    )


class GitHubType(ForgeType):
    """Describes the addresses and tokens of GitHub. See ``ForgeType``."""

    kind = ForgeKind.GITHUB
    client = GitHubClient
    dialect = ForgeHttpConventions(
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
    api_path = "/api/v3"
    probe_path = "/meta"
    hosts = ("github.com", "*.ghe.com")
    public_host = "github.com"
    host_aliases = dict.fromkeys(("www.github.com", "ssh.github.com"), "github.com")
    token_variables = ("GH_TOKEN", "GITHUB_TOKEN")
    other_tokens = ("GH_ENTERPRISE_TOKEN", "GITHUB_ENTERPRISE_TOKEN")
    host_variables = ("GH_HOST",)
    git_user = "x-access-token"
    program = "gh"
    program_variables: Mapping[str, str] = {"GH_NO_UPDATE_NOTIFIER": "1"}
    login_folders = ("gh", "hub")
    login_variables = ("GH_CONFIG_DIR",)

    def build_hosted_api_url(self, host: str) -> str:
        return f"https://api.{host}"

    def get_token_host_for_api(self, api_host: str) -> str:
        is_cloud = api_host == "api.github.com" or api_host.endswith(".ghe.com")
        return api_host.removeprefix("api.") if is_cloud else api_host

    def matches_probe_response(self, headers: Mapping[str, str], body: LenientJson) -> bool:
        return "x-github-request-id" in headers or "x-github-enterprise-version" in headers

    def select_token_variables(self, host: str, named: str | None) -> tuple[tuple[str, ...], str | None]:
        """Return the environment variables that may hold a token for ``host``, and the host that they are meant for.

        GitHub Enterprise Server uses different variables than github.com.
        """
        if host == self.public_host:
            return self.token_variables, host
        return self.token_variables if host.endswith(".ghe.com") else self.other_tokens, named

    async def read_login_token(self, host: str, run: RunForgeProgram) -> str | None:
        return await run("auth", "token", "--hostname", host) or None
