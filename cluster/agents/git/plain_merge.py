"""Creates and recognizes merge commits that contain only git's automatic merge result, with no further edits.

The distinction matters because a rebase drops merge commits, and so loses every edit that only a merge commit contains.
"""

from collections.abc import Sequence
from itertools import takewhile

from cluster.agents.git.merge import (
    OURS,
    PLAIN_MERGE_OPTIONS,
    FileVersion,
    UnmergedFiles,
    parse_unmerged_files,
    stage_files,
)
from cluster.git.command import Git, GitError, build_author_variables, create_temporary_git_folder


async def is_merge_with_own_edits(git: Git, tree: str, parents: Sequence[str]) -> bool:
    """Return whether the commit with this ``tree`` and ``parents`` is a merge that differs from git's automatic result.

    Return True for a merge if git cannot tell.
    """
    return len(parents) > 1 and (len(parents) > 2 or await merge_trees(git, *parents) != (tree, {}))


async def create_plain_merge(git: Git, commits: Sequence[str], author: str) -> str:
    """Return a commit that contains all of these commits. For a conflicted file, keep the first commit's version."""
    independent = (await git("merge-base", "--independent", *commits)).split() if commits[1:] else commits
    result, *others = [each for each in dict.fromkeys(commits) if each in independent]
    for other in others:
        tree, unmerged = await merge_trees(git, result, other) or (f"{result}^{{tree}}", {})
        if unmerged:
            with create_temporary_git_folder(git.folder / await git("rev-parse", "--git-common-dir")) as folder:
                index, deleted = (
                    git.with_variables(GIT_INDEX_FILE=str(folder / "index")),
                    FileVersion("0", "0" * len(tree)),
                )
                await index("read-tree", tree)
                await stage_files(index, {path: stages.get(OURS, deleted) for path, stages in unmerged.items()})
                tree = await index("write-tree")
        message = f"Merge commit '{other}'\n"
        result = await git(
            "commit-tree", tree, "-p", result, "-p", other, send=message, **build_author_variables(author)
        )
    return result


async def merge_trees(git: Git, one: str, other: str) -> tuple[str, UnmergedFiles] | None:
    """Merge two commits without a working tree, and return the resulting tree and its conflicts.

    Return None if they have no common history, or if git is older than 2.38.
    """
    try:
        _, output = await git.run_yes_no_command(
            *PLAIN_MERGE_OPTIONS, "merge-tree", "--write-tree", "--no-messages", "-z", one, other
        )
    except GitError:
        return None
    tree, *fields = output.split("\0")
    return tree, parse_unmerged_files(takewhile(bool, fields))
