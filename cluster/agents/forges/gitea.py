"""Implements the client for Gitea and Forgejo: https://docs.gitea.com/api"""

import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from urllib.parse import quote

from cluster.agents.forges.attachments import GiteaStorage
from cluster.agents.forges.base import (
    LABEL_COLOR,
    build_sorted_conversation,
    build_sorted_reviews,
    find_open_or_newest_pull,
    is_same_second_or_later,
    parse_item_number,
)
from cluster.agents.forges.forge_type import ForgeType
from cluster.agents.forges.github_style import (
    GitHubStyleClient,
    extract_quoted_lines,
    parse_author_login,
    parse_comment,
)
from cluster.agents.forges.http import ForgeHttpConventions, RequestRejected
from cluster.agents.forges.interface import ForgeError, ForgeItemNotFound, TokenLacksPermission
from cluster.agents.forges.policy.branch_rules import BranchRules, BranchRulesAccessDenied, UnreadableRules
from cluster.agents.forges.policy.items import (
    ForgeCheck,
    ForgeCheckState,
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
from swoosh.state import ForgeKind, PullState

_WRITE_PERMISSION_NAMES = ("write", "admin", "owner")
_PAGE_SIZE, _POLL_PAGE_SIZE = 50, 10
"""Gitea has no ETags, and runs git for each pull request that it lists. So a poll first asks for a short page."""
_LATEST_FIRST = {"sort": "recentupdate"}
_REVIEW_KINDS_BY_STATE = {
    "APPROVED": ReviewKind.APPROVED,
    "REQUEST_CHANGES": ReviewKind.CHANGES_REQUESTED,
    "COMMENT": ReviewKind.COMMENTED,
}
_ACTIONS_JOB_URL_PATTERN = re.compile(r"/actions/runs/(\d+)/jobs/\d+$")
_ACTIONS_STATES = {"Has been cancelled": ForgeCheckState.STOPPED, "Has been skipped": ForgeCheckState.NEUTRAL}
_EDIT_TIME_PATTERN = re.compile(r'datetime="([^"]+)"')


def _may_team_write(team: LenientJson) -> bool:
    return team["units_map"]["repo.code"].text in _WRITE_PERMISSION_NAMES


class GiteaClient(GitHubStyleClient):
    """Implements the API client for one repository at Gitea or Forgejo. ``Forge`` describes the methods."""

    DRAFT_PREFIX = "WIP: "
    DRAFT_TITLE = re.compile(r"^(?:(?:WIP:|\[WIP\])\s*)+", re.IGNORECASE)

    @property
    def attachments(self) -> GiteaStorage:
        return GiteaStorage(self._address, self._http)

    async def read_repository(self) -> ForgeRepository:
        item = await self._http.get("")
        user = await self._http.get(self._http.build_api_url("/user"))
        repository = self._parse_repository(item, user.user_login, may_push=bool(item["permissions"]["push"]))
        return replace(repository, sees_all_collaborators=await self._sees_all_collaborators(user))

    async def _sees_all_collaborators(self, user: LenientJson) -> bool:
        """Return whether the token's ``user`` can tell those who may write from the members of read-only teams."""
        if user["is_admin"]:
            return True
        try:
            teams = (await self._http.get("/teams")).as_objects
            return all(map(_may_team_write, teams)) or await self._owns_organization(user.user_login)
        except RequestRejected:  # the repository belongs to a person
            return True
        except TokenLacksPermission, ForgeItemNotFound:
            return False

    async def _read_write_access(self, login: str) -> bool:
        """Return whether the person ``login`` may write to the repository.

        Only admins may ask Gitea for another person's permission, and its response omits the rights of most teams. So
        also check the list of possible issue assignees, which everybody may read. That list includes members of
        read-only teams too, so check the person's teams as well.
        """
        with suppress(TokenLacksPermission):
            response = await self._http.get(f"/collaborators/{quote(login, safe='')}/permission")
            if response["permission"].text in _WRITE_PERMISSION_NAMES:
                return True
        if login not in (each.user_login for each in (await self._http.get("/assignees")).as_objects):
            return False
        try:
            teams = (await self._http.get("/teams")).as_objects
        except RequestRejected:  # the repository belongs to a person
            return True
        writing = [each for each in teams if _may_team_write(each)]
        return len(writing) == len(teams) or await self._is_in_any_team(writing, login)

    async def _is_in_any_team(self, teams: list[LenientJson], login: str) -> bool:
        """Return whether the person ``login`` is in one of ``teams``, or owns the organization.

        The answer may be incomplete. The token can see only the organization's owners, and the members of its own
        user's teams.
        """
        if login == (own := await self.read_repository()).user:
            return own.may_push
        name = quote(login, safe="")
        for each in teams:
            if await self._http.get_json_if_exists(
                self._http.build_api_url(f"/teams/{each['id'].number}/members/{name}")
            ):
                return True
        return await self._owns_organization(login)

    async def _owns_organization(self, login: str) -> bool:
        name = quote(login, safe="")
        organization = quote((await self._read_repository_full_name()).partition("/")[0])
        permissions = await self._http.get_json_if_exists(
            self._http.build_api_url(f"/users/{name}/orgs/{organization}/permissions")
        )
        return bool(permissions["is_owner"])

    async def read_branch_rules(self, branch: str) -> BranchRules:
        """Read a branch's rules. Everybody sees the required checks, but only admins see the other rules."""
        try:
            item = await self._http.get(f"/branches/{quote(branch)}")
        except ForgeItemNotFound:
            return BranchRules()
        except TokenLacksPermission:
            right = "the scope write:repository"
            return BranchRules(
                forbidden=BranchRulesAccessDenied.from_missing_permission(
                    UnreadableRules.ALL, self._http.name, branch, right
                )
            )
        if not item["protected"]:
            return BranchRules()
        checks = item["status_check_contexts"].as_strings if item["enable_status_check"] else []
        rules = BranchRules(tuple(checks), are_patterns=True)
        name = item["effective_branch_protection_name"].text
        if name and (rule := await self._http.get_json_if_exists(f"/branch_protections/{quote(name, safe='')}")):
            return replace(rules, requires_signatures=bool(rule["require_signed_commits"]))
        right = "admin access to the repository"
        return replace(
            rules,
            forbidden=BranchRulesAccessDenied.from_missing_permission(
                UnreadableRules.SIGNATURES, self._http.name, branch, right
            ),
        )

    async def ensure_label(self, name: str, description: str) -> None:
        if await self._find_label_spellings(name):
            return
        owner = quote((await self._read_repository_full_name()).partition("/")[0])
        # This fails if the owner is a person, or the token may not read the organization.
        with suppress(TokenLacksPermission, ForgeItemNotFound):
            shared = await self._http.list_all_items(self._http.build_api_url(f"/orgs/{owner}/labels"))
            if any(each["name"].text.lower() == name.lower() for each in shared):
                return
        await self._http.write("POST", "/labels", name=name, description=description, color=f"#{LABEL_COLOR}")

    async def _find_label_spellings(self, name: str) -> list[str]:
        names = (each["name"].text for each in await self._http.list_all_items("/labels"))
        return [each for each in names if each.lower() == name.lower()]

    # --- issues -------------------------------------------------------------------------------------------------------

    async def list_labelled_issues(self, label: str) -> list[ForgeIssue]:
        """Return the open issues with ``label``.

        Gitea allows several labels of the same name, and its filter would then list only the issues that have all of
        those labels. In that case the issues are filtered here instead.
        """
        names = await self._find_label_spellings(label)
        query = {"state": "open", "type": "issues"} | ({"labels": names[0]} if len(names) == 1 else {})
        return [
            each
            for each in self._parse_issues(await self._http.list_all_items("/issues", query))
            if label.lower() in each.labels
        ]

    async def list_changed_issues(self, since_ms: int) -> list[ForgeIssue]:
        query = {"state": "all", "type": "issues", "since": self._format_since_parameter(since_ms)}
        return self._parse_issues(await self._http.list_all_items("/issues", query))

    async def read_issue_conversation(self, number: int) -> ForgeConversation:
        timeline = await self._read_timeline(number)
        comments = (parse_comment(each) for each in timeline if each["type"].text == "comment")
        return build_sorted_conversation(filter(None, map(_parse_timeline_event, timeline)), comments)

    async def _read_timeline(self, number: int) -> list[LenientJson]:
        try:
            return [each for each in await self._http.list_all_items(f"/issues/{number}/timeline") if each["id"].number]
        except ForgeError:
            # This raises ForgeItemNotFound. A deleted issue's timeline is an HTTP 500.
            await self._http.get(f"/issues/{number}")
            raise

    async def list_issue_editors(self, issue: ForgeIssue) -> frozenset[str]:
        """Return who has changed the title. Gitea's API does not name those who have edited the text."""
        timeline = await self._read_timeline(issue.number)
        return frozenset(each["user"].user_login for each in timeline if each["type"].text == "change_title")

    async def list_editors_since(self, issue: ForgeIssue, at_ms: int) -> frozenset[str]:
        """Name no editor, since Gitea's API does not say who has edited a text."""
        return frozenset([GHOST_LOGIN] if await self._may_be_edited_since(issue, at_ms) else [])

    async def _may_be_edited_since(self, issue: ForgeIssue, at_ms: int) -> bool:
        """Return whether the issue's title or text may have been edited at ``at_ms`` or later.

        Gitea's timeline shows changes of the title, but not of the text. Text edits are in the history on the issue's
        web page, which accepts no token. So in a private repository, any later change of the issue counts as a possible
        edit. A change in the same second cannot count, because the label itself is such a change.
        """
        renames = (each for each in await self._read_timeline(issue.number) if each["type"].text == "change_title")
        if any(is_same_second_or_later(each["created_at"].as_epoch_ms, at_ms) for each in renames):
            return True
        page = f"/{quote(await self._read_repository_full_name())}/issues/{issue.number}"
        history = await self._http.get_json_without_token(f"{page}/content-history/list")
        if isinstance(history.value, dict) and "results" in history.value:
            edits = [_EDIT_TIME_PATTERN.findall(each["name"].text) or [""] for each in history["results"].as_objects]
            return any(is_same_second_or_later(LenientJson(each[-1]).as_epoch_ms, at_ms) for each in edits)
        item = await self._http.get(f"/issues/{issue.number}")
        return item["content_version"].value != 0 and not 0 < item["updated_at"].as_epoch_ms <= at_ms

    # --- pull requests ------------------------------------------------------------------------------------------------

    async def read_pull_request(self, number: int) -> ForgePull:
        """Read one pull request.

        For a closed or merged request, Gitea returns the current tip of its branch as the head, except in lists. So the
        real head is read from the request's ref.
        """
        pull = await super().read_pull_request(number)
        if pull.state is PullState.OPEN:
            return pull
        refs = (await self._http.get_json_if_exists(f"/git/refs/pull/{number}/head")).as_objects
        return replace(pull, head=next((each["object"]["sha"].as_commit_id for each in refs), pull.head))

    async def list_changed_pulls(self, since_ms: int) -> list[ForgePull]:
        if not self._filter_changed_since(await self._read_latest_pulls(1), since_ms):
            return []
        latest = await self._read_latest_pulls(_POLL_PAGE_SIZE)
        recent = self._filter_changed_since(latest, since_ms)
        if latest and len(recent) == len(latest):
            return await self._list_pulls_since(since_ms, _LATEST_FIRST)
        return self._parse_pulls(recent)

    async def _read_latest_pulls(self, most: int) -> list[LenientJson]:
        return (await self._http.get("/pulls", state="all", **_LATEST_FIRST, limit=most)).as_objects

    async def find_pull_request(self, branch: str, base: str) -> ForgePull | None:
        """Return the newest pull request from ``branch`` into ``base``, or None.

        Gitea's own lookup finds only the oldest such pull request, and does not exist before version 1.22. So the list
        of pull requests is searched too.
        """
        oldest = self._parse_pulls(
            [await self._http.get_json_if_exists(f"/pulls/{quote(base, safe='')}/{quote(branch)}")]
        )
        if not oldest:
            return find_open_or_newest_pull(self._parse_pulls(await self._read_latest_pulls(_PAGE_SIZE)), branch, base)
        if oldest[0].state is PullState.OPEN:
            return oldest[0]
        async for page in self._http.iterate_pages("/pulls", {"state": "all"}):  # the newest first
            if pull := find_open_or_newest_pull(self._parse_pulls(page), branch, base):
                return pull
        return find_open_or_newest_pull(oldest, branch, base)

    def _parse_branch_name(self, side: LenientJson) -> str:
        """Return the name of a pull request's head or base branch.

        Prefer the field ``label``, because ``ref`` no longer has the name once the branch is deleted.
        """
        return side["label"].text or side["ref"].text

    async def _reply_in_thread(
        self, number: int, comment: ForgeComment | ReviewComment, text: str, standalone_text: str
    ) -> None:
        """Reply to a comment on a line.

        Forgejo, and Gitea up to at least 1.25, have no route for that. A review with a comment on the same line joins
        the thread among the changed files, but stands alone in the conversation.
        """
        with suppress(ForgeItemNotFound, RequestRejected):
            path = f"/pulls/{number}/comments/{parse_item_number(comment.id)}/replies"
            await self._http.write("POST", path, body=text)
            return
        if isinstance(comment, ForgeComment) or await self._has_pending_review(number):
            await self.comment_on_pull(number, standalone_text)
            return
        position = "old_position" if comment.removed else "new_position"
        line = {"path": comment.file, position: comment.line, "body": standalone_text}
        await self._http.write("POST", f"/pulls/{number}/reviews", event="COMMENT", comments=[line])

    async def _has_pending_review(self, number: int) -> bool:
        """Return whether the token's user is writing a review. Gitea would publish it with the next review."""
        user = (await self.read_repository()).user
        reviews = await self._http.list_all_items(f"/pulls/{number}/reviews")
        return any((each["state"].text, each["user"].user_login) == ("PENDING", user) for each in reviews)

    async def read_pull_conversation(self, number: int) -> ForgeConversation:
        return await self.read_issue_conversation(number)

    async def read_pull_reviews(self, number: int) -> ForgeReviews:
        verdicts = []
        comments = list[ReviewComment]()
        items = await self._http.list_all_items(f"/pulls/{number}/reviews")
        timeline = await self._read_timeline(number) if items else []
        # Only the timeline says when a draft was published, and shows a later edit of its text.
        entries = [each for each in timeline if each["type"].text == "review"]
        for each in items:
            if (kind := _REVIEW_KINDS_BY_STATE.get(each["state"].text)) is None:  # a draft, or a request for a review
                continue
            own_entries = [entry for entry in entries if entry["review_id"].number == each["id"].number]
            shown = own_entries[-1] if own_entries else None
            review = ForgeReview(
                id=f"review-{each['id'].number}",
                kind=kind,
                by=parse_author_login(each),
                at_ms=(shown["created_at"] if shown else each["submitted_at"]).as_epoch_ms,
                text=(shown or each)["body"].text,
                commit=each["commit_id"].as_commit_id,
                by_writer=bool(each["official"]),
                edited_ms=(shown or each)["updated_at"].as_epoch_ms,
                comments=tuple(f"comment-{entry['id'].number}" for entry in own_entries),
            )
            if not each["dismissed"]:
                verdicts.append(review)
            if each["comments_count"].number:
                response = await self._http.get(f"/pulls/{number}/reviews/{each['id'].number}/comments")
                comments += _parse_review_comments(response.as_objects, each, review.at_ms)
        return build_sorted_reviews(verdicts, comments)

    async def read_commit_checks(self, commit: str) -> list[ForgeCheck]:
        """Read a commit's CI checks.

        Correct the states of Gitea Actions, which reports cancelled jobs as failed and skipped jobs as passed.
        """
        return [
            replace(
                each,
                state=_ACTIONS_STATES.get(each.summary, each.state),
                workflow_run=int(job[1]),
                started_ms=each.at_ms,  # a status does not say when its job began
            )
            if (job := _ACTIONS_JOB_URL_PATTERN.search(each.url or ""))
            else each
            for each in await self._read_commit_statuses(commit)
        ]

    async def read_check_log(self, check: ForgeCheck) -> str | None:
        """Return the failed steps of a job of Gitea Actions.

        A status has only a link to its job's page, so the commit's jobs are searched for that link.
        """
        if (page := _ACTIONS_JOB_URL_PATTERN.search(check.url or "")) is None:
            return None
        commit = check.id.split("-")[1]
        # Only Gitea 1.25 and later list runs, and only for an owner.
        with suppress(TokenLacksPermission, ForgeItemNotFound):
            for run in await self._http.list_all_items("/actions/runs", {"head_sha": commit}, member="workflow_runs"):
                for job in await self._http.list_all_items(f"/actions/runs/{run['id'].number}/jobs", member="jobs"):
                    if job["html_url"].text.endswith(page[0]):
                        return await self._read_job_log(job["id"].number)
        return None


def _parse_timeline_event(item: LenientJson) -> ForgeEvent | None:
    label = None
    match item["type"].text:
        case "label" if label := item["label"]["name"].text.lower():
            kind = ForgeEventKind.LABELLED if item["body"].text == "1" else ForgeEventKind.UNLABELLED
        case "close":
            kind = ForgeEventKind.CLOSED
        case "reopen":
            kind = ForgeEventKind.REOPENED
        case _:
            return None
    return ForgeEvent(
        f"event-{item['id'].number}", kind, item["user"].user_login, item["created_at"].as_epoch_ms, label
    )


def _parse_review_comments(items: list[LenientJson], review: LenientJson, published_ms: int) -> list[ReviewComment]:
    """Parse the line comments of one Gitea review.

    The comments on one line form a thread, and Gitea marks only the thread's first comment as resolved. Gitea files a
    later reply under the review that it answers, so a reply may have another author and is not covered by that review's
    verdict.
    """

    def position(item: LenientJson) -> tuple[str, int, int]:
        return item["path"].text, item["position"].number, item["original_position"].number

    # `submitted_at` may be the time of the review's draft.
    finished_ms = max(review["submitted_at"].as_epoch_ms, review["updated_at"].as_epoch_ms)

    def is_optional(item: LenientJson) -> bool:
        is_own = (
            parse_author_login(item) == parse_author_login(review) and item["created_at"].as_epoch_ms <= finished_ms
        )
        return is_own and (review["state"].text == "APPROVED" or bool(review["dismissed"]))

    resolved = {position(each) for each in items if each["resolver"]}
    return [
        ReviewComment(
            id=f"comment-{each['id'].number}",
            by=parse_author_login(each),
            at_ms=max(each["created_at"].as_epoch_ms, published_ms),
            text=each["body"].text,
            file=each["path"].text,
            line=each["position"].number or each["original_position"].number,
            quote=extract_quoted_lines(each["diff_hunk"].text),
            removed=bool(each["original_position"].number and not each["position"].number),
            is_resolved=position(each) in resolved,
            thread=repr((*position(each), extract_quoted_lines(each["diff_hunk"].text))),
            edited_ms=each["updated_at"].as_epoch_ms,
            is_optional=is_optional(each),
            review=f"review-{review['id'].number}",
            written_ms=each["created_at"].as_epoch_ms,
        )
        for each in items
        if each["id"].number
    ]


class GiteaType(ForgeType):
    """Describes the addresses and tokens of Gitea. See ``ForgeType``."""

    kind = ForgeKind.GITEA
    client = GiteaClient
    dialect = ForgeHttpConventions(
        name="Gitea",
        rights="write access and the scopes write:repository, write:issue, read:user and read:organization",
        authorization=lambda token: {"Authorization": f"token {token}"},
        page_size=("limit", _PAGE_SIZE),
        links_pages=False,
        takes_repository_id=False,
    )
    api_path = "/api/v1"
    hosts = ("codeberg.org", "gitea.com")
    token_variables = ("GITEA_TOKEN", "FORGEJO_TOKEN")
    host_variables = ("GITEA_HOST", "FORGEJO_HOST")
    login_folders = ("tea",)

    def matches_probe_response(self, headers: Mapping[str, str], body: LenientJson) -> bool:
        return bool(body["version"]) or "Only signed in user" in body["message"].text
