"""As much of git as the fake repository needs, in memory: trees, commits, refs and three-way merges."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from hashlib import sha1
from typing import NamedTuple


class Link(NamedTuple):
    """A symbolic link."""

    target: str


Tree = Mapping[str, str | Link]
"""The text of each file, by its path."""
Refs = dict[str, str]
"""The commit of each branch or other ref, by its name."""


class Commit(NamedTuple):
    """A commit. Its first parent is the one on which its work began."""

    tree: str
    parents: tuple[str, ...]
    author: str
    message: str


class Objects:
    """All trees and commits of a run. Whether a repository has one follows from its refs."""

    def __init__(self) -> None:
        self.trees: dict[str, Tree] = {}
        self.commits: dict[str, Commit] = {}
        """Oldest first."""

    def tree(self, files: Tree) -> str:
        """Store these files, and return their name."""
        name = _name(sorted(files.items()))
        self.trees[name] = dict(sorted(files.items()))
        return name

    def commit(self, files: Tree, parents: Iterable[str], author: str, message: str) -> str:
        """Store a commit, and return its name."""
        commit = Commit(self.tree(files), tuple(parents), author, message)
        self.commits[name := _name(commit)] = commit
        return name

    def files(self, commit: str) -> Tree:
        """The files of a commit."""
        return self.trees[self.commits[commit].tree]

    def history(self, *tips: str) -> set[str]:
        """These commits and their ancestors."""
        found, waiting = set(tips), list(tips)
        while waiting:
            new = set(self.commits[waiting.pop()].parents) - found
            found |= new
            waiting += new
        return found

    def contains(self, tip: str, commit: str) -> bool:
        """Whether ``commit`` is ``tip`` or one of its ancestors."""
        return commit in self.history(tip)

    def base_of(self, commit: str) -> str:
        """The commit on which the work in this one began."""
        return self.commits[commit].parents[0]

    def merge(self, onto: str, work: str) -> tuple[dict[str, str | Link], tuple[str, ...]]:
        """The files of ``onto`` with the changes of ``work``, and the paths that have conflict markers now."""
        base, ours, theirs = self.files(self.base_of(work)), self.files(onto), self.files(work)
        files, conflicts = dict(ours), []
        for path in changed_paths(base, theirs):
            if ours.get(path) not in (base.get(path), theirs.get(path)):
                files[path] = _with_markers(lines(ours.get(path)), lines(theirs.get(path)))
                conflicts.append(path)
            elif path in theirs:
                files[path] = theirs[path]
            else:
                files.pop(path, None)
        return files, tuple(conflicts)


def changed_paths(old: Tree, new: Tree) -> list[str]:
    """The paths that differ."""
    return [path for path in sorted({*old, *new}) if old.get(path) != new.get(path)]


def lines(content: str | Link | None) -> list[str]:
    """The lines of a file. A link has none."""
    return content.splitlines() if isinstance(content, str) else []


def added_lines(old: str | Link | None, new: str | Link | None) -> list[str]:
    """The lines that only the new version of a file has."""
    known = set(lines(old))
    return [line for line in lines(new) if line not in known]


def _with_markers(ours: list[str], theirs: list[str]) -> str:
    both = [line for line in ours if line in theirs]
    only_ours, only_theirs = ([line for line in side if line not in both] for side in (ours, theirs))
    return "\n".join([*both, "<<<<<<< target", *only_ours, "=======", *only_theirs, ">>>>>>> earlier work", ""])


def _name(content: object) -> str:
    return sha1(repr(content).encode(), usedforsecurity=False).hexdigest()
