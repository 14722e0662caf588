"""Watches the pull requests that the log has recorded, and carries out the actions that policy/decision.py decides on.

The watcher runs concurrently with the opening of pull requests, so a slow check delays neither feedback nor the report
of a merge. Its cached state of a pull request only indicates whether an action may be due. Before each action, it reads
the board and then the pull request again.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial

from cluster.agents.forges.interface import Forge, ForgeError, ForgeUnusable, TokenLacksPermission
from cluster.agents.forges.policy import polling
from cluster.agents.forges.policy.comments import add_comment_marker
from cluster.agents.forges.policy.items import ForgePull
from cluster.agents.forges.policy.mentions import format_mention
from cluster.agents.git.branches import format_task_branch_name
from cluster.agents.git.push_guard import guard_pushes
from cluster.agents.merging.interfaces import MergeRepository
from cluster.agents.merging.log import MergerStepNotRecorded
from cluster.agents.merging.messages import MergeMessageWriter
from cluster.agents.merging.notes import MergerReporter
from cluster.agents.policy.merging.target import TargetBranchState
from cluster.agents.policy.tasks.unmerged_dependencies import get_pull_request_dependencies
from cluster.agents.policy_board import PolicyAdoptingBoard
from cluster.agents.pull_requests.authors import close_pull_with_notice, is_unmerged_pull_from_stranger
from cluster.agents.pull_requests.base_branch import BaseBranchTracker, base_contains_pull_change
from cluster.agents.pull_requests.forge_merges import MergedPullReporter, find_unrecorded_delivery
from cluster.agents.pull_requests.log import PullEventRecorder
from cluster.agents.pull_requests.policy import blockers, decision, description
from cluster.agents.pull_requests.policy.blockers import PullBlockers
from cluster.agents.pull_requests.policy.decision import (
    ClosePull,
    DeclineTask,
    PullAction,
    PullSnapshot,
    RecordDelivery,
    ReopenTask,
    ReportMerge,
    UpdatePullTexts,
)
from cluster.agents.pull_requests.policy.reply_comments import PostPullComment
from cluster.agents.pull_requests.reader import CachingPullReader
from cluster.agents.pull_requests.responsible_collaborator import find_responsible_collaborator
from cluster.git.errors import RepositoryError
from cluster.runtime.clock import Clock, WakeupSignal
from swoosh.client import Unavailable
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import (
    BoardTask,
    Delivery,
    MergeQueue,
    PullState,
    TaskState,
)
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.problems import Problem

MERGE_VISIBILITY_TIMEOUT_SECONDS = 300.0
"""After a forge reports a pull request as merged, the watcher waits up to this many seconds for the merge to appear on
the base branch.

If the merge does not appear, the watcher assumes that the base branch was rewritten.
"""
WATCH_RETRY_SECONDS = 30.0
"""After an error with a pull request, the watcher waits this many seconds before it handles that pull request again."""
_ACTIONS_PER_TASK_MAX = 16
"""Limits the actions for one task in one pass, so that a forge that never shows a change does not hold up other
tasks.
"""


class PullWatcher:
    """Watches the pull requests of one project for one merger, and records their feedback and merges on the board."""

    def __init__(
        self,
        board: PolicyAdoptingBoard,
        forge: Forge,
        repository: MergeRepository,
        base: BaseBranchTracker,
        log: PullEventRecorder,
        messages: MergeMessageWriter,
        notes: MergerReporter,
        clock: Clock,
    ) -> None:
        self._board = board
        self._forge = forge
        self._repository = repository
        self._base = base
        self._log = log
        self._notes = notes
        self._warnings = notes.warnings
        self._clock = clock
        self._reader = CachingPullReader(forge, repository, clock, self._warn_of_missing_rights)
        self._merges = MergedPullReporter(repository, log, messages, self._warnings, self._reader.is_base_of_open_pull)
        self._bell = WakeupSignal()
        self._changed_at = clock.monotonic()
        self._settled: dict[str, tuple[BoardTask, Delivery, PullSnapshot]] = {}
        """For each task, what the policy has last found nothing to do about."""
        self._failed: dict[int, tuple[str, float]] = {}
        """For each request that could not be followed: its task, and when it is tried again."""
        self._blocked: dict[str, PullBlockers] = {}
        """By task, what blocked each request when it was last read."""
        self._blocked_warnings: set[tuple[str, str]] = set()
        self._is_cluster_away = self._has_asked_for_rules = False
        self._merged_since: dict[int, float] = {}
        """When each merge that the remote does not show yet was first seen."""

    def schedule_early_poll(self) -> None:
        """Make the watcher poll the forge soon, and more often for a while. Call this when the board has changed."""
        self._changed_at = self._clock.monotonic()
        self._bell.wake()

    async def run(self, on_recovery: Callable[[], None]) -> None:
        """Watch the pull requests until cancelled.

        ``on_recovery`` is called when the forge responds again after an outage.
        """
        clock = self._clock
        while True:
            began = clock.monotonic()
            if await self.poll_and_handle_due_actions():
                on_recovery()
            ended = clock.monotonic()
            await clock.sleep(polling.SECONDS_MIN)
            due = min(
                [
                    ended + polling.compute_poll_interval_seconds(ended - self._changed_at),
                    *self._reader.list_next_check_poll_times(began),
                ]
            )
            if self._changed_at <= began and due > clock.monotonic():
                await self._bell.wait_for_wakeup(clock, due - clock.monotonic())

    async def poll_and_handle_due_actions(self) -> bool:
        """Poll the forge once, and carry out all actions that are due for the pull requests. Turn errors into warnings.

        Return whether the forge has responded again after an earlier error.
        """
        try:
            board, queue = await self._board.read_with_queue()
            if board.hold:  # the forge keeps its events, and the end of the hold brings on the next poll
                return False
            try:
                with guard_pushes(self._board):
                    await self._poll_and_sync_pulls(board, queue)
                has_recovered = self._warnings.clear(ProblemCode.FORGE_UNAVAILABLE)
            except OSError as error:
                why = f"pull requests are neither opened nor followed now: {error}"
                self._warnings.raise_warning_once(Problem(ProblemCode.FORGE_UNAVAILABLE, why))
                has_recovered = self._is_cluster_away = False
            await self._warnings.record_warning_changes(queue)
        except Unavailable as error:
            if not self._is_cluster_away:
                self._notes.notify(f"pull requests are not followed now: {error}")
            self._is_cluster_away = True
            return False
        if has_recovered or self._is_cluster_away:
            self._notes.notify("pull requests are followed again")
        self._is_cluster_away = False
        return has_recovered

    async def _poll_and_sync_pulls(self, board: BoardSnapshot, queue: MergeQueue) -> None:
        followed = _select_watched_tasks(board)
        numbers = {task.pull_request.number for task in followed.values() if task.pull_request}
        if await self._reader.poll_changed_pulls(numbers):
            self._changed_at = self._clock.monotonic()
        numbers |= {each.number for each in self._reader.open_pulls}
        self._failed = {number: each for number, each in self._failed.items() if number in numbers}
        if await self._handle_unrecorded_pulls(board):
            followed = _select_watched_tasks(board := await self._board.read())
        self._settled = {name: each for name, each in self._settled.items() if name in followed}
        for name, task in followed.items():
            if board.rules.delivery and task.pull_request:
                await self._run_with_error_backoff(
                    name, task.pull_request.number, partial(self._sync_task_with_pull, name, task, board.rules.delivery)
                )
        warned = {each.task for each in queue.warnings or () if each.code == ProblemCode.PULL_REQUEST_ERROR}
        for name in warned - {name for name, _ in self._failed.values()}:
            self._warnings.clear(ProblemCode.PULL_REQUEST_ERROR, name)
        self._blocked = {name: each for name, each in self._blocked.items() if name in followed}
        self._update_blocker_warnings(queue)
        if followed and not self._has_asked_for_rules:
            if unread := await self._reader.find_branch_rules_access_error(board.rules.base):
                self._warnings.raise_warning_once(Problem(ProblemCode.RULES_UNREAD, unread.message))
            self._has_asked_for_rules = True

    def _update_blocker_warnings(self, queue: MergeQueue) -> None:
        due = {each.warning_key: each for each in blockers.build_blocker_warnings(self._blocked)}
        recorded = {each.key for each in queue.warnings or () if each.code in blockers.BLOCKER_WARNING_CODES}
        for code, name in (recorded | self._blocked_warnings) - due.keys():
            self._warnings.clear(ProblemCode(code), name)
        for each in due.values():
            self._warnings.raise_warning_once(each, about=each.text)
        self._blocked_warnings = set(due)

    async def _run_with_error_backoff(self, name: str, number: int, work: Callable[[], Awaitable[None]]) -> None:
        """Run ``work``, which handles pull request ``number`` of the task ``name``.

        After an error, record a warning and skip this pull request for a while, so that it does not hold up the other
        pull requests.
        """
        if number in self._failed and self._clock.monotonic() < self._failed[number][1]:
            return
        try:
            await work()
        except ForgeUnusable:
            raise
        except (MergerStepNotRecorded, RepositoryError, OSError) as error:
            self._failed[number] = name, self._clock.monotonic() + WATCH_RETRY_SECONDS
            why = f"the pull request of {name} cannot be followed now: {error}"
            self._warnings.raise_warning_once(Problem(ProblemCode.PULL_REQUEST_ERROR, why, task=name))
        else:
            if self._failed.pop(number, None) and self._warnings.clear(ProblemCode.PULL_REQUEST_ERROR, name):
                self._notes.notify(f"the pull request of {name} is followed again")

    # --- requests that the log does not know --------------------------------------------------------------------------

    async def _handle_unrecorded_pulls(self, board: BoardSnapshot) -> bool:
        """Handle the open pull requests that SWOOSH has opened, but that the log does not know.

        Record each for its task, or close it as a duplicate. Return whether there were any such pull requests.
        """
        found = False
        for pull in self._reader.open_pulls:
            name = pull.branch.removeprefix(format_task_branch_name(""))
            if (task := board.tasks.get(name)) and decision.decide_action_for_unrecorded_pull(
                name, task, pull, board.rules.base
            ):
                await self._run_with_error_backoff(
                    name, pull.number, partial(self._record_or_close_pull, name, pull.number)
                )
                found = True
        return found

    async def _record_or_close_pull(self, name: str, number: int) -> None:
        pull = await self._reader.fetch_current_pull(number)
        board = await self._board.read()
        task = board.tasks[name]
        match pull and decision.decide_action_for_unrecorded_pull(name, task, pull, board.rules.base):
            case RecordDelivery() if pull and await is_unmerged_pull_from_stranger(self._forge, pull):
                await close_pull_with_notice(self._forge, pull, description.build_stranger_pull_notice())
            case RecordDelivery() as record if pull:
                await self._log.record_delivery(name, number, pull.url, record)
            case ClosePull() if pull and task.pull_request:
                # If the recorded pull request is closed, this one is its successor.
                if (await self._forge.read_pull_request(task.pull_request.number)).state != PullState.CLOSED:
                    await close_pull_with_notice(
                        self._forge, pull, description.build_duplicate_pull_notice(task.pull_request)
                    )

    # --- recorded requests --------------------------------------------------------------------------------------------

    async def _sync_task_with_pull(self, name: str, task: BoardTask, delivery: Delivery) -> None:
        assert task.pull_request, "it is followed"
        is_over = task.state == TaskState.DROPPED and not task.open_pull_request
        if is_over and not self._reader.has_pull_been_listed(task.pull_request.number):
            return
        request = await self._read_pull_and_blockers(name, task, fresh=False)
        if self._settled.get(name) == (task, delivery, request):
            return
        if decision.decide_pull_action(task, delivery, request) is None:
            self._settled[name] = task, delivery, request
            return
        for _ in range(_ACTIONS_PER_TASK_MAX):
            task = (await self._board.read()).tasks[name]
            if not decision.should_watch_pull(task):
                return
            request = await self._read_pull_and_blockers(name, task, fresh=True)
            action = decision.decide_pull_action(task, delivery, request)
            if action is None or not await self._perform_action(name, task, request.pull, action):
                return

    async def _read_pull_and_blockers(self, name: str, task: BoardTask, *, fresh: bool) -> PullSnapshot:
        """Read a task's pull request, and remember its blockers."""
        request = await self._reader.read_task_pull(name, task, fresh=fresh)
        if (record := task.pull_request) and record.commit != task.commit and request.pull.head != record.pushed:
            request = replace(
                request, unrecorded=await find_unrecorded_delivery(self._repository, name, task, request.pull)
            )
        if found := blockers.find_pull_blockers(task, request):
            self._blocked[name] = found
        else:
            self._blocked.pop(name, None)
        return request

    async def _perform_action(self, name: str, task: BoardTask, pull: ForgePull, action: PullAction) -> bool:
        """Carry out ``action`` for the task ``name`` and its pull request.

        Return False if the task must wait for the watcher's next pass.
        """
        match action:
            case RecordDelivery():
                await self._log.record_delivery(name, pull.number, pull.url, action)
            case ReportMerge():
                return await self._record_merge_once_visible(name, task, pull)
            case PostPullComment():
                return await self._post_comment(name, task, pull, action)
            case UpdatePullTexts():
                await self._forge.edit_pull(pull.number, *description.replace_agent_texts(name, task, pull))
                self._notes.report_event(f"{name} has a new title or description at {pull.url}")
            case ClosePull():
                await self._close_pull(name, task, pull)
            case DeclineTask() | ReopenTask() if task.is_delivered and await self._record_merged_if_on_base_branch(
                name, task
            ):
                pass
            case _:
                is_taken = await self._log.record_feedback(name, task, self._forge.kind, action)
                if is_taken and (message := decision.describe_recorded_action(name, action, pull)):
                    self._notes.report_event(message)
        return True

    async def _post_comment(self, name: str, task: BoardTask, pull: ForgePull, comment: PostPullComment) -> bool:
        """Post a comment or a reply. Return False if another merger has claimed it."""
        text = add_comment_marker(comment.marker, comment.text)
        if comment.needs_collaborator:
            with suppress(TokenLacksPermission):  # a token for pull requests need not read issues
                collaborator = await find_responsible_collaborator(self._forge, name, await self._board.read(), pull)
                text = "\n\n".join([text, *format_mention(collaborator)])
        if not await self._log.claim_right_to_post_comment(name, task, comment.marker):
            return False
        try:
            if reply := comment.in_thread:
                reply_text = add_comment_marker(comment.marker, reply.text)
                await self._forge.reply_on_pull(pull.number, reply.comment, reply_text, text)
            else:
                await self._forge.comment_on_pull(pull.number, text)
        except TokenLacksPermission as error:
            self._warn_of_missing_rights(error)
        self._reader.remember_posted_comment(pull.number, comment.marker)
        return True

    async def _close_pull(self, name: str, task: BoardTask, pull: ForgePull) -> None:
        assert task.pull_request, "it is followed"
        await self._forge.close_pull(pull.number)
        why = f"{name} was dropped"
        if task.state == TaskState.MERGED:
            why = f"the base branch already has the work on {name}"
            await self._merges.delete_merged_task_branches(name, [task.pull_request.pushed, task.commit])
        self._notes.notify(f"{why}, so its pull request is closed: {pull.url}")

    async def _record_merged_if_on_base_branch(self, name: str, task: BoardTask) -> bool:
        """Record the task as merged if the base branch has the change of its closed pull request.

        Return whether the branch has that change.

        This covers bots such as bors, which push a squash commit and then close the pull request.
        """
        base = await self._base.sync_target_with_base()
        if not await base_contains_pull_change(self._repository, base, name, task):
            return False
        await self._record_merged_dependencies(name, task, base, base.tip)
        await self._log.record_merged_without_pull(name, task, base.tip)
        return True

    async def _record_merged_dependencies(
        self, name: str, task: BoardTask, base: TargetBranchState, merged: str
    ) -> None:
        if get_pull_request_dependencies(task):
            await self._merges.report_merged_dependencies(name, (await self._board.read()).tasks, base, merged)

    async def _record_merge_once_visible(self, name: str, task: BoardTask, pull: ForgePull) -> bool:
        """Record on the board that ``pull`` was merged.

        Return False if the record must wait, because the base branch does not show the merge yet.

        The wait is needed because dependent tasks begin on the base branch as soon as the merge is recorded.
        """
        assert task.pull_request, "it is followed"
        repository = self._repository
        now = self._clock.monotonic()
        merged = pull.merged or pull.head or task.pull_request.pushed
        base = await self._base.sync_target_with_base()
        is_shown = pull.base != base.branch or await repository.has_ancestor(base.tip, merged)
        if not is_shown and now < self._merged_since.setdefault(pull.number, now) + MERGE_VISIBILITY_TIMEOUT_SECONDS:
            return False
        if not await self._post_replies_at_merged_pull(name, task, pull):
            return False
        if is_shown and pull.base == base.branch:
            await self._record_merged_dependencies(name, task, base, merged)
        await self._merges.report_merged_pull(name, task, pull, base, merged)
        self._merged_since.pop(pull.number, None)
        return True

    async def _post_replies_at_merged_pull(self, name: str, task: BoardTask, pull: ForgePull) -> bool:
        """Post the agent's replies if the pull request was merged before they could be posted.

        Return False if another merger has claimed a reply. A reply that the forge refuses does not hold up the task.
        """
        record = task.pull_request
        if not (record and task.replies and task.is_delivered and pull.head == record.pushed):
            return True
        try:
            request = await self._reader.read_merged_pull(pull)
            for comment in decision.list_unposted_replies(task, record, request):
                if not await self._post_comment(name, task, pull, comment):
                    return False
        except ForgeUnusable:
            raise
        except ForgeError as error:
            self._notes.notify(f"{name} is merged, but the agent's replies may be missing at {pull.url}: {error}")
        return True

    def _warn_of_missing_rights(self, error: TokenLacksPermission) -> None:
        why = f"some feedback at pull requests is neither read nor answered: {error}"
        self._warnings.raise_warning_once(Problem(ProblemCode.FORGE_RIGHTS, why))


def _select_watched_tasks(board: BoardSnapshot) -> dict[str, BoardTask]:
    """Return the tasks whose pull requests must be watched, the most recently changed first."""
    followed = [(name, task) for name, task in board.tasks.items() if decision.should_watch_pull(task)]
    return dict(sorted(followed, key=lambda each: -each[1].since_ms))
