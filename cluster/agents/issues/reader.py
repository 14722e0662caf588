"""Reads the issues of a repository with as few requests as possible. While nothing changes, a poll costs one
request.
"""

from collections.abc import Sequence
from dataclasses import replace

from cluster.agents.forges.interface import Forge, ForgeError, ForgeItemNotFound
from cluster.agents.forges.policy.items import ForgeEvent, ForgeIssue, ForgeRepository
from cluster.agents.forges.policy.mentions import list_people_to_ask
from cluster.agents.issues.discussion_reader import DiscussionReader, may_outsider_have_edited
from cluster.agents.issues.policy.commands import is_acceptance
from cluster.agents.issues.policy.edit_messages import is_edit_passed_on
from cluster.agents.issues.policy.issue_tasks import get_unmerged_pull_request, hash_title_and_text
from cluster.agents.issues.policy.issue_view import IssueView
from cluster.network.repositories import normalize_repository_address
from cluster.runtime.clock import Clock
from swoosh.state import BoardTask, PullState

FULL_SCAN_INTERVAL_SECONDS = 600.0
"""Sets the interval at which all labelled issues are listed, because only a full list shows that an issue was
deleted or moved.
"""
DELETION_CHECK_SECONDS = 60.0
"""Sets how often an issue is looked up while an agent works on it. Others are read whenever their status changes."""
UNLABELLED_LOOKUPS_PER_SCAN = 5
"""Sets how many unlabelled issues each full scan reads one by one.

These are issues that lack the label, although their tasks are unfinished. Successive scans take them in turn.
"""
CLOCK_SKEW_MARGIN_MS = 15 * 60_000
"""Is the margin by which this machine's clock may be ahead of the forge's clock.

If this clock is further ahead, only full scans notice changed issues.
"""


class AccessUnknown(ForgeError):
    """Signals that an issue was read, but that ``error`` hides its collaborators or editors. ``view`` has neither."""

    def __init__(self, view: IssueView, error: ForgeError) -> None:
        super().__init__(str(error))
        self.view = view
        self.error = error


class IssueReader:
    """Finds the issues that have changed, and reads single issues. Every method may raise ``ForgeError``.

    The first of the ``labels`` is that of briefs, and the last that of tasks. A new issue with both is a brief.
    """

    def __init__(self, forge: Forge, clock: Clock, *labels: str) -> None:
        self._forge = forge
        self._clock = clock
        self._labels = labels
        self._repository: ForgeRepository | None = None
        self._discussions: dict[int, DiscussionReader] = {}
        """For each open issue on the board, this remembers the issues that it links."""
        self._token_changes = 0
        self.places: list[str] = []
        """Host and path of each address that the repository has had, once ``repository`` has returned."""
        self._updated_ms: dict[int, int] = {}
        self._listed: set[int] = set()
        self._known: dict[int, tuple[tuple[ForgeEvent, ...], ForgeIssue]] = {}
        """The events of each issue that was viewed, and the newest copy of the issue that was read after them."""
        self._approved: dict[int, tuple[ForgeEvent, str]] = {}
        """The label event of each outsider's issue, and the hash of the text that it has approved."""
        self._editors: dict[int, tuple[object, frozenset[str]]] = {}
        """The editors of each collaborator's issue, after the text and the label event for which they were read."""
        self._since_ms = 0
        self._sweep_at = clock.monotonic()
        self._sweeps = 0
        self._deletion_check_at = clock.monotonic() + DELETION_CHECK_SECONDS

    async def load_repository(self) -> ForgeRepository:
        """Return the repository. It is read from the forge only once for each token."""
        token_changes = self._forge.token_changes
        if self._repository is None or token_changes != self._token_changes:
            found = await self._forge.read_repository()
            if not found.has_issues:
                raise ForgeError(f"{found.url} has its issues turned off; turn them on in its settings")
            self._token_changes = token_changes
            self._discussions = {}
            self._repository = found
            self.places = [
                normalize_repository_address(each) for each in (*found.former, *(found.addresses or (found.url,)))
            ]
        return self._repository

    def was_open_and_labelled(self, number: int) -> bool:
        """Return whether an issue was open and had the label when it last appeared in a list."""
        return number in self._listed

    async def poll_changed_issues(self, unfinished: Sequence[int]) -> dict[int, bool]:
        """Return the issues that may have changed since the last call. The first call returns all labelled issues.

        The result maps each issue's number to whether the issue is open and has the task label. ``unfinished`` holds
        the issue numbers of unfinished tasks.
        """
        if self._clock.monotonic() >= self._sweep_at:
            return await self._scan_all_labelled_issues(unfinished)
        found = await self._forge.list_changed_issues(self._since_ms)
        self._since_ms = max([self._since_ms, *(each.updated_ms for each in found)])
        return self._record_changed_issues(found)

    async def find_deleted_issues(self, numbers: Sequence[int]) -> list[int]:
        """Return those of the issues that were deleted or moved. Return none until the next check is due."""
        if self._clock.monotonic() < self._deletion_check_at:
            return []
        self._deletion_check_at = self._clock.monotonic() + DELETION_CHECK_SECONDS
        deleted = []
        for number in numbers:
            try:
                await self._forge.issue(number)
            except ForgeItemNotFound:
                self._known.pop(number, None)
                deleted.append(number)
            except ForgeError:  # one issue must not hold up the others, and the poll reports what concerns them all
                break
        return deleted

    async def _scan_all_labelled_issues(self, unfinished: Sequence[int]) -> dict[int, bool]:
        """List all labelled issues, and return those that may have changed, as ``poll_changed_issues`` does.

        Also advance the time from which later polls ask for changes, because some forges would otherwise keep listing
        pull requests among the changed issues.
        """
        since_ms = self._clock.wall_us() // 1000 - CLOCK_SKEW_MARGIN_MS
        recent = await self._forge.list_changed_issues(self._since_ms or since_ms)
        labelled = [each for label in self._labels for each in await self._forge.list_labelled_issues(label)]
        numbers = {each.number for each in labelled}
        unlabelled = sorted(set(unfinished) - numbers)
        first = self._sweeps * UNLABELLED_LOOKUPS_PER_SCAN % max(len(unlabelled), 1)
        missing = (self._listed - numbers).union(unlabelled[first : first + UNLABELLED_LOOKUPS_PER_SCAN])
        self._known = {number: each for number, each in self._known.items() if number not in missing}
        self._approved = {number: each for number, each in self._approved.items() if number not in missing}
        self._editors = {number: each for number, each in self._editors.items() if number not in missing}
        self._discussions = {number: each for number, each in self._discussions.items() if number not in missing}
        news = dict.fromkeys(missing, False) | self._record_changed_issues([*recent, *labelled])
        self._since_ms = max([self._since_ms, since_ms, *(each.updated_ms for each in recent)])
        self._listed = numbers
        self._sweeps += 1
        self._sweep_at = self._clock.monotonic() + FULL_SCAN_INTERVAL_SECONDS
        return news

    def _record_changed_issues(self, found: Sequence[ForgeIssue]) -> dict[int, bool]:
        news = {}
        for issue in found:
            if issue.number in self._known:
                self._known[issue.number] = self._known[issue.number][0], issue
            if self._updated_ms.get(issue.number) != issue.updated_ms:
                self._updated_ms[issue.number] = issue.updated_ms
                for discussions in self._discussions.values():
                    discussions.forget_issue(issue.number)
                news[issue.number] = issue.is_open and any(each.lower() in issue.labels for each in self._labels)
                (self._listed.add if news[issue.number] else self._listed.discard)(issue.number)
        return news

    async def read_issue_view(self, number: int, task: BoardTask | None) -> IssueView | None:
        """Read an issue with everything that the policy needs to know about it.

        Return None if the issue was deleted or moved.

        The conversation must be read before the issue's text. Otherwise a label event could seem to approve a text that
        the person who added the label never saw.
        """
        try:
            conversation = await self._forge.read_issue_conversation(number)
            events, issue = self._known.get(number, (None, None))
            if issue is None or events != conversation.events:
                issue = await self._forge.issue(number)
        except ForgeItemNotFound:
            return None
        self._known[number] = conversation.events, issue
        unhandled = (each for each in conversation.comments if task and not task.has_handled(each.id, each.at_ms))
        for login in sorted({each.by for each in unhandled if is_acceptance(each.text)}):
            self._forge.forget_write_access(login)
        repository = await self.load_repository()
        view = IssueView(
            issue,
            conversation,
            self._choose_label(issue, task).lower(),
            repository.user,
            sees_all_collaborators=repository.sees_all_collaborators,
        )
        try:
            view = await self._add_collaborators_and_editors(view)
        except ForgeError as error:
            raise AccessUnknown(view, error) from error
        if task:
            view = await self._add_discussion(view, task)
        if view.trusted_label_event and view.needs_edit_history(None if task and task.brief else task):
            return replace(view, is_unedited=await self._is_unedited(issue, view.trusted_label_event))
        return view

    async def _add_collaborators_and_editors(self, view: IssueView) -> IssueView:
        issue = view.issue
        editors = frozenset[str]()
        if await self._forge.has_write_access(issue.author):
            version = view.text_hash, view.last_label_event
            if issue.number not in self._editors or self._editors[issue.number][0] != version:
                self._editors[issue.number] = version, await self._forge.list_issue_editors(issue)
            editors = self._editors[issue.number][1]
        authors = {issue.author, *editors}
        collaborators = await self._select_collaborators(authors | {each.by for each in view.conversation.comments})
        collaborators |= await self._select_collaborators(
            set(list_people_to_ask(issue, view.conversation, [view.label], view.user))
        )
        if not authors <= collaborators:
            collaborators |= await self._select_collaborators({each.by for each in view.conversation.events})
        return replace(view, writers=collaborators, editors=editors)

    async def _add_discussion(self, view: IssueView, task: BoardTask) -> IssueView:
        number = view.issue.number
        reader = self._discussions.pop(number, None) or DiscussionReader(self._forge, await self.load_repository())
        if not view.issue.is_open:
            return view
        self._discussions[number] = reader
        is_current = not view.differs_from_task(task) or is_edit_passed_on(view, task)
        discussion = await reader.preview_discussion(view.thread, is_unedited=is_current)
        return replace(view, discussion=discussion)

    async def _select_collaborators(self, logins: set[str]) -> frozenset[str]:
        return frozenset([each for each in sorted(logins) if await self._forge.has_write_access(each)])

    async def _is_unedited(self, issue: ForgeIssue, label_event: ForgeEvent) -> bool:
        """Return whether no outsider has edited the title or text since ``label_event``.

        Remember a text that the forge has confirmed. In a private repository, Gitea cannot confirm it again after any
        comment, including the one with which a runner reserves the issue.
        """
        version = label_event, hash_title_and_text(issue.title, issue.text)
        if self._approved.get(issue.number) != version:
            if await may_outsider_have_edited(self._forge, issue, label_event.at_ms):
                return False
            self._approved[issue.number] = version
        return True

    def _choose_label(self, issue: ForgeIssue, task: BoardTask | None) -> str:
        if task:
            return self._labels[0 if task.brief else -1]
        return next((each for each in self._labels if each.lower() in issue.labels), self._labels[-1])

    async def is_pull_request_merged(self, task: BoardTask) -> bool:
        """Return whether the forge has merged the task's pull request, although the board has not recorded that
        merge.
        """
        if (record := get_unmerged_pull_request(task)) is None:
            return False
        try:
            return (await self._forge.read_pull_request(record.number)).state == PullState.MERGED
        except ForgeItemNotFound:
            return False
