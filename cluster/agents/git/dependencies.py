"""Creates the starting commit for an attempt at a task whose dependencies are still in open pull requests."""

from collections.abc import Sequence

from cluster.agents.git.branches import SharedBranches, format_task_branch_name
from cluster.agents.git.merge import ChangelogResolution, resolve_changelog_conflicts, stage_files
from cluster.agents.git.plain_merge import merge_trees
from cluster.agents.interfaces import UnusableDependencies
from cluster.agents.policy.tasks.unmerged_dependencies import (
    DEPENDENCIES_TRAILER_KEY,
    PullRequestCommitRange,
    format_start_commit_message,
)
from cluster.common.text import format_path_list
from cluster.git.command import MERGER_NAME, Git, build_author_variables, create_temporary_git_folder
from swoosh.state import TaskRules


async def commit_unmerged_dependencies(
    branches: SharedBranches, base: str, work: Sequence[PullRequestCommitRange]
) -> str:
    """Apply the unmerged ``work`` to ``base`` as one commit, and return it. Return ``base`` if it has all the work.

    Raises:
        UnusableDependencies: the work cannot be combined.
    """
    git = branches.git.with_variables(**build_author_variables(MERGER_NAME))
    tree = unchanged = await git("rev-parse", f"{base}^{{tree}}")
    for each in work:
        if not await branches.has_commit(each.head):
            await branches.read_branch_tip(format_task_branch_name(each.task))
        if not await branches.fetch_commit_if_missing(each.head):
            raise UnusableDependencies(f"the branch with the work on {each.task} is gone")
        before = (
            each.base
            or await find_dependencies_commit(branches, each.head, base)
            or await branches.find_merge_base(base, each.head)
        )
        tree = await _apply_dependency(git, tree, before, each)
    return (
        base
        if tree == unchanged
        else await git("commit-tree", tree, "-p", base, send=format_start_commit_message(work))
    )


async def _apply_dependency(git: Git, tree: str, before: str, work: PullRequestCommitRange) -> str:
    sides = [await git("commit-tree", x, "-p", before, "-m", "Side") for x in (tree, f"{work.head}^{{tree}}")]
    if (merged := await merge_trees(git, *sides)) is None:
        raise UnusableDependencies(f"this machine needs git 2.38 to begin on the unmerged work on {work.task}")
    tree, unmerged = merged
    resolved = await resolve_changelog_conflicts(git, unmerged, ChangelogResolution.APPLY)
    if conflicts := sorted(unmerged.keys() - resolved.keys()):
        raise UnusableDependencies(
            f"the unmerged work on {work.task} conflicts with the base branch or with another dependency in "
            f"{format_path_list(conflicts)}"
        )
    if not resolved:
        return tree
    with create_temporary_git_folder(git.folder / await git("rev-parse", "--git-common-dir")) as folder:
        index = git.with_variables(GIT_INDEX_FILE=str(folder / "index"))
        await index("read-tree", tree)
        await stage_files(index, resolved)
        return await index("write-tree")


async def find_dependencies_commit(branches: SharedBranches, work: str, base: str) -> str | None:
    """Return the commit made by ``commit_unmerged_dependencies`` on which ``work`` began.

    Return None unless exactly one such commit lies between ``base`` and ``work``.
    """
    arguments = ("rev-list", "--basic-regexp", f"--grep=^{DEPENDENCIES_TRAILER_KEY}: ", work, f"^{base}", "--")
    commits = (await branches.git(*arguments)).split()
    return commits[0] if len(commits) == 1 else None


async def find_own_change_base(branches: SharedBranches, rules: TaskRules, target: str, work: str) -> str | None:
    """Return the commit after which a task's own changes in ``work`` begin.

    Return None if the ordinary merge base of ``work`` and ``target`` should be used.
    """
    return await (
        find_dependencies_commit(branches, work, target)
        if rules.delivery
        else branches.find_fork_point_lost_in_rebuild(target, work)
    )
