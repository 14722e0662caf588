"""What a driver wants the user to know, and the board does not show.

A driver has a list of the notices that hold now. `swoosh up` stores them with its record, and every view shows them.
A new kind takes a member of ``NoticeKind`` and, if it is a need, a line in ``HEADINGS``. Mergers record theirs
in the log instead, since they concern every machine; see merging/problems.py.
"""

from __future__ import annotations

from enum import StrEnum
from typing import NamedTuple

import msgspec

GRACE_MS = 60_000
"""Drivers try again by themselves. A fault that is younger than this may be a server that is briefly away."""


class NoticeKind(StrEnum):
    """The reason code of a notice."""

    PLAN_FILE = "plan_file"
    REMOTE = "remote"
    ISSUES = "issues"
    MACHINE = "machine"
    NOTIFICATIONS = "notifications"
    """A notification was not sent."""
    UNCOMMITTED = "uncommitted"
    """Tasks name files that agents do not see."""


class Heading(NamedTuple):
    """How a notice appears under "Needs you", once it has lasted for ``after_ms``."""

    label: str
    title: str
    icon: str = "alert"
    after_ms: int = 0


HEADINGS: dict[str, Heading] = {
    NoticeKind.PLAN_FILE: Heading("Plan file", "The board does not follow the plan"),
    NoticeKind.REMOTE: Heading("Remote", "The remote cannot be used", after_ms=GRACE_MS),
    NoticeKind.ISSUES: Heading("Issues", "Issues are not followed", after_ms=GRACE_MS),
    NoticeKind.MACHINE: Heading("This machine", "This machine lacks resources"),
}
"""The kinds that last until a person acts. The report lists all others as warnings."""


class Notice(msgspec.Struct, frozen=True):
    """One thing to tell the user.

    Attributes:
        kind: a ``NoticeKind``, or the ``Problem`` of a merger.
        text: what has happened and what to do, in one line. It is only shown, and never compared.
        about: tells it from others of its kind, such as a commit. The user is notified once for each.
        detail: more lines, such as the end of a check's output.
        command: one that helps, ready to be copied.
        since_ms: when it was first seen. The monitor sets it, unless the driver has.
    """

    kind: str
    text: str
    about: str | None = None
    task: str | None = None
    detail: str | None = None
    command: str | None = None
    since_ms: int | None = None

    @property
    def key(self) -> tuple[str, str | None, str | None]:
        """Is the same as long as the cause is, also if the wording changes."""
        return self.kind, self.about, self.task
