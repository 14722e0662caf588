"""Implements as much of git as the fake repository needs, in memory: trees, commits, refs and three-way merges."""

from collections.abc import Iterable, Mapping, Set
from hashlib import sha1
from typing import NamedTuple

CHANGELOG = "CHANGELOG.md"


class Link(NamedTuple):
    """Represents a symbolic link."""

    target: str


Tree = Mapping[str, str | Link]
"""Holds the text of each file, by its path."""
Refs = dict[str, str]
"""Holds the commit of each branch or other ref, by the ref's name."""


class Commit(NamedTuple):
    """Represents a commit. Its first parent is the commit on which its work began."""

    tree: str
    parents: tuple[str, ...]
    author: str
    message: str


class GitObjects:
    """Stores all trees and commits of a run. A repository's refs decide which of them it has."""

    def __init__(self) -> None:
        self.trees: dict[str, Tree] = {}
        self.commits: dict[str, Commit] = {}
        """Holds the commits, oldest first."""
        self.originals: dict[str, str] = {}
        """Maps each commit that copies a change onto a new base to the original commit."""
        self._histories: dict[str, frozenset[str]] = {}

    def write_tree(self, files: Tree) -> str:
        """Store these files as a tree, and return the tree's id."""
        name = _compute_object_id(sorted(files.items()))
        self.trees[name] = dict(sorted(files.items()))
        return name

    def write_commit(
        self, files: Tree, parents: Iterable[str], author: str, message: str, *, dated: bool = False
    ) -> str:
        """Store a commit, and return its id. With ``dated``, that id differs from those of equal earlier commits."""
        commit = Commit(self.write_tree(files), tuple(parents), author, message)
        name = _compute_object_id((commit, len(self.commits)) if dated else commit)
        self.commits[name], self._histories[name] = commit, frozenset({name, *self.find_reachable(*commit.parents)})
        return name

    def read_files(self, commit: str) -> Tree:
        """Return the files of a commit."""
        return self.trees[self.commits[commit].tree]

    def get_original(self, commit: str) -> str:
        """Return the commit of which this one is a copy, or else the commit itself."""
        return self.originals.get(commit, commit)

    def with_originals(self, commits: Set[str]) -> set[str]:
        """Return these commits, and those of which they are copies."""
        return {*commits, *map(self.get_original, commits)}

    def find_reachable(self, *tips: str) -> set[str]:
        """Return these commits and all their ancestors."""
        return set().union(*(self._histories[tip] for tip in tips))

    def has_ancestor(self, tip: str, commit: str) -> bool:
        """Return whether ``commit`` is ``tip`` or one of its ancestors."""
        return commit in self._histories[tip]

    def list_first_parents(self, tip: str) -> list[str]:
        """Return a commit, its first parent, that one's first parent and so on, oldest first."""
        found = [tip]
        while parents := self.commits[found[-1]].parents:
            found.append(parents[0])
        return found[::-1]

    def sort_oldest_first(self, commits: Iterable[str]) -> list[str]:
        """Return these commits, each after its ancestors."""
        return sorted(commits, key=lambda name: (len(self._histories[name]), name))

    def get_first_parent(self, commit: str) -> str:
        """Return the commit on which the work in this commit began."""
        return self.commits[commit].parents[0]

    def find_merge_bases(self, one: str, other: str) -> list[str]:
        """Return the common ancestors that no other common ancestor contains."""
        return self.select_newest(self._histories[one] & self._histories[other])

    def merge_commits(self, onto: str, other: str) -> tuple[dict[str, str | Link], tuple[str, ...]]:
        """Return the merged files of both commits, and the paths that now have conflict markers."""
        return merge_trees(
            self._merge_base_files(self.find_merge_bases(onto, other)), self.read_files(onto), self.read_files(other)
        )

    def apply_change(self, onto: str, work: str) -> tuple[dict[str, str | Link], tuple[str, ...]]:
        """Return the same as ``merge_commits``, but use only the changes of ``work`` against its first parent."""
        return merge_trees(self.read_files(self.get_first_parent(work)), self.read_files(onto), self.read_files(work))

    def select_newest(self, commits: Set[str]) -> list[str]:
        """Return those of these commits that are not the parent of another one."""
        return self.sort_oldest_first(commits - {parent for each in commits for parent in self.commits[each].parents})

    def _merge_base_files(self, bases: list[str]) -> Tree:
        """Return the files of the merge base. As in git, several merge bases are first merged into one."""
        if len(bases) <= 1:
            return self.read_files(bases[0]) if bases else {}
        *others, last = bases
        below = self.select_newest(self.find_reachable(*others) & self._histories[last])
        return merge_trees(self._merge_base_files(below), self._merge_base_files(others), self.read_files(last))[0]


def list_changed_paths(old: Tree, new: Tree) -> list[str]:
    """Return the paths whose content differs."""
    return [path for path in sorted({*old, *new}) if old.get(path) != new.get(path)]


def split_lines(content: str | Link | None) -> list[str]:
    """Return the lines of a file. A link has none."""
    return content.splitlines() if isinstance(content, str) else []


def list_added_lines(old: str | Link | None, new: str | Link | None) -> list[str]:
    """Return the lines that only the new version of a file has."""
    known = set(split_lines(old))
    return [line for line in split_lines(new) if line not in known]


def append_lines(content: str | Link | None, *more: str) -> str:
    """Return the content of a file with further lines at its end."""
    return "".join(f"{line}\n" for line in (*split_lines(content), *more))


def merge_trees(
    base: Tree, ours: Tree, theirs: Tree, *, by_entry: bool = False
) -> tuple[dict[str, str | Link], tuple[str, ...]]:
    """Return the result of a three-way merge, and the paths that conflict.

    All changes in a run are at the ends of files. So two changes to one file conflict, unless both add to the
    changelog. With ``by_entry``, new entries of the changelog apply even where earlier entries are missing.
    """
    files = dict(ours)
    conflicts = []
    for path in list_changed_paths(base, theirs):
        old = base.get(path)
        mine = ours.get(path)
        other = theirs.get(path)
        if mine in (old, other):
            if other is None:
                files.pop(path, None)
            else:
                files[path] = other
        elif path == CHANGELOG and by_entry and not list_added_lines(other, old):
            files[path] = append_lines(
                mine, *(line for line in list_added_lines(old, other) if line not in split_lines(mine))
            )
        elif path == CHANGELOG and not list_added_lines(mine, old) and not list_added_lines(other, old):
            files[path] = append_lines(mine, *list_added_lines(mine, other))
        else:
            files[path] = _format_conflict(split_lines(mine), split_lines(other))
            conflicts.append(path)
    return files, tuple(conflicts)


def _format_conflict(ours: list[str], theirs: list[str]) -> str:
    both = [line for line in ours if line in theirs]
    only_ours, only_theirs = ([line for line in side if line not in both] for side in (ours, theirs))
    return "\n".join([*both, "<<<<<<< target", *only_ours, "=======", *only_theirs, ">>>>>>> earlier work", ""])


def _compute_object_id(content: object) -> str:
    return sha1(repr(content).encode(), usedforsecurity=False).hexdigest()
