"""Defines how `swoosh up` stores a notice: a problem that a driver knows, and that the board does not show.

Each driver keeps a list of its current notices. They are stored with the record of the run, so that commands show them.
"""

import msgspec

from swoosh.status.problems import Problem


class StoredNotice(msgspec.Struct, frozen=True):
    """Holds a ``Problem`` in the released format of a run's record. ``kind`` is the code; ``text`` has the advice."""

    kind: str
    text: str
    about: str | None = None
    task: str | None = None
    detail: str | None = None
    command: str | None = None
    since_ms: int | None = None

    @classmethod
    def from_problem(cls, problem: Problem) -> StoredNotice:
        """Convert a driver's problem for the record."""
        return cls(
            problem.code,
            problem.text_with_advice,
            about=problem.about,
            task=problem.task,
            detail=problem.detail,
            command=problem.command,
            since_ms=problem.since_ms,
        )

    def to_problem(self) -> Problem:
        """Convert the notice for the views."""
        return Problem(
            self.kind,
            self.text,
            about=self.about,
            task=self.task,
            detail=self.detail,
            command=self.command,
            since_ms=self.since_ms,
        )
