"""Reads the versions of a changelog as headings and other lines, and writes the merged lines back."""

import re
from codecs import BOM_UTF8
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

_BULLET_PATTERN = re.compile(rb"\s*(?:[-*+]|\d+[.)]|\xe2\x80\xa2)\s")
_CODE_FENCE_PATTERN = re.compile(rb"\s*(```+)[^`]*$")
_PREFIXED_HEADING_PATTERN = re.compile(rb"(#{1,6}|={1,6})[ \t]+\S")
_UNDERLINE_PATTERN = re.compile(rb"([-=~^+*#\"'])\1{2,}\s*$")
_VERSION_HEADING_PATTERN = re.compile(
    rb"(?i)\[?(?:unreleased\b|(?:version |release |v)?\d+\.\d+[\w.+-]*\]?(?:\s*$|:| +[-(\d]))"
)
_LABEL_HEADING_PATTERN = re.compile(rb"(?:\w[\w ]{0,30}:|\*\*[^*]+\*\*:?)\s*$")
_VERSION, _LABEL, TEXT = 20, 21, 22
"""The levels of lines such as `1.2 (unreleased)`, of those such as `Fixed:`, and of all that is no heading."""


class ChangelogConflict(Exception):
    """The versions of a changelog cannot be merged automatically."""


@dataclass(frozen=True, slots=True)
class ChangelogLine:
    """Represents a non-blank line of a changelog.

    A heading includes its underline, and a code block counts as one line.

    ``end`` is the line ending, ``gap`` holds the blank lines before the line, and ``number`` is the line's position in
    its version of the file.
    """

    text: bytes
    end: bytes = field(compare=False)
    gap: bytes = field(compare=False)
    level: int = field(compare=False)
    number: int = field(compare=False)

    @property
    def indent_width(self) -> int:
        """This is the length of the line's leading white space."""
        return len(self.text) - len(self.text.lstrip())

    @property
    def is_bullet(self) -> bool:
        """Return whether the line begins a list item."""
        return self.level == TEXT and bool(_BULLET_PATTERN.match(self.text))


def merge_changelog_versions(
    merge: Callable[[list[ChangelogLine], list[ChangelogLine], list[ChangelogLine]], list[ChangelogLine]],
    base: bytes,
    ours: bytes,
    theirs: bytes,
) -> bytes | None:
    """Parse three versions of a changelog into lines, combine the lines with ``merge``, and return the merged file.

    Return None if a version is binary or the versions conflict.
    """
    versions = (base, ours, theirs)
    if any(b"\0" in each for each in versions):
        return None
    texts = [each.removeprefix(BOM_UTF8) for each in versions]
    underlines: list[bytes] = []
    try:
        lines = merge(*(_parse_changelog_lines(each, underlines) for each in texts))
    except ChangelogConflict:
        return None
    newline = next((each.end for each in lines if each.end), b"\n")
    merged = b"".join(each.gap + each.text + (each.end or newline) for each in lines[:-1]) + lines[-1].gap
    if not merge_value_three_way(*(not each or each.endswith(b"\n") for each in texts)):
        merged = merged.removesuffix(b"\n").removesuffix(b"\r")
    return BOM_UTF8 * merge_value_three_way(*(each.startswith(BOM_UTF8) for each in versions)) + merged


def merge_value_three_way[T](base: T, ours: T, theirs: T) -> T:
    """Merge a value three ways: return ``ours`` if it differs from ``base``, and otherwise ``theirs``."""
    return theirs if ours == base else ours


def _parse_changelog_lines(content: bytes, underlines: list[bytes]) -> list[ChangelogLine]:
    """Parse one version of a changelog into lines, and append an empty line that marks the end of the file.

    ``underlines`` collects the underline styles of headings, ordered by heading level.
    """
    raw = re.findall(rb"[^\n]*\n|[^\n]+", content)
    lines = list[ChangelogLine]()
    gap = b""
    at = 0
    while at < len(raw):
        if not raw[at].strip():
            gap = gap + raw[at]
            at = at + 1
            continue
        size, level = _measure_line_span_and_level(raw, at, underlines)
        whole = b"".join(raw[at : at + size])
        text = whole.removesuffix(b"\n").removesuffix(b"\r")
        lines.append(ChangelogLine(text, whole[len(text) :], gap, level, len(lines)))
        gap = b""
        at = at + size
    return [*lines, ChangelogLine(b"", b"", gap, 0, len(lines))]


def _measure_line_span_and_level(raw: Sequence[bytes], at: int, underlines: list[bytes]) -> tuple[int, int]:
    """Return the length and the heading level of the changelog line that starts at index ``at`` of ``raw``.

    The length counts raw lines, because an underlined heading and a code block span several of them.
    """
    first, second, third = [*raw[at : at + 3], b"", b""][:3]
    if fence := _CODE_FENCE_PATTERN.match(first):
        closing = (index for index in range(at + 1, len(raw)) if raw[index].strip() == fence[1])
        return next(closing, at) - at + 1, TEXT
    if marked := _PREFIXED_HEADING_PATTERN.match(first):
        return 1, len(marked[1])
    if _UNDERLINE_PATTERN.match(first) and second.strip() and third.strip() == first.strip():
        size = 3
        style = first[:2]
    elif _UNDERLINE_PATTERN.match(second) and not first[:1].isspace() and not _BULLET_PATTERN.match(first):
        size = 2
        style = second[:1]
    elif _VERSION_HEADING_PATTERN.match(first):
        return 1, _VERSION
    elif _LABEL_HEADING_PATTERN.match(first):
        return 1, _LABEL
    else:
        return 1, TEXT
    if style not in underlines:
        underlines.append(style)
    return size, underlines.index(style) + 1
