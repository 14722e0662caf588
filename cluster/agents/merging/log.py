"""Reads the board for a merger, and records the merger's steps in the cluster's log."""

from collections.abc import Awaitable, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import chain
from typing import Protocol

from msgspec.structs import replace

from cluster.agents.merging.notes import MergerReporter
from cluster.agents.policy.merging.check_results import RecordedCheckResults
from cluster.agents.policy.merging.problems import format_full_warning
from cluster.agents.policy.merging.target import TargetBranchState
from cluster.agents.policy_board import PolicyAdoptingBoard
from cluster.agents.steps import is_refused_by_guard, propose_with_text_or_placeholder
from cluster.common.text import sanitize_last_lines, sanitize_text_beginning, to_short_line
from cluster.identities import read_approvals
from swoosh import limits
from swoosh.approvals import Approvals
from swoosh.client import Accepted, Outcome, Refused
from swoosh.client.tasks import BoardSnapshot, FinishedCheck, WorkLocation
from swoosh.outcome import Code
from swoosh.state import (
    BoardTask,
    CheckPurpose,
    ConflictSource,
    Following,
    MergeQueue,
    TaskRules,
    TaskState,
)
from swoosh.status.problems import Problem

RACE_GUARDS = (
    "task_accepted",
    "task_reopenable",
    "hold_needed",
    "check_passed",
    "check_current",
    "target_unchanged",
    "following_unchanged",
)
"""Lists the guards that refuse a merger's step because another merger or a person has acted first."""


class _ReopeningStep(Protocol):
    """Sends a step that reopens an accepted task."""

    def __call__(
        self, task: str, reason: str, /, *, commit: str, files: tuple[str, ...] = ...
    ) -> Awaitable[Outcome]: ...


class MergerStepNotRecorded(Exception):
    """The cluster has not accepted a merger's step. The merger retries later."""


@dataclass(frozen=True, slots=True)
class ConflictReport:
    """Describes why a submission conflicts with the target branch.

    ``source`` identifies the conflict for the statechart, and ``reason`` explains the conflict to the agent of the next
    attempt.
    """

    source: ConflictSource
    reason: str
    files: Sequence[str] = ()


@dataclass(frozen=True, slots=True)
class QueueSnapshot:
    """Holds the board and the merge queue as a merger has read them at one moment.

    ``waiting`` contains the accepted tasks whose submission is available, longest waiting first. ``machine`` identifies
    the machine of that merger.
    """

    board: BoardSnapshot
    queue: MergeQueue
    waiting: dict[str, BoardTask]
    machine: str

    @property
    def rules(self) -> TaskRules:
        """Return the project's rules."""
        return self.board.rules

    @property
    def following_state(self) -> Following:
        """Return what the cluster's log has recorded about the user's branch, which the target branch follows."""
        return self.queue.following or Following()

    def get_recorded_check_results(self, target_tree: str) -> RecordedCheckResults:
        """Return the recorded check results, interpreted for a target branch whose tree is ``target_tree``."""
        checks = chain(self.queue.checks, *(task.checks or () for task in self.waiting.values()))
        return RecordedCheckResults(checks, self.rules.check_hash, self.machine, target_tree)


class MergerLog:
    """Reads the board and proposes steps for one merger.

    If a method that proposes a step returns normally, the step was accepted or is no longer needed, and the caller must
    read the board again. Every method may raise ``Unavailable``, and the methods that propose steps may also raise
    ``MergerStepNotRecorded``.
    """

    def __init__(self, board: PolicyAdoptingBoard, notes: MergerReporter, machine: str) -> None:
        self._board = board
        self._notes = notes
        self._machine = machine
        self._unrecorded: tuple[FinishedCheck, str] | None = None
        """A finished check that is not in the log yet, with its idempotency key. Running it again could take long."""
        self._latest: QueueSnapshot | None = None
        self._recorded_delays: dict[tuple[str, str, bool], str] = {}
        """The last reason for a delay that this merger has recorded, by task, commit and whether it is at the forge."""

    async def read(self) -> QueueSnapshot:
        """Read the board. If a finished check could not be recorded earlier, record it first."""
        await self._record_pending_check_result()
        board, queue = await self._board.read_with_queue()
        accepted = [(name, task) for name in board.active if (task := board.tasks[name]).state == TaskState.ACCEPTED]
        accepted = [(name, task) for name, task in accepted if not task.awaited_push]
        waiting = dict(sorted(accepted, key=lambda item: (item[1].since_ms, item[1].number)))
        self._latest = QueueSnapshot(board, queue, waiting, self._machine)
        return self._latest

    async def read_rules(self) -> TaskRules:
        """Read the project's rules."""
        return (await self._board.read()).rules

    async def read_approvals(self) -> Approvals:
        """Read whose approvals count now."""
        return await read_approvals(self._board)

    async def are_tasks_still_approved(self, snapshot: QueueSnapshot, tasks: Sequence[str]) -> bool:
        """Return whether the keys that have approved the waiting ``tasks`` are still valid."""
        if not tasks:
            return True
        approvals = await self.read_approvals()
        return all(approvals.is_approved(snapshot.waiting[name], snapshot.rules) for name in tasks)

    async def is_snapshot_current(self, snapshot: QueueSnapshot, tasks: Sequence[str] = ()) -> bool:
        """Return whether the merger may still act on ``snapshot``.

        It may if the project accepts steps, and these are unchanged: its rules, the policy, the recorded commit of
        the target branch, and the submissions of ``tasks``.
        """
        if await self._board.hold():
            return False
        now = await self.read()
        same_tasks = all(
            name in now.waiting and now.waiting[name].commit == snapshot.waiting[name].commit for name in tasks
        )
        same_target = (now.queue.commit, now.queue.resets) == (snapshot.queue.commit, snapshot.queue.resets)
        return (
            same_tasks
            and same_target
            and now.board.policy_hash == snapshot.board.policy_hash
            and (now.rules, now.following_state) == (snapshot.rules, snapshot.following_state)
        )

    # --- checks and the target ----------------------------------------------------------------------------------------

    async def record_check_start(self, purpose: CheckPurpose, tasks: Sequence[str], seconds: float) -> None:
        """Record that a check has started, so that the board shows what is being checked."""
        _raise_unless_recorded(await self._board.start_check(purpose, tasks, seconds=seconds))

    async def record_check_result(self, check: FinishedCheck) -> None:
        """Record the result of a check. If that fails, the next ``read_queue_snapshot`` tries again."""
        check = check._replace(failure=sanitize_text_beginning(check.failure, limits.TEXT_CHARS_MAX))
        self._unrecorded = check, self._board.client.new_key(self._board.project, "CHECK_FINISHED")
        await self._record_pending_check_result()

    async def _record_pending_check_result(self) -> None:
        if self._unrecorded is None:
            return
        check, key = self._unrecorded

        def step(failure: str) -> Awaitable[Outcome]:
            return self._board.finish_check(check._replace(failure=failure), idem_key=key)

        outcome = await propose_with_text_or_placeholder(step, check.failure)
        if isinstance(outcome, Refused) and (outcome.findings or outcome.code == Code.INPUTS_INVALID):
            self._unrecorded = None  # it would never be accepted
        _raise_unless_recorded(outcome)
        self._unrecorded = None

    async def record_target_move(
        self, snapshot: QueueSnapshot, branch: str, commit: str, foreign: Sequence[str] = ()
    ) -> bool:
        """Record that the target ``branch`` is at ``commit``. Return whether the step was accepted.

        It is refused if somebody else has recorded a commit for the branch since ``snapshot`` was read.
        """
        latest = foreign[-limits.TARGET_COMMITS_KEPT :]
        previous = snapshot.queue.commit
        resets = snapshot.queue.resets
        outcome = await self._board.target_moved(branch, commit, previous=previous, resets=resets, foreign=latest)
        _raise_unless_recorded(outcome)
        return isinstance(outcome, Accepted)

    # --- the user's branch --------------------------------------------------------------------------------------------

    async def record_base_commit(self, snapshot: QueueSnapshot, branch: str, commit: str) -> bool:
        """Record ``commit`` as the newest commit of the user's ``branch``. Return False if the log already has it."""
        if (snapshot.following_state.branch, snapshot.following_state.commit) == (branch, commit):
            return False
        _raise_unless_recorded(await self._board.follow_base(snapshot.queue, branch, commit))
        return True

    async def record_work_locations(
        self, snapshot: QueueSnapshot, *, taken: Sequence[WorkLocation] = (), carried: Sequence[WorkLocation] = ()
    ) -> bool:
        """Record which commits now contain the work of tasks. Return whether the board may have changed.

        ``taken`` lists work that the user has copied into their branch. ``carried`` lists work that a rebuild has
        carried over. The result is False if there is nothing to record.
        """
        queue = snapshot.queue
        following = snapshot.following_state
        size = limits.LOCATIONS_MAX
        for start in range(0, max(len(taken), len(carried)), size):
            part = slice(start, start + size)
            outcome = await self._board.locate_work(queue, taken=taken[part], carried=carried[part])
            _raise_unless_recorded(outcome)
            if not isinstance(outcome, Accepted):
                return True
            following = replace(following, version=following.version + 1)
            queue = replace(queue, following=following)
        return bool(taken or carried)

    async def record_rebuild(
        self,
        snapshot: QueueSnapshot,
        old: TargetBranchState,
        commit: str,
        removed: Sequence[str],
        foreign: Sequence[str],
    ) -> bool:
        """Record that the target branch was rebuilt, so that ``commit`` replaces the ``old`` state of the branch.

        Return False if another step came first.
        """
        limit = limits.TARGET_COMMITS_KEPT
        replaced = list(dict.fromkeys([snapshot.queue.commit, old.tip]))
        outcome = await self._board.target_rebuilt(
            snapshot.queue,
            commit,
            base=old.base_tip,
            replaced=replaced,
            removed=removed[:limit],
            foreign=foreign[-limit:],
        )
        _raise_unless_recorded(outcome)
        return isinstance(outcome, Accepted)

    # --- tasks --------------------------------------------------------------------------------------------------------

    async def record_merge(self, name: str, task: BoardTask, commit: str, check: int = 0) -> None:
        """Record that a task is merged in ``commit``. ``check`` is the number of the check that the task has passed."""
        _raise_unless_recorded(await self._board.merged(name, task.commit, commit, check=check))

    async def require_approval(self, name: str, task: BoardTask, requirements: Sequence[str]) -> None:
        """Make a submission wait for an approval again. With ``holds``, only a person can give that."""
        _raise_unless_recorded(await self._board.hold_submission(name, task.commit, requirements))

    async def reopen_task_as_failed(self, name: str, task: BoardTask, reason: str, fails_with: str = "") -> None:
        """Reopen a task because its submission has failed. This counts as a failed attempt."""
        await self._propose_task_reopening(
            name, task, reason, partial(self._board.reopen, failed=True, fails_with=fails_with)
        )

    async def reopen_task_for_conflict(self, name: str, task: BoardTask, conflict: ConflictReport) -> None:
        """Reopen a task because its submission has a merge conflict.

        The statechart decides whether that counts as a failed attempt.
        """
        named = [
            cleaned
            for path in conflict.files[: limits.CONFLICTS_KEPT]
            if (cleaned := sanitize_text_beginning(to_short_line(path)))
        ]
        step = partial(self._board.reopen, conflict=True, files=named, source=conflict.source)
        await self._propose_task_reopening(name, task, conflict.reason, step)

    async def _propose_task_reopening(self, name: str, task: BoardTask, reason: str, step: _ReopeningStep) -> None:
        reason = sanitize_text_beginning(reason, limits.TEXT_CHARS_MAX)
        outcome = await propose_with_text_or_placeholder(partial(step, name, commit=task.commit), reason)
        if isinstance(outcome, Refused) and outcome.findings:  # the nodes' policy forbids the name of a file
            outcome = await propose_with_text_or_placeholder(partial(step, name, commit=task.commit, files=()), reason)
        _raise_unless_recorded(outcome)

    async def record_warnings_and_delays(self) -> None:
        """Record the merger's warnings, and the reason why each accepted task is waiting.

        If mergers disagree about a reason, each merger records its own reason only once, so that they do not keep
        overwriting each other. A task whose submission is in a pull request waits for people at the forge, which does
        not count as a delay.
        """
        if (latest := self._latest) is None:
            return
        self._notes.update_blocking_warnings()
        await self._notes.warnings.record_warning_changes(latest.queue)
        delays = {}
        for name, task in latest.waiting.items():
            is_at_forge = task.is_delivered and bool(latest.rules.delivery)
            key = (name, task.commit, is_at_forge)
            reason = None if is_at_forge else self._notes.find_delay_reason(name)
            delays[key] = _format_delay(reason)
            if delays[key] not in (task.delay, self._recorded_delays.get(key)):
                await self.record_task_delay(name, task, reason)
        self._recorded_delays = delays

    async def record_task_delay(self, name: str, task: BoardTask, reason: Problem | None) -> None:
        """Record why one task is waiting. If ``reason`` is None, record that nothing delays it any more."""
        step = partial(self._board.delay, name, task.commit, cause=reason.code if reason else None)
        _raise_unless_recorded(await propose_with_text_or_placeholder(step, _format_delay(reason)))


def _format_delay(reason: Problem | None) -> str:
    return (
        sanitize_last_lines(format_full_warning(reason), limits.TEXT_CHARS_MAX, limits.TEXT_CHARS_MAX) if reason else ""
    )


def _raise_unless_recorded(outcome: Outcome) -> None:
    if not isinstance(outcome, Accepted) and not is_refused_by_guard(outcome, *RACE_GUARDS):
        reason = outcome if isinstance(outcome, Refused) else outcome.reason
        raise MergerStepNotRecorded(f"nothing is merged now, because the cluster has not accepted a step: {reason}")
