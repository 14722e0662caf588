"""Reads the versions of a changelog as headings and other lines, and writes the merged lines back."""

from __future__ import annotations

import re
from codecs import BOM_UTF8
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import TypeVar

_BULLET = re.compile(rb"\s*(?:[-*+]|\d+[.)]|\xe2\x80\xa2)\s")
_FENCE = re.compile(rb"\s*(```+)[^`]*$")
_MARKED_HEADING = re.compile(rb"(#{1,6}|={1,6})[ \t]+\S")
_UNDERLINE = re.compile(rb"([-=~^+*#\"'])\1{2,}\s*$")
_VERSION_HEADING = re.compile(
    rb"(?i)\[?(?:unreleased\b|(?:version |release |v)?\d+\.\d+[\w.+-]*\]?(?:\s*$|:| +[-(\d]))"
)
_LABEL_HEADING = re.compile(rb"(?:\w[\w ]{0,30}:|\*\*[^*]+\*\*:?)\s*$")
_VERSION, _LABEL, TEXT = 20, 21, 22
"""The levels of lines such as `1.2 (unreleased)`, of those such as `Fixed:`, and of all that is no heading."""

_T = TypeVar("_T")


class ChangelogConflict(Exception):
    """Somebody has to decide."""


@dataclass(frozen=True, slots=True)
class Line:
    """A line that is not blank. A heading includes its underline, and a block of code counts as one line.

    ``end`` is its line ending, and ``gap`` the blank lines before it. ``number`` is its position in its version.
    """

    text: bytes
    end: bytes = field(compare=False)
    gap: bytes = field(compare=False)
    level: int = field(compare=False)
    number: int = field(compare=False)

    @property
    def indent(self) -> int:
        """How much white space it begins with."""
        return len(self.text) - len(self.text.lstrip())

    @property
    def is_bullet(self) -> bool:
        """Whether it begins an item of a list."""
        return self.level == TEXT and bool(_BULLET.match(self.text))


def merge_versions(
    merge: Callable[[list[Line], list[Line], list[Line]], list[Line]], base: bytes, ours: bytes, theirs: bytes
) -> bytes | None:
    """The file that ``merge`` makes of the lines of three versions; None if it is binary or has a conflict."""
    versions = (base, ours, theirs)
    if any(b"\0" in each for each in versions):
        return None
    texts = [each.removeprefix(BOM_UTF8) for each in versions]
    underlines: list[bytes] = []
    try:
        lines = merge(*(_parse(each, underlines) for each in texts))
    except ChangelogConflict:
        return None
    newline = next((each.end for each in lines if each.end), b"\n")
    merged = b"".join(each.gap + each.text + (each.end or newline) for each in lines[:-1]) + lines[-1].gap
    if not changed_one(*(not each or each.endswith(b"\n") for each in texts)):
        merged = merged.removesuffix(b"\n").removesuffix(b"\r")
    return BOM_UTF8 * changed_one(*(each.startswith(BOM_UTF8) for each in versions)) + merged


def changed_one(base: _T, ours: _T, theirs: _T) -> _T:
    """The value of the side that has changed it; ours if both have."""
    return theirs if ours == base else ours


def _parse(content: bytes, underlines: list[bytes]) -> list[Line]:
    """The lines of a version, and an empty one for its end. ``underlines`` collects the styles of headings by level."""
    raw = re.findall(rb"[^\n]*\n|[^\n]+", content)
    lines, gap, at = list[Line](), b"", 0
    while at < len(raw):
        if not raw[at].strip():
            gap, at = gap + raw[at], at + 1
            continue
        size, level = _classify(raw, at, underlines)
        whole = b"".join(raw[at : at + size])
        text = whole.removesuffix(b"\n").removesuffix(b"\r")
        lines.append(Line(text, whole[len(text) :], gap, level, len(lines)))
        gap, at = b"", at + size
    return [*lines, Line(b"", b"", gap, 0, len(lines))]


def _classify(raw: Sequence[bytes], at: int, underlines: list[bytes]) -> tuple[int, int]:
    """How many lines belong together from this one on, and their level."""
    first, second, third = [*raw[at : at + 3], b"", b""][:3]
    if fence := _FENCE.match(first):
        closing = (index for index in range(at + 1, len(raw)) if raw[index].strip() == fence[1])
        return next(closing, at) - at + 1, TEXT
    if marked := _MARKED_HEADING.match(first):
        return 1, len(marked[1])
    if _UNDERLINE.match(first) and second.strip() and third.strip() == first.strip():
        size, style = 3, first[:2]
    elif _UNDERLINE.match(second) and not first[:1].isspace() and not _BULLET.match(first):
        size, style = 2, second[:1]
    else:
        return 1, _VERSION if _VERSION_HEADING.match(first) else _LABEL if _LABEL_HEADING.match(first) else TEXT
    if style not in underlines:
        underlines.append(style)
    return size, underlines.index(style) + 1
