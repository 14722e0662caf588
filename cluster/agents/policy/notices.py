"""Defines notices, with which a driver tells the user something that the board does not show.

Each driver keeps a list of its current notices. `swoosh up` stores them with the record of its run, and every view
shows them. A new kind of notice needs a member of ``NoticeKind`` and, if it needs a person, an entry in
``HEADINGS_BY_NOTICE_KIND``. Mergers record their warnings in the log instead, since those concern every machine; see
merging/problems.py.
"""

from __future__ import annotations

from enum import StrEnum
from typing import NamedTuple

import msgspec

NOTICE_GRACE_PERIOD_MS = 60_000
"""Some notices appear under "Needs you" only after their problem has lasted this many milliseconds.

Drivers retry by themselves, and a shorter problem may be just a brief outage of a server.
"""


class NoticeKind(StrEnum):
    """Names the cause of a notice."""

    PLAN_FILE = "plan_file"
    REMOTE = "remote"
    ISSUES = "issues"
    MACHINE = "machine"
    NOTIFICATIONS = "notifications"
    """A notification was not sent."""
    UNCOMMITTED = "uncommitted"
    """Tasks refer to uncommitted files, which agents do not see."""
    TEARDOWN = "teardown"
    """The teardown command has failed for some workspaces."""
    INTERFERENCE = "interference"
    """A check has passed only while no agent was running."""


class NoticeHeading(NamedTuple):
    """Says how a notice appears under "Needs you" once it has lasted for ``after_ms``."""

    label: str
    title: str
    icon: str = "alert"
    after_ms: int = 0


HEADINGS_BY_NOTICE_KIND: dict[str, NoticeHeading] = {
    NoticeKind.PLAN_FILE: NoticeHeading("Plan file", "The board does not follow the plan"),
    NoticeKind.REMOTE: NoticeHeading("Remote", "The remote cannot be used", after_ms=NOTICE_GRACE_PERIOD_MS),
    NoticeKind.ISSUES: NoticeHeading("Issues", "Issues are not followed", after_ms=NOTICE_GRACE_PERIOD_MS),
    NoticeKind.MACHINE: NoticeHeading("This machine", "This machine lacks resources"),
}
"""Maps each kind of notice that needs a person to its heading under "Needs you".

The run's report lists all other kinds as warnings.
"""


class UserNotice(msgspec.Struct, frozen=True):
    """Holds one message from a driver to the user.

    Attributes:
        kind: It is a ``NoticeKind``, or a ``MergerProblem``.
        text: It says in one line what has happened and what to do. It is only shown, and never compared.
        about: It distinguishes notices of one kind, for example by a commit. The user is notified once for each.
        detail: It holds more lines, such as the end of a check's output.
        command: It is a helpful command that is ready to be copied.
        since_ms: It is the time when the notice first appeared. The monitor sets it unless the driver has.
    """

    kind: str
    text: str
    about: str | None = None
    task: str | None = None
    detail: str | None = None
    command: str | None = None
    since_ms: int | None = None

    @property
    def cause_key(self) -> tuple[str, str | None, str | None]:
        """This key identifies the cause of the notice, and stays the same if the notice's wording changes."""
        return self.kind, self.about, self.task
