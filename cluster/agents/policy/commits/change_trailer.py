"""Reads and writes the ``Swoosh-Change`` trailer.

It names the task whose change a commit on the user's branch contains.

Anybody can write the trailer, so it proves nothing. It says which task's receipt to verify. It also says that the user
has taken the task's work, even if they have edited the work since.
"""

import re
from typing import NamedTuple, Self

CHANGE_TRAILER_KEY = "Swoosh-Change"
_COMMIT_PREFIX_DIGITS = 12
_TRAILER_LINE_PATTERN = re.compile(
    rf"^[ \t]*{CHANGE_TRAILER_KEY}: (\S+)@([0-9a-f]{{{_COMMIT_PREFIX_DIGITS}}})[ \t\r]*$", re.MULTILINE
)


class SubmissionReference(NamedTuple):
    """Identifies a change by its task and the first digits of its submitted commit.

    The task id alone is not enough, since another project may use it too.
    """

    task: str
    submission: str

    @classmethod
    def from_commit(cls, task: str, commit: str) -> Self:
        """Build the reference to the change that was submitted as ``commit``."""
        return cls(task, commit[:_COMMIT_PREFIX_DIGITS])

    @property
    def change_trailer(self) -> str:
        """This is the ``Swoosh-Change`` trailer line that names this submission in a commit message."""
        return f"{CHANGE_TRAILER_KEY}: {self.task}@{self.submission}"


def parse_change_trailers(message: str) -> list[SubmissionReference]:
    """Return the submissions that the ``Swoosh-Change`` trailers of a commit message name.

    A squash commit has several such trailers, which `git merge --squash` indents.
    """
    return list(dict.fromkeys(SubmissionReference(*found) for found in _TRAILER_LINE_PATTERN.findall(message)))
