"""Finds the target branch's work after a tool such as `git filter-repo` has rewritten all refs.

The commits that the cluster's log names no longer exist then, and neither does the reflog. Only the shape of the
history shows whether a commit came from the user's branch, which has dropped it since, or was put on the target branch
by hand.
"""

from collections.abc import Mapping, Sequence, Set
from dataclasses import replace

from cluster.agents.following.policy.work import (
    BranchHistories,
    TargetChange,
    UnclearWorkReason,
    list_ancestors,
    list_taken_work_records,
)
from cluster.agents.policy.commits.model import CommitterKind
from swoosh.state import BoardTask


def adjust_for_pruned_history(
    work: Sequence[TargetChange],
    histories: BranchHistories,
    tasks: Mapping[str, BoardTask],
    *,
    has_foreign_commits: bool,
) -> list[TargetChange]:
    """Give the merges in ``work`` their recorded ids, and leave out the commits that the user has dropped.

    ``has_foreign_commits`` says whether the log records any. A commit that may be either foreign or dropped is marked
    as unclear, so that the user is asked.
    """
    last = {each.task: each.id for each in work}
    taken = {record.merge for _, record in list_taken_work_records(tasks)}
    never_taken = {last[name] for name, task in tasks.items() if name in last and not task.taken}
    foreign = _find_descendants(histories, never_taken)  # the user's branch would have needed those merges first
    dropped = _find_user_commits(histories, has_foreign_commits=has_foreign_commits)
    adjusted = []
    for each in work:
        if each.task and each.task in tasks and last[each.task] == each.id:
            adjusted.append(replace(each, id=tasks[each.task].merged or each.id))
        elif each.task or each.id in foreign:
            adjusted.append(each)
        elif each.id not in dropped:
            adjusted.append(replace(each, doubt=UnclearWorkReason.UNKNOWN_ORIGIN))
    return [each for each in adjusted if each.id not in taken]


def _find_descendants(histories: BranchHistories, roots: Set[str]) -> set[str]:
    descendants = set(roots)
    for each in histories.ours:
        if not descendants.isdisjoint(each.parents):
            descendants.add(each.id)
    return descendants


def _find_user_commits(histories: BranchHistories, *, has_foreign_commits: bool) -> set[str]:
    """Return the commits of the target branch that are known to have come from the user's branch."""
    ours = {each.id: each for each in histories.ours}
    merges = [
        each for each in histories.mainline_commits if each.committer is CommitterKind.MERGER and each.parents[1:]
    ]
    if not has_foreign_commits:  # a merger records foreign commits before it builds on them
        return {each.id for merge in merges[-1:] for each in list_ancestors(ours, merge.id)}
    found = set[str]()
    for merge in (each for each in merges if not each.task):
        added = {*list_ancestors(ours, merge.parents[1])} - {*list_ancestors(ours, merge.parents[0])}
        if not any(
            each.task for each in added
        ):  # otherwise it restores lost work, and does not merge the user's branch
            found |= {each.id for each in added}
    return found
