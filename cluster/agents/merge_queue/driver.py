"""Merges accepted submissions into the target branch, in batches that are checked together.

The branch moves only if it is still at the commit on which the merges were made, and all other state that matters is in
the cluster's log. So several mergers may serve the queue at once, and each may be killed at any time.
"""

from collections.abc import Sequence
from itertools import pairwise

from cluster.agents.merge_queue.batches import BatchTester, PassedBatch
from cluster.agents.merge_queue.policy.decision import BATCH_MAX
from cluster.agents.merging.approvals import ApprovalChecker
from cluster.agents.merging.interfaces import MergeRepository
from cluster.agents.merging.log import MergerLog, QueueSnapshot
from cluster.agents.merging.messages import MergeMessageWriter
from cluster.agents.merging.progress import MergerPassOutcome
from cluster.agents.merging.rebasing import write_rebased_commit
from cluster.agents.policy.commits.model import CommitChange, HistoryCommit
from cluster.agents.policy.merging.target import TargetBranchState, find_verified_merge_commit, is_merge_of_submission
from cluster.agents.target_branch.keeper import TargetBranchManager

_SEARCHED_COMMITS_MAX = 4 * BATCH_MAX
"""Limits how many of the target branch's newest commits are searched for merges that the log has not recorded yet."""


class MergeQueueDriver:
    """Serves the merge queue for one merger.

    Its methods expect the target branch to be at the commit that the log has recorded for it.
    """

    def __init__(
        self,
        repository: MergeRepository,
        log: MergerLog,
        keeper: TargetBranchManager,
        batches: BatchTester,
        messages: MergeMessageWriter,
        approvals: ApprovalChecker,
    ) -> None:
        self._repository = repository
        self._log = log
        self._keeper = keeper
        self._batches = batches
        self._messages = messages
        self._approvals = approvals

    async def record_merges_found_on_target(
        self, snapshot: QueueSnapshot, target: TargetBranchState
    ) -> MergerPassOutcome:
        """Record waiting tasks as merged if their merge commit is already on the target branch.

        It does not matter which merger has put it there, or whether another one has sent it back to review meanwhile.
        """
        tasks = snapshot.board.tasks
        back_in_review = {name: tasks[name] for name in snapshot.board.active if tasks[name].is_held_after_acceptance}
        checked = {
            name: task
            for name, task in (snapshot.waiting | back_in_review).items()
            if any(each.passed for each in task.checks or ())
        }
        latest = await self._repository.history(target.tip, most=_SEARCHED_COMMITS_MAX) if checked else []
        merges: dict[str, tuple[str, int]] = {}
        for name, task in checked.items():
            if merge := find_verified_merge_commit(name, task, latest):
                merges[name] = merge.commit, merge.check.number
        if not merges:
            return await self._check_unverified_merges(snapshot, target, latest)
        await self._repository.delete_merged_branches(list(merges), target.tip)
        for each in latest:
            # it was rebased
            if each.task in merges and each.submitted_commit == checked[each.task].commit not in each.parents:
                await self._repository.delete_merged_branches([each.task], each.submitted_commit)
        changes = {each.id: each.first_parent_change for each in latest}
        approvals = await self._log.read_approvals()
        for name, (commit, check) in merges.items():
            await self._approvals.flag_if_unapproved(name, checked[name], changes[commit], snapshot.rules, approvals)
            await self._log.record_merge(name, checked[name], commit, check)
        return MergerPassOutcome.CHANGED

    async def _check_unverified_merges(
        self, snapshot: QueueSnapshot, target: TargetBranchState, latest: Sequence[HistoryCommit]
    ) -> MergerPassOutcome:
        """Check the waiting tasks whose merge is on the target, although the log has lost that merge's check.

        Without other tasks, this tests the target as it is. The next pass then records the merges that exist.
        """
        names = [
            name
            for name, task in snapshot.waiting.items()
            if any(is_merge_of_submission(each, name, task) for each in latest)
        ]
        if names and await self._batches.take_next_batch_step(snapshot, target, names) is MergerPassOutcome.CHANGED:
            return MergerPassOutcome.CHANGED
        return MergerPassOutcome.NOTHING

    async def advance_merge_queue(
        self, snapshot: QueueSnapshot, target: TargetBranchState, *, one_by_one: bool
    ) -> MergerPassOutcome:
        """Take the next step with the waiting submissions, and merge a batch once it has passed its check."""
        if not snapshot.waiting:
            return MergerPassOutcome.NOTHING
        if not await self._keeper.can_move_target(target):
            return MergerPassOutcome.BLOCKED
        for names in [[each] for each in snapshot.waiting] if one_by_one else [list(snapshot.waiting)]:
            step = await self._batches.take_next_batch_step(snapshot, target, names)
            if isinstance(step, PassedBatch):
                await self._merge_batch(snapshot, target, step)
                return MergerPassOutcome.CHANGED
            if step is not MergerPassOutcome.NOTHING:
                return step
        return MergerPassOutcome.NOTHING

    async def _merge_batch(self, snapshot: QueueSnapshot, target: TargetBranchState, passed: PassedBatch) -> None:
        """Write a batch's merge commits with their receipts, and move the target. The next pass records the merges."""
        tip = target.tip
        merges = []
        for index, each in enumerate(passed.batch):
            if each.name in passed.rebased:
                (original,) = await self._repository.read_commits([each.task.commit])
                copy = await write_rebased_commit(self._repository, original, each.tree, tip)
                passed.batch[index] = each._replace(rebased_commit=copy)
            message = await self._messages.build_merge_commit_message(
                passed.batch, index, tip, passed.check, snapshot.rules
            )
            tip = await self._repository.write_merger_commit(
                each.tree, [tip, passed.batch[index].merge_parent_commit], message
            )
            merges.append(tip)
        approvals = await self._log.read_approvals()
        # Holding work that somebody has put on the target by hand would prevent nothing. It is recorded as unapproved.
        judged = [
            each.name
            for each in passed.batch
            if approvals.is_approved(each.task, snapshot.rules)
            or not await self._repository.has_ancestor(target.tip, each.task.commit)
        ]
        back_in_review = [
            await self._approvals.return_to_review_if_unapproved(
                each.name, each.task, CommitChange(*ends), snapshot.rules, approvals
            )
            for each, ends in zip(passed.batch, pairwise([target.tip, *merges]), strict=True)
            if each.name in judged
        ]
        if any(back_in_review):
            return
        await self._repository.store_merge_receipts(merges, self._messages.sign)
        await self._keeper.move_target_branch(snapshot, target, tip, *judged)
