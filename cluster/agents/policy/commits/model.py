"""Defines the values that drivers read from git: commits, their changes, and the settings for signing."""

from __future__ import annotations

import re
from dataclasses import dataclass
from enum import Enum, auto
from typing import NamedTuple

_TASK = re.compile(r"^Task: (\S+)$", re.MULTILINE)
_SUBMISSION = re.compile(r"^Submission: ([0-9a-f]{40,64})$", re.MULTILINE)
_RECEIPT = re.compile(r"^[ \t]*Swoosh-Receipt: .* (\S+)$", re.MULTILINE)


class Committer(Enum):
    """Whom a commit names as its committer. Anybody can write any name there."""

    PERSON = auto()
    AGENT = auto()
    MERGER = auto()


class Change(NamedTuple):
    """The difference between two commits. ``before`` is None for the first commit of a history."""

    before: str | None
    after: str


class FileEdit(NamedTuple):
    """What a change does to one file. ``old`` and ``new`` each identify a mode and a content, if it exists."""

    path: str
    old: str | None
    new: str | None


@dataclass(frozen=True, slots=True)
class Commit:
    """A commit in a branch's history."""

    id: str
    tree: str
    parents: tuple[str, ...]
    message: str
    committer: Committer

    @property
    def subject(self) -> str:
        """The first line of its message."""
        return self.message.partition("\n")[0]

    @property
    def task(self) -> str | None:
        """The task that it merges, if it is a merger's commit for one."""
        found = _TASK.search(self.message.partition("\n\n")[2]) if self.committer is Committer.MERGER else None
        return found[1] if found else None

    @property
    def submission(self) -> str:
        """Of a task's merge: the commit that was handed in. If that was carried over, the last parent is a copy."""
        found = _SUBMISSION.search(self.message)
        return found[1] if found else "".join(self.parents[-1:])

    @property
    def receipts(self) -> list[str]:
        """The signatures of the receipts in its message, unverified. `git merge --squash` quotes several."""
        return _RECEIPT.findall(self.message)

    @property
    def receipt(self) -> str | None:
        """Of a task's merge: the signature of its receipt. A copy of the commit has the same one."""
        return next(reversed(self.receipts), None)

    @property
    def change(self) -> Change:
        """What it changes against its first parent."""
        return Change(self.parents[0] if self.parents else None, self.id)


class SigningSettings(NamedTuple):
    """The git settings ``swoosh.sign``, which is None if it is not set, and ``commit.gpgSign``."""

    asked: bool | None = None
    signs_own_commits: bool = False
