"""Rebases a submission's change onto another base, leaving out the commits on which it was made."""

import re
from typing import NamedTuple

from cluster.agents.merging.interfaces import MergeRepository
from cluster.agents.merging.log import QueueSnapshot
from cluster.agents.policy.commits.model import CommitChange, HistoryCommit
from cluster.agents.policy.merging.target import TargetBranchState, find_latest_attempt_base_commit
from swoosh.state import BoardTask

_CARRIED_FROM_TRAILER = "Swoosh-Carried-From"
_TRAILER_BLOCK_PATTERN = re.compile(r"\n\n(?:[\w-]+: .*\n?)+\Z")


class InseparableChange(NamedTuple):
    """Reports that a submission builds on a ``commit`` that the target branch has lost.

    The submission's own change cannot be separated from that commit.
    """

    commit: str


async def find_change_to_rebase(
    repository: MergeRepository, snapshot: QueueSnapshot, target: TargetBranchState, task: BoardTask
) -> CommitChange | InseparableChange | None:
    """Return the submission's own change if it builds on commits that the target branch has lost.

    That change must be applied instead of merging the submission. Return None if a plain merge brings in only the
    submission's own work. Return an ``InseparableChange`` if its own change cannot be separated.

    An agent can name any base commit. That base is trusted only if it was once on the target branch, since the reviewer
    has seen no diff against any other commit.
    """
    following = snapshot.following_state
    base = task.base or find_latest_attempt_base_commit(task)
    tips = [target.tip, *filter(None, [target.base_tip])]
    lost = list[str]()
    if not (base and await repository.has_ancestor(target.tip, base)):
        replaced = [each.id for each in await repository.read_commits(following.replaced)]
        others = [base] if base and await repository.fetch_commit_if_missing(base) else replaced
        lost = [
            each
            for each in await repository.find_merge_bases_not_in_tips(task.commit, others, tips)
            if each != task.commit
        ]
        if lost and (lost[1:] or await repository.find_merge_bases_not_in_tips(lost[0], lost, replaced)):
            return InseparableChange(lost[0])
    if following.removed:
        commits = await repository.history(task.commit, without=[*tips, *lost], first_parent=False)
        if any(each.parents[1:] for each in commits):
            for each in commits:
                if each.id in following.removed:
                    return InseparableChange(each.id)
    return CommitChange(lost[0], task.commit) if lost else None


async def find_base_missing_from_target(
    repository: MergeRepository, target: TargetBranchState, task: BoardTask
) -> str | None:
    """Return the commit on which the submission's own work begins, if it is known and the target branch lacks it."""
    base = task.base or find_latest_attempt_base_commit(task)
    if not base or not await repository.fetch_commit_if_missing(base):
        return None
    missing = await repository.find_merge_bases_not_in_tips(task.commit, [base], [target.tip])
    return next((each for each in missing if each != task.commit), None)


async def write_rebased_commit(repository: MergeRepository, original: HistoryCommit, tree: str, parent: str) -> str:
    """Write a commit with the author and message of ``original``, and return its id.

    A trailer in the message names the original commit, which makes the new commit differ from every earlier copy.
    """
    message = re.sub(rf"(?m)^{_CARRIED_FROM_TRAILER}: .*\n?", "", original.message).rstrip()
    separator = "\n" if _TRAILER_BLOCK_PATTERN.search(message) else "\n\n"
    return await repository.write_commit_with_same_author(
        original.id, tree, parent, f"{message}{separator}{_CARRIED_FROM_TRAILER}: {original.id}\n"
    )
