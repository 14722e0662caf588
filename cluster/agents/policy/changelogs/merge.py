"""Merges two versions of a changelog to which both sides have added entries in the same place.

Git's union driver is not enough: it drops lines that two entries have in common, and puts entries below the other
side's heading. Here each entry stays whole and below its own heading, and a heading that both sides add appears once.

Versions are compared without their blank lines, which would make it ambiguous where an entry was added.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from difflib import SequenceMatcher
from itertools import pairwise, takewhile
from typing import NamedTuple

from cluster.agents.policy.changelogs.lines import (
    TEXT,
    ChangelogConflict,
    ChangelogLine,
    merge_changelog_versions,
    merge_value_three_way,
)

_CHANGELOG_FILE_NAME_PATTERN = re.compile(
    r"(?:change[-_]?log|changes|history|news|release[-_ ]?notes|releases|whats[-_]?new)"
    r"(?:\.(?:md|markdown|rst|txt|adoc|asciidoc))?",
    re.IGNORECASE,
)
_COMPARED_LINES_MAX = 20_000
"""In a changelog merge, one side's first and last change may be at most this many lines apart, because the
comparison can take quadratic time.
"""


class _LineReplacement(NamedTuple):
    """Describes one change that a side of a merge has made: ``lines`` replace the base version's lines from
    ``start`` up to ``stop``.
    """

    start: int
    stop: int
    lines: list[ChangelogLine]


def is_changelog_path(path: str) -> bool:
    """Return whether ``path`` has the usual file name of a changelog."""
    return bool(_CHANGELOG_FILE_NAME_PATTERN.fullmatch(path.rpartition("/")[2]))


def merge_changelog(base: bytes, ours: bytes, theirs: bytes) -> bytes | None:
    """Merge two versions of a changelog, putting the entries of ``ours`` before those of ``theirs``.

    ``base`` is empty if both sides have created the file. Return None if the file is binary, or if one side has edited
    or deleted a line where the other side has changed something.
    """
    return merge_changelog_versions(_merge_lines, base, ours, theirs)


# --- comparing --------------------------------------------------------------------------------------------------------


def _diff_against_base(base: list[ChangelogLine], side: list[ChangelogLine]) -> list[_LineReplacement]:
    """List the changes that one side has made to the base, from top to bottom."""
    head = _count_common_prefix_lines(base[:-1], side[:-1])
    tail = _count_common_prefix_lines(base[head:][::-1], side[head:][::-1])
    old, new = base[head:-tail], side[head:-tail]
    if len(old) > _COMPARED_LINES_MAX:
        raise ChangelogConflict
    found = [each[1:] for each in SequenceMatcher(None, old, new).get_opcodes() if each[0] != "equal"]
    remaining = iter(new)
    if any(start < stop for start, stop, _, _ in found) and all(line in remaining for line in old):
        raise ChangelogConflict  # lines were only added, but so many repeat that some seem to have moved
    spans = [[head + index for index in each] for each in found]
    changes = list[_LineReplacement]()
    for index, (start, stop, first, last) in enumerate(spans):
        above = changes[-1].stop + 1 if changes else 0
        below = spans[index + 1][0] - 1 if index + 1 < len(spans) else len(base) - 1
        shift = (
            _choose_ambiguous_insertion_offset(side, first, last, above - start, below - start) if start == stop else 0
        )
        changes.append(_LineReplacement(start + shift, stop + shift, side[first + shift : last + shift]))
    return changes


def _count_common_prefix_lines(one: Sequence[ChangelogLine], other: Sequence[ChangelogLine]) -> int:
    return sum(1 for _ in takewhile(lambda pair: pair[0] == pair[1], zip(one, other, strict=False)))


def _choose_ambiguous_insertion_offset(side: list[ChangelogLine], first: int, last: int, least: int, most: int) -> int:
    """Choose how far to shift an insertion that could be at several positions, because lines repeat.

    Prefer the position whose first line looks most like the start of an entry.
    """
    up = takewhile(lambda shift: side[first + shift] == side[last + shift], range(-1, least - 1, -1))
    down = takewhile(lambda shift: side[first + shift - 1] == side[last + shift - 1], range(1, most + 1))

    def rank(shift: int) -> tuple[int, int, bool, bool, int]:
        line = side[first + shift]
        return line.level, line.indent_width, not line.is_bullet, bool(line.number and not line.gap), -shift

    return min([0, *up, *down], key=rank)


def _map_unchanged_lines(
    base: list[ChangelogLine], side: list[ChangelogLine], changes: Sequence[_LineReplacement]
) -> dict[int, ChangelogLine]:
    """Map the line numbers of ``base`` to the same lines in ``side``. Leave out the lines that ``side`` has changed."""
    gone = {number for each in changes for number in range(each.start, each.stop)}
    added = {line.number for each in changes for line in each.lines}
    numbers = (number for number in range(len(base)) if number not in gone)
    kept = dict(zip(numbers, (line for line in side if line.number not in added), strict=True))
    if any(line.end and base[number].end not in (b"", line.end) for number, line in kept.items()):
        raise ChangelogConflict  # it has converted the line endings
    return kept


# --- merging ----------------------------------------------------------------------------------------------------------


def _merge_lines(
    base: list[ChangelogLine], ours: list[ChangelogLine], theirs: list[ChangelogLine]
) -> list[ChangelogLine]:
    if len(base) == 1 and ours[0] == theirs[0] and ours[0].text and ours[0].level == TEXT and not ours[0].is_bullet:
        base = [ours[0], replace(base[0], number=1)]  # both have created the file, with the same title
    our_changes = _diff_against_base(base, ours)
    their_changes = _diff_against_base(base, theirs)
    for one in our_changes:
        for other in their_changes:
            is_near = one.start <= other.stop and other.start <= one.stop
            if is_near and one != other and (one.start, other.start) != (one.stop, other.stop):
                raise ChangelogConflict
    our_kept = _map_unchanged_lines(base, ours, our_changes)
    their_kept = _map_unchanged_lines(base, theirs, their_changes)
    our_new, their_new = ({each.start: each.lines for each in some} for some in (our_changes, their_changes))
    is_spaced = any(_has_blank_line_between_items(side) for side in (ours, theirs))
    merged = list[ChangelogLine]()
    for number, line in enumerate(base):
        one_side = our_new.get(number, [])
        other_side = their_new.get(number, [])
        added = one_side or other_side
        if one_side and other_side and one_side != other_side:
            added = _combine_insertions(one_side, other_side)
            _check_headings_preserved(line, added, one_side, other_side)
        is_theirs = bool(added and other_side) and added[-1] is other_side[-1]
        merged += _adjust_blank_lines(added, theirs, is_spaced) if one_side and other_side else added
        if number in our_kept and number in their_kept:
            our = our_kept[number]
            their = their_kept[number]
            if is_theirs:
                gap = their.gap
            elif added:
                gap = our.gap
            else:
                gap = merge_value_three_way(line.gap, our.gap, their.gap)
            merged.append(replace(line, gap=gap, end=our.end or their.end))
    return merged


def _combine_insertions(ours: list[ChangelogLine], theirs: list[ChangelogLine]) -> list[ChangelogLine]:
    """Combine the lines that both sides have added in the same place, keeping each line below its own heading."""
    level = min((line.level for line in (*ours, *theirs)), default=TEXT)
    if level == TEXT:
        return _combine_entries(ours, theirs)
    (our_top, *our_sections), (their_top, *their_sections) = (
        _split_before_flagged_lines(side, [line.level == level for line in side]) for side in (ours, theirs)
    )
    combined = _combine_insertions(our_top, their_top)
    our_headings = [section[0].text.rstrip() for section in our_sections]
    only_theirs = list[ChangelogLine]()
    for heading, *body in their_sections:
        if heading.text.rstrip() not in our_headings:
            only_theirs += [heading, *body]
            continue
        index = our_headings.index(heading.text.rstrip())
        our_heading, *our_body = our_sections[index]
        our_sections[index] = [*only_theirs, our_heading, *_combine_insertions(our_body, body)]
        our_headings[index] = b""
        only_theirs = []
    return [*combined, *(line for section in our_sections for line in section), *only_theirs]


def _combine_entries(ours: list[ChangelogLine], theirs: list[ChangelogLine]) -> list[ChangelogLine]:
    """Combine the changelog entries that ``ours`` and ``theirs`` have added below the same heading.

    An introduction or a list item that both sides have added appears only once.
    """
    if ours == theirs or not ours or not theirs:
        return ours or theirs
    margin = min(line.indent_width for line in (*ours, *theirs))
    our_more, their_more = (list(takewhile(lambda line: line.indent_width > margin, side)) for side in (ours, theirs))
    if our_more or their_more:  # these lines continue the entry above
        rest = _combine_entries(ours[len(our_more) :], theirs[len(their_more) :])
        return [*_combine_entries(our_more, their_more), *rest]
    our_text, *our_items = _split_into_intro_and_list_items(ours)
    their_text, *their_items = _split_into_intro_and_list_items(theirs)
    if our_text != their_text:
        return [*ours, *theirs]
    for item in our_items:
        if item in their_items:
            their_items.remove(item)
    return [*ours, *(line for item in their_items for line in item)]


def _split_into_intro_and_list_items(lines: list[ChangelogLine]) -> list[list[ChangelogLine]]:
    """Split the lines into the text before a list, followed by each list item.

    If anything follows the list, treat all lines as text.
    """
    listed = lines[next((index for index, line in enumerate(lines) if line.is_bullet), len(lines)) :]
    margin = listed[0].indent_width if listed else 0
    if any(line.indent_width < margin or (line.indent_width == margin and not line.is_bullet) for line in listed):
        return [lines]
    return _split_before_flagged_lines(lines, [line.is_bullet and line.indent_width == margin for line in lines])


def _split_before_flagged_lines(lines: list[ChangelogLine], begins: Sequence[bool]) -> list[list[ChangelogLine]]:
    """Split ``lines`` before each line whose flag in ``begins`` is true.

    The first part holds the lines before the first split.
    """
    starts = [0, *(index for index, does in enumerate(begins) if does), len(lines)]
    return [lines[start:stop] for start, stop in pairwise(starts)]


def _check_headings_preserved(line: ChangelogLine, added: list[ChangelogLine], *sides: list[ChangelogLine]) -> None:
    """Raise ``ChangelogConflict`` if the merge would move the existing ``line`` under the wrong headings.

    One of the ``sides`` may have added a heading above the line, for example for a release. The line must then stay
    under that heading.
    """
    for side in sides:
        if (headings := _find_enclosing_headings(line, side)) and headings != _find_enclosing_headings(line, added):
            raise ChangelogConflict


def _find_enclosing_headings(line: ChangelogLine, before: list[ChangelogLine]) -> list[ChangelogLine]:
    found = [line]
    for each in reversed(before):
        if each.level < found[-1].level:
            found.append(each)
    return found[1:]


def _has_blank_line_between_items(lines: list[ChangelogLine]) -> bool:
    """Return whether the first two consecutive list items have a blank line between them."""
    pairs = (pair for pair in pairwise(lines) if pair[1].is_bullet and pair[0].level == TEXT)
    return next(
        (bool(line.gap) for above, line in pairs if above.is_bullet or above.indent_width > line.indent_width), False
    )


def _adjust_blank_lines(
    added: list[ChangelogLine], theirs: list[ChangelogLine], is_spaced: bool
) -> Iterator[ChangelogLine]:
    """Yield the ``added`` lines of a merged changelog with corrected spacing.

    The blank lines are corrected wherever a line of ``theirs`` follows a line of the other side.
    """
    yield added[0]
    for above, line in pairwise(added):
        is_seam = _is_line_from_side(line, theirs) and not _is_line_from_side(above, theirs)
        follows_item = above.is_bullet or above.indent_width > line.indent_width
        if is_seam and line.is_bullet and follows_item:
            blank_line = above.end or b"\n"
            yield replace(line, gap=blank_line if is_spaced else b"")
        elif is_seam and not line.number:  # the top of a file has no gap, so take the one that follows their lines
            yield replace(
                line, gap=theirs[max(each.number for each in added if _is_line_from_side(each, theirs)) + 1].gap
            )
        else:
            yield line


def _is_line_from_side(line: ChangelogLine, side: list[ChangelogLine]) -> bool:
    return line.number < len(side) and side[line.number] is line
