"""The refs with which SWOOSH keeps the work of agents in the user's repository, and which of them are merged.

Work counts as merged if its commit, or a commit with exactly its files, is on a branch other than those of tasks and
of discarded work. Equal files are not enough if the work is only in a ref's earlier commits, as after a revert or
`git stash --include-untracked`. Branches on a remote are left alone, since they take no space here.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from functools import partial

from cluster.agents.git.branches import Branches, task_branch
from cluster.agents.git.command import Git
from cluster.agents.home import Home
from cluster.agents.local.cleaning.items import Item, Use

_HEADS = "refs/heads/"
WORK_PREFIXES = (
    *("refs/swoosh/saved/", "refs/swoosh/published/", "refs/swoosh/adopted/", "refs/swoosh/unpushed/"),
    *("refs/heads/swoosh/kept/", "refs/heads/swoosh/tasks/"),
)
_TASK = re.compile(r"refs/(?:swoosh/(?:saved|published|unpushed)|heads/swoosh/(?:kept|tasks))/([^/]+)")
_UNMERGED_BRANCHES = ("swoosh/tasks/*", "swoosh/kept/*", "swoosh/discarded/*")
_OTHER_BRANCHES = (
    *(f"--exclude={pattern}" for pattern in _UNMERGED_BRANCHES),
    "--branches",
    *(f"--exclude=*/{pattern}" for pattern in _UNMERGED_BRANCHES),
    "--remotes",
)


@dataclass(frozen=True, slots=True)
class Ref:
    """A ref with work. ``seconds`` is the date of its commit, since 1970."""

    name: str
    commit: str
    tree: str
    seconds: int

    @property
    def task(self) -> str | None:
        """The task that it belongs to. None for a commit that a person has submitted."""
        found = _TASK.match(self.name)
        return found[1] if found else None


@dataclass(frozen=True, slots=True)
class SavedWork:
    """The refs with work, and what the other branches contain.

    Attributes:
        branches: the arguments for `git log` that name those other branches.
        merged: the commits of those refs whose work is merged.
        merges: {task: the date of its newest merge}.
    """

    home: Home
    refs: tuple[Ref, ...]
    branches: tuple[str, ...]
    merged: frozenset[str]
    merges: dict[str, int]

    @classmethod
    async def read(cls, home: Home, remote_tips: Sequence[str]) -> SavedWork:
        """``remote_tips`` are commits of the remote's target, for which no local ref may exist."""
        git, branches = Git(home.git_folder), (*_OTHER_BRANCHES, *remote_tips)
        fields = "--format=%(refname) %(objectname) %(tree) %(committerdate:unix)"
        rows = [line.split() for line in (await git("for-each-ref", fields, *WORK_PREFIXES)).splitlines()]
        refs = tuple(Ref(row[0], row[1], row[2], int(row[3])) for row in rows if len(row) == 4)  # others name no commit
        trailers = "--format=%ct %(trailers:key=Task,valueonly,separator=%x20)"
        merges: dict[str, int] = {}
        for line in (await git("rev-list", "--merges", "--no-commit-header", trailers, *branches, "--")).split("\n"):
            seconds, _, tasks = line.partition(" ")
            for task in tasks.split():
                merges[task] = max(int(seconds), merges.get(task, 0))
        return cls(home, refs, branches, await _merged_commits(git, refs, branches), merges)

    def tasks_under_way(self) -> set[str]:
        """As far as git can tell: the tasks that have their own branch, or work that is newer than their last merge."""
        return {
            ref.task
            for ref in self.refs
            if ref.task and (ref.name == _HEADS + task_branch(ref.task) or ref.seconds > self.merges.get(ref.task, 0))
        }

    async def items(self, finished: Collection[str]) -> list[Item]:
        """The refs, by whether their task is among the ``finished`` ones, and whether their work is merged."""
        groups: dict[Use, list[Ref]] = {use: [] for use in Use}
        for ref in self.refs:
            is_merged = ref.commit in self.merged
            if ref.task in finished or (ref.task is None and is_merged):
                groups[Use.UNNEEDED if is_merged else Use.UNMERGED].append(ref)
            else:
                groups[Use.KEPT].append(ref)
        titles = {
            Use.UNNEEDED: "refs with merged work",
            Use.UNMERGED: "refs with other work on finished tasks",
            Use.KEPT: "refs with work on unfinished tasks",
        }
        return [await self._item(titles[use], use, refs) for use, refs in groups.items() if refs]

    async def _item(self, what: str, use: Use, refs: list[Ref]) -> Item:
        commits = {ref.name: ref.commit for ref in refs}
        size = await Git(self.home.git_folder)(
            *("rev-list", "--objects", "--disk-usage", "--missing=allow-any", "--stdin", "--not", *self.branches, "--"),
            send="".join(f"{commit}\n" for commit in commits.values()),
        )
        return Item(what, use, tuple(commits), int(size), partial(self._delete, commits))

    async def _delete(self, commits: dict[str, str], names: list[str]) -> None:
        """Delete refs unless they have moved. A branch that is checked out stays.

        Raises:
            GitError, OSError: some are left.
        """
        others = "".join(f"delete {name} {commits[name]}\n" for name in names if not name.startswith(_HEADS))
        await Git(self.home.git_folder)("update-ref", "--stdin", send=others)
        local = Branches(self.home.git_folder)
        branches = {name.removeprefix(_HEADS): commits[name] for name in names if name.startswith(_HEADS)}
        if left := [branch for branch, commit in branches.items() if not await local.move(branch, "", commit)]:
            raise OSError(f"the branch {left[0]} stays, because it is checked out or has just moved")


async def _merged_commits(git: Git, refs: Sequence[Ref], branches: Sequence[str]) -> frozenset[str]:
    """The commits of those refs whose work is on the branches."""
    listing = ("rev-list", "--no-commit-header")
    trees = dict(line.split() for line in (await git(*listing, "--format=%H %T", *branches, "--")).splitlines())
    asked = "".join(f"{ref.commit}\n" for ref in refs)
    beyond = await git(*listing, "--format=%H %P", "--stdin", "--not", *branches, "--", send=asked)
    parents = {commit: its_parents for commit, *its_parents in map(str.split, beyond.splitlines())}
    merged_trees = set(trees.values())

    def has_earlier_work(ref: Ref) -> bool:
        """Whether it ends with the files that it began with, or has a root commit, which a stash has for new files."""
        seen, waiting = set[str](), [ref.commit]
        while waiting:
            commit = waiting.pop()
            if trees.get(commit) == ref.tree or parents.get(commit) == []:
                return True
            seen.add(commit)
            waiting += set(parents.get(commit, ())) - seen
        return False

    return frozenset(
        ref.commit for ref in refs if ref.commit in trees or (ref.tree in merged_trees and not has_earlier_work(ref))
    )
