"""Defines the values that drivers read from git: commits, their changes, and the settings for signing."""

import re
from dataclasses import dataclass
from enum import Enum, auto
from typing import NamedTuple

_TASK_TRAILER_PATTERN = re.compile(r"^Task: (\S+)$", re.MULTILINE)
_SUBMISSION_TRAILER_PATTERN = re.compile(r"^Submission: ([0-9a-f]{40,64})$", re.MULTILINE)
_RECEIPT_TRAILER_PATTERN = re.compile(r"^[ \t]*Swoosh-Receipt: .* (\S+)$", re.MULTILINE)


class CommitterKind(Enum):
    """Says whether a commit names a person, an agent or a merger as its committer. Anybody can write any name there."""

    PERSON = auto()
    AGENT = auto()
    MERGER = auto()


class CommitChange(NamedTuple):
    """Identifies a change by the commits ``before`` and ``after`` it.

    ``before`` is None for the change made by a root commit.
    """

    before: str | None
    after: str


class FileEdit(NamedTuple):
    """Describes the change to one file.

    ``old`` and ``new`` each identify a mode and a content, or are None if the file does not exist.
    """

    path: str
    old: str | None
    new: str | None


@dataclass(frozen=True, slots=True)
class HistoryCommit:
    """Represents a commit in a branch's history."""

    id: str
    tree: str
    parents: tuple[str, ...]
    message: str
    committer: CommitterKind

    @property
    def subject(self) -> str:
        """The subject is the first line of the commit message."""
        return self.message.partition("\n")[0]

    @property
    def task(self) -> str | None:
        """This is the id of the task that the commit merges. It is None unless a merger made the commit for a task."""
        found = (
            _TASK_TRAILER_PATTERN.search(self.message.partition("\n\n")[2])
            if self.committer is CommitterKind.MERGER
            else None
        )
        return found[1] if found else None

    @property
    def submitted_commit(self) -> str:
        """For a task's merge commit, this is the id of the commit that the agent submitted.

        It can differ from the merge commit's last parent. If the submission was reapplied, that parent is only a copy.
        """
        found = _SUBMISSION_TRAILER_PATTERN.search(self.message)
        return found[1] if found else "".join(self.parents[-1:])

    @property
    def receipt_signatures(self) -> list[str]:
        """These are the signatures of all receipts in the commit message. They have not been verified.

        A message written by `git merge --squash` quotes several receipts.
        """
        return _RECEIPT_TRAILER_PATTERN.findall(self.message)

    @property
    def receipt_signature(self) -> str | None:
        """For a task's merge commit, this is the signature of the commit's receipt.

        A copy of the commit has the same signature.
        """
        return next(reversed(self.receipt_signatures), None)

    @property
    def first_parent_change(self) -> CommitChange:
        """This is the commit's change relative to its first parent."""
        return CommitChange(self.parents[0] if self.parents else None, self.id)


class CommitSigningSettings(NamedTuple):
    """Holds the git settings for signing commits.

    ``asked`` is the value of ``swoosh.sign``, or None if that is not set. ``signs_own_commits`` is the value of
    ``commit.gpgSign``.
    """

    asked: bool | None = None
    signs_own_commits: bool = False
