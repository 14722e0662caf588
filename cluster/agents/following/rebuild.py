"""Writes the commits of a rebuilt target branch: the work that the user has not taken, on top of the user's branch."""

from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

from cluster.agents.following.policy.work import TargetChange
from cluster.agents.merging.interfaces import MergeRepository
from cluster.agents.merging.log import QueueSnapshot
from cluster.agents.merging.messages import BatchItem, MergeMessageWriter
from cluster.agents.merging.rebasing import write_rebased_commit
from swoosh.state import BoardTask, Check, TaskState


class RebuiltTarget(NamedTuple):
    """Holds the tip of a rebuilt target branch, and its ``foreign`` commits, which belong to no task."""

    tip: str
    foreign: Sequence[str] = ()


async def write_rebuilt_target_commits(
    repository: MergeRepository,
    messages: MergeMessageWriter,
    snapshot: QueueSnapshot,
    base: str,
    applied: Sequence[tuple[TargetChange, str]],
    check: Check,
) -> RebuiltTarget:
    """Write the commits of a rebuilt target branch on top of ``base``.

    ``applied`` lists each change with the tree that results from it. ``check`` is the check that the last tree has
    passed.
    """
    tasks = snapshot.board.tasks
    approved = {
        work.id: BatchItem(work.task, tasks[work.task], tree)
        for work, tree in applied
        if work.task in tasks and await _do_approvals_still_apply(repository, work, tasks[work.task])
    }
    batch = list(approved.values())
    positions = {name: index for index, name in enumerate(approved)}
    tip = base
    foreign = []
    merges = []
    for work, tree in applied:
        assert work.commit, "it could not have been applied otherwise"
        (original,) = await repository.read_commits(work.commit.parents[-1:]) if work.task else [work.commit]
        if not work.task and original.parents[1:]:  # its message may name a task, and have that task's receipt
            original = replace(original, message=f"Keep the edits that were made by hand in: {original.subject}\n")
        copy = await write_rebased_commit(repository, original, tree, tip)
        if not work.task:
            foreign.append(tip := copy)
            continue
        task = tasks.get(work.task)
        submission = task.commit if task and task.merged == work.id else work.commit.submitted_commit
        message = f"{work.commit.subject}\n\nTask: {work.task}\nSubmission: {submission}\n"
        if (index := positions.get(work.id)) is not None:
            batch[index] = batch[index]._replace(rebased_commit=copy)
            message = await messages.build_merge_commit_message(
                batch, index, tip, check, snapshot.rules, len(applied) - len(batch)
            )
        tip = await repository.write_merger_commit(tree, [tip, copy], message)
        merges.append(tip)
    await repository.store_merge_receipts(merges, messages.sign)
    return RebuiltTarget(tip, foreign)


async def _do_approvals_still_apply(repository: MergeRepository, work: TargetChange, task: BoardTask) -> bool:
    """Return whether the approvals of ``task`` still apply to the change ``work``.

    The approvals do not apply if the user's rewrite of the history has altered the change. A task that was removed
    after the retention period has no approvals left.
    """
    if task.removed:
        return False
    if (task.state, task.merged) != (TaskState.MERGED, work.id) or not (work.commit and work.commit.receipt_signature):
        return False
    if work.commit.id == work.id:
        return True
    original_ids = [
        await repository.compute_change_id(each.first_parent_change)
        for each in await repository.read_commits([work.id])
    ]
    change = await repository.compute_change_id(work.commit.first_parent_change)
    return change in original_ids if original_ids else change == task.change
