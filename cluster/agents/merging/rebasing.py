"""Carries a change over to another base, so that it comes without the commits on which it was made."""

from __future__ import annotations

import re
from typing import NamedTuple

from cluster.agents.merging.interfaces import MergeRepository
from cluster.agents.merging.log import Snapshot
from cluster.agents.policy.commits.model import Change, Commit
from cluster.agents.policy.merging.target import Target, began_on
from swoosh.state import BoardTask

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
        replaced = [each.id for each in await repository.read_commits(following.replaced)]
        others = [base] if base and await repository.fetch_if_missing(base) else replaced
        lost = [
            each for each in await repository.find_merge_bases_outside(task.commit, others, tips) if each != task.commit
        ]
        if lost and (lost[1:] or await repository.find_merge_bases_outside(lost[0], lost, replaced)):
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
    return await repository.copy_commit(original.id, tree, parent, f"{message}{separator}{_TRAILER}: {original.id}\n")
