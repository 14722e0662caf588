"""Saves and removes the git worktrees that killed agents of version 0.6 and earlier have left behind."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

from cluster.agents.git.command import Git, GitError, author_variables, git
from cluster.agents.home import Home
from cluster.agents.workspace.folders import delete
from cluster.agents.workspace.location import IN_CHECKOUT
from cluster.agents.workspace.records import Records
from cluster.agents.workspace.snapshot import commit_snapshot, files_as_tree
from cluster.agents.workspace.strays import read_reflog

_BEGUN = "refs/worktree/begun"
"""The commit on which the agent began. The worktree of a review does not have this ref."""


@dataclass(frozen=True, slots=True)
class OldWorktree:
    """The worktree in ``folder``, which is named ``AGENT/TASK.N``."""

    home: Home
    folder: Path

    @property
    def agent(self) -> str:
        """Whose it was."""
        return self.folder.parent.name

    @property
    def task(self) -> str:
        """The task that was worked on."""
        return self.folder.name.rpartition(".")[0]

    async def work(self) -> list[str]:
        """Commits with all that the agent did. They are in the user's repository, but on no ref yet.

        Raises:
            GitError, OSError: it cannot be read, or has work that no commit of this repository can keep.
        """
        inside = Git(self.folder, variables=author_variables(self.agent))
        head, begun = await inside("rev-parse", "HEAD"), await inside.resolve(_BEGUN)
        if begun is None:
            return []
        if await inside("submodule", "--quiet", "foreach", "--recursive", _SUBMODULE_WORK):
            raise GitError(
                "it has work in a submodule; take what you need, and delete it with `git worktree remove -f`"
            )
        with TemporaryDirectory() as scratch:
            tree = await files_as_tree(inside, Path(scratch), begun)
        if tree != await inside("rev-parse", "HEAD^{tree}"):
            parents = [head, *filter(None, [await inside.resolve("MERGE_HEAD")])]
            head = await commit_snapshot(inside, self.task, tree, parents, int((self.folder / ".git").stat().st_mtime))
        _, left = await read_reflog(inside)
        return [
            commit for commit in (await inside("merge-base", "--independent", head, *left)).split() if commit != begun
        ]

    async def remove(self) -> None:
        """Delete the folder, and what git knows of it.

        Raises:
            GitError: part of it is left.
        """
        await delete(self.folder)
        await git(self.home.git_folder, "worktree", "remove", "--force", "--force", str(self.folder))


_SUBMODULE_WORK = "git status --porcelain; git rev-list --max-count=1 HEAD --not --remotes --tags"


def old_worktrees(home: Home) -> Iterator[OldWorktree]:
    """All of them. A worktree has a file ``.git``, and a workspace a folder."""
    for root in (home.cache_folder / "agents", home.top / IN_CHECKOUT):
        for link in sorted(root.glob("*/*/.git")):
            if link.is_file() and not Records(home).has(link.parent.resolve()):
                yield OldWorktree(home, link.parent)
