"""Finds the events that were dated while most clocks were wrong, once the clocks have been set right again.

A node cannot tell whether a jump of most clocks is a mistake or a correction, so it dates its events by the new time.
But it notes with each event its *offset*: the sum of all jumps so far. If the offset returns to an earlier value, the
jumps in between have been undone, and the events in between are moved back by them.
"""

from collections.abc import Mapping
from itertools import groupby

JUMP_MS_MIN = 1_000
"""A smaller change of the time is drift, or an error of measurement."""


def compute_corrections_ms(offsets_ms: Mapping[int, int], current_offset_ms: int) -> dict[int, int]:
    """Return what must be added to the times of each event. Both mappings have the events' numbers as their keys."""
    runs = [(offset_ms, list(numbers)) for offset_ms, numbers in groupby(sorted(offsets_ms), offsets_ms.__getitem__)]
    runs.append((current_offset_ms, []))
    corrections_ms: dict[int, int] = {}
    while runs:
        right_ms = runs[-1][0]
        first = next(index for index, (offset_ms, _) in enumerate(runs) if abs(offset_ms - right_ms) < JUMP_MS_MIN)
        for offset_ms, numbers in runs[first:]:
            is_wrong = abs(offset_ms - right_ms) >= JUMP_MS_MIN
            corrections_ms |= dict.fromkeys(numbers, right_ms - offset_ms if is_wrong else 0)
        del runs[first:]
    return corrections_ms
