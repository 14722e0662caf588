"""Lays out the two versions of a file as the rows of a unified diff.

The rows cover the whole file. Unchanged parts far from a change are marked as hidden, so the page can show more context
without asking again.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise

import msgspec

from cluster.agents.changes.lines import Edit, lines_of
from cluster.agents.changes.visible import invisible, spelled_out
from cluster.agents.changes.words import changed_words

CONTEXT = 3
"""How many unchanged lines are shown around a change."""
CHANGED, INVISIBLE = "changed", "invisible"
"""The styles of a changed word and of a character that is spelled out. All other styles are kinds of syntax."""
_HIDDEN_MIN = 4
"""Fewer lines take no more room than the button that would show them."""


class Row(msgspec.Struct, array_like=True, omit_defaults=True):
    """One line. ``old`` and ``new`` are its numbers in the two versions; 0 in the one that lacks it.

    ``spans`` is its text, in pieces with their styles between spaces. ``is_unended`` marks a last line without a line
    feed.
    """

    old: int
    new: int
    spans: list[tuple[str, str]]
    is_unended: bool = False

    @property
    def text(self) -> str:
        """The line without styles."""
        return "".join(text for text, _ in self.spans)


class Section(msgspec.Struct):
    """Rows that are shown or hidden together. A hidden section has the ``heading`` of the change that follows it."""

    rows: list[Row]
    is_hidden: bool = False
    heading: str = ""


class Side:
    """One version of a file. ``styles`` has, for some lines by index, the start, end and style of their parts."""

    def __init__(self, content: bytes, *, hides_cr: bool) -> None:
        lines = lines_of(content)
        self.lines = [each.removesuffix("\r") for each in lines] if hides_cr else lines
        self.styles: dict[int, list[tuple[int, int, str]]] = {}
        self._is_unended = not content.endswith(b"\n")

    def row(self, index: int, old: int, new: int) -> Row:
        """The row for one of its lines."""
        is_unended = self._is_unended and index == len(self.lines) - 1
        return Row(old, new, _spans(self.lines[index], self.styles.get(index, ())), is_unended)


def sides(old: bytes, new: bytes) -> tuple[Side, Side]:
    """Both versions. Carriage returns are left out only if every line of both ends with CRLF."""
    hides_cr = all(each.count(b"\n") == each.count(b"\r\n") and not each.endswith(b"\r") for each in (old, new))
    return Side(old, hides_cr=hides_cr), Side(new, hides_cr=hides_cr)


def mark_changed_words(old: Side, new: Side, edits: Sequence[Edit]) -> None:
    """Give the words that an edit changes within a line their style."""
    for edit in edits:
        removed, added = old.lines[edit.old_start : edit.old_end], new.lines[edit.new_start : edit.new_end]
        for old_index, old_parts, new_index, new_parts in changed_words(removed, added):
            old.styles.setdefault(edit.old_start + old_index, []).extend([(*each, CHANGED) for each in old_parts])
            new.styles.setdefault(edit.new_start + new_index, []).extend([(*each, CHANGED) for each in new_parts])


def sections(old: Side, new: Side, edits: Sequence[Edit]) -> list[Section]:
    """All rows of a file, in order."""
    found, position = [Section([])], 0
    end = Edit(len(old.lines), len(old.lines), len(new.lines), len(new.lines))
    for number, edit in enumerate([*edits, end]):
        shift = edit.old_start - edit.new_start
        same = [new.row(index, index + shift + 1, index + 1) for index in range(position, edit.new_start)]
        first, last = CONTEXT * (number > 0), len(same) - CONTEXT * (edit is not end)
        if last - first >= _HIDDEN_MIN:
            found[-1].rows += same[:first]
            is_in_sight = any(row.text.startswith(edit.heading) for row in same[last:])
            heading = "" if is_in_sight else spelled_out(edit.heading)
            found += [Section(same[first:last], is_hidden=True, heading=heading), Section(same[last:])]
        else:
            found[-1].rows += same
        found[-1].rows += [old.row(index, index + 1, 0) for index in range(edit.old_start, edit.old_end)]
        found[-1].rows += [new.row(index, 0, index + 1) for index in range(edit.new_start, edit.new_end)]
        position = edit.new_end
    return [each for each in found if each.rows]


def _spans(line: str, styles: Sequence[tuple[int, int, str]]) -> list[tuple[str, str]]:
    """Cut a line wherever a style begins or ends. Styles may overlap."""
    spelled = dict(invisible(line))
    if not styles and not spelled:
        return [(line, "")]
    waiting = sorted([*styles, *((position, position + 1, INVISIBLE) for position in spelled)], reverse=True)
    cuts = sorted({0, len(line), *(position for start, end, _ in waiting for position in (start, end))})
    spans, active = [], list[tuple[int, int, str]]()
    for start, end in pairwise(cuts):
        while waiting and waiting[-1][0] <= start:
            active.append(waiting.pop())
        active = [each for each in active if each[1] > start]
        spans.append((spelled.get(start, line[start:end]), " ".join(style for _, _, style in active)))
    return spans
