"""Merge commits without edits of their own. A rebase drops merge commits, and with them whatever only they contain."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import takewhile

from cluster.agents.git.command import Git, GitError, signing_as, temporary_folder
from cluster.agents.git.merge import OURS, PLAIN_MERGE, Unmerged, Version, parse_unmerged, stage


async def has_own_edits(git: Git, tree: str, parents: Sequence[str]) -> bool:
    """Whether a commit is a merge that git would not have made by itself. If git cannot tell, it counts as one."""
    return len(parents) > 1 and (len(parents) > 2 or await merged_tree(git, *parents) != (tree, {}))


async def plain_merge(git: Git, commits: Sequence[str], author: str) -> str:
    """A commit that contains all of these. A file with a conflict stays as the first of them has it."""
    independent = (await git("merge-base", "--independent", *commits)).split() if commits[1:] else commits
    result, *others = [each for each in dict.fromkeys(commits) if each in independent]
    for other in others:
        tree, unmerged = await merged_tree(git, result, other) or (f"{result}^{{tree}}", {})
        if unmerged:
            with temporary_folder(git.folder / await git("rev-parse", "--git-common-dir")) as folder:
                index, deleted = git.having(GIT_INDEX_FILE=str(folder / "index")), Version("0", "0" * len(tree))
                await index("read-tree", tree)
                await stage(index, {path: stages.get(OURS, deleted) for path, stages in unmerged.items()})
                tree = await index("write-tree")
        message = f"Merge commit '{other}'\n"
        result = await git("commit-tree", tree, "-p", result, "-p", other, send=message, **signing_as(author))
    return result


async def merged_tree(git: Git, one: str, other: str) -> tuple[str, Unmerged] | None:
    """The tree and its conflicts. None without a common history, and with git before 2.38."""
    try:
        _, printed = await git.answer(*PLAIN_MERGE, "merge-tree", "--write-tree", "--no-messages", "-z", one, other)
    except GitError:
        return None
    tree, *fields = printed.split("\0")
    return tree, parse_unmerged(takewhile(bool, fields))
