"""Carries a change over to another base, so that it comes without the commits on which it was made."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import NamedTuple

from cluster.agents.merging.interfaces import MergeRepository
from cluster.agents.merging.log import Snapshot
from cluster.agents.merging.messages import Landing, Messages
from cluster.agents.policy.following.work import Work
from cluster.agents.policy.target import Change, Commit, Target, began_on
from swoosh.state import BoardTask, Check, TaskState

_TRAILER = "Swoosh-Carried-From"
_LAST_TRAILER = re.compile(r"\n\n(?:[\w-]+: .*\n?)+\Z")


class Entangled(NamedTuple):
    """A submission contains a ``commit`` that the target has lost, and its own change cannot be told from that."""

    commit: str


async def own_change(
    repository: MergeRepository, snapshot: Snapshot, target: Target, task: BoardTask
) -> Change | Entangled | None:
    """What to apply in place of merging a submission. None if merging it brings in nothing else.

    An agent can name any base. It is believed only if the target has had it, since the reviewer has not seen the
    difference to any other commit.
    """
    following, base = snapshot.following, task.base or began_on(task)
    tips, lost = [target.tip, *filter(None, [target.base_tip])], list[str]()
    if not (base and await repository.contains(target.tip, base)):
        replaced = [each.id for each in await repository.commits(following.replaced)]
        others = [base] if base and await repository.has(base) else replaced
        lost = [each for each in await repository.shared_beyond(task.commit, others, tips) if each != task.commit]
        if lost and (lost[1:] or await repository.shared_beyond(lost[0], lost, replaced)):
            return Entangled(lost[0])
    if following.removed:
        commits = await repository.history(task.commit, without=[*tips, *lost], first_parent=False)
        if any(each.parents[1:] for each in commits):
            for each in commits:
                if each.id in following.removed:
                    return Entangled(each.id)
    return Change(lost[0], task.commit) if lost else None


async def carried_commit(repository: MergeRepository, original: Commit, tree: str, parent: str) -> str:
    """A commit with the author and message of ``original``. Its trailer makes it differ from every earlier copy."""
    message = re.sub(rf"(?m)^{_TRAILER}: .*\n?", "", original.message).rstrip()
    separator = "\n" if _LAST_TRAILER.search(message) else "\n\n"
    return await repository.copy(original.id, tree, parent, f"{message}{separator}{_TRAILER}: {original.id}\n")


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
        (original,) = await repository.commits(work.commit.parents[-1:]) if work.task else [work.commit]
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
    known = [await repository.change_id(each.change) for each in await repository.commits([work.id])]
    change = await repository.change_id(work.commit.change)
    return change in known if known else change == task.change
