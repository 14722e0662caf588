"""A review that is written in an editor, like the reply to a mail: the comments go between quoted lines of the diff.

    It lacks a test.                        the reason
    > src/parser.py
    Split this file.                        a comment on the file
    >    11    11   def parse(text):
    >          12 +     return text[0]
    The text may be empty.                  a comment on line 12

Quoted lines may be deleted. Those that remain are recognized by their text, which includes their numbers.
"""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterator, Sequence

import msgspec

from cluster.agents.changes.edits import load_file_diffs
from cluster.agents.changes.files import ChangedFile
from cluster.agents.changes.lines import FileDiffSource
from cluster.agents.changes.rows import build_diff_sections, build_diff_sides
from cluster.git.command import Git
from swoosh.state import LineComment

_EDITOR_HELP_LINES = (
    "> Say what is wrong above this line. To comment on a line of code or on a",
    '> file, write below it. Do not change lines that begin with ">".',
    "> If you write nothing, no verdict is given.",
)
QuotedDiffLine = tuple[str, LineComment | None]
"""Pairs a quoted line of the review text with an empty ``LineComment``, which identifies its file and line number.

The comment is None if the line only continues the previous quoted line.
"""


class EditableReviewText:
    """Builds the review text that is opened in the editor, and parses the edited text."""

    def __init__(self, quoted: Sequence[QuotedDiffLine]) -> None:
        self._quoted = quoted

    @classmethod
    async def from_changed_files(cls, git: Git, files: Sequence[ChangedFile]) -> EditableReviewText:
        """Build a review text that quotes the diff of these files. Quote only the name of a folded file."""
        shown = [each for each in files if each.has_loadable_lines and not each.fold]
        lines = dict(zip(shown, await load_file_diffs(git, shown), strict=True))
        quoted: list[QuotedDiffLine] = []
        for file in files:
            quoted += [(">", None), (f"> {file.name}", LineComment(file.name, 0, ""))]
            quoted += [(f">   ({note})", None) for note in (*filter(None, [file.fold]), *file.notes)]
            if file in lines:
                quoted += _quote_diff_rows(lines[file])
        return cls(quoted)

    @property
    def initial_text(self) -> str:
        """Return the text that the editor shows before the reviewer has written anything."""
        return "\n".join(["", "", *_EDITOR_HELP_LINES, *(line for line, _ in self._quoted), ""])

    def parse_edited_text(self, text: str) -> tuple[str, list[LineComment]]:
        """Return the verdict's reason and the line comments that the reviewer has written in the editor.

        Each line that was not in the initial text counts as written by the reviewer.
        """
        positions = defaultdict(list)
        for position, (line, _) in enumerate(self._quoted):
            positions[line.rstrip()].append(position)  # editors strip spaces at the end
        written: dict[LineComment | None, list[str]] = defaultdict(list)
        place = None
        start = 0
        for line in (each.rstrip() for each in text.split("\n")):
            if candidates := positions.get(line):
                position = candidates[min(bisect_left(candidates, start), len(candidates) - 1)]
                if here := self._quoted[position][1]:
                    place = here
                    start = position + 1
            elif line not in _EDITOR_HELP_LINES:
                written[place].append(line)
        texts = {place: "\n".join(lines).strip() for place, lines in written.items()}
        comments = [msgspec.structs.replace(place, text=said) for place, said in texts.items() if place and said]
        return texts.get(None, ""), comments


def _quote_diff_rows(source: FileDiffSource) -> Iterator[QuotedDiffLine]:
    for section in build_diff_sections(*build_diff_sides(source.old, source.new), source.edits):
        if section.is_hidden:
            yield f">{'...':>12}   {section.heading}".rstrip(), None
            continue
        for row in section.rows:
            if row.old and row.new:
                sign = " "
            elif row.new:
                sign = "+"
            else:
                sign = "-"
            comment = LineComment(source.name, row.new or row.old, "", row.text, removed=not row.new)
            yield f"> {row.old or '':>5} {row.new or '':>5} {sign} {row.text}", comment
