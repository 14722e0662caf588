"""Carries out the decisions of the merge queue (policy/decision.py) until a batch is ready to be merged."""

from collections import OrderedDict
from collections.abc import Collection, Sequence
from contextlib import suppress
from typing import NamedTuple

from cluster.agents.merge_queue.broken_target import BrokenTargetRetrySchedule
from cluster.agents.merge_queue.failure_reasons import FailureExplainer, SubmissionFailure, explain_file_conflict
from cluster.agents.merge_queue.policy import decision
from cluster.agents.merge_queue.policy.decision import MergeCandidate
from cluster.agents.merging.interfaces import MergeConflict, MergeRepository, TrialMerge
from cluster.agents.merging.log import ConflictReport, MergerLog, QueueSnapshot
from cluster.agents.merging.messages import BatchItem
from cluster.agents.merging.notes import MergerReporter
from cluster.agents.merging.progress import MergerPassOutcome
from cluster.agents.merging.rebasing import InseparableChange, find_base_missing_from_target, find_change_to_rebase
from cluster.agents.merging.recorded_checks import CheckRecorder
from cluster.agents.policy.commits.model import CommitChange
from cluster.agents.policy.merging.check_results import RecordedCheckResults
from cluster.agents.policy.merging.problems import build_submission_error_warning
from cluster.agents.policy.merging.target import TargetBranchState, list_tasks_merged_by_commits
from cluster.common.text import SHORT_COMMIT_DIGITS
from cluster.git.errors import RepositoryError
from cluster.runtime.clock import Clock
from swoosh.state import Check, CheckPurpose, ConflictCause, ConflictSource
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.problems import Problem

_CACHED_MERGES_MAX = 1_024


class PassedBatch(NamedTuple):
    """Holds a batch of tasks that have passed ``check`` together.

    ``rebased`` names the tasks whose own commit was not merged. Their change was applied to the target branch as a new
    commit instead.
    """

    batch: list[BatchItem]
    check: Check
    rebased: Collection[str] = ()


class BatchTester:
    """Tests batches of submissions on top of the target branch for one merger, and sends back the submissions that
    conflict or fail.

    Its state only saves time: it caches trial merges, and remembers when to check a failing target branch again.
    """

    def __init__(
        self, repository: MergeRepository, log: MergerLog, checks: CheckRecorder, notes: MergerReporter, clock: Clock
    ) -> None:
        self._repository = repository
        self._log = log
        self._checks = checks
        self._notes = notes
        self._explainer = FailureExplainer(repository, checks)
        self._merges: OrderedDict[tuple[str, str | CommitChange], TrialMerge | MergeConflict] = OrderedDict()
        self._usable: set[tuple[str, tuple[str, ...]]] = set()
        """The submissions that are in this repository, each with the discarded tips whose work it does not contain."""
        self._changes: tuple[TargetBranchState | None, dict[str, CommitChange | InseparableChange | None]] = None, {}
        """A target, and the cached results of ``find_change_to_rebase`` for it, by submission."""
        self._broken_target = BrokenTargetRetrySchedule(clock)
        self._batch_size_limit = decision.BATCH_MAX
        self._unusable: dict[str, str] = {}
        """The submissions for which git has failed, each with git's error."""

    def forget_git_errors(self) -> None:
        """Forget earlier git errors, so that the submissions which those errors affected are tried again."""
        self._batch_size_limit = decision.BATCH_MAX
        self._unusable = {}

    async def take_next_batch_step(
        self, snapshot: QueueSnapshot, target: TargetBranchState, names: Sequence[str]
    ) -> PassedBatch | MergerPassOutcome:
        """Take the merge queue's next step for the waiting tasks ``names``.

        The step runs one check, sends tasks back, or returns a batch that has passed.
        """
        tip = TrialMerge(target.tip, await self._repository.read_tree_id(target.tip))
        results = snapshot.get_recorded_check_results(tip.tree)
        self._broken_target.reset_tried_submissions_if_due(results)
        chain = await self._build_merge_chain(snapshot, target, names, results)
        if isinstance(chain, MergerPassOutcome):
            return chain
        if not chain and not results.is_target_broken:
            return MergerPassOutcome.NOTHING
        candidates = [
            MergeCandidate(name, each.tree, snapshot.waiting[name].checks or ()) for name, each in chain.items()
        ]
        match decision.decide_queue_step(candidates, results, retest=self._broken_target.is_retest_due):
            case decision.MergeBatch(size, check):
                if await self._run_acceptance_commands(snapshot, list(chain.items())[:size]):
                    return MergerPassOutcome.CHANGED
                batch = [BatchItem(each.task, snapshot.waiting[each.task], each.tree) for each in candidates[:size]]
                rebased = [each.name for each in batch if await self._find_own_change(snapshot, target, each.name)]
                return PassedBatch(batch, check, rebased)
            case decision.CheckBatch(size):
                tasks = list(chain)[: min(size, self._batch_size_limit)]
                await self._check_batch(snapshot, tasks, chain[tasks[-1]])
            case decision.CheckTargetAlone():
                await self._checks.run_and_record_check(
                    snapshot, CheckPurpose.TARGET, tip, retest=results.is_target_broken
                )
                self._broken_target.mark_target_checked()
            case decision.BlameFirstCandidate(check):
                name = candidates[0].task
                is_rebased = bool(await self._find_own_change(snapshot, target, name))
                failure = await self._explainer.explain_failure(snapshot, target, name, check, is_rebased=is_rebased)
                if await self._log.is_snapshot_current(snapshot, [name]):
                    await self._send_back_for_failure(snapshot, target, name, failure)
            case decision.WaitForTargetFix():
                self._broken_target.mark_all_submissions_tried()
                reason = f"only work that fixes {target.branch} is merged now, because it fails by itself"
                self._notes.add_delay(Problem(ProblemCode.TARGET_BROKEN, reason, detail=snapshot.queue.target_failure))
                return MergerPassOutcome.BLOCKED
        return MergerPassOutcome.CHANGED

    async def _run_acceptance_commands(self, snapshot: QueueSnapshot, batch: Sequence[tuple[str, TrialMerge]]) -> bool:
        """Run the acceptance commands that are due in a batch, up to the first failure. Return whether any was due."""
        acceptance = self._checks.acceptance
        has_run = False
        for name, merged in batch:
            try:
                has_run |= await acceptance.run_if_due(snapshot, name, merged)
            except (RepositoryError, OSError) as error:
                self._merges.clear()  # git may have pruned the cached commits
                self._unusable[snapshot.waiting[name].commit] = str(error)
                return True
            if acceptance.find_failure(snapshot, name, merged):
                return True
        return has_run

    async def _trial_merge_single_submission(
        self, snapshot: QueueSnapshot, target: TargetBranchState, name: str
    ) -> TrialMerge | MergerPassOutcome:
        """Make a trial merge of the task's submission into the target branch, without other submissions.

        If the merge fails, or has failed the acceptance command, send the task back or delay it.
        """
        task = snapshot.waiting[name]
        if task.commit in self._unusable:
            return self._delay_task(name, self._unusable[task.commit])
        if not await self._fetch_submission(snapshot, name):
            if (
                task.base
                and snapshot.following_state.replaced
                and not await self._repository.fetch_commit_if_missing(task.base)
            ):
                # a purge of history has deleted the submission and its base
                return await self._send_back_for_lost_base(snapshot, target, name, task.base)
            return self._delay_task(name, f"{self._repository.branch_location} lacks its commit {task.commit}")
        if conflict := await self.find_discarded_work_conflict(snapshot, target, task.commit):
            await self._log.reopen_task_for_conflict(name, task, conflict)
            return MergerPassOutcome.CHANGED
        change = await self._find_own_change(snapshot, target, name)
        if isinstance(change, InseparableChange):
            return await self._send_back_for_lost_base(snapshot, target, name, change.commit)
        merged = await self.merge(target.tip, change or task.commit, snapshot)
        if isinstance(merged, TrialMerge):
            if not (failure := self._checks.acceptance.find_failure(snapshot, name, merged)):
                return merged
            await self._send_back_for_failure(snapshot, target, name, SubmissionFailure(failure.explain(target.branch)))
        elif merged.files:
            conflict = await explain_file_conflict(self._repository, task.commit, merged.files, target)
            await self._log.reopen_task_for_conflict(name, task, conflict)
        else:
            await self._log.reopen_task_as_failed(
                name, task, f"the work has no common history with {target.branch}; begin it there"
            )
        return MergerPassOutcome.CHANGED

    async def _send_back_for_failure(
        self, snapshot: QueueSnapshot, target: TargetBranchState, name: str, failure: SubmissionFailure
    ) -> None:
        """Reopen a task whose merge has failed a command.

        If that merge has also brought in commits of the user, they may be the cause, so this counts as a conflict.
        """
        task = snapshot.waiting[name]
        is_rebased = bool(await self._find_own_change(snapshot, target, name))
        if is_rebased or not (base := await find_base_missing_from_target(self._repository, target, task)):
            await self._log.reopen_task_as_failed(name, task, *failure)
            return
        reason = (
            f"it builds on {base[:SHORT_COMMIT_DIGITS]}, which {target.branch} lacks, and which may be the cause: "
            f"{failure.reason}"
        )
        source = ConflictSource(ConflictCause.DROPPED_BASE, base)
        await self._log.reopen_task_for_conflict(name, task, ConflictReport(source, reason))

    async def _send_back_for_lost_base(
        self, snapshot: QueueSnapshot, target: TargetBranchState, name: str, commit: str
    ) -> MergerPassOutcome:
        reason = (
            f"it builds on {commit[:SHORT_COMMIT_DIGITS]}, which {target.branch} has lost; "
            "the next attempt begins without that"
        )
        source = ConflictSource(ConflictCause.DROPPED_BASE, commit)
        await self._log.reopen_task_for_conflict(name, snapshot.waiting[name], ConflictReport(source, reason))
        return MergerPassOutcome.CHANGED

    async def _find_own_change(
        self, snapshot: QueueSnapshot, target: TargetBranchState, name: str
    ) -> CommitChange | InseparableChange | None:
        if self._changes[0] != target:
            self._changes = target, {}
        task = snapshot.waiting[name]
        changes = self._changes[1]
        if task.commit not in changes:
            changes[task.commit] = await find_change_to_rebase(self._repository, snapshot, target, task)
        return changes[task.commit]

    async def _build_merge_chain(
        self, snapshot: QueueSnapshot, target: TargetBranchState, names: Sequence[str], results: RecordedCheckResults
    ) -> dict[str, TrialMerge] | MergerPassOutcome:
        """Return the trial merge of each submission on top of the submissions before it, or ``CHANGED`` if any task was
        sent back.

        A submission that conflicts only with an earlier submission in the chain is left for a later batch, since the
        earlier submission may still fail its check. So is one that has failed its acceptance command on top of them.
        """
        chain: dict[str, TrialMerge] = {}
        last: TrialMerge | None = None
        sent_back = False
        for name in names:
            if len(chain) >= decision.count_candidates_needed(results, snapshot.waiting[name].checks or ()):
                break
            try:
                merged = await self._trial_merge_onto_chain(snapshot, target, name, last)
            except (RepositoryError, OSError) as error:
                self._unusable[snapshot.waiting[name].commit] = str(error)
                merged = self._delay_task(name, str(error))
            sent_back |= merged is MergerPassOutcome.CHANGED
            if isinstance(merged, TrialMerge) and not self._broken_target.should_skip_submission(merged.tree, results):
                chain[name] = last = merged
        return MergerPassOutcome.CHANGED if sent_back else chain

    async def _trial_merge_onto_chain(
        self, snapshot: QueueSnapshot, target: TargetBranchState, name: str, last: TrialMerge | None
    ) -> TrialMerge | MergerPassOutcome:
        commit = snapshot.waiting[name].commit
        if (
            last is not None
            and commit not in self._unusable
            and await self._is_submission_usable(snapshot, target, name)
        ):
            with suppress(RepositoryError):  # an earlier submission in the chain may have caused the error
                if not isinstance(change := await self._find_own_change(snapshot, target, name), InseparableChange):
                    merged = await self.merge(last.commit, change or commit, snapshot)
                    if isinstance(merged, TrialMerge) and not self._checks.acceptance.find_failure(
                        snapshot, name, merged
                    ):
                        return merged
        alone = await self._trial_merge_single_submission(snapshot, target, name)
        return MergerPassOutcome.NOTHING if last is not None and isinstance(alone, TrialMerge) else alone

    async def _check_batch(self, snapshot: QueueSnapshot, tasks: list[str], merged: TrialMerge) -> None:
        """Run the check on the merged batch ``tasks``.

        If the check's workspace cannot be created, halve the size of later batches, so that one bad submission does not
        block the others.
        """
        try:
            await self._checks.run_and_record_check(
                snapshot, CheckPurpose.BATCH, merged, tasks, onto=snapshot.queue.commit
            )
        except (RepositoryError, OSError) as error:
            self._merges.clear()  # git may have pruned the cached commits
            self._batch_size_limit = max(1, len(tasks) // 2)
            if len(tasks) == 1:
                self._unusable[snapshot.waiting[tasks[0]].commit] = str(error)

    async def _is_submission_usable(self, snapshot: QueueSnapshot, target: TargetBranchState, name: str) -> bool:
        commit = snapshot.waiting[name].commit
        return await self._fetch_submission(snapshot, name) and not await self._find_discarded_tip(
            snapshot, target, commit
        )

    async def _fetch_submission(self, snapshot: QueueSnapshot, name: str) -> bool:
        task = snapshot.waiting[name]
        return (
            task.commit,
            snapshot.queue.discarded,
        ) in self._usable or await self._repository.fetch_commit_if_missing(task.commit, task.branch)

    async def find_discarded_work_conflict(
        self, snapshot: QueueSnapshot, target: TargetBranchState, commit: str
    ) -> ConflictReport | None:
        """Return a conflict report if merging ``commit`` would bring back work that was discarded from the target
        branch, and otherwise None.
        """
        if (tip := await self._find_discarded_tip(snapshot, target, commit)) is None:
            return None
        reason = f"it builds on work that was discarded from {target.branch}; the next attempt begins without that"
        return ConflictReport(ConflictSource(ConflictCause.DISCARDED_WORK, tip), reason)

    async def _find_discarded_tip(self, snapshot: QueueSnapshot, target: TargetBranchState, commit: str) -> str | None:
        """Return a discarded former tip of the target branch, if merging the submission ``commit`` would bring its work
        back.

        Otherwise return None.
        """
        if (commit, snapshot.queue.discarded) in self._usable:
            return None
        for tip in snapshot.queue.discarded:
            if await self._repository.fetch_commit_if_missing(tip):
                if await self._repository.find_merge_bases_not_in_tips(commit, [tip], [target.tip]):
                    return tip
            elif list_tasks_merged_by_commits(
                await self._repository.history(commit, without=[target.tip], first_parent=False)
            ):
                return tip
        waiting = {task.commit for task in snapshot.waiting.values()}
        self._usable = {each for each in self._usable if each[0] in waiting} | {(commit, snapshot.queue.discarded)}
        return None

    async def merge(self, onto: str, work: str | CommitChange, snapshot: QueueSnapshot) -> TrialMerge | MergeConflict:
        """Make a trial merge onto the commit ``onto``, and cache the result.

        ``work`` is a commit to merge, or a change to apply without its history. Database migrations that were
        written side by side count as a conflict.
        """
        if (onto, work) not in self._merges:
            try:
                self._merges[onto, work] = await self._merge_uncached(onto, work, snapshot)
            except RepositoryError:
                self._merges.clear()  # git may have pruned the cached commits
                raise
            if len(self._merges) > _CACHED_MERGES_MAX:
                self._merges.popitem(last=False)
        return self._merges[onto, work]

    async def _merge_uncached(
        self, onto: str, work: str | CommitChange, snapshot: QueueSnapshot
    ) -> TrialMerge | MergeConflict:
        repository = self._repository
        if isinstance(work, CommitChange):
            commit = work.after
            merged = await repository.apply_change_as_trial_merge(onto, work, snapshot.rules)
        else:
            commit = work
            merged = await repository.merge(onto, work, snapshot.rules)
        if isinstance(merged, MergeConflict):
            return merged
        migrations = await repository.read_migration_conflict(onto, commit, merged.commit)
        return MergeConflict(migrations.files) if migrations else merged

    def clear_merge_cache(self) -> None:
        """Forget the cached trial merges. Call this after an error, since git may have pruned their commits."""
        self._merges.clear()

    def _delay_task(self, name: str, reason: str) -> MergerPassOutcome:
        self._notes.add_delay(build_submission_error_warning(name, reason))
        return MergerPassOutcome.NOTHING
