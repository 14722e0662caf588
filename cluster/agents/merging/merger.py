"""Merges accepted submissions into the target branch, in batches that are checked together.

Each pass reads the board and the branches, does the first of these that is due, and starts over:

1. bring the branch and its recorded commit together (target.py);
2. report the tasks that have landed;
3. merge the user's newest commits (target.py);
4. run one check, send a task back, or land a batch (batches.py).

The branch moves only from the commit on which the merges were made, and all else that matters is in the log. So several
mergers may run at once, and each may be killed at any time.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress

from cluster.agents.forges.interface import Forge
from cluster.agents.interfaces import RepositoryError
from cluster.agents.merging.batches import Batches, Passed
from cluster.agents.merging.interfaces import MergeRepository
from cluster.agents.merging.log import NotRecorded, QueueLog, Snapshot
from cluster.agents.merging.messages import Messages
from cluster.agents.merging.notes import ALL, Notes
from cluster.agents.merging.recorded_checks import RecordedChecks
from cluster.agents.merging.target import Progress, TargetKeeper
from cluster.agents.policy.queue import BATCH_MAX
from cluster.agents.policy.rules import CHECK_SECONDS
from cluster.agents.policy.target import Target, is_merge_of, landed
from cluster.runtime.clock import Bell, Clock
from cluster.runtime.together import end_all
from swoosh.client import Board, Unavailable
from swoosh.client.tasks import QUIET
from swoosh.state import Delivery

LOOK_SECONDS = 5.0
REMOTE_LOOK_SECONDS = 60.0
"""How often the branches are polled. The board sends its changes by itself."""
_NO_WORK = (
    *QUIET,
    *("TASK_RETURNED", "TASK_ATTEMPT_RECORDED", "TASK_ANSWERED", "TASK_EDITED"),
    *("TASK_STOPPED", "TASK_MESSAGED", "TASK_REQUEST_MADE", "TASK_REQUEST_ANSWERED"),
    *("BUDGETS_SET", "AGENTS_PAUSED", "AGENTS_RESUMED", "TASKS_REVISED"),
    *("TASK_DELAYED", "TASK_MERGED", "TARGET_MOVED"),
)
"""Steps that give a merger nothing to do."""
_LATEST_COMMITS = 4 * BATCH_MAX
"""Among how many of the target's commits a merge that was not reported yet is looked for."""


class Merger:
    """Merges for one project and one repository.

    Args:
        say: receives each new reason why something has to wait, and what has happened to the target.
        check_seconds: how long a check may take.
        forge: where it opens pull requests, if the project's rules ask for them.
        delivery: the rule that it records at its start, unless the project has one. It needs a ``forge``.
    """

    def __init__(
        self,
        board: Board,
        repository: MergeRepository,
        clock: Clock,
        say: Callable[[str], None],
        *,
        check_seconds: float = CHECK_SECONDS,
        forge: Forge | None = None,
        delivery: Delivery | None = None,
    ) -> None:
        self._board, self._repository, self._clock = board, repository, clock
        self._notes, self._messages = Notes(say), Messages(board, say)
        self._log = QueueLog(board, clock, self._notes, repository.machine)
        checks = RecordedChecks(repository, self._log, self._notes, clock, check_seconds)
        self._target = TargetKeeper(repository, self._log, checks, self._notes, clock)
        self._batches = Batches(repository, self._log, checks, self._notes, clock)
        self._bell = Bell()
        self._idle_at: Target | None = None
        """The target when nothing was left to do; None while something waits."""

    def why_left_out(self) -> str | None:
        """Why the user's newest commits cannot be merged into the target, and what to do. None if they can."""
        return self._target.why_left_out

    async def run(self) -> None:
        """Merge what is accepted, for ever. On one machine, only one merger works in a repository at a time.

        Raises:
            Rejected: the cluster does not let this caller watch the project.
        """
        while True:
            async with self._repository.reserved() as is_alone:
                if is_alone:
                    await self._follow_changes()
            self._notes.note(ALL, f"another helper merges in {self._repository.place}; this one goes on when it ends")
            await self._clock.sleep(LOOK_SECONDS)

    async def _follow_changes(self) -> None:
        seconds = REMOTE_LOOK_SECONDS if self._repository.is_remote else LOOK_SECONDS
        changed = asyncio.Event()
        listening = asyncio.ensure_future(self._listen(changed))
        try:
            while True:
                if changed.is_set() or not await self._is_idle():
                    changed.clear()
                    await self.catch_up()
                if not changed.is_set():
                    await self._bell.rest(self._clock, seconds)
                if listening.done():
                    listening.result()
        finally:
            await end_all([listening])

    async def _listen(self, changed: asyncio.Event) -> None:
        """Note the board's changes. However many come during a check, one more pass follows."""
        try:
            async for _ in self._board.changes(*_NO_WORK):
                changed.set()
                self._bell.ring()
        finally:
            changed.set()
            self._bell.ring()

    async def _is_idle(self) -> bool:
        with suppress(RepositoryError, OSError):
            return self._idle_at is not None and await self._target.read(self._idle_at.rules) == self._idle_at
        return False

    async def catch_up(self) -> None:
        """Merge all that can be merged now."""
        self._idle_at = None
        self._batches.start_over()
        try:
            while await self._pass() is Progress.CHANGED:
                pass
        except (RepositoryError, NotRecorded, Unavailable, OSError) as error:
            self._notes.note(ALL, str(error))
        with suppress(NotRecorded, Unavailable):
            await self._log.explain()

    async def _pass(self) -> Progress:
        """Do the next thing that is due."""
        self._notes.begin_pass()
        if hold := await self._board.hold():
            self._notes.note(ALL, f"nothing is merged now, because {hold}")
            return Progress.BLOCKED
        snapshot = await self._log.read()
        target = await self._target.read(snapshot.rules)
        for part in (self._target.reconcile, self._report, self._target.take_in, self._serve_queue):
            if (progress := await part(snapshot, target)) is not Progress.NOTHING:
                return progress
        if not snapshot.waiting:
            self._idle_at = target
            self._notes.all_done()
        return Progress.NOTHING

    async def _report(self, snapshot: Snapshot, target: Target) -> Progress:
        """Tell the board which tasks are on the target, whichever merger has put them there."""
        checked = {
            name: task
            for name, task in snapshot.waiting.items()
            if any(each.passed for each in task.checks or ()) or not self._log.records_checks
        }
        latest = await self._repository.history(target.tip, most=_LATEST_COMMITS) if checked else []
        found: dict[str, tuple[str, int]] = {}
        for name, task in checked.items():
            if where := landed(name, task, latest):
                found[name] = where.commit, where.check.number
            elif not self._log.records_checks:  # then nothing is known of other mergers' checks
                found.update((name, (each.id, 0)) for each in latest if is_merge_of(each, name, task))
        if not found:
            return Progress.NOTHING
        await self._repository.forget(list(found), target.tip)
        for name, (commit, check) in found.items():
            await self._log.merged(name, checked[name], commit, check)
        return Progress.CHANGED

    async def _serve_queue(self, snapshot: Snapshot, target: Target) -> Progress:
        if not snapshot.waiting:
            return Progress.NOTHING
        return await self._deliver(snapshot, target) if await self._target.can_move(target) else Progress.BLOCKED

    async def _deliver(self, snapshot: Snapshot, target: Target) -> Progress:
        """Take the next step with the waiting submissions."""
        step = await self._batches.advance(snapshot, target, list(snapshot.waiting))
        if isinstance(step, Progress):
            return step
        await self._land(snapshot, target, step)
        return Progress.CHANGED

    async def _land(self, snapshot: Snapshot, target: Target, passed: Passed) -> None:
        """Write the merge commits, whose receipts name the check, and move the target. The next pass records that."""
        tip = target.tip
        for index, each in enumerate(passed.batch):
            message = await self._messages.message(passed.batch, index, tip, passed.check, snapshot.rules)
            tip = await self._repository.commit(each.tree, [tip, each.task.commit], message)
        await self._target.move(snapshot, target, tip, *(each.name for each in passed.batch))
