"""Writes the commits of a rebuilt target: the work that the user has not taken, on top of their branch."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from cluster.agents.following.policy.work import Work
from cluster.agents.merging.interfaces import MergeRepository
from cluster.agents.merging.log import Snapshot
from cluster.agents.merging.messages import Landing, Messages
from cluster.agents.merging.rebasing import carried_commit
from swoosh.state import BoardTask, Check, TaskState


class Rebuilt(NamedTuple):
    """The tip of a rebuilt target, and those of its commits that are ``foreign``."""

    tip: str
    foreign: Sequence[str] = ()


async def write_target(
    repository: MergeRepository,
    messages: Messages,
    snapshot: Snapshot,
    base: str,
    applied: Sequence[tuple[Work, str]],
    check: Check,
) -> Rebuilt:
    """Commit each change with its tree, beginning on ``base``. The last tree has passed ``check``."""
    tasks = snapshot.board.tasks
    approved = {
        work.id: Landing(work.task, tasks[work.task], tree)
        for work, tree in applied
        if work.task in tasks and await _is_as_approved(repository, work, tasks[work.task])
    }
    batch, places = list(approved.values()), {name: index for index, name in enumerate(approved)}
    tip, foreign, merges = base, [], []
    for work, tree in applied:
        assert work.commit, "it could not have been applied otherwise"
        (original,) = await repository.read_commits(work.commit.parents[-1:]) if work.task else [work.commit]
        copy = await carried_commit(repository, original, tree, tip)
        if not work.task:
            foreign.append(tip := copy)
            continue
        task = tasks.get(work.task)
        submission = task.commit if task and task.merged == work.id else work.commit.submission
        message = f"{work.commit.subject}\n\nTask: {work.task}\nSubmission: {submission}\n"
        if (index := places.get(work.id)) is not None:
            batch[index] = batch[index]._replace(carried=copy)
            message = await messages.message(batch, index, tip, check, snapshot.rules, len(applied) - len(batch))
        tip = await repository.commit(tree, [tip, copy], message)
        merges.append(tip)
    await repository.store_receipts(merges, messages.sign)
    return Rebuilt(tip, foreign)


async def _is_as_approved(repository: MergeRepository, work: Work, task: BoardTask) -> bool:
    """Whether the task's approvals are for this change. They are not if the user's rewrite has altered it. A removed
    task has none left."""
    if task.removed:
        return False
    if (task.state, task.merged) != (TaskState.MERGED, work.id) or not (work.commit and work.commit.receipt):
        return False
    if work.commit.id == work.id:
        return True
    known = [await repository.compute_change_id(each.change) for each in await repository.read_commits([work.id])]
    change = await repository.compute_change_id(work.commit.change)
    return change in known if known else change == task.change
