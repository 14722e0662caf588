"""What a driver wants the user to know, and the board does not show.

A driver has a list of the notices that hold now. `swoosh up` stores them with its record, and every view shows them.
A new kind takes a member of ``NoticeKind`` and, if it is a need, a line in ``AS_NEED``.
"""

from __future__ import annotations

from enum import StrEnum
from typing import NamedTuple

import msgspec

GRACE_MS = 60_000
"""Drivers try again by themselves. A fault that is younger than this may be a server that is briefly away."""


class NoticeKind(StrEnum):
    """The reason code of a notice."""

    COMMITS = "commits"
    BASE_MISSING = "base_missing"
    BASE_REWRITTEN = "base_rewritten"
    TARGET_BLOCKED = "target_blocked"
    WORK_LOST = "work_lost"
    """The target was deleted, and has begun anew without some merged work."""
    WORK_RESTORED = "work_restored"
    """The target was moved, and the merger has brought back the work that it had lost."""
    PLAN_FILE = "plan_file"
    REMOTE = "remote"
    FORGE = "forge"
    FORGE_RIGHTS = "forge_rights"
    """The token lacks a right without which the work still goes on."""
    MACHINE = "machine"
    NOTIFICATIONS = "notifications"
    """A notification was not sent."""


class Heading(NamedTuple):
    """How a notice appears under "Needs you", once it has lasted for ``after_ms``."""

    label: str
    title: str
    icon: str = "alert"
    after_ms: int = 0


AS_NEED = {
    NoticeKind.COMMITS: Heading("Your commits", "Your newest commits are left out", "commit"),
    NoticeKind.BASE_MISSING: Heading("Your branch", "Your branch is gone", "commit"),
    NoticeKind.BASE_REWRITTEN: Heading("Your commits", "The target has commits that you have dropped", "commit"),
    NoticeKind.TARGET_BLOCKED: Heading("Target", "The target cannot move", "merge", GRACE_MS),
    NoticeKind.PLAN_FILE: Heading("Plan file", "The board does not follow the plan"),
    NoticeKind.REMOTE: Heading("Remote", "The remote cannot be used", after_ms=GRACE_MS),
    NoticeKind.FORGE: Heading("Forge", "The forge is not followed", after_ms=GRACE_MS),
    NoticeKind.MACHINE: Heading("This machine", "This machine lacks resources"),
}
"""The kinds that last until a person acts. The report lists all others as warnings."""


class Notice(msgspec.Struct, frozen=True):
    """One thing to tell the user.

    Attributes:
        text: what has happened and what to do, in one line. It is only shown, and never compared.
        about: tells it from others of its kind, such as a commit. The user is notified once for each.
        detail: more lines, such as the end of a check's output.
        command: one that helps, ready to be copied.
        since_ms: when it was first seen. The monitor sets it.
    """

    kind: NoticeKind
    text: str
    about: str | None = None
    task: str | None = None
    detail: str | None = None
    command: str | None = None
    since_ms: int | None = None

    @property
    def key(self) -> tuple[NoticeKind, str | None, str | None]:
        """Is the same as long as the cause is, also if the wording changes."""
        return self.kind, self.about, self.task
