"""Lists the refs that hold agents' work in the user's repository, and finds out which of them are merged.

Work counts as merged if its commit, or a commit with exactly its files, is on a branch other than the branches of tasks
and of discarded work. Equal files are not enough if the work exists only in a ref's earlier commits, as after a revert
or `git stash --include-untracked`. Branches on a remote are left alone, since they take no space on this machine.
"""

import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from functools import partial

from cluster.agents.git.branches import SharedBranches, format_task_branch_name
from cluster.agents.local.cleaning.items import CleanupItem, Removability
from cluster.git.command import Git
from cluster.local_cluster.home import RepositoryHome

_BRANCH_REF_PREFIX = "refs/heads/"
WORK_REF_PREFIXES = (
    *("refs/swoosh/saved/", "refs/swoosh/published/", "refs/swoosh/adopted/", "refs/swoosh/unpushed/"),
    *("refs/heads/swoosh/kept/", "refs/heads/swoosh/tasks/"),
)
_TASK_REF_PATTERN = re.compile(r"refs/(?:swoosh/(?:saved|published|unpushed)|heads/swoosh/(?:kept|tasks))/([^/]+)")
_UNMERGED_BRANCH_GLOBS = ("swoosh/tasks/*", "swoosh/kept/*", "swoosh/discarded/*")
_OTHER_BRANCHES_ARGUMENTS = (
    *(f"--exclude={pattern}" for pattern in _UNMERGED_BRANCH_GLOBS),
    "--branches",
    *(f"--exclude=*/{pattern}" for pattern in _UNMERGED_BRANCH_GLOBS),
    "--remotes",
)


@dataclass(frozen=True, slots=True)
class WorkRef:
    """Describes a ref that holds saved work. ``seconds`` is the date of its commit, in seconds since 1970."""

    name: str
    commit: str
    tree: str
    seconds: int

    @property
    def task(self) -> str | None:
        """Return the id of the ref's task, or None for a commit that a person has submitted."""
        found = _TASK_REF_PATTERN.match(self.name)
        return found[1] if found else None


@dataclass(frozen=True, slots=True)
class WorkRefInventory:
    """Holds the refs with saved work, and records which of that work the other branches contain.

    Attributes:
        branches: the arguments for `git log` that name those other branches.
        merged: the commits of the refs whose work is merged.
        merges: maps each task to the date of its newest merge.
    """

    home: RepositoryHome
    refs: tuple[WorkRef, ...]
    branches: tuple[str, ...]
    merged: frozenset[str]
    merges: dict[str, int]

    @classmethod
    async def read(cls, home: RepositoryHome, remote_tips: Sequence[str]) -> WorkRefInventory:
        """Read the refs and merges from the repository.

        ``remote_tips`` are commits of the remote's target, for which no local ref may exist.
        """
        git = Git(home.git_folder)
        branches = (*_OTHER_BRANCHES_ARGUMENTS, *remote_tips)
        fields = "--format=%(refname) %(objectname) %(tree) %(committerdate:unix)"
        rows = [line.split() for line in (await git("for-each-ref", fields, *WORK_REF_PREFIXES)).splitlines()]
        # Rows of another length name no commit.
        refs = tuple(WorkRef(row[0], row[1], row[2], int(row[3])) for row in rows if len(row) == 4)
        trailers = "--format=%ct %(trailers:key=Task,valueonly,separator=%x20)"
        merges: dict[str, int] = {}
        for line in (await git("rev-list", "--merges", "--no-commit-header", trailers, *branches, "--")).split("\n"):
            seconds, _, tasks = line.partition(" ")
            for task in tasks.split():
                merges[task] = max(int(seconds), merges.get(task, 0))
        return cls(home, refs, branches, await _find_merged_commits(git, refs, branches), merges)

    def find_unfinished_tasks(self) -> set[str]:
        """Return the tasks that look unfinished in git: those with their own branch, or with work that is newer
        than their last merge.
        """
        return {
            ref.task
            for ref in self.refs
            if ref.task
            and (
                ref.name == _BRANCH_REF_PREFIX + format_task_branch_name(ref.task)
                or ref.seconds > self.merges.get(ref.task, 0)
            )
        }

    async def group_into_cleanup_items(self, finished: Collection[str]) -> list[CleanupItem]:
        """Group the refs into cleanup items, by whether a ref's task is in ``finished`` and whether its work is
        merged.
        """
        groups: dict[Removability, list[WorkRef]] = {use: [] for use in Removability}
        for ref in self.refs:
            is_merged = ref.commit in self.merged
            if ref.task in finished or (ref.task is None and is_merged):
                groups[Removability.UNNEEDED if is_merged else Removability.UNMERGED].append(ref)
            else:
                groups[Removability.KEPT].append(ref)
        titles = {
            Removability.UNNEEDED: "refs with merged work",
            Removability.UNMERGED: "refs with other work on finished tasks",
            Removability.KEPT: "refs with work on unfinished tasks",
        }
        return [
            await self._build_cleanup_item_from_refs(titles[use], use, refs) for use, refs in groups.items() if refs
        ]

    async def _build_cleanup_item_from_refs(self, what: str, use: Removability, refs: list[WorkRef]) -> CleanupItem:
        commits = {ref.name: ref.commit for ref in refs}
        size = await Git(self.home.git_folder)(
            *("rev-list", "--objects", "--disk-usage", "--missing=allow-any", "--stdin", "--not", *self.branches, "--"),
            send="".join(f"{commit}\n" for commit in commits.values()),
        )
        return CleanupItem(what, use, tuple(commits), int(size), partial(self._delete_refs, commits))

    async def _delete_refs(self, commits: dict[str, str], names: list[str]) -> None:
        """Delete refs unless they have moved. Keep a branch that is checked out.

        Raises:
            GitError, OSError: some refs were not deleted.
        """
        others = "".join(
            f"delete {name} {commits[name]}\n" for name in names if not name.startswith(_BRANCH_REF_PREFIX)
        )
        await Git(self.home.git_folder)("update-ref", "--stdin", send=others)
        local = SharedBranches(self.home.git_folder)
        branches = {
            name.removeprefix(_BRANCH_REF_PREFIX): commits[name]
            for name in names
            if name.startswith(_BRANCH_REF_PREFIX)
        }
        if left := [
            branch
            for branch, commit in branches.items()
            if not await local.move_branch_if_unchanged(branch, "", commit)
        ]:
            raise OSError(f"the branch {left[0]} stays, because it is checked out or has just moved")


async def _find_merged_commits(git: Git, refs: Sequence[WorkRef], branches: Sequence[str]) -> frozenset[str]:
    """Return the commits of those refs whose work is on the branches."""
    listing = ("rev-list", "--no-commit-header")
    trees = dict(line.split() for line in (await git(*listing, "--format=%H %T", *branches, "--")).splitlines())
    asked = "".join(f"{ref.commit}\n" for ref in refs)
    beyond = await git(*listing, "--format=%H %P", "--stdin", "--not", *branches, "--", send=asked)
    parents = {commit: its_parents for commit, *its_parents in map(str.split, beyond.splitlines())}
    merged_trees = set(trees.values())

    def has_earlier_work(ref: WorkRef) -> bool:
        """Whether it ends with the files that it began with, or has a root commit, which a stash has for new files."""
        seen = set[str]()
        waiting = [ref.commit]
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
