"""The commits on the branch of a pull request, and whose they are.

SWOOSH commits there in the user's name, so the committer says nothing. Its commits have a trailer with their own change
id instead. One that a person has amended no longer fits its trailer, and counts as that person's.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum, auto
from functools import cached_property
from typing import NamedTuple

from cluster.agents.policy.commits.change_trailer import ChangeName


class Kind(Enum):
    """Who has made a commit."""

    DELIVERED = auto()
    """SWOOSH, for a pull request."""
    AGENTS = auto()
    """An agent: it is part of a submission, or of unfinished work."""
    PEOPLES = auto()
    PLAIN_MERGE = auto()
    """A merge that has nothing of its own, such as that of the button "Update branch"."""
    EDITED_MERGE = auto()
    """A person's merge with edits, such as the solution of a conflict."""


class BranchCommit(NamedTuple):
    """A commit. Only a ``DELIVERED`` one has the ``name`` of a submission."""

    id: str
    parents: tuple[str, ...]
    kind: Kind
    name: ChangeName | None = None

    @property
    def is_peoples(self) -> bool:
        """Whether it has work of a person."""
        return self.kind in (Kind.PEOPLES, Kind.EDITED_MERGE)


@dataclass(frozen=True)
class Branch:
    """The branch of ``task``, with the commits that the base branch lacks, oldest first. Its ``tip`` may be gone."""

    task: str
    tip: str | None
    commits: tuple[BranchCommit, ...] = ()

    @cached_property
    def dependencies(self) -> list[BranchCommit]:
        """The commits of other tasks with which it begins."""
        found, later = [], set[str]()
        for each in self.commits:
            if each.name and each.name.task != self.task and later.isdisjoint(each.parents):
                found.append(each)
            else:
                later.add(each.id)
        return found

    @cached_property
    def own(self) -> list[BranchCommit]:
        """The other commits. One of another task that a person has added counts as that person's."""
        return [
            BranchCommit(each.id, each.parents, Kind.PEOPLES) if each.name and each.name.task != self.task else each
            for each in self.commits
            if each not in self.dependencies
        ]

    def ancestors(self, commit: str) -> set[str]:
        """A commit of the branch, and those that it contains."""
        found = {commit}
        for each in reversed(self.commits):
            if each.id in found:
                found.update(each.parents)
        return found
