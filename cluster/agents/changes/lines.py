"""Splits a file into lines, and describes the edits that turn one version into another."""

from collections.abc import Iterable
from typing import NamedTuple


class LineEdit(NamedTuple):
    """Says that the old lines ``[old_start:old_end]``, counted from 0, became the new lines ``[new_start:new_end]``.

    ``heading`` is the earlier line that git regards as the start of the enclosing function or section.
    """

    old_start: int
    old_end: int
    new_start: int
    new_end: int
    heading: str = ""


class FileDiffSource(NamedTuple):
    """Holds the old and new content of a file, and the edits between them."""

    name: str
    old: bytes
    new: bytes
    edits: list[LineEdit]


def split_git_lines(content: bytes) -> list[str]:
    """Split the content into lines as git counts them, without their line feeds. Preserve bytes that are not UTF-8."""
    return content.decode(errors="surrogateescape").removesuffix("\n").split("\n") if content else []


def map_line_number_through_edits(line: int, edits: Iterable[LineEdit]) -> int | None:
    """Return the number that a line has after the edits, or None if they change or remove it."""
    shift = 0
    for edit in edits:
        if line <= edit.old_start:
            break
        if line <= edit.old_end:
            return None
        shift = edit.new_end - edit.old_end
    return line + shift
