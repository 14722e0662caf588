"""Finds the merged tasks that the user has not taken yet. It needs no running merger, and changes nothing."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import NamedTuple

from cluster.agents.following.comparison import BranchComparer
from cluster.agents.following.policy.work import UnclearWorkReason
from cluster.agents.git.branches import SharedBranches
from cluster.agents.merging.repository import GitMergeRepository
from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH, TargetBranchState
from cluster.agents.workspace.settings import read_sandbox_mode
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.clock import SystemClock
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import MergeQueue


class UntakenMerge(NamedTuple):
    """Describes the ``merge`` commit of a task whose work the user's branch lacks.

    The task's change is the diff from ``before`` to ``after``.

    If ``doubt`` is set, the user may not want the work, so it is taken only if they ask for it.
    """

    task: str
    merge: str
    before: str
    after: str
    doubt: UnclearWorkReason | None = None


class TargetDifference(NamedTuple):
    """Holds the ``untaken`` work on the target branch, oldest first.

    ``is_outdated`` says that the target branch has commits that the user has removed from their branch.
    """

    untaken: list[UntakenMerge]
    is_outdated: bool


@asynccontextmanager
async def open_repository_for_comparison(home: RepositoryHome) -> AsyncIterator[GitMergeRepository]:
    """Open the user's repository for trial merges during the ``with`` block.

    Git's merge drivers run in the sandbox.
    """
    repository = GitMergeRepository(home, SystemClock(), read_sandbox_mode(home))
    async with repository.trial_merges:
        yield repository


async def list_untaken_work(
    home: RepositoryHome, board: BoardSnapshot, queue: MergeQueue, onto: str | None = None
) -> list[UntakenMerge]:
    """Return the merged work that the commit ``onto`` lacks. See ``compare_with_target``."""
    return (await compare_with_target(home, board, queue, onto)).untaken


async def compare_with_target(
    home: RepositoryHome, board: BoardSnapshot, queue: MergeQueue, onto: str | None = None
) -> TargetDifference:
    """Compare the commit ``onto`` with the target branch. It defaults to the user's local base branch.

    Return the merged work that ``onto`` lacks, and whether the target branch is outdated. Raise ``RepositoryError`` if
    git fails.
    """
    rules = board.rules
    local = SharedBranches(home.git_folder)
    branch = rules.target or DEFAULT_TARGET_BRANCH
    async with open_repository_for_comparison(home) as repository:
        tip = (await repository.read_branch_tips(branch)).get(branch)
        onto = onto or await local.read_branch_tip(rules.base) or await local.git.resolve_revision("HEAD")
        if not (tip and onto):
            return TargetDifference([], is_outdated=False)
        comparison = await BranchComparer(
            repository, board, queue, TargetBranchState(branch, tip, onto, rules)
        ).compare_branches()
    untaken = [
        UntakenMerge(each.task, each.id, each.change.before, each.change.after, each.doubt)
        for each in comparison.untaken
        if each.task in board.tasks and each.change and each.change.before
        # a colleague has taken it, but this clone has not pulled yet
        if not (home.remote and each.formerly_taken_in)
    ]
    # With a remote, missing commits may only mean that this clone is behind.
    return TargetDifference(untaken, bool(comparison.removed) and not home.remote)
