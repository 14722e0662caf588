"""Rebases a submission's change onto another base, leaving out the commits on which it was made."""

from __future__ import annotations

import re
from typing import NamedTuple

from cluster.agents.merging.interfaces import MergeRepository
from cluster.agents.merging.log import QueueSnapshot
from cluster.agents.policy.commits.model import CommitChange, HistoryCommit
from cluster.agents.policy.merging.target import TargetBranchState, find_latest_attempt_base
from swoosh.state import BoardTask

_TRAILER = "Swoosh-Carried-From"
_LAST_TRAILER = re.compile(r"\n\n(?:[\w-]+: .*\n?)+\Z")


class InseparableChange(NamedTuple):
    """A submission contains a ``commit`` that the target has lost, and its own change cannot be separated from it."""

    commit: str


async def find_own_change(
    repository: MergeRepository, snapshot: QueueSnapshot, target: TargetBranchState, task: BoardTask
) -> CommitChange | InseparableChange | None:
    """Return the change to apply instead of merging a submission that builds on commits which the target has lost.

    Return None if a plain merge brings in only the submission's own work. An agent can name any base, but the base is
    trusted only if it was once on the target, since the reviewer has seen no diff against any other commit.
    """
    following, base = snapshot.following, task.base or find_latest_attempt_base(task)
    tips, lost = [target.tip, *filter(None, [target.base_tip])], list[str]()
    if not (base and await repository.contains(target.tip, base)):
        replaced = [each.id for each in await repository.read_commits(following.replaced)]
        others = [base] if base and await repository.fetch_if_missing(base) else replaced
        lost = [
            each for each in await repository.find_merge_bases_outside(task.commit, others, tips) if each != task.commit
        ]
        if lost and (lost[1:] or await repository.find_merge_bases_outside(lost[0], lost, replaced)):
            return InseparableChange(lost[0])
    if following.removed:
        commits = await repository.history(task.commit, without=[*tips, *lost], first_parent=False)
        if any(each.parents[1:] for each in commits):
            for each in commits:
                if each.id in following.removed:
                    return InseparableChange(each.id)
    return CommitChange(lost[0], task.commit) if lost else None


async def write_rebased_commit(repository: MergeRepository, original: HistoryCommit, tree: str, parent: str) -> str:
    """Write a commit with the author and message of ``original``, and return it.

    A trailer names the original, which makes the commit differ from every earlier copy.
    """
    message = re.sub(rf"(?m)^{_TRAILER}: .*\n?", "", original.message).rstrip()
    separator = "\n" if _LAST_TRAILER.search(message) else "\n\n"
    return await repository.copy_commit(original.id, tree, parent, f"{message}{separator}{_TRAILER}: {original.id}\n")
