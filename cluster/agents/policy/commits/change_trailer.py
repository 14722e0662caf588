"""The trailer by which a commit on the user's branch names the task whose change it has.

Anybody can write the trailer, so it proves nothing. It says which receipt to verify, and that the user has taken the
work, also if they have edited it since.
"""

from __future__ import annotations

import re
from typing import NamedTuple, Self

CHANGE_TRAILER = "Swoosh-Change"
_DIGITS = 12
_LINE = re.compile(rf"^[ \t]*{CHANGE_TRAILER}: (\S+)@([0-9a-f]{{{_DIGITS}}})[ \t\r]*$", re.MULTILINE)


class ChangeName(NamedTuple):
    """A task, and the first digits of its submitted commit. Another project may have a task with the same id."""

    task: str
    submission: str

    @classmethod
    def of(cls, task: str, commit: str) -> Self:
        """The name of the change that was submitted as ``commit``."""
        return cls(task, commit[:_DIGITS])

    @property
    def trailer(self) -> str:
        """Its line in a commit message."""
        return f"{CHANGE_TRAILER}: {self.task}@{self.submission}"


def changes_named(message: str) -> list[ChangeName]:
    """The changes that a commit message names. A squash has several, which `git merge --squash` indents."""
    return list(dict.fromkeys(ChangeName(*found) for found in _LINE.findall(message)))
