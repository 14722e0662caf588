"""The list of changed files as JSON, for the page and for `swoosh task diff -o json`."""

from __future__ import annotations

import msgspec

from cluster.agents.changes.files import ChangedFile, Status
from cluster.agents.changes.visible import spelled_out


class ListedFile(msgspec.Struct, frozen=True):
    """One changed file. Invisible characters in its names are spelled out.

    Attributes:
        old_name: only of a renamed file.
        added, removed: numbers of lines; None for a binary file.
        notes: what its lines do not show, such as a new mode.
        fold: why its lines are shown only on request, if so.
        has_lines: whether the page can load lines for it.
        size: the bytes of its larger version.
    """

    name: str
    old_name: str | None
    status: Status
    added: int | None
    removed: int | None
    notes: tuple[str, ...]
    fold: str | None
    has_lines: bool
    size: int


def listed(file: ChangedFile) -> ListedFile:
    """A file as it is sent."""
    old_name = spelled_out(file.entry.old_path) if file.status == Status.RENAMED else None
    added, removed = file.counts or (None, None)
    return ListedFile(
        file.name, old_name, file.status, added, removed, file.notes, file.fold, file.has_lines, file.size
    )
