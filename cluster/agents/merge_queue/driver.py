"""Merges accepted submissions into the target branch, in batches that are checked together.

The branch moves only from the commit on which the merges were made, and all else that matters is in the log. So several
mergers may serve the queue at once, and each may be killed at any time.
"""

from __future__ import annotations

from cluster.agents.merge_queue.batches import Batches, Passed
from cluster.agents.merge_queue.policy.decision import BATCH_MAX
from cluster.agents.merging.interfaces import MergeRepository
from cluster.agents.merging.log import QueueLog, Snapshot
from cluster.agents.merging.messages import Messages
from cluster.agents.merging.progress import Progress
from cluster.agents.merging.rebasing import carried_commit
from cluster.agents.policy.merging.target import Target, is_merge_of, landed
from cluster.agents.target_branch.keeper import TargetKeeper

_LATEST_COMMITS = 4 * BATCH_MAX
"""Among how many of the target's commits a merge that was not reported yet is looked for."""


class MergeQueueDriver:
    """Serves the merge queue for one merger. Its methods expect a target that is at its recorded commit."""

    def __init__(
        self, repository: MergeRepository, log: QueueLog, keeper: TargetKeeper, batches: Batches, messages: Messages
    ) -> None:
        self._repository, self._log, self._keeper = repository, log, keeper
        self._batches, self._messages = batches, messages

    async def record_merges(self, snapshot: Snapshot, target: Target) -> Progress:
        """Record which tasks are on the target, whichever merger has put them there."""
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
        await self._repository.delete_merged_branches(list(found), target.tip)
        for each in latest:
            if each.task in found and each.submission == checked[each.task].commit not in each.parents:  # carried over
                await self._repository.delete_merged_branches([each.task], each.submission)
        for name, (commit, check) in found.items():
            await self._log.merged(name, checked[name], commit, check)
        return Progress.CHANGED

    async def advance(self, snapshot: Snapshot, target: Target) -> Progress:
        """Take the next step with the waiting submissions."""
        if not snapshot.waiting:
            return Progress.NOTHING
        if not await self._keeper.can_move(target):
            return Progress.BLOCKED
        step = await self._batches.advance(snapshot, target, list(snapshot.waiting))
        if isinstance(step, Progress):
            return step
        await self._merge_batch(snapshot, target, step)
        return Progress.CHANGED

    async def _merge_batch(self, snapshot: Snapshot, target: Target, passed: Passed) -> None:
        """Write the merge commits, whose receipts name the check, and move the target. The next pass records that."""
        tip, merges = target.tip, []
        for index, each in enumerate(passed.batch):
            if each.name in passed.carried:
                (original,) = await self._repository.read_commits([each.task.commit])
                copy = await carried_commit(self._repository, original, each.tree, tip)
                passed.batch[index] = each._replace(carried=copy)
            message = await self._messages.message(passed.batch, index, tip, passed.check, snapshot.rules)
            tip = await self._repository.commit(each.tree, [tip, passed.batch[index].parent], message)
            merges.append(tip)
        await self._repository.store_receipts(merges, self._messages.sign)
        await self._keeper.move(snapshot, target, tip, *(each.name for each in passed.batch))
