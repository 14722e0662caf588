"""Implements the client for GitLab: https://docs.gitlab.com/api/rest

Most actions on an issue or a merge request are recorded in system notes, which only GitLab can write. Their text is in
English, whatever the language of the page.
"""

import re
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime
from urllib.parse import quote

from cluster.agents.forges.attachments import GitLabStorage
from cluster.agents.forges.base import (
    LABEL_COLOR,
    ForgeClient,
    build_sorted_conversation,
    build_sorted_reviews,
    find_open_or_newest_pull,
    is_same_second_or_later,
    parse_item_number,
)
from cluster.agents.forges.forge_type import ForgeType, RunForgeProgram
from cluster.agents.forges.gitlab_checks import GitLabCheckReader
from cluster.agents.forges.http import ForgeHttpClient, ForgeHttpConventions, Query, RequestRejected
from cluster.agents.forges.interface import ForgeAddress, ForgeItemNotFound, TokenLacksPermission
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
from cluster.agents.forges.policy.job_logs import extract_failed_gitlab_job_log
from cluster.agents.policy.lenient_json import GHOST_LOGIN, LenientJson
from cluster.runtime.clock import Clock
from swoosh.state import ForgeKind, PullState

_DEVELOPER_ACCESS_LEVEL = 30
_REPOSITORY_ADDRESS_FIELDS = ("http_url_to_repo", "web_url", "ssh_url_to_repo")
_OLDEST_FIRST = {"order_by": "created_at", "sort": "asc"}
_EVENT_KINDS_BY_ACTION = {
    "add": ForgeEventKind.LABELLED,
    "remove": ForgeEventKind.UNLABELLED,
    "closed": ForgeEventKind.CLOSED,
    "reopened": ForgeEventKind.REOPENED,
}
_PULL_STATES = {"merged": PullState.MERGED, "closed": PullState.CLOSED}
_VERDICT_NOTES = {ReviewKind.APPROVED: "approved this merge request", ReviewKind.CHANGES_REQUESTED: "requested changes"}
_MERGE_TRAIN_NOTE_PATTERN = re.compile(
    r"(?P<added>started a merge train|added this merge request to the merge train|enabled automatic add to merge train)"
    r"|(?:removed this merge request from the|aborted automatic add to) merge train"
    r"(?: because (?P<reason>.+?)\.?(?: \[Learn more\].*)?$)?",
    re.DOTALL,
)
_EDIT_NOTE_PATTERN = re.compile(r"changed (?:the )?(?:title|description)|marked the (?:checklist item|task)")
"""Matches GitLab's system note about an edit of an issue's title or text.

It matches the note about a ticked checkbox too, because an edit that also ticks a checkbox gets only that note.
"""


class GitLabClient(ForgeClient):
    """Implements the API client for one project at GitLab. ``Forge`` describes the methods."""

    HIDDEN_MS = 60_000  # a comment updates the time of its issue or merge request at most once a minute
    HIDDEN_STEP_MS = 10_000
    DRAFT_PREFIX = "Draft: "
    DRAFT_TITLE = re.compile(r"^(?:(?:\[draft\]|\(draft\)|draft:)\s*)+", re.IGNORECASE)

    def __init__(self, address: ForgeAddress, http: ForgeHttpClient, clock: Clock) -> None:
        super().__init__(address, http, clock)
        self._checks = GitLabCheckReader(address, http, clock)
        self._last_editors: tuple[int, int, frozenset[str]] | None = None
        """The number of the issue whose notes were read last, the forge's time before that, and its editors."""

    @property
    def attachments(self) -> GitLabStorage:
        return GitLabStorage(self._address, self._http)

    async def read_repository(self) -> ForgeRepository:
        item = self._require_field(await self._http.get(""), "id")
        user = (await self._http.get(self._http.build_api_url("/user"))).user_login
        scopes = (await self._http.get_json_if_exists(self._http.build_api_url("/personal_access_tokens/self")))[
            "scopes"
        ].as_strings
        if "read_api" in scopes and "api" not in scopes:
            raise TokenLacksPermission(f"The token for {self._http.name} may only read. Give it the scope api.")
        return ForgeRepository(
            url=item["web_url"].text or self._address.url,
            default_branch=item["default_branch"].text,
            user=user,
            may_push=await self.has_write_access(user) and not item["archived"],
            has_issues=item["issues_access_level"].text != "disabled",
            addresses=tuple(filter(None, (item[name].text for name in _REPOSITORY_ADDRESS_FIELDS))),
            former=self._former,
        )

    async def _read_write_access(self, login: str) -> bool:
        for user in (await self._http.get(self._http.build_api_url("/users"), username=login)).as_objects:
            if user.user_login.lower() == login.lower():
                member = await self._http.get(f"/members/all/{user['id'].number}")
                states = {member["state"].text, member["membership_state"].text}
                return member["access_level"].number >= _DEVELOPER_ACCESS_LEVEL and states <= {"active", ""}
        return False

    async def read_branch_rules(self, branch: str) -> BranchRules:
        """Read whether GitLab requires signed commits, from the project's push rule, which applies to all branches.

        Only paid editions of GitLab have a push rule, and only maintainers may read it.
        """
        try:
            return BranchRules(
                requires_signatures=bool((await self._http.get("/push_rule"))["reject_unsigned_commits"])
            )
        except ForgeItemNotFound:
            return BranchRules()
        except TokenLacksPermission:
            right = "the role Maintainer"
            return BranchRules(
                forbidden=BranchRulesAccessDenied.from_missing_permission(
                    UnreadableRules.SIGNATURES, self._http.name, branch, right
                )
            )

    async def ensure_label(self, name: str, description: str) -> None:
        if await self._find_label_spellings(name):
            return
        try:
            await self._http.write("POST", "/labels", name=name, description=description, color=f"#{LABEL_COLOR}")
        except RequestRejected:
            if not await self._find_label_spellings(name):  # otherwise another helper has just created it
                raise

    async def _find_label_spellings(self, name: str) -> list[str]:
        """Return the spellings of a label in the project and its groups. GitLab's labels are case-sensitive."""
        names = {each["name"].text for each in await self._http.list_all_items("/labels", {"search": name})}
        return sorted(each for each in names if each.lower() == name.lower())

    def _build_since_query(self, since_ms: int) -> Query:
        after = datetime.fromtimestamp(self._compute_earliest_ms(since_ms) / 1000, UTC).isoformat(
            timespec="milliseconds"
        )
        return {"updated_after": after.replace("+00:00", "Z"), "order_by": "updated_at", "sort": "desc"}

    async def _read_notes(self, item: str) -> list[tuple[LenientJson, str | None]]:
        """Read the notes of an issue or a merge request, each with the id of its thread.

        A single comment has such an id too, and becomes a thread with the first reply.
        """
        return [
            (note, thread["id"].text)
            for thread in await self._http.list_all_items(f"{item}/discussions")
            for note in thread["notes"].as_objects
        ]

    async def _read_conversation(self, item: str, notes: list[tuple[LenientJson, str | None]]) -> ForgeConversation:
        events = [
            ForgeEvent(
                id=f"{name}-{each['id'].number}",
                kind=kind,
                by=_parse_user_login(each, "user"),
                at_ms=each["created_at"].as_epoch_ms,
                label=each["label"]["name"].text.lower() or None,
            )
            for name in ("label", "state")
            for each in await self._http.list_all_items(f"{item}/resource_{name}_events")
            if (kind := _EVENT_KINDS_BY_ACTION.get(each["action"].text or each["state"].text))
            and (name == "state" or each["label"])
        ]
        comments = (
            ForgeComment(
                id=f"comment-{each['id'].number}",
                by=_parse_user_login(each),
                at_ms=each["created_at"].as_epoch_ms,
                text=each["body"].text,
                thread=thread,
                edited_ms=each["updated_at"].as_epoch_ms,
            )
            for each, thread in notes
            if _is_public_comment(each) and not each["position"]
        )
        return build_sorted_conversation(
            [*events, *filter(None, (_parse_merge_train_event(each) for each, _ in notes))], comments
        )

    # --- issues -------------------------------------------------------------------------------------------------------

    async def list_labelled_issues(self, label: str) -> list[ForgeIssue]:
        issues = []
        for name in await self._find_label_spellings(label):
            issues += self._parse_issues(
                await self._http.list_all_items("/issues", {"state": "opened", "labels": name})
            )
        return list({each.number: each for each in issues}.values())

    async def list_changed_issues(self, since_ms: int) -> list[ForgeIssue]:
        return self._parse_issues(await self._http.list_all_items("/issues", self._build_since_query(since_ms)))

    async def issue(self, number: int) -> ForgeIssue:
        item = self._require_field(await self._http.get(f"/issues/{number}"), "iid")
        if item["moved_to_id"]:
            raise ForgeItemNotFound(f"The issue #{number} at {self._http.name} was moved to another project.")
        return self._parse_issue(item)

    def _parse_issues(self, items: Iterable[LenientJson]) -> list[ForgeIssue]:
        return [self._parse_issue(each) for each in items if each["iid"].number]

    def _parse_issue(self, item: LenientJson) -> ForgeIssue:
        return ForgeIssue(
            number=item["iid"].number,
            url=item["web_url"].text,
            title=item["title"].text,
            text=item["description"].text,
            author=_parse_user_login(item),
            labels=frozenset(map(str.lower, item["labels"].as_strings)),
            is_open=item["state"].text != "closed",
            updated_ms=self._compute_updated_ms(item),
            created_ms=item["created_at"].as_epoch_ms,
            is_confidential=bool(item["confidential"]),
        )

    async def read_issue_conversation(self, number: int) -> ForgeConversation:
        read_ms = self._http.now_ms
        notes = await self._read_notes(f"/issues/{number}")
        editors = frozenset(_parse_user_login(note) for note, _ in notes if _is_edit_note(note))
        self._last_editors = number, read_ms, editors
        return await self._read_conversation(f"/issues/{number}", notes)

    async def _read_edit_notes(self, issue: ForgeIssue) -> list[LenientJson]:
        notes = await self._http.list_all_items(f"/issues/{issue.number}/notes", _OLDEST_FIRST)
        return [each for each in notes if _is_edit_note(each)]

    async def list_issue_editors(self, issue: ForgeIssue) -> frozenset[str]:
        if self._last_editors:
            number, read_ms, editors = self._last_editors
            if number == issue.number and 0 < issue.updated_ms < read_ms - 2 * self.HIDDEN_STEP_MS:
                return editors  # the text is older than those notes
        return frozenset(map(_parse_user_login, await self._read_edit_notes(issue)))

    async def list_editors_since(self, issue: ForgeIssue, at_ms: int) -> frozenset[str]:
        edits = await self._read_edit_notes(issue)
        later = (each for each in edits if is_same_second_or_later(each["created_at"].as_epoch_ms, at_ms))
        return frozenset(map(_parse_user_login, later))

    async def comment_on_issue(self, number: int, text: str) -> None:
        await self._http.write("POST", f"/issues/{number}/notes", body=text)

    async def edit_issue_comment(self, number: int, comment: str, text: str) -> None:
        await self._http.write("PUT", f"/issues/{number}/notes/{parse_item_number(comment)}", body=text)

    async def delete_issue_comment(self, number: int, comment: str) -> None:
        await self._http.write("DELETE", f"/issues/{number}/notes/{parse_item_number(comment)}")

    async def close_issue(self, number: int) -> None:
        await self._http.write("PUT", f"/issues/{number}", state_event="close")

    # --- merge requests -----------------------------------------------------------------------------------------------

    async def list_open_pulls(self) -> list[ForgePull]:
        return await self._list_pulls({"state": "opened"})

    async def list_changed_pulls(self, since_ms: int) -> list[ForgePull]:
        return await self._list_pulls({"state": "all", **self._build_since_query(since_ms)})

    async def read_pull_request(self, number: int) -> ForgePull:
        return self._parse_pull(self._require_field(await self._http.get(f"/merge_requests/{number}"), "iid"))

    async def find_pull_request(self, branch: str, base: str) -> ForgePull | None:
        pulls = await self._list_pulls({"state": "all", "source_branch": branch, "target_branch": base})
        return find_open_or_newest_pull(pulls, branch, base)

    async def _list_pulls(self, query: Query) -> list[ForgePull]:
        return [
            self._parse_pull(each)
            for each in await self._http.list_all_items("/merge_requests", query)
            if each["iid"].number
        ]

    def _parse_pull(self, item: LenientJson) -> ForgePull:
        state = _PULL_STATES.get(item["state"].text, PullState.OPEN)  # it is "locked" while it is being merged
        head = item["sha"].as_commit_id
        # After a fast-forward, the head is the merged commit.
        merged = item["merge_commit_sha"].as_commit_id or item["squash_commit_sha"].as_commit_id or head
        return ForgePull(
            number=item["iid"].number,
            url=item["web_url"].text,
            state=state,
            branch=item["source_branch"].text,
            base=item["target_branch"].text,
            head=head,
            title=item["title"].text,
            text=item["description"].text,
            author=_parse_user_login(item),
            updated_ms=self._compute_updated_ms(item),
            merged=merged if state is PullState.MERGED else None,
            is_from_fork=item["source_project_id"].number != item["target_project_id"].number,
            is_draft=self._is_draft_pull(item),
        )

    async def _create_pull(self, branch: str, base: str, title: str, text: str) -> ForgePull:
        created = await self._http.write(
            "POST", "/merge_requests", source_branch=branch, target_branch=base, title=title, description=text
        )
        return self._parse_pull(self._require_field(created, "iid"))

    async def edit_pull(self, number: int, title: str, text: str) -> None:
        await self._http.write("PUT", f"/merge_requests/{number}", title=title, description=text)

    async def _set_pull_title(self, number: int, title: str) -> None:
        await self._http.write("PUT", f"/merge_requests/{number}", title=title)

    async def request_review(self, number: int, login: str) -> None:
        item = f"/merge_requests/{number}"
        users = (await self._http.get(self._http.build_api_url("/users"), username=login)).as_objects
        asked = [each["id"].number for each in (await self._http.get(item))["reviewers"].as_objects]
        if new := [each["id"].number for each in users if each["id"].number not in asked]:
            await self._http.write("PUT", item, reviewer_ids=[*asked, *new])

    async def close_pull(self, number: int) -> None:
        await self._http.write("PUT", f"/merge_requests/{number}", state_event="close")

    async def comment_on_pull(self, number: int, text: str) -> None:
        await self._http.write("POST", f"/merge_requests/{number}/notes", body=text)

    async def _reply_in_thread(
        self, number: int, comment: ForgeComment | ReviewComment, text: str, standalone_text: str
    ) -> None:
        thread = quote(comment.thread or "", safe="")
        await self._http.write("POST", f"/merge_requests/{number}/discussions/{thread}/notes", body=text)

    async def read_pull_conversation(self, number: int) -> ForgeConversation:
        item = f"/merge_requests/{number}"
        return await self._read_conversation(item, await self._read_notes(item))

    async def read_pull_reviews(self, number: int) -> ForgeReviews:
        """Read the approvals and requests for changes of a merge request, and the comments on its lines.

        GitLab lists only who currently approves or requests changes. The id and time of each verdict come from the
        latest system note about that verdict. The summary of a review appears as an ordinary comment.
        """
        item = f"/merge_requests/{number}"
        all_notes = await self._read_notes(item)
        approvers = (await self._http.get(f"{item}/approvals"))["approved_by"].as_objects
        objectors = [
            each
            for each in await self._http.list_all_items(f"{item}/reviewers")
            if each["state"].text == "requested_changes"
        ]
        notes = [note for note, _ in all_notes if note["system"]]
        verdicts = [_parse_review(number, ReviewKind.APPROVED, each, notes) for each in approvers]
        verdicts += (_parse_review(number, ReviewKind.CHANGES_REQUESTED, each, notes) for each in objectors)
        approvals = [each for each in notes if each["body"].text == _VERDICT_NOTES[ReviewKind.APPROVED]]
        lines = ((note, thread) for note, thread in all_notes if _is_public_comment(note) and note["position"])
        return build_sorted_reviews(
            verdicts, (_parse_review_comment(note, thread, approvals) for note, thread in lines)
        )

    async def read_commit_checks(self, commit: str) -> list[ForgeCheck]:
        return await self._checks.read_checks(commit)

    async def read_check_log(self, check: ForgeCheck) -> str | None:
        return (
            extract_failed_gitlab_job_log(
                await self._http.download_log(f"/jobs/{parse_item_number(check.id)}/trace") or ""
            )
            or None
        )


def _parse_user_login(item: LenientJson, member: str = "author") -> str:
    """Return the login of an item's user.

    Return ``GHOST_LOGIN`` for an imported item, because GitLab credits it to the importer.
    """
    return GHOST_LOGIN if item["imported"] else item[member].user_login


def _is_edit_note(note: LenientJson) -> bool:
    return bool(note["system"] and _EDIT_NOTE_PATTERN.search(note["body"].text))


def _is_public_comment(note: LenientJson) -> bool:
    """Return whether ``note`` is a person's public comment, and not a system, internal or confidential note.

    Internal notes are excluded because an agent might repeat them in public.
    """
    return bool(note["id"].number) and not (note["system"] or note["internal"] or note["confidential"])


def _parse_review(number: int, kind: ReviewKind, reviewer: LenientJson, notes: list[LenientJson]) -> ForgeReview:
    user = reviewer["user"]
    own = (
        each
        for each in notes
        if each["author"].user_login == user.user_login and each["body"].text == _VERDICT_NOTES[kind]
    )
    note = max(own, key=lambda each: each["id"].number, default=None)
    if note is None:
        at_ms = reviewer["approved_at"].as_epoch_ms or reviewer["created_at"].as_epoch_ms
        return ForgeReview(f"{kind.name.lower()}-{number}-{user['id'].number}", kind, user.user_login, at_ms, "")
    return ForgeReview(f"review-{note['id'].number}", kind, user.user_login, note["created_at"].as_epoch_ms, "")


def _parse_review_comment(note: LenientJson, thread: str | None, approvals: list[LenientJson]) -> ReviewComment:
    """Parse a GitLab note on a line of a merge request as a review comment.

    A note does not say which review it belongs to. So the comment counts as optional if its author has approved the
    merge request afterwards.
    """
    position = note["position"]
    at_ms = note["created_at"].as_epoch_ms
    last, first = _parse_line_position(position), _parse_line_position(position["line_range"]["start"])
    return ReviewComment(
        id=f"comment-{note['id'].number}",
        by=_parse_user_login(note),
        at_ms=at_ms,
        text=note["body"].text,
        file=position["new_path"].text or position["old_path"].text,
        line=last.line,
        removed=last.removed,
        is_resolved=bool(note["resolved"]),
        start=first if first.line and first != last else None,
        thread=thread,
        edited_ms=note["updated_at"].as_epoch_ms,
        is_optional=any(
            _parse_user_login(each) == _parse_user_login(note) and each["id"].number > note["id"].number
            for each in approvals
        ),
    )


def _parse_line_position(position: LenientJson) -> CommentRangeStart:
    new_line = position["new_line"].number
    old_line = position["old_line"].number
    return CommentRangeStart(new_line or old_line, removed=bool(old_line and not new_line))


def _parse_merge_train_event(note: LenientJson) -> ForgeEvent | None:
    """Return the event if a system note says that a merge request joined or left a merge train."""
    match = _MERGE_TRAIN_NOTE_PATTERN.match(note["body"].text) if note["system"] else None
    if match is None:
        return None
    kind = ForgeEventKind.QUEUED if match["added"] else ForgeEventKind.DEQUEUED
    return ForgeEvent(
        f"train-{note['id'].number}",
        kind,
        _parse_user_login(note),
        note["created_at"].as_epoch_ms,
        reason=match["reason"],
    )


def _build_authorization_headers(token: str) -> dict[str, str]:
    is_oauth = re.fullmatch("[0-9a-f]{64}", token)  # as after `glab auth login` in a browser
    return {"Authorization": f"Bearer {token}"} if is_oauth else {"PRIVATE-TOKEN": token}


class GitLabType(ForgeType):
    """Describes the addresses and tokens of GitLab. See ``ForgeType``."""

    kind = ForgeKind.GITLAB
    client = GitLabClient
    dialect = ForgeHttpConventions(
        name="GitLab",
        rights="the scope api and at least the role Developer",
        authorization=_build_authorization_headers,
        page_size=("per_page", 100),
    )
    api_path = "/api/v4"
    has_subgroups = True
    hosts = ("gitlab.com",)
    host_aliases: Mapping[str, str] = {"altssh.gitlab.com": "gitlab.com"}
    public_host = "gitlab.com"
    token_variables = ("GITLAB_TOKEN", "GITLAB_ACCESS_TOKEN", "GL_TOKEN")
    other_tokens = ("CI_JOB_TOKEN",)
    host_variables = ("GITLAB_HOST", "GL_HOST", "GITLAB_URI")
    program = "glab"
    program_variables: Mapping[str, str] = {"GLAB_CHECK_UPDATE": "false"}
    login_folders = ("glab-cli",)
    login_variables = ("GLAB_CONFIG_DIR",)

    def build_repository_id_path(self, repository_id: str) -> str:
        return self.build_repository_api_path(repository_id)

    def build_repository_api_path(self, path: str) -> str:
        return f"/projects/{quote(path, safe='')}"

    def matches_probe_response(self, headers: Mapping[str, str], body: LenientJson) -> bool:
        return body["message"].text == "401 Unauthorized" or bool(body["revision"])

    async def read_login_token(self, host: str, run: RunForgeProgram) -> str | None:
        """Return the token with which the `glab` client is logged in at ``host``, or None.

        For an unknown host, `glab` prints its global token. That token is meant for its default host, and so is not
        used. A token from a browser login expires after two hours, and `glab` renews it only when calling the API, so
        such a call is made first.
        """
        if await run("config", "get", "is_oauth2", "--host", host) == "true":
            await run("auth", "status", "--hostname", host)
        arguments = ("config", "get", "token", "--host")
        token = await run(*arguments, host)
        is_for_host = token and (host == self.public_host or token != await run(*arguments, "no-such-host.invalid"))
        return token if is_for_host else None
