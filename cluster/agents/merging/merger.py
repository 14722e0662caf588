"""Merges accepted submissions into the target branch, in batches that are checked together.

Each pass reads the board and the branches, does the first of these that is due, and starts over:

1. bring the branch and its recorded commit together (target.py);
2. report the tasks that have landed;
3. follow the user's branch (follower.py);
4. run one check, send a task back, or land a batch (batches.py).

The branch moves only from the commit on which the merges were made, and all else that matters is in the log. So several
mergers may run at once, and each may be killed at any time.

If the project's rules say that a forge merges, a merger with access to it delivers pull requests instead
(pull_requests.py, pull_watcher.py). Any other merger then stands by.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from enum import Enum, auto
from functools import partial

from cluster.agents.compatibility.merger_board import MergerBoard
from cluster.agents.forges.interface import Forge
from cluster.agents.interfaces import RepositoryError
from cluster.agents.merging.base_branch import BaseBranch
from cluster.agents.merging.batches import Batches, Passed
from cluster.agents.merging.carrying import carried_commit
from cluster.agents.merging.follower import NOT_FOLLOWED, Follower
from cluster.agents.merging.interfaces import MergeRepository
from cluster.agents.merging.log import NotRecorded, QueueLog, Snapshot
from cluster.agents.merging.messages import Messages
from cluster.agents.merging.notes import BLOCKING, Notes
from cluster.agents.merging.pull_log import PullLog
from cluster.agents.merging.pull_requests import Deliveries
from cluster.agents.merging.pull_watcher import PullWatcher
from cluster.agents.merging.recorded_checks import RecordedChecks
from cluster.agents.merging.target import Progress, TargetKeeper
from cluster.agents.merging.warnings import Warnings
from cluster.agents.policy.forge import blockers
from cluster.agents.policy.merge_problems import Problem
from cluster.agents.policy.queue import BATCH_MAX
from cluster.agents.policy.rules import CHECK_SECONDS
from cluster.agents.policy.target import Target, is_merge_of, landed
from cluster.runtime.clock import Bell, Clock
from cluster.runtime.together import end_all
from swoosh.client import Unavailable
from swoosh.client.tasks import QUIET
from swoosh.state import BoardTask, Delivery, MergeWarning, TaskRules, TaskState

LOOK_SECONDS = 5.0
REMOTE_LOOK_SECONDS = 60.0
"""How often the branches are polled. The board sends its changes by itself."""
_NO_WORK = (
    *QUIET,
    *("TASK_RETURNED", "TASK_ATTEMPT_RECORDED", "TASK_ANSWERED", "TASK_EDITED"),
    *("TASK_STOPPED", "TASK_MESSAGED", "TASK_REQUEST_MADE", "TASK_REQUEST_ANSWERED"),
    *("BUDGETS_SET", "AGENTS_PAUSED", "AGENTS_RESUMED", "TASKS_REVISED"),
    *("TASK_DELAYED", "TASK_MERGED", "TARGET_MOVED", "MERGE_WARNING_RAISED", "MERGE_WARNING_CLEARED"),
    *("BASE_FOLLOWED", "WORK_LOCATED"),
)
"""Steps that give a merger nothing to do."""
_LATEST_COMMITS = 4 * BATCH_MAX
"""Among how many of the target's commits a merge that was not reported yet is looked for."""
UNDELIVERED_SECONDS = 50.0
"""How long a merger that stands by gives the others, before it puts on the board why a task waits."""


class _Role(Enum):
    """What a merger does under the project's present rules."""

    MERGES = auto()
    DELIVERS = auto()
    STANDS_BY = auto()


_KEEP_COMMITS_OUT = (
    *(*NOT_FOLLOWED, Problem.BASE_MISSING),
    *(Problem.TARGET_AHEAD, Problem.TARGET_BEHIND, *BLOCKING),
)
_OF_OTHER_ROLE = {
    _Role.MERGES: (
        Problem.TARGET_AHEAD,
        Problem.TARGET_BEHIND,
        Problem.FORGE_UNAVAILABLE,
        Problem.PULL_REQUEST_ERROR,
        *blockers.CODES,
        Problem.NOT_REBUILT,
        Problem.REBUILD_REFUSED,
        Problem.DEPENDENCY_UNMERGED,
    ),
    _Role.DELIVERS: (*NOT_FOLLOWED, Problem.BASE_MISSING),
}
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
        self._notes, self._messages = Notes(self._warnings, say, tells_news=tells_news), Messages(board, self._warnings)
        self._log = QueueLog(board, self._notes, repository.machine)
        checks = RecordedChecks(repository, self._log, self._notes, clock, check_seconds)
        self._target = TargetKeeper(repository, self._log, checks, self._notes, clock)
        self._follower = Follower(repository, self._log, self._target, self._messages, self._notes)
        self._batches = Batches(repository, self._log, checks, self._notes, clock)
        self._forge, self._pulls = forge, PullLog(board, clock, delivery, may_record=repository.is_remote)
        self._base = BaseBranch(board, repository, self._warnings)
        if forge:
            parts = self._log, self._pulls, self._batches, checks, self._messages, self._notes
            self._deliveries = Deliveries(forge, repository, *parts, clock)
            self._watcher = PullWatcher(
                board, forge, repository, self._base, self._pulls, self._messages, self._notes, clock
            )
        self._role = _Role.STANDS_BY
        self._bell = Bell()
        self._idle_at: Target | None = None
        """The target when nothing was left to do; None while something waits."""
        self._base_seen: tuple[Target, int, float] | None = None
        """The base branch as it was last read for deliveries, how many tasks were merged then, and the time."""
        self._why_standing_by: str | None = None
        self._undelivered: dict[tuple[str, str], float] = {}
        """While it stands by: when to say on the board why each task and submission waits."""

    @property
    def is_held_up(self) -> bool:
        """Whether something keeps the user's newest commits from the target, so that waiting for them is of no use."""
        warned = (self._warnings.has(code) for code in _KEEP_COMMITS_OUT)
        return self._notes.delay_of_all is not None or self._why_standing_by is not None or any(warned)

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
                await self._follow_changes()
                continue
            async with self._repository.reserved() as is_alone:
                if is_alone:
                    await self._follow_changes()
                    continue
            why = f"another helper merges in {self._repository.place}; this one goes on when it ends"
            self._notes.delay(MergeWarning(Problem.OTHER_MERGER, why))
            await self._clock.sleep(LOOK_SECONDS)

    async def catch_up(self) -> None:
        """Do all that can be done now."""
        if await self._find_role() is _Role.DELIVERS:
            await self._watcher.catch_up()
        self._base_seen = None
        await self._work()
        if self._role is _Role.DELIVERS:  # a delivery may have found a request that has ended
            await self._watcher.catch_up()

    async def has_arrived(self, name: str, task: BoardTask) -> bool:
        """Whether the base branch has the change of a task's open pull request, however it got there.

        Raises:
            RepositoryError, OSError: the branch cannot be read.
            Unavailable: no node answered in time.
        """
        return self._forge is not None and task.is_delivered and await self._watcher.has_arrived(name, task)

    async def _follow_changes(self) -> None:
        """Work whenever something has changed, until the rules give this merger another role."""
        role, changed = self._role, asyncio.Event()
        seconds = REMOTE_LOOK_SECONDS if self._repository.is_remote else LOOK_SECONDS
        beside = [asyncio.ensure_future(self._listen(changed))]
        if role is _Role.DELIVERS:
            beside.append(asyncio.ensure_future(self._watcher.run(on_recovery=self._bell.ring)))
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
        delivers = self._role is _Role.DELIVERS
        try:
            async for _ in self._board.changes(*(QUIET if delivers else _NO_WORK)):
                changed.set()
                self._bell.ring()
                if delivers:
                    self._watcher.wake()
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
        if await self._pulls.record_rule(snapshot.rules):
            return Progress.CHANGED
        if (role := self._role_under(snapshot.rules)) is not self._role:
            self._role, self._why_standing_by = role, None
            return Progress.BLOCKED
        if role is _Role.STANDS_BY:
            return await self._stand_by(snapshot)
        for each in snapshot.queue.warnings or ():
            if each.code in _OF_OTHER_ROLE[role]:
                self._warnings.clear(Problem(each.code), each.task)
        if role is _Role.DELIVERS:
            return await self._deliver(snapshot)
        target = await self._target.read(snapshot.rules)
        reconcile = partial(self._target.reconcile, rebuild=self._follower.follow_rewrite)
        for part in (reconcile, self._report, self._follower.follow, self._serve_queue):
            if (progress := await part(snapshot, target)) is not Progress.NOTHING:
                return progress
        if not snapshot.waiting:
            self._idle_at = target
            self._notes.all_done()
        return Progress.NOTHING

    # --- the rule of delivery -----------------------------------------------------------------------------------------

    async def _find_role(self) -> _Role:
        """If the board cannot tell now, the role stays, and the next pass says why."""
        with suppress(NotRecorded, Unavailable):
            rules = (await self._board.read()).rules
            if not await self._board.hold() and await self._pulls.record_rule(rules):
                rules = (await self._board.read()).rules
            self._role = self._role_under(rules)
        return self._role

    def _role_under(self, rules: TaskRules) -> _Role:
        if (rule := self._pulls.rule(rules)) is None:
            return _Role.MERGES
        return _Role.STANDS_BY if self._obstacle(rule) else _Role.DELIVERS

    def _obstacle(self, rule: Delivery) -> str | None:
        """Why this merger cannot deliver by a rule, and what to do."""
        if self._forge is None or self._forge.kind != rule.forge:
            return f"this helper has no token for {rule.forge}; `swoosh up --forge` or `swoosh helper --forge` has one"
        if not self._repository.is_remote:
            return f"{self._repository.place} shares no branches with the forge; type `git config swoosh.remote origin`"
        return self._pulls.refusal

    async def _stand_by(self, snapshot: Snapshot) -> Progress:
        """Touch no branch. A task gets a delay only if no other helper seems to deliver, and only once."""
        rule, now = self._pulls.rule(snapshot.rules), self._clock.monotonic()
        assert rule, "only a rule of delivery makes a merger stand by"
        why = f"accepted work is to become pull requests, but {self._obstacle(rule)}"
        if why != self._why_standing_by:
            self._why_standing_by = why
            self._notes.news(why)
        running = snapshot.queue.running
        is_served = running and running.until_ms > self._clock.wall_us() // 1000
        waiting = {name: task for name, task in snapshot.waiting.items() if not (task.is_delivered or is_served)}
        keys = [(name, task.commit) for name, task in waiting.items()]
        self._undelivered = {key: self._undelivered.get(key, now + UNDELIVERED_SECONDS) for key in keys}
        for name, task in waiting.items():
            if not task.delay and now >= self._undelivered[name, task.commit]:
                await self._log.delayed(name, task, MergeWarning(Problem.CANNOT_DELIVER, why))
                self._undelivered[name, task.commit] = float("inf")
        return Progress.BLOCKED

    async def _deliver(self, snapshot: Snapshot) -> Progress:
        """The remote is read only for a submission that is due, after a merge, and once a minute."""
        merges, now, seen = snapshot.board.count_in(TaskState.MERGED), self._clock.monotonic(), self._base_seen
        is_current = (
            seen and (seen[0].rules, seen[1]) == (snapshot.rules, merges) and now < seen[2] + REMOTE_LOOK_SECONDS
        )
        if not (seen and is_current) or self._deliveries.are_due(snapshot):
            seen = self._base_seen = await self._base.sync(), merges, now
        if seen[0].rules != snapshot.rules:
            return Progress.CHANGED
        progress = await self._deliveries.advance(snapshot, seen[0])
        if progress is Progress.NOTHING and not self._deliveries.are_due(snapshot):
            self._notes.all_done()
        return progress

    # --- merging ------------------------------------------------------------------------------------------------------

    async def _report(self, snapshot: Snapshot, target: Target) -> Progress:
        """Tell the board which tasks are on the target, whichever merger has put them there."""
        checked = {
            name: task
            for name, task in snapshot.waiting.items()
            if any(each.passed for each in task.checks or ()) or not self._log.shares_checks
        }
        latest = await self._repository.history(target.tip, most=_LATEST_COMMITS) if checked else []
        found: dict[str, tuple[str, int]] = {}
        for name, task in checked.items():
            if where := landed(name, task, latest):
                found[name] = where.commit, where.check.number
            elif not self._log.shares_checks:  # then nothing is known of other mergers' checks
                found.update((name, (each.id, 0)) for each in latest if is_merge_of(each, name, task))
        if not found:
            return Progress.NOTHING
        await self._repository.forget(list(found), target.tip)
        for each in latest:
            if each.task in found and each.submission == checked[each.task].commit not in each.parents:  # carried over
                await self._repository.forget([each.task], each.submission)
        for name, (commit, check) in found.items():
            await self._log.merged(name, checked[name], commit, check)
        return Progress.CHANGED

    async def _serve_queue(self, snapshot: Snapshot, target: Target) -> Progress:
        """Take the next step with the waiting submissions."""
        if not snapshot.waiting:
            return Progress.NOTHING
        if not await self._target.can_move(target):
            return Progress.BLOCKED
        step = await self._batches.advance(snapshot, target, list(snapshot.waiting))
        if isinstance(step, Progress):
            return step
        await self._land(snapshot, target, step)
        return Progress.CHANGED

    async def _land(self, snapshot: Snapshot, target: Target, passed: Passed) -> None:
        """Write the merge commits, whose receipts name the check, and move the target. The next pass records that."""
        tip, merges = target.tip, []
        for index, each in enumerate(passed.batch):
            if each.name in passed.carried:
                (original,) = await self._repository.commits([each.task.commit])
                copy = await carried_commit(self._repository, original, each.tree, tip)
                passed.batch[index] = each._replace(carried=copy)
            message = await self._messages.message(passed.batch, index, tip, passed.check, snapshot.rules)
            tip = await self._repository.commit(each.tree, [tip, passed.batch[index].parent], message)
            merges.append(tip)
        await self._repository.store_receipts(merges, self._messages.sign)
        await self._target.move(snapshot, target, tip, *(each.name for each in passed.batch))
