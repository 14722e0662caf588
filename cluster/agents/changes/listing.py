"""Defines the JSON form of a changed file, for the page and for `swoosh task diff -o json`."""

import msgspec

from cluster.agents.changes.files import ChangedFile, FileChangeStatus
from cluster.agents.changes.visible import escape_invisible_characters


class ChangedFileJson(msgspec.Struct, frozen=True):
    """Describes one changed file in JSON. Invisible characters in its names are escaped.

    Attributes:
        old_name: It is set only for a renamed file.
        added, removed: They count lines, and are None for a binary file.
        notes: They describe changes that the lines do not show, such as a new file mode.
        fold: It says why the lines are shown only on request, if they are.
        has_lines: It is true if the page can load lines for the file.
        size: It is the size of the larger version, in bytes.
    """

    name: str
    old_name: str | None
    status: FileChangeStatus
    added: int | None
    removed: int | None
    notes: tuple[str, ...]
    fold: str | None
    has_lines: bool
    size: int


def build_file_json(file: ChangedFile) -> ChangedFileJson:
    """Convert a changed file to the struct that is sent as JSON."""
    old_name = escape_invisible_characters(file.entry.old_path) if file.status == FileChangeStatus.RENAMED else None
    added, removed = file.counts or (None, None)
    return ChangedFileJson(
        file.name, old_name, file.status, added, removed, file.notes, file.fold, file.has_loadable_lines, file.size
    )
