"""Finds the words that differ between removed lines and the lines that replace them."""

import re
from collections.abc import Iterator, Sequence
from difflib import SequenceMatcher
from itertools import accumulate

CharacterRanges = list[tuple[int, int]]
"""Lists parts of a line as pairs of start and end positions, as in a slice."""

_TOKEN_PATTERN = re.compile(r"\w+|\s+|.", re.DOTALL)
_LINE_CHARS_MAX = 1_000
_LOOK_AHEAD_LINES = 8
"""Limits how many added lines a removed line is compared with to find its replacement."""


def find_changed_words(
    removed: Sequence[str], added: Sequence[str]
) -> Iterator[tuple[int, CharacterRanges, int, CharacterRanges]]:
    """Pair each removed line with a similar added line.

    Yield the index and the changed ranges of the removed line, followed by those of the added line.
    """
    start = 0
    for number, old in enumerate(removed):
        candidates = (
            [number] if len(removed) == len(added) else range(start, min(start + _LOOK_AHEAD_LINES, len(added)))
        )
        for other in candidates:
            if found := _diff_line_words(old, added[other]):
                yield number, found[0], other, found[1]
                start = other + 1
                break


def _diff_line_words(old: str, new: str) -> tuple[CharacterRanges, CharacterRanges] | None:
    """Return the ranges of characters that differ in the ``old`` line and in the ``new`` line.

    Return None if a line is too long to compare, or if less than a third of the text is unchanged, since the highlights
    would then cover nearly everything.
    """
    if max(len(old), len(new)) > _LINE_CHARS_MAX:
        return None
    words = _TOKEN_PATTERN.findall(old), _TOKEN_PATTERN.findall(new)
    old_starts, new_starts = ([0, *accumulate(map(len, each))] for each in words)
    old_parts = CharacterRanges()
    new_parts = CharacterRanges()
    same = 0
    for kind, old_first, old_last, new_first, new_last in SequenceMatcher(None, *words, autojunk=False).get_opcodes():
        start, end = old_starts[old_first], old_starts[old_last]
        if kind == "equal":
            same += len(old[start:end].strip())
        else:
            _append_or_join_range(old_parts, old, start, end)
            _append_or_join_range(new_parts, new, new_starts[new_first], new_starts[new_last])
    return (old_parts, new_parts) if 6 * same >= len(old.strip()) + len(new.strip()) else None


def _append_or_join_range(parts: CharacterRanges, line: str, start: int, end: int) -> None:
    """Append the range from ``start`` to ``end`` to ``parts``.

    Join it with the previous range if ``line`` has only white space between the two.
    """
    if parts and not line[parts[-1][1] : start].strip():
        start = parts.pop()[0]
    if start < end:
        parts.append((start, end))
