"""Finds the words that differ between removed lines and the lines that replace them."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from difflib import SequenceMatcher
from itertools import accumulate

Ranges = list[tuple[int, int]]
"""Parts of a line, each as a slice."""

_WORD = re.compile(r"\w+|\s+|.", re.DOTALL)
_LINE_CHARS_MAX = 1_000
_LOOK_AHEAD = 8
"""Among how many added lines a removed line looks for its successor."""


def changed_words(removed: Sequence[str], added: Sequence[str]) -> Iterator[tuple[int, Ranges, int, Ranges]]:
    """For each removed line that resembles an added one: its index and changed parts, then those of the added line."""
    start = 0
    for number, old in enumerate(removed):
        candidates = [number] if len(removed) == len(added) else range(start, min(start + _LOOK_AHEAD, len(added)))
        for other in candidates:
            if found := _differences(old, added[other]):
                yield number, found[0], other, found[1]
                start = other + 1
                break


def _differences(old: str, new: str) -> tuple[Ranges, Ranges] | None:
    """The changed parts of two lines. None if less than a third is the same: marks would then cover nearly all."""
    if max(len(old), len(new)) > _LINE_CHARS_MAX:
        return None
    words = _WORD.findall(old), _WORD.findall(new)
    old_starts, new_starts = ([0, *accumulate(map(len, each))] for each in words)
    old_parts, new_parts, same = Ranges(), Ranges(), 0
    for kind, old_first, old_last, new_first, new_last in SequenceMatcher(None, *words, autojunk=False).get_opcodes():
        start, end = old_starts[old_first], old_starts[old_last]
        if kind == "equal":
            same += len(old[start:end].strip())
        else:
            _add(old_parts, old, start, end)
            _add(new_parts, new, new_starts[new_first], new_starts[new_last])
    return (old_parts, new_parts) if 6 * same >= len(old.strip()) + len(new.strip()) else None


def _add(parts: Ranges, line: str, start: int, end: int) -> None:
    """Add a part, joined with the one before if only spaces are between them."""
    if parts and not line[parts[-1][1] : start].strip():
        start = parts.pop()[0]
    if start < end:
        parts.append((start, end))
