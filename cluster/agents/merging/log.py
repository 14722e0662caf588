"""A merger's reads and steps on the board."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from functools import partial
from itertools import chain

from msgspec.structs import replace

from cluster.agents.compatibility.merger_board import MergerBoard
from cluster.agents.merging.notes import Notes
from cluster.agents.policy.merging.check_results import Results
from cluster.agents.policy.merging.problems import full_text
from cluster.agents.policy.merging.target import Target
from cluster.agents.policy.refusals import is_chart_too_old
from cluster.agents.policy.text import head, short_line, tail
from cluster.agents.steps import is_refused_by, propose_with_text
from swoosh import limits
from swoosh.client import Accepted, Outcome, Refused
from swoosh.client.tasks import FinishedCheck, Seen, WorkLocation
from swoosh.outcome import Code
from swoosh.state import (
    BoardTask,
    CheckPurpose,
    ConflictSource,
    Following,
    MergeQueue,
    MergeWarning,
    TaskRules,
    TaskState,
)

OVERTAKEN = (
    "task_accepted",
    "task_reopenable",
    "check_passed",
    "check_current",
    "target_unchanged",
    "following_unchanged",
)
"""Guards that refuse a step because another merger or a person was faster."""


class NotRecorded(Exception):
    """The cluster has not accepted a step. The merger tries again later."""


class Recorded(Enum):
    """Whether the log has taken a step that only statechart 6 knows."""

    YES = auto()
    OVERTAKEN = auto()
    UNSUPPORTED = auto()


@dataclass(frozen=True, slots=True)
class ConflictReport:
    """Why a submission no longer fits: its ``source`` for the statechart, and a ``reason`` for the next attempt."""

    source: ConflictSource
    reason: str
    files: Sequence[str] = ()


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The board at one moment. ``waiting`` are the accepted tasks that have a commit, longest waiting first.

    ``machine`` is that of the merger which has read it.
    """

    board: Seen
    queue: MergeQueue
    waiting: dict[str, BoardTask]
    machine: str

    @property
    def rules(self) -> TaskRules:
        """The project's rules."""
        return self.board.rules

    @property
    def following(self) -> Following:
        """What the log knows of the user's branch."""
        return self.queue.following or Following()

    def results(self, target_tree: str) -> Results:
        """What is known of checks, for a target with this tree."""
        checks = chain(self.queue.checks, *(task.checks or () for task in self.waiting.values()))
        return Results(checks, self.rules.check_hash, self.machine, target_tree)


class QueueLog:
    """Takes one merger's steps. A step that returns has been taken, or is no longer needed: read the board again.

    Every method may raise ``Unavailable``, and each step ``NotRecorded``.
    """

    def __init__(self, board: MergerBoard, notes: Notes, machine: str) -> None:
        self._board, self._notes, self._machine = board, notes, machine
        self._unrecorded: tuple[FinishedCheck, str] | None = None
        """A check that the cluster has not taken yet, with its idempotency key. It may have run for long."""
        self._latest: Snapshot | None = None
        self._explained: dict[tuple[str, str, bool], str] = {}
        """The last reason that this merger has put on the board, by task, commit and whether that is delivered."""

    @property
    def shares_checks(self) -> bool:
        """Whether other mergers' checks are in the log, too."""
        return self._board.shares_checks

    async def read(self) -> Snapshot:
        """The board, after a check that could not be recorded earlier has been recorded."""
        await self._record_check()
        board, queue = await self._board.read_with_queue()
        accepted = [(name, task) for name in board.active if (task := board.tasks[name]).state == TaskState.ACCEPTED]
        accepted = [(name, task) for name, task in accepted if not task.awaited_push]
        waiting = dict(sorted(accepted, key=lambda item: (item[1].since_ms, item[1].number)))
        self._latest = Snapshot(board, queue, waiting, self._machine)
        return self._latest

    async def still_holds(self, snapshot: Snapshot, tasks: Sequence[str] = ()) -> bool:
        """Whether the project takes steps, and its rules, its recorded target and these tasks are unchanged."""
        if await self._board.hold():
            return False
        now = await self.read()
        same_tasks = all(
            name in now.waiting and now.waiting[name].commit == snapshot.waiting[name].commit for name in tasks
        )
        same_target = (now.queue.commit, now.queue.resets) == (snapshot.queue.commit, snapshot.queue.resets)
        return same_tasks and same_target and (now.rules, now.following) == (snapshot.rules, snapshot.following)

    # --- checks and the target ----------------------------------------------------------------------------------------

    async def start_check(self, purpose: CheckPurpose, tasks: Sequence[str], seconds: float) -> None:
        """Show what is being checked."""
        _require(await self._board.start_check(purpose, tasks, seconds=seconds))

    async def finish_check(self, check: FinishedCheck) -> None:
        """Record a check. If that fails, the next ``read`` tries again."""
        check = check._replace(failure=head(check.failure, limits.TEXT_CHARS_MAX))
        self._unrecorded = check, self._board.client.new_key(self._board.project, "CHECK_FINISHED")
        await self._record_check()

    async def _record_check(self) -> None:
        if self._unrecorded is None:
            return
        check, key = self._unrecorded

        def step(failure: str) -> Awaitable[Outcome]:
            return self._board.finish_check(check._replace(failure=failure), idem_key=key)

        outcome = await propose_with_text(step, check.failure)
        if isinstance(outcome, Refused) and (outcome.findings or outcome.code == Code.INPUTS_INVALID):
            self._unrecorded = None  # it would never be accepted
        _require(outcome)
        self._unrecorded = None

    async def target_moved(self, snapshot: Snapshot, branch: str, commit: str, foreign: Sequence[str] = ()) -> bool:
        """Record the target's commit. Returns False if somebody else has recorded one since the snapshot."""
        latest = foreign[-limits.TARGET_COMMITS_KEPT :]
        previous, resets = snapshot.queue.commit, snapshot.queue.resets
        outcome = await self._board.target_moved(branch, commit, previous=previous, resets=resets, foreign=latest)
        _require(outcome)
        return isinstance(outcome, Accepted)

    # --- the user's branch --------------------------------------------------------------------------------------------

    async def follow_base(self, snapshot: Snapshot, branch: str, commit: str) -> bool:
        """Record the user's newest commit. Returns False if the log has it, or its statechart cannot keep it."""
        if (snapshot.following.branch, snapshot.following.commit) == (branch, commit):
            return False
        return _recorded(await self._board.follow_base(snapshot.queue, branch, commit)) is not Recorded.UNSUPPORTED

    async def locate_work(
        self, snapshot: Snapshot, *, taken: Sequence[WorkLocation] = (), carried: Sequence[WorkLocation] = ()
    ) -> bool:
        """Record where work is. Returns False if there is none, or the statechart cannot keep it."""
        queue, following, size = snapshot.queue, snapshot.following, limits.LOCATIONS_MAX
        for start in range(0, max(len(taken), len(carried)), size):
            part = slice(start, start + size)
            recorded = _recorded(await self._board.locate_work(queue, taken=taken[part], carried=carried[part]))
            if recorded is not Recorded.YES:
                return recorded is Recorded.OVERTAKEN
            following = replace(following, version=following.version + 1)
            queue = replace(queue, following=following)
        return bool(taken or carried)

    async def target_rebuilt(
        self, snapshot: Snapshot, old: Target, commit: str, removed: Sequence[str], foreign: Sequence[str]
    ) -> Recorded:
        """Record that ``commit`` replaces the ``old`` target."""
        kept, replaced = limits.TARGET_COMMITS_KEPT, list(dict.fromkeys([snapshot.queue.commit, old.tip]))
        outcome = await self._board.target_rebuilt(
            snapshot.queue,
            commit,
            base=old.base_tip,
            replaced=replaced,
            removed=removed[:kept],
            foreign=foreign[-kept:],
        )
        return _recorded(outcome)

    # --- tasks --------------------------------------------------------------------------------------------------------

    async def merged(self, name: str, task: BoardTask, commit: str, check: int = 0) -> None:
        """Report that a task is merged in ``commit``, after the check with this number."""
        _require(await self._board.merged(name, task.commit, commit, check=check))

    async def failed(self, name: str, task: BoardTask, reason: str, fails_with: str = "") -> None:
        """Open a task again, at the cost of a try."""
        await self._reopen(name, task, reason, partial(self._board.reopen, failed=True, fails_with=fails_with))

    async def conflicts(self, name: str, task: BoardTask, conflict: ConflictReport) -> None:
        """Open a task again because its work no longer fits. The statechart decides whether that costs a try."""
        named = [cleaned for path in conflict.files[: limits.CONFLICTS_KEPT] if (cleaned := head(short_line(path)))]
        step = partial(self._board.reopen, conflict=True, files=named, source=conflict.source)
        await self._reopen(name, task, conflict.reason, step)

    async def _reopen(self, name: str, task: BoardTask, reason: str, step: Callable[..., Awaitable[Outcome]]) -> None:
        reason = head(reason, limits.TEXT_CHARS_MAX)
        outcome = await propose_with_text(partial(step, name, commit=task.commit), reason)
        if isinstance(outcome, Refused) and outcome.findings:  # in the name of a file
            outcome = await propose_with_text(partial(step, name, commit=task.commit, files=()), reason)
        _require(outcome)

    async def explain(self) -> None:
        """Put the warnings on the board, and why each accepted task waits. Mergers that disagree each write only once.

        A task whose submission is in a pull request waits for people at the forge, which is no delay.
        """
        if (latest := self._latest) is None:
            return
        self._notes.warn_if_blocked()
        await self._notes.warnings.record(latest.queue)
        explained = {}
        for name, task in latest.waiting.items():
            is_at_forge = task.is_delivered and bool(latest.rules.delivery)
            key, why = (name, task.commit, is_at_forge), None if is_at_forge else self._notes.delay_of(name)
            explained[key] = _delay_text(why)
            if explained[key] not in (task.delay, self._explained.get(key)):
                await self.delayed(name, task, why)
        self._explained = explained

    async def delayed(self, name: str, task: BoardTask, why: MergeWarning | None) -> None:
        """Put on the board why one task waits, or that nothing is in its way any more."""
        step = partial(self._board.delay, name, task.commit, cause=why.code if why else None)
        _require(await propose_with_text(step, _delay_text(why)))


def _delay_text(why: MergeWarning | None) -> str:
    return tail(full_text(why), limits.TEXT_CHARS_MAX, limits.TEXT_CHARS_MAX) if why else ""


def _recorded(outcome: Outcome) -> Recorded:
    if is_chart_too_old(outcome):
        return Recorded.UNSUPPORTED
    _require(outcome)
    return Recorded.YES if isinstance(outcome, Accepted) else Recorded.OVERTAKEN


def _require(outcome: Outcome) -> None:
    if not isinstance(outcome, Accepted) and not is_refused_by(outcome, *OVERTAKEN):
        why = outcome if isinstance(outcome, Refused) else outcome.reason
        raise NotRecorded(f"nothing is merged now, because the cluster has not accepted a step: {why}")
