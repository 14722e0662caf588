"""The lines of a file, and the edits that turn one version into another."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple


class Edit(NamedTuple):
    """The old lines ``[old_start:old_end]``, counted from 0, became the new lines ``[new_start:new_end]``.

    ``heading`` is the line above that git takes for the start of their function or section.
    """

    old_start: int
    old_end: int
    new_start: int
    new_end: int
    heading: str = ""


class Source(NamedTuple):
    """The two versions of a file, and the edits between them."""

    name: str
    old: bytes
    new: bytes
    edits: list[Edit]


def lines_of(content: bytes) -> list[str]:
    """The lines as git counts them, without their line feeds. Bytes that are not UTF-8 are kept."""
    return content.decode(errors="surrogateescape").removesuffix("\n").split("\n") if content else []


def moved(line: int, edits: Iterable[Edit]) -> int | None:
    """The number that a line has after the edits; None if they have changed or removed it."""
    shift = 0
    for edit in edits:
        if line <= edit.old_start:
            break
        if line <= edit.old_end:
            return None
        shift = edit.new_end - edit.old_end
    return line + shift
