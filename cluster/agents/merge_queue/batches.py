"""Carries out the decisions of the merge queue (policy/decision.py), up to a batch that is ready to be merged."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Collection, Sequence
from contextlib import suppress
from typing import NamedTuple

from cluster.agents.interfaces import RepositoryError
from cluster.agents.merge_queue.broken_target import BrokenTarget
from cluster.agents.merge_queue.failure_reasons import Reasons, file_conflict
from cluster.agents.merge_queue.policy import decision
from cluster.agents.merge_queue.policy.decision import Candidate
from cluster.agents.merging.interfaces import MergeConflict, MergeRepository, TrialMerge
from cluster.agents.merging.log import ConflictReport, QueueLog, Snapshot
from cluster.agents.merging.messages import Landing
from cluster.agents.merging.notes import Notes
from cluster.agents.merging.progress import Progress
from cluster.agents.merging.rebasing import Entangled, own_change
from cluster.agents.merging.recorded_checks import RecordedChecks
from cluster.agents.policy.commits.model import Change
from cluster.agents.policy.merging.check_results import Results
from cluster.agents.policy.merging.problems import Problem, submission_error
from cluster.agents.policy.merging.target import Target, merged_tasks
from cluster.agents.policy.text import SHORT
from cluster.runtime.clock import Clock
from swoosh.state import Check, CheckPurpose, ConflictCause, ConflictSource, MergeWarning

_MERGES_KEPT = 1_024


class Passed(NamedTuple):
    """Tasks that have passed ``check`` together. Of the ``carried`` ones, only the change was applied."""

    batch: list[Landing]
    check: Check
    carried: Collection[str] = ()


class Batches:
    """Tries submissions on the target for one merger, and sends back those that conflict or fail.

    What it remembers only saves time: the results of trial merges, and when to check a broken target again.
    """

    def __init__(
        self, repository: MergeRepository, log: QueueLog, checks: RecordedChecks, notes: Notes, clock: Clock
    ) -> None:
        self._repository, self._log, self._checks, self._notes = repository, log, checks, notes
        self._reasons = Reasons(repository, checks)
        self._merges: OrderedDict[tuple[str, str | Change], TrialMerge | MergeConflict] = OrderedDict()
        self._usable: set[tuple[str, tuple[str, ...]]] = set()
        """Submissions that are in this repository, and have no work of these discarded tips."""
        self._changes: tuple[Target | None, dict[str, Change | Entangled | None]] = None, {}
        """A target, and the answers of ``own_change`` for it, by submission."""
        self._broken = BrokenTarget(clock)
        self._largest = decision.BATCH_MAX
        self._unusable: dict[str, str] = {}
        """Submissions for which git has failed, with its error."""

    def start_over(self) -> None:
        """Try again what git has failed at."""
        self._largest, self._unusable = decision.BATCH_MAX, {}

    async def advance(self, snapshot: Snapshot, target: Target, names: Sequence[str]) -> Passed | Progress:
        """Take the next step with these waiting tasks: run one check, send tasks back, or return a batch."""
        tip = TrialMerge(target.tip, await self._repository.tree(target.tip))
        results = snapshot.results(tip.tree)
        self._broken.update(results)
        row = await self._row(snapshot, target, names, results)
        if isinstance(row, Progress):
            return row
        if not row and not results.is_target_broken:
            return Progress.NOTHING
        candidates = [Candidate(name, each.tree, snapshot.waiting[name].checks or ()) for name, each in row.items()]
        match decision.decide(candidates, results, retest=self._broken.is_retest_due):
            case decision.Land(size, check):
                batch = [Landing(each.task, snapshot.waiting[each.task], each.tree) for each in candidates[:size]]
                carried = [each.name for each in batch if await self._own_change(snapshot, target, each.name)]
                return Passed(batch, check, carried)
            case decision.CheckBatch(size):
                tasks = list(row)[: min(size, self._largest)]
                await self._check_batch(snapshot, tasks, row[tasks[-1]])
            case decision.CheckTarget():
                await self._checks.run(snapshot, CheckPurpose.TARGET, tip, retest=results.is_target_broken)
                self._broken.target_checked()
            case decision.Blame(check):
                name = candidates[0].task
                is_carried = bool(await self._own_change(snapshot, target, name))
                failure = await self._reasons.failure(snapshot, target, name, check, is_carried=is_carried)
                if await self._log.still_holds(snapshot, [name]):
                    await self._log.failed(name, snapshot.waiting[name], *failure)
            case decision.TargetBroken():
                self._broken.all_tried()
                why = f"only work that fixes {target.branch} is merged now, because it fails by itself"
                self._notes.delay(MergeWarning(Problem.TARGET_BROKEN, why, detail=snapshot.queue.target_failure))
                return Progress.BLOCKED
        return Progress.CHANGED

    async def _merge_alone(self, snapshot: Snapshot, target: Target, name: str) -> TrialMerge | Progress:
        """The merge of one submission into the target. If there is none, the task was sent back or has to wait."""
        task = snapshot.waiting[name]
        if task.commit in self._unusable:
            return self._delay(name, self._unusable[task.commit])
        if not await self._is_here(snapshot, name):
            if task.base and snapshot.following.replaced and not await self._repository.fetch_if_missing(task.base):
                return await self._send_back_without(snapshot, target, name, task.base)  # a purge has deleted both
            return self._delay(name, f"{self._repository.location} lacks its commit {task.commit}")
        if conflict := await self.discarded_work_in(snapshot, target, task.commit):
            await self._log.conflicts(name, task, conflict)
            return Progress.CHANGED
        change = await self._own_change(snapshot, target, name)
        if isinstance(change, Entangled):
            return await self._send_back_without(snapshot, target, name, change.commit)
        merged = await self.merge(target.tip, change or task.commit, snapshot)
        if isinstance(merged, TrialMerge):
            return merged
        if merged.files:
            conflict = await file_conflict(self._repository, task.commit, merged.files, target)
            await self._log.conflicts(name, task, conflict)
        else:
            await self._log.failed(name, task, f"the work has no common history with {target.branch}; begin it there")
        return Progress.CHANGED

    async def _send_back_without(self, snapshot: Snapshot, target: Target, name: str, commit: str) -> Progress:
        reason = f"it builds on {commit[:SHORT]}, which {target.branch} has lost; the next attempt begins without that"
        source = ConflictSource(ConflictCause.DROPPED_BASE, commit)
        await self._log.conflicts(name, snapshot.waiting[name], ConflictReport(source, reason))
        return Progress.CHANGED

    async def _own_change(self, snapshot: Snapshot, target: Target, name: str) -> Change | Entangled | None:
        if self._changes[0] != target:
            self._changes = target, {}
        task, known = snapshot.waiting[name], self._changes[1]
        if task.commit not in known:
            known[task.commit] = await own_change(self._repository, snapshot, target, task)
        return known[task.commit]

    async def _row(
        self, snapshot: Snapshot, target: Target, names: Sequence[str], results: Results
    ) -> dict[str, TrialMerge] | Progress:
        """The trial merge of each submission on top of those before it, or CHANGED if any were sent back.

        One that conflicts only with another submission waits for a later batch, since the other one may be bad.
        """
        row: dict[str, TrialMerge] = {}
        last: TrialMerge | None = None
        sent_back = False
        for name in names:
            if len(row) >= decision.row_length(results, snapshot.waiting[name].checks or ()):
                break
            try:
                merged = await self._on_top(snapshot, target, name, last)
            except (RepositoryError, OSError) as error:
                self._unusable[snapshot.waiting[name].commit] = str(error)
                merged = self._delay(name, str(error))
            sent_back |= merged is Progress.CHANGED
            if isinstance(merged, TrialMerge) and not self._broken.passes_over(merged.tree, results):
                row[name] = last = merged
        return Progress.CHANGED if sent_back else row

    async def _on_top(
        self, snapshot: Snapshot, target: Target, name: str, last: TrialMerge | None
    ) -> TrialMerge | Progress:
        commit = snapshot.waiting[name].commit
        if last is not None and commit not in self._unusable and await self._is_usable(snapshot, target, name):
            with suppress(RepositoryError):  # that may be the fault of an earlier submission in the row
                if not isinstance(change := await self._own_change(snapshot, target, name), Entangled):
                    merged = await self.merge(last.commit, change or commit, snapshot)
                    if isinstance(merged, TrialMerge):
                        return merged
        alone = await self._merge_alone(snapshot, target, name)
        return Progress.NOTHING if last is not None and isinstance(alone, TrialMerge) else alone

    async def _check_batch(self, snapshot: Snapshot, tasks: list[str], merged: TrialMerge) -> None:
        """Check a batch. If no workspace can be made for it, smaller ones follow, so one task holds up no other."""
        try:
            await self._checks.run(snapshot, CheckPurpose.BATCH, merged, tasks)
        except (RepositoryError, OSError) as error:
            self._merges.clear()  # git may have pruned them
            self._largest = max(1, len(tasks) // 2)
            if len(tasks) == 1:
                self._unusable[snapshot.waiting[tasks[0]].commit] = str(error)

    async def _is_usable(self, snapshot: Snapshot, target: Target, name: str) -> bool:
        commit = snapshot.waiting[name].commit
        return await self._is_here(snapshot, name) and not await self._discarded_tip_in(snapshot, target, commit)

    async def _is_here(self, snapshot: Snapshot, name: str) -> bool:
        task = snapshot.waiting[name]
        return (task.commit, snapshot.queue.discarded) in self._usable or await self._repository.fetch_if_missing(
            task.commit, task.branch
        )

    async def discarded_work_in(self, snapshot: Snapshot, target: Target, commit: str) -> ConflictReport | None:
        """The conflict of a submission that would bring back work which was discarded from the target."""
        if (tip := await self._discarded_tip_in(snapshot, target, commit)) is None:
            return None
        reason = f"it builds on work that was discarded from {target.branch}; the next attempt begins without that"
        return ConflictReport(ConflictSource(ConflictCause.DISCARDED_WORK, tip), reason)

    async def _discarded_tip_in(self, snapshot: Snapshot, target: Target, commit: str) -> str | None:
        """The discarded tip of the target whose work a submission would bring back, if there is one."""
        if (commit, snapshot.queue.discarded) in self._usable:
            return None
        for tip in snapshot.queue.discarded:
            if await self._repository.fetch_if_missing(tip):
                if await self._repository.find_merge_bases_outside(commit, [tip], [target.tip]):
                    return tip
            elif merged_tasks(await self._repository.history(commit, without=[target.tip], first_parent=False)):
                return tip
        waiting = {task.commit for task in snapshot.waiting.values()}
        self._usable = {each for each in self._usable if each[0] in waiting} | {(commit, snapshot.queue.discarded)}
        return None

    async def merge(self, onto: str, work: str | Change, snapshot: Snapshot) -> TrialMerge | MergeConflict:
        """A trial merge of a commit, or of only a change. It is remembered."""
        if (onto, work) not in self._merges:
            try:
                if isinstance(work, Change):
                    self._merges[onto, work] = await self._repository.apply(onto, work, snapshot.rules)
                else:
                    self._merges[onto, work] = await self._repository.merge(onto, work, snapshot.rules)
            except RepositoryError:
                self._merges.clear()  # git may have pruned them
                raise
            if len(self._merges) > _MERGES_KEPT:
                self._merges.popitem(last=False)
        return self._merges[onto, work]

    def forget_merges(self) -> None:
        """For after an error. Git may have pruned the commits of the trial merges."""
        self._merges.clear()

    def _delay(self, name: str, why: str) -> Progress:
        self._notes.delay(submission_error(name, why))
        return Progress.NOTHING
