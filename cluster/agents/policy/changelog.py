"""Merges two versions of a changelog to which both sides have added entries in the same place.

Git's union driver is not enough: it drops lines that two entries have in common, and puts entries below the other
side's heading. Here each entry stays whole and below its own heading, and a heading that both sides add appears once.

Versions are compared without their blank lines, which would make it ambiguous where an entry was added.
"""

from __future__ import annotations

import re
from codecs import BOM_UTF8
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from difflib import SequenceMatcher
from itertools import pairwise, takewhile
from typing import NamedTuple, TypeVar

_NAME = re.compile(
    r"(?:change[-_]?log|changes|history|news|release[-_ ]?notes|releases|whats[-_]?new)"
    r"(?:\.(?:md|markdown|rst|txt|adoc|asciidoc))?",
    re.IGNORECASE,
)
_BULLET = re.compile(rb"\s*(?:[-*+]|\d+[.)]|\xe2\x80\xa2)\s")
_FENCE = re.compile(rb"\s*(```+)[^`]*$")
_MARKED_HEADING = re.compile(rb"(#{1,6}|={1,6})[ \t]+\S")
_UNDERLINE = re.compile(rb"([-=~^+*#\"'])\1{2,}\s*$")
_VERSION_HEADING = re.compile(
    rb"(?i)\[?(?:unreleased\b|(?:version |release |v)?\d+\.\d+[\w.+-]*\]?(?:\s*$|:| +[-(\d]))"
)
_LABEL_HEADING = re.compile(rb"(?:\w[\w ]{0,30}:|\*\*[^*]+\*\*:?)\s*$")
_VERSION, _LABEL, _TEXT = 20, 21, 22
"""The levels of lines such as `1.2 (unreleased)`, of those such as `Fixed:`, and of all that is no heading."""
_COMPARED_LINES_MAX = 20_000
"""How far apart the first and the last change of one side may be. Comparing takes quadratic time at worst."""

_T = TypeVar("_T")


class _Conflict(Exception):
    """Somebody has to decide."""


@dataclass(frozen=True, slots=True)
class _Line:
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
        return len(self.text) - len(self.text.lstrip())

    @property
    def is_bullet(self) -> bool:
        return self.level == _TEXT and bool(_BULLET.match(self.text))


class _Change(NamedTuple):
    """One side has replaced the lines from ``start`` up to ``stop`` of the common version by ``lines``."""

    start: int
    stop: int
    lines: list[_Line]


def is_changelog(path: str) -> bool:
    """Whether a file's name is that of a changelog."""
    return bool(_NAME.fullmatch(path.rpartition("/")[2]))


def merge_changelog(base: bytes, ours: bytes, theirs: bytes) -> bytes | None:
    """The file with the changes of both sides, our entries first. ``base`` is empty if both have created it.

    Returns None if it is binary, or if one side has edited or deleted a line where the other has changed something.
    """
    versions = (base, ours, theirs)
    if any(b"\0" in each for each in versions):
        return None
    texts = [each.removeprefix(BOM_UTF8) for each in versions]
    underlines: list[bytes] = []
    try:
        lines = _merge(*(_parse(each, underlines) for each in texts))
    except _Conflict:
        return None
    newline = next((each.end for each in lines if each.end), b"\n")
    merged = b"".join(each.gap + each.text + (each.end or newline) for each in lines[:-1]) + lines[-1].gap
    if not _changed_one(*(not each or each.endswith(b"\n") for each in texts)):
        merged = merged.removesuffix(b"\n").removesuffix(b"\r")
    return BOM_UTF8 * _changed_one(*(each.startswith(BOM_UTF8) for each in versions)) + merged


def _changed_one(base: _T, ours: _T, theirs: _T) -> _T:
    return theirs if ours == base else ours


# --- reading ----------------------------------------------------------------------------------------------------------


def _parse(content: bytes, underlines: list[bytes]) -> list[_Line]:
    """The lines of a version, and an empty one for its end. ``underlines`` collects the styles of headings by level."""
    raw = re.findall(rb"[^\n]*\n|[^\n]+", content)
    lines, gap, at = list[_Line](), b"", 0
    while at < len(raw):
        if not raw[at].strip():
            gap, at = gap + raw[at], at + 1
            continue
        size, level = _classify(raw, at, underlines)
        whole = b"".join(raw[at : at + size])
        text = whole.removesuffix(b"\n").removesuffix(b"\r")
        lines.append(_Line(text, whole[len(text) :], gap, level, len(lines)))
        gap, at = b"", at + size
    return [*lines, _Line(b"", b"", gap, 0, len(lines))]


def _classify(raw: Sequence[bytes], at: int, underlines: list[bytes]) -> tuple[int, int]:
    """How many lines belong together from this one on, and their level."""
    first, second, third = [*raw[at : at + 3], b"", b""][:3]
    if fence := _FENCE.match(first):
        closing = (index for index in range(at + 1, len(raw)) if raw[index].strip() == fence[1])
        return next(closing, at) - at + 1, _TEXT
    if marked := _MARKED_HEADING.match(first):
        return 1, len(marked[1])
    if _UNDERLINE.match(first) and second.strip() and third.strip() == first.strip():
        size, style = 3, first[:2]
    elif _UNDERLINE.match(second) and not first[:1].isspace() and not _BULLET.match(first):
        size, style = 2, second[:1]
    else:
        return 1, _VERSION if _VERSION_HEADING.match(first) else _LABEL if _LABEL_HEADING.match(first) else _TEXT
    if style not in underlines:
        underlines.append(style)
    return size, underlines.index(style) + 1


# --- comparing --------------------------------------------------------------------------------------------------------


def _changes(base: list[_Line], side: list[_Line]) -> list[_Change]:
    """What a side has changed, from top to bottom."""
    head = _common_length(base[:-1], side[:-1])
    tail = _common_length(base[head:][::-1], side[head:][::-1])
    old, new = base[head:-tail], side[head:-tail]
    if len(old) > _COMPARED_LINES_MAX:
        raise _Conflict
    found = [each[1:] for each in SequenceMatcher(None, old, new).get_opcodes() if each[0] != "equal"]
    remaining = iter(new)
    if any(start < stop for start, stop, _, _ in found) and all(line in remaining for line in old):
        raise _Conflict  # lines were only added, but so many repeat that some seem to have moved
    spans = [[head + index for index in each] for each in found]
    changes = list[_Change]()
    for index, (start, stop, first, last) in enumerate(spans):
        above = changes[-1].stop + 1 if changes else 0
        below = spans[index + 1][0] - 1 if index + 1 < len(spans) else len(base) - 1
        shift = _best_shift(side, first, last, above - start, below - start) if start == stop else 0
        changes.append(_Change(start + shift, stop + shift, side[first + shift : last + shift]))
    return changes


def _common_length(one: Sequence[_Line], other: Sequence[_Line]) -> int:
    return sum(1 for _ in takewhile(lambda pair: pair[0] == pair[1], zip(one, other, strict=False)))


def _best_shift(side: list[_Line], first: int, last: int, least: int, most: int) -> int:
    """Where lines repeat, the added ones could be others nearby. Choose those that begin most like an entry."""
    up = takewhile(lambda shift: side[first + shift] == side[last + shift], range(-1, least - 1, -1))
    down = takewhile(lambda shift: side[first + shift - 1] == side[last + shift - 1], range(1, most + 1))

    def rank(shift: int) -> tuple[int, int, bool, bool, int]:
        line = side[first + shift]
        return line.level, line.indent, not line.is_bullet, bool(line.number and not line.gap), -shift

    return min([0, *up, *down], key=rank)


def _unchanged(base: list[_Line], side: list[_Line], changes: Sequence[_Change]) -> dict[int, _Line]:
    """A side's copy of each line of the common version that it still has, by the number of that line."""
    gone = {number for each in changes for number in range(each.start, each.stop)}
    added = {line.number for each in changes for line in each.lines}
    numbers = (number for number in range(len(base)) if number not in gone)
    kept = dict(zip(numbers, (line for line in side if line.number not in added), strict=True))
    if any(line.end and base[number].end not in (b"", line.end) for number, line in kept.items()):
        raise _Conflict  # it has converted the line endings
    return kept


# --- merging ----------------------------------------------------------------------------------------------------------


def _merge(base: list[_Line], ours: list[_Line], theirs: list[_Line]) -> list[_Line]:
    if len(base) == 1 and ours[0] == theirs[0] and ours[0].text and ours[0].level == _TEXT and not ours[0].is_bullet:
        base = [ours[0], replace(base[0], number=1)]  # both have created the file, with the same title
    our_changes, their_changes = _changes(base, ours), _changes(base, theirs)
    for one in our_changes:
        for other in their_changes:
            is_near = one.start <= other.stop and other.start <= one.stop
            if is_near and one != other and (one.start, other.start) != (one.stop, other.stop):
                raise _Conflict
    our_kept, their_kept = _unchanged(base, ours, our_changes), _unchanged(base, theirs, their_changes)
    our_new, their_new = ({each.start: each.lines for each in some} for some in (our_changes, their_changes))
    is_spaced = any(_has_spaced_list(side) for side in (ours, theirs))
    merged = list[_Line]()
    for number, line in enumerate(base):
        one_side, other_side = our_new.get(number, []), their_new.get(number, [])
        added = one_side or other_side
        if one_side and other_side and one_side != other_side:
            added = _combine(one_side, other_side)
            _check_next_line(line, added, one_side, other_side)
        is_theirs = bool(added and other_side) and added[-1] is other_side[-1]
        merged += _with_gaps(added, theirs, is_spaced) if one_side and other_side else added
        if number in our_kept and number in their_kept:
            our, their = our_kept[number], their_kept[number]
            gap = their.gap if is_theirs else our.gap if added else _changed_one(line.gap, our.gap, their.gap)
            merged.append(replace(line, gap=gap, end=our.end or their.end))
    return merged


def _combine(ours: list[_Line], theirs: list[_Line]) -> list[_Line]:
    """Lines that both sides have added in the same place, each below the heading that it has on its side."""
    level = min((line.level for line in (*ours, *theirs)), default=_TEXT)
    if level == _TEXT:
        return _combine_entries(ours, theirs)
    (our_top, *our_sections), (their_top, *their_sections) = (
        _split(side, [line.level == level for line in side]) for side in (ours, theirs)
    )
    combined, our_headings = _combine(our_top, their_top), [section[0].text.rstrip() for section in our_sections]
    only_theirs = list[_Line]()
    for heading, *body in their_sections:
        if heading.text.rstrip() not in our_headings:
            only_theirs += [heading, *body]
            continue
        index = our_headings.index(heading.text.rstrip())
        our_heading, *our_body = our_sections[index]
        our_sections[index] = [*only_theirs, our_heading, *_combine(our_body, body)]
        our_headings[index], only_theirs = b"", []
    return [*combined, *(line for section in our_sections for line in section), *only_theirs]


def _combine_entries(ours: list[_Line], theirs: list[_Line]) -> list[_Line]:
    """Both sides' entries below one heading. An introduction or an item of a list that both have appears once."""
    if ours == theirs or not ours or not theirs:
        return ours or theirs
    margin = min(line.indent for line in (*ours, *theirs))
    our_more, their_more = (list(takewhile(lambda line: line.indent > margin, side)) for side in (ours, theirs))
    if our_more or their_more:  # these lines continue the entry above
        rest = _combine_entries(ours[len(our_more) :], theirs[len(their_more) :])
        return [*_combine_entries(our_more, their_more), *rest]
    (our_text, *our_items), (their_text, *their_items) = _items(ours), _items(theirs)
    if our_text != their_text:
        return [*ours, *theirs]
    for item in our_items:
        if item in their_items:
            their_items.remove(item)
    return [*ours, *(line for item in their_items for line in item)]


def _items(lines: list[_Line]) -> list[list[_Line]]:
    """The text before a list, and then each of its items. If something follows the list, all counts as text."""
    listed = lines[next((index for index, line in enumerate(lines) if line.is_bullet), len(lines)) :]
    margin = listed[0].indent if listed else 0
    if any(line.indent < margin or (line.indent == margin and not line.is_bullet) for line in listed):
        return [lines]
    return _split(lines, [line.is_bullet and line.indent == margin for line in lines])


def _split(lines: list[_Line], begins: Sequence[bool]) -> list[list[_Line]]:
    """The lines before the first one that begins a part, and then each part."""
    starts = [0, *(index for index, does in enumerate(begins) if does), len(lines)]
    return [lines[start:stop] for start, stop in pairwise(starts)]


def _check_next_line(line: _Line, added: list[_Line], *sides: list[_Line]) -> None:
    """A side may have put a heading above old entries, as for a release. They must end up below that heading."""
    for side in sides:
        if (headings := _headings_above(line, side)) and headings != _headings_above(line, added):
            raise _Conflict


def _headings_above(line: _Line, before: list[_Line]) -> list[_Line]:
    found = [line]
    for each in reversed(before):
        if each.level < found[-1].level:
            found.append(each)
    return found[1:]


def _has_spaced_list(lines: list[_Line]) -> bool:
    """Whether the first two items that follow each other have a blank line between them."""
    pairs = (pair for pair in pairwise(lines) if pair[1].is_bullet and pair[0].level == _TEXT)
    return next((bool(line.gap) for above, line in pairs if above.is_bullet or above.indent > line.indent), False)


def _with_gaps(added: list[_Line], theirs: list[_Line], is_spaced: bool) -> Iterator[_Line]:
    """The added lines, with fitting blank lines where theirs follow ours."""
    yield added[0]
    for above, line in pairwise(added):
        is_seam = _is_in(line, theirs) and not _is_in(above, theirs)
        follows_item = above.is_bullet or above.indent > line.indent
        if is_seam and line.is_bullet and follows_item:
            yield replace(line, gap=(above.end or b"\n") * is_spaced)
        elif is_seam and not line.number:  # the top of a file has no gap, so take the one that follows their lines
            yield replace(line, gap=theirs[max(each.number for each in added if _is_in(each, theirs)) + 1].gap)
        else:
            yield line


def _is_in(line: _Line, side: list[_Line]) -> bool:
    return line.number < len(side) and side[line.number] is line
