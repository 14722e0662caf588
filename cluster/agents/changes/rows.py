"""Lays out the two versions of a file as the rows of a unified diff.

The rows cover the whole file. Unchanged parts far from a change are marked as hidden, so the page can show more context
without asking again.
"""

from collections.abc import Sequence
from itertools import pairwise

import msgspec

from cluster.agents.changes.lines import LineEdit, split_git_lines
from cluster.agents.changes.visible import escape_invisible_characters, find_invisible_characters
from cluster.agents.changes.words import find_changed_words

DIFF_CONTEXT_LINES = 3
"""Sets how many unchanged lines are shown before and after a change."""
CHANGED, INVISIBLE = "changed", "invisible"
"""The styles of a changed word and of a character that is spelled out. All other styles are kinds of syntax."""
_HIDDEN_LINES_MIN = 4
"""Is the smallest run of unchanged lines that a diff hides.

A shorter run takes no more room than the button that would expand it.
"""


class DiffRow(msgspec.Struct, array_like=True, omit_defaults=True):
    """Represents one line of a diff. ``old`` and ``new`` are its line numbers, or 0 in the version that lacks the line.

    ``spans`` holds pieces of its text, each with its styles separated by spaces. ``is_unended`` marks a last line
    without a line feed.
    """

    old: int
    new: int
    spans: list[tuple[str, str]]
    is_unended: bool = False

    @property
    def text(self) -> str:
        """Return the text of the line without styles."""
        return "".join(text for text, _ in self.spans)


class DiffSection(msgspec.Struct):
    """Groups rows of a diff that are shown or hidden together.

    In a hidden section, ``heading`` names the function or section that encloses the next change.
    """

    rows: list[DiffRow]
    is_hidden: bool = False
    heading: str = ""


class DiffSide:
    """Holds the old or the new version of a file.

    ``styles`` maps a line index to the start, end and style of that line's parts.
    """

    def __init__(self, content: bytes, *, hides_cr: bool) -> None:
        lines = split_git_lines(content)
        self.lines = [each.removesuffix("\r") for each in lines] if hides_cr else lines
        self.styles: dict[int, list[tuple[int, int, str]]] = {}
        self._is_unended = not content.endswith(b"\n")

    def build_row(self, index: int, old: int, new: int) -> DiffRow:
        """Build the diff row for the line at ``index``."""
        is_unended = self._is_unended and index == len(self.lines) - 1
        return DiffRow(old, new, _split_into_styled_spans(self.lines[index], self.styles.get(index, ())), is_unended)


def build_diff_sides(old: bytes, new: bytes) -> tuple[DiffSide, DiffSide]:
    """Build the old and the new side of a diff.

    Omit carriage returns only if every line of both versions ends with CRLF.
    """
    hides_cr = all(each.count(b"\n") == each.count(b"\r\n") and not each.endswith(b"\r") for each in (old, new))
    return DiffSide(old, hides_cr=hides_cr), DiffSide(new, hides_cr=hides_cr)


def mark_changed_words(old: DiffSide, new: DiffSide, edits: Sequence[LineEdit]) -> None:
    """Add the ``CHANGED`` style to the words that an edit changes within a line."""
    for edit in edits:
        removed = old.lines[edit.old_start : edit.old_end]
        added = new.lines[edit.new_start : edit.new_end]
        for old_index, old_parts, new_index, new_parts in find_changed_words(removed, added):
            old.styles.setdefault(edit.old_start + old_index, []).extend([(*each, CHANGED) for each in old_parts])
            new.styles.setdefault(edit.new_start + new_index, []).extend([(*each, CHANGED) for each in new_parts])


def build_diff_sections(old: DiffSide, new: DiffSide, edits: Sequence[LineEdit]) -> list[DiffSection]:
    """Build all rows of a file in order, grouped into shown and hidden sections."""
    found = [DiffSection([])]
    position = 0
    end = LineEdit(len(old.lines), len(old.lines), len(new.lines), len(new.lines))
    for number, edit in enumerate([*edits, end]):
        shift = edit.old_start - edit.new_start
        same = [new.build_row(index, index + shift + 1, index + 1) for index in range(position, edit.new_start)]
        first = DIFF_CONTEXT_LINES if number > 0 else 0
        last = len(same) if edit is end else len(same) - DIFF_CONTEXT_LINES
        if last - first >= _HIDDEN_LINES_MIN:
            found[-1].rows += same[:first]
            is_in_sight = any(row.text.startswith(edit.heading) for row in same[last:])
            heading = "" if is_in_sight else escape_invisible_characters(edit.heading)
            found += [DiffSection(same[first:last], is_hidden=True, heading=heading), DiffSection(same[last:])]
        else:
            found[-1].rows += same
        found[-1].rows += [old.build_row(index, index + 1, 0) for index in range(edit.old_start, edit.old_end)]
        found[-1].rows += [new.build_row(index, 0, index + 1) for index in range(edit.new_start, edit.new_end)]
        position = edit.new_end
    return [each for each in found if each.rows]


def _split_into_styled_spans(line: str, styles: Sequence[tuple[int, int, str]]) -> list[tuple[str, str]]:
    """Cut a line wherever a style begins or ends. Styles may overlap."""
    spelled = dict(find_invisible_characters(line))
    if not styles and not spelled:
        return [(line, "")]
    waiting = sorted([*styles, *((position, position + 1, INVISIBLE) for position in spelled)], reverse=True)
    cuts = sorted({0, len(line), *(position for start, end, _ in waiting for position in (start, end))})
    spans = []
    active = list[tuple[int, int, str]]()
    for start, end in pairwise(cuts):
        while waiting and waiting[-1][0] <= start:
            active.append(waiting.pop())
        active = [each for each in active if each[1] > start]
        spans.append((spelled.get(start, line[start:end]), " ".join(style for _, _, style in active)))
    return spans
