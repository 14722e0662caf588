"""Decides what a merger does when the user's branch has changed.

- If the branch has only gained commits, they are merged into the target.
- If some of those commits have taken work, the target moves forwards to the branch plus the remaining work.
- If the branch has lost commits, the target is rebuilt from the branch and the work that is not taken.
- If it is unclear whether the user wants some work, the target stays, and a person is asked.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from cluster.agents.following.policy.taken_work import TakenWorkMatches
from cluster.agents.following.policy.work import (
    BranchHistories,
    TargetChange,
    UnclearWorkReason,
    list_taken_work_records,
)
from cluster.agents.policy.commits.model import CommitChange, FileEdit
from swoosh.client.tasks import WorkLocation
from swoosh.state import BoardTask, Following, RebuildChoice


@dataclass(frozen=True, slots=True)
class BranchComparison:
    """Describes how the target relates to the user's branch.

    Attributes:
        untaken: the changes that the branch lacks, in order, except those that a person has declined.
        settled: other work that no commit of the user is known to contain, but that is empty or that a person has
            declared taken.
        located: copies of work in the user's commits that are not recorded in the log yet.
        removed: the oldest commits of the target that the user has dropped or rewritten.
        is_outdated: whether the target has history that the user has removed, or lacks work that they may want back.
        has_copies: whether the user's new commits contain work of the target without its history.
        is_ahead: whether the target has commits that the branch lacks.
        is_behind: whether the branch has commits that the target lacks.
    """

    untaken: tuple[TargetChange, ...] = ()
    settled: tuple[TargetChange, ...] = ()
    located: tuple[WorkLocation, ...] = ()
    removed: tuple[str, ...] = ()
    is_outdated: bool = False
    has_copies: bool = False
    is_ahead: bool = False
    is_behind: bool = False


def build_branch_comparison(
    histories: BranchHistories,
    work: Sequence[TargetChange],
    matches: TakenWorkMatches,
    edits: Mapping[CommitChange, frozenset[FileEdit]],
    tasks: Mapping[str, BoardTask],
    following: Following,
) -> BranchComparison:
    """Build the comparison of the target branch with the user's branch.

    Classify each change in ``work`` as taken by the user, not taken, or unclear. Use its ``matches`` among the user's
    commits, and a person's answers to `swoosh target rebuild`.
    """
    answers = {each.commit: each.choice for each in following.answers}
    untaken = []
    settled = []
    for each in work:
        answer = answers.get(each.id)
        if each.id in matches.taken or answer in (RebuildChoice.REDO, RebuildChoice.DROP):
            continue
        if answer == RebuildChoice.TAKEN or (each.change and not edits[each.change]):
            settled.append(each)
        elif answer == RebuildChoice.KEEP and each.change:
            untaken.append(replace(each, doubt=None))
        else:
            untaken.append(replace(each, doubt=UnclearWorkReason.PARTLY_TAKEN) if each.id in matches.partly else each)
    located = [
        WorkLocation(x.task, x.id, matches.taken[x.id])
        for x in work
        if x.task and x.task in tasks and x.id in matches.taken
    ]
    copies = {*matches.taken.values(), *(record.commit for _, record in list_taken_work_records(tasks))}
    return BranchComparison(
        untaken=tuple(untaken),
        settled=tuple(settled),
        located=tuple(located),
        removed=tuple(histories.oldest_removed_commits),
        is_outdated=bool(histories.oldest_removed_commits) or any(each.formerly_taken_in for each in untaken),
        has_copies=any(each.id in copies for each in histories.theirs),
        is_ahead=bool(histories.ours),
        is_behind=bool(histories.theirs),
    )


@dataclass(frozen=True, slots=True)
class LeaveTargetUnchanged:
    """Tells the merger to leave the target branch alone.

    It has all of the user's commits, and none that the user has removed.
    """


@dataclass(frozen=True, slots=True)
class FastForwardTarget:
    """Tells the merger to fast-forward the target branch to the user's newest commit."""


@dataclass(frozen=True, slots=True)
class MergeBaseBranch:
    """Tells the merger to merge the user's newest commit into the target branch."""


@dataclass(frozen=True, slots=True)
class MergeBranchWithCopiedWork:
    """Tells the merger to merge a user's branch that contains copies of work from the target branch, such as a squash.

    The merge commit has the user's files, plus the ``work`` that the user has not taken. An ordinary merge would not
    recognize the copies. It would undo the user's corrections to them, or report a conflict.
    """

    work: tuple[TargetChange, ...]


@dataclass(frozen=True, slots=True)
class RebuildTarget:
    """Tells the merger to replace the target branch with the user's newest commit plus ``work``."""

    work: tuple[TargetChange, ...]


@dataclass(frozen=True, slots=True)
class AwaitRebuildRequest:
    """Tells the merger to rebuild the target branch only when a person requests it, because other people use that
    branch too.
    """


@dataclass(frozen=True, slots=True)
class AskUserAboutUnclearWork:
    """Tells the merger to ask a person what should happen to ``work``, because it is unclear whether the user wants
    those changes.
    """

    work: tuple[TargetChange, ...]


FollowingDecision = (
    LeaveTargetUnchanged
    | FastForwardTarget
    | MergeBaseBranch
    | MergeBranchWithCopiedWork
    | RebuildTarget
    | AwaitRebuildRequest
    | AskUserAboutUnclearWork
)


def decide_following_step(comparison: BranchComparison, *, is_shared: bool, is_requested: bool) -> FollowingDecision:
    """Decide how the target branch follows the user's branch.

    If other people use the target branch too (``is_shared``), it is rebuilt only at a person's request
    (``is_requested``).
    """
    if in_doubt := tuple(each for each in comparison.untaken if each.doubt):
        return AskUserAboutUnclearWork(in_doubt)
    if is_requested:
        return RebuildTarget(comparison.untaken)
    if comparison.is_outdated:
        return AwaitRebuildRequest() if is_shared else RebuildTarget(comparison.untaken)
    if not comparison.is_behind:
        return LeaveTargetUnchanged()
    if not comparison.is_ahead:
        return FastForwardTarget()
    return MergeBranchWithCopiedWork(comparison.untaken) if comparison.has_copies else MergeBaseBranch()
