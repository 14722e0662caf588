"""Runs the drivers that deal with accepted work: the merge queue and following, or else pull requests.

Each pass reads the board, lets a driver do the first thing that is due, and starts over. Where SWOOSH merges, the order
is this:

1. bring the target branch and its recorded commit together (``TargetKeeper``);
2. record the tasks whose merges are on the target (``MergeQueueDriver``);
3. follow the user's branch (``FollowingDriver``);
4. run one check, send a task back, or merge a batch (``MergeQueueDriver``).

Where a forge merges, a merger with access to it runs the ``PullRequestDriver`` instead, and any other one stands by.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from enum import Enum, auto
from functools import partial

from cluster.agents.compatibility.merger_board import MergerBoard
from cluster.agents.following.driver import FOLLOWING_WARNINGS, FollowingDriver
from cluster.agents.forges.interface import Forge
from cluster.agents.interfaces import RepositoryError
from cluster.agents.merge_queue.batches import Batches
from cluster.agents.merge_queue.driver import MergeQueueDriver
from cluster.agents.merging.interfaces import REMOTE_LOOK_SECONDS, MergeRepository
from cluster.agents.merging.log import NotRecorded, QueueLog, Snapshot
from cluster.agents.merging.messages import Messages
from cluster.agents.merging.notes import BLOCKING, Notes
from cluster.agents.merging.progress import Progress
from cluster.agents.merging.recorded_checks import RecordedChecks
from cluster.agents.merging.warnings import Warnings
from cluster.agents.policy.merging.problems import Problem
from cluster.agents.policy.merging.target import Target
from cluster.agents.policy.rules import CHECK_SECONDS
from cluster.agents.pull_requests.base_branch import BaseBranch
from cluster.agents.pull_requests.driver import PULL_REQUEST_WARNINGS, PullRequestDriver
from cluster.agents.pull_requests.rule import DeliveryRule, Standby
from cluster.agents.target_branch.keeper import TargetKeeper
from cluster.runtime.clock import Bell, Clock
from cluster.runtime.together import end_all
from swoosh.client import Unavailable
from swoosh.client.tasks import QUIET
from swoosh.state import Delivery, MergeWarning, TaskRules

LOOK_SECONDS = 5.0
"""How often the branches of a local repository are polled. The board sends its changes by itself."""
_NO_WORK = (
    *QUIET,
    *("TASK_RETURNED", "TASK_ATTEMPT_RECORDED", "TASK_ANSWERED", "TASK_EDITED"),
    *("TASK_STOPPED", "TASK_MESSAGED", "TASK_REQUEST_MADE", "TASK_REQUEST_ANSWERED"),
    *("BUDGETS_SET", "AGENTS_PAUSED", "AGENTS_RESUMED", "TASKS_REVISED"),
    *("TASK_DELAYED", "TASK_MERGED", "TARGET_MOVED", "MERGE_WARNING_RAISED", "MERGE_WARNING_CLEARED"),
    *("BASE_FOLLOWED", "WORK_LOCATED"),
)
"""Steps that give a merger nothing to do."""


class _Role(Enum):
    """What a merger does under the project's present rules."""

    MERGES = auto()
    DELIVERS = auto()
    STANDS_BY = auto()


_KEEP_COMMITS_OUT = (*FOLLOWING_WARNINGS, Problem.TARGET_AHEAD, Problem.TARGET_BEHIND, *BLOCKING)
_OF_OTHER_ROLE = {_Role.MERGES: PULL_REQUEST_WARNINGS, _Role.DELIVERS: FOLLOWING_WARNINGS}
"""The warnings that no longer apply once the project's rules give mergers this role."""


class Merger:
    """Merges, or delivers pull requests, for one project and one repository.

    Args:
        say: receives each new reason why something has to wait, and what has happened to the target.
        check_seconds: how long a check may take.
        forge: where it opens pull requests, if the project's rules ask for them.
        delivery: the rule that it records at its start, unless the project has one. It needs a ``forge``.
        tells_news: whether ``say`` also receives the steps at pull requests, and why this merger stands by.
            `swoosh up` shows both by itself.
    """

    def __init__(
        self,
        board: MergerBoard,
        repository: MergeRepository,
        clock: Clock,
        say: Callable[[str], None],
        *,
        check_seconds: float = CHECK_SECONDS,
        forge: Forge | None = None,
        delivery: Delivery | None = None,
        tells_news: bool = True,
    ) -> None:
        self._board, self._repository, self._clock, self._warnings = board, repository, clock, Warnings(board, say)
        notes = self._notes = Notes(self._warnings, say, tells_news=tells_news)
        log = self._log = QueueLog(board, notes, repository.machine)
        messages, checks = Messages(board, self._warnings), RecordedChecks(repository, log, notes, clock, check_seconds)
        self._batches = Batches(repository, log, checks, notes, clock)
        self._target = TargetKeeper(repository, log, checks, notes, clock)
        self._queue = MergeQueueDriver(repository, log, self._target, self._batches, messages)
        self._following = FollowingDriver(repository, log, self._target, messages, notes)
        self._rule = DeliveryRule(board, repository, forge, delivery)
        self._standby = Standby(self._rule, log, notes, clock)
        self.base_branch = BaseBranch(board, repository, self._warnings)
        self._pull_requests: PullRequestDriver | None = None
        if forge:
            self._pull_requests = PullRequestDriver(
                board, forge, repository, self.base_branch, log, self._batches, checks, messages, notes, clock
            )
        self._role = _Role.STANDS_BY
        self._bell = Bell()
        self._idle_at: Target | None = None
        """The target when nothing was left to do; None while something waits."""

    @property
    def is_held_up(self) -> bool:
        """Whether something keeps the user's newest commits from the target, so that waiting for them is of no use."""
        warned = (self._warnings.has(code) for code in _KEEP_COMMITS_OUT)
        return self._notes.delay_of_all is not None or self._standby.reason is not None or any(warned)

    def unrecorded_warnings(self) -> list[MergeWarning]:
        """The warnings that hold now, and that the cluster cannot record. All others are on the board."""
        return self._board.unrecorded_warnings

    async def run(self) -> None:
        """Merge or deliver what is accepted, for ever. On one machine, only one merger does so in a repository.

        Raises:
            Rejected: the cluster does not let this caller watch the project.
        """
        while True:
            if await self._find_role() is _Role.STANDS_BY:  # without the reservation, which another one may need
                await self._work_on_changes()
                continue
            async with self._repository.reserved() as is_alone:
                if is_alone:
                    await self._work_on_changes()
                    continue
            why = f"another helper merges in {self._repository.place}; this one goes on when it ends"
            self._notes.delay(MergeWarning(Problem.OTHER_MERGER, why))
            await self._clock.sleep(LOOK_SECONDS)

    async def catch_up(self) -> None:
        """Do all that can be done now."""
        await self._find_role()
        if self._delivering:
            await self._delivering.watcher.catch_up()
        if self._pull_requests:
            self._pull_requests.forget_base_branch()
        await self._work()
        if self._delivering:  # a delivery may have found a request that has ended
            await self._delivering.watcher.catch_up()

    async def _work_on_changes(self) -> None:
        """Work whenever something has changed, until the rules give this merger another role."""
        role, changed = self._role, asyncio.Event()
        seconds = REMOTE_LOOK_SECONDS if self._repository.is_remote else LOOK_SECONDS
        beside = [asyncio.ensure_future(self._listen(changed))]
        if self._delivering:
            beside.append(asyncio.ensure_future(self._delivering.watcher.run(on_recovery=self._bell.ring)))
        try:
            while True:
                if changed.is_set() or not await self._is_idle():
                    changed.clear()
                    await self._work()
                if self._role is not role:
                    return
                if not changed.is_set():
                    await self._bell.rest(self._clock, seconds)
                for each in beside:
                    if each.done():
                        each.result()
        finally:
            await end_all(beside)

    async def _listen(self, changed: asyncio.Event) -> None:
        """Note the board's changes. However many come during a check, one more pass follows."""
        delivering = self._delivering
        try:
            async for _ in self._board.changes(*(QUIET if delivering else _NO_WORK)):
                changed.set()
                self._bell.ring()
                if delivering:
                    delivering.watcher.wake()
        finally:
            changed.set()
            self._bell.ring()

    async def _is_idle(self) -> bool:
        with suppress(RepositoryError, OSError):
            return self._idle_at is not None and await self._target.read(self._idle_at.rules) == self._idle_at
        return False

    async def _work(self) -> None:
        """Make passes until nothing is due, and put on the board why tasks wait."""
        self._idle_at, role = None, self._role
        self._batches.start_over()
        try:
            while await self._pass() is Progress.CHANGED:
                pass
        except (NotRecorded, Unavailable) as error:
            self._notes.delay(MergeWarning(Problem.CLUSTER_ERROR, str(error)))
        except (RepositoryError, OSError) as error:
            self._notes.delay(MergeWarning(Problem.REPOSITORY_ERROR, str(error)))
        if self._role is role and role is not _Role.STANDS_BY:
            with suppress(NotRecorded, Unavailable):
                await self._log.explain()
            if not self._warnings.are_recorded:
                self._idle_at = None

    async def _pass(self) -> Progress:
        """Do the next thing that is due."""
        self._notes.begin_pass()
        if hold := await self._board.hold():
            self._notes.delay(MergeWarning(Problem.PROJECT_HELD, f"nothing is merged now, because {hold}"))
            return Progress.BLOCKED
        snapshot = await self._log.read()
        if await self._rule.record(snapshot.rules):
            return Progress.CHANGED
        if (role := self._role_under(snapshot.rules)) is not self._role:
            self._role = role
            self._standby.reset()
            return Progress.BLOCKED
        if role is _Role.STANDS_BY:
            return await self._standby.explain(snapshot)
        for each in snapshot.queue.warnings or ():
            if each.code in _OF_OTHER_ROLE[role]:
                self._warnings.clear(Problem(each.code), each.task)
        return await (self._delivering.advance(snapshot) if self._delivering else self._merge(snapshot))

    async def _merge(self, snapshot: Snapshot) -> Progress:
        """Do the next thing that is due in a project where SWOOSH merges."""
        target = await self._target.read(snapshot.rules)
        reconcile = partial(self._target.reconcile, rebuild=self._following.follow_rewrite)
        for part in (reconcile, self._queue.record_merges, self._following.follow, self._queue.advance):
            if (progress := await part(snapshot, target)) is not Progress.NOTHING:
                return progress
        if not snapshot.waiting:
            self._idle_at = target
            self._notes.all_done()
        return Progress.NOTHING

    # --- the role -----------------------------------------------------------------------------------------------------

    @property
    def _delivering(self) -> PullRequestDriver | None:
        """Return the driver of pull requests, if this merger delivers them now."""
        return self._pull_requests if self._role is _Role.DELIVERS else None

    async def _find_role(self) -> _Role:
        """Read the role from the rules. If the board cannot be read, keep the role; the next pass says why."""
        with suppress(NotRecorded, Unavailable):
            rules = (await self._board.read()).rules
            if not await self._board.hold() and await self._rule.record(rules):
                rules = (await self._board.read()).rules
            self._role = self._role_under(rules)
        return self._role

    def _role_under(self, rules: TaskRules) -> _Role:
        if (rule := self._rule.in_force(rules)) is None:
            return _Role.MERGES
        return _Role.STANDS_BY if self._rule.find_obstacle(rule) else _Role.DELIVERS
