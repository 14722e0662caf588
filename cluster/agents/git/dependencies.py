"""The commit on which an attempt begins while tasks that it depends on are in open pull requests."""

from __future__ import annotations

from collections.abc import Sequence

from cluster.agents.git.branches import Branches, task_branch
from cluster.agents.git.command import MERGER, Git, signing_as, temporary_folder
from cluster.agents.git.merge import Changelogs, merge_changelogs, stage
from cluster.agents.git.plain_merge import merged_tree
from cluster.agents.interfaces import DependenciesUnfit
from cluster.agents.policy.tasks.unmerged_dependencies import START_TRAILER, Delivered, start_message
from cluster.agents.policy.text import named_files
from swoosh.state import TaskRules


async def with_dependencies(branches: Branches, base: str, work: Sequence[Delivered]) -> str:
    """One commit on top of ``base`` with this work; ``base`` itself if it has all of it.

    Raises:
        DependenciesUnfit: the work cannot be combined.
    """
    git = branches.git.having(**signing_as(MERGER))
    tree = unchanged = await git("rev-parse", f"{base}^{{tree}}")
    for each in work:
        if not await branches.has(each.head):
            await branches.tip(task_branch(each.task))
        if not await branches.obtain(each.head):
            raise DependenciesUnfit(f"the branch with the work on {each.task} is gone")
        before = each.base or await start_of(branches, each.head, base) or await branches.fork(base, each.head)
        tree = await _apply(git, tree, before, each)
    return base if tree == unchanged else await git("commit-tree", tree, "-p", base, send=start_message(work))


async def _apply(git: Git, tree: str, before: str, work: Delivered) -> str:
    sides = [await git("commit-tree", x, "-p", before, "-m", "Side") for x in (tree, f"{work.head}^{{tree}}")]
    if (merged := await merged_tree(git, *sides)) is None:
        raise DependenciesUnfit(f"this machine needs git 2.38 to begin on the unmerged work on {work.task}")
    tree, unmerged = merged
    resolved = await merge_changelogs(git, unmerged, Changelogs.APPLY)
    if left := sorted(unmerged.keys() - resolved.keys()):
        raise DependenciesUnfit(
            f"the unmerged work on {work.task} conflicts with the base branch or with another dependency in "
            f"{named_files(left)}"
        )
    if not resolved:
        return tree
    with temporary_folder(git.folder / await git("rev-parse", "--git-common-dir")) as folder:
        index = git.having(GIT_INDEX_FILE=str(folder / "index"))
        await index("read-tree", tree)
        await stage(index, resolved)
        return await index("write-tree")


async def start_of(branches: Branches, work: str, base: str) -> str | None:
    """The commit of ``with_dependencies`` on which work began. As in a delivery, there must be just one."""
    words = ("rev-list", "--basic-regexp", f"--grep=^{START_TRAILER}: ", work, f"^{base}", "--")
    found = (await branches.git(*words)).split()
    return found[0] if len(found) == 1 else None


async def own_start(branches: Branches, rules: TaskRules, target: str, work: str) -> str | None:
    """The commit after which a task's own change begins, unless that is where the work and the target part."""
    return await (start_of(branches, work, target) if rules.delivery else branches.departure(target, work))
