"""Decides whether one more attempt fits into memory. All sizes are bytes.

An attempt is small when it starts, and grows later. So each counts from its start with what earlier ones took at their
peak. One attempt may always run, or a small machine would do nothing at all.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

MB, GB = 10**6, 10**9
ASSUMED = 2 * GB
"""What a coding agent takes, together with the tests that it runs, until that is measured."""
RESERVE = 256 << 20
"""What is left free for the rest of the machine."""
PEAKS_KEPT = 20
_MARGIN_PERCENT = 10
_UNITS = {"m": MB, "g": GB, "mi": 1 << 20, "gi": 1 << 30}


@dataclass(frozen=True, slots=True)
class Share:
    """What a running attempt has now, and what it is expected to take at its peak."""

    used: int
    expected: int


def expected(finished: Sequence[int], others: Iterable[int], assumed: int) -> int:
    """What an attempt will take, given the peaks of those that have ``finished`` their work.

    The peaks of ``others`` can only raise that, since they still run, or may have failed before they grew.
    """
    measured = max([0, *finished, *others]) * (100 + _MARGIN_PERCENT) // 100
    return measured if finished else max(measured, assumed)


def why_no_room(needed: int, running: Sequence[Share], available: int, limit: int | None) -> str | None:
    """Why an attempt that takes ``needed`` must wait. ``available`` is what the machine has free now."""
    if not running:
        return None
    others = f"{len(running)} {'is' if len(running) == 1 else 'are'} running"
    fact = f"an attempt may take {size_text(needed)}, {others}"
    if limit is not None and needed + sum(each.expected for each in running) > limit:
        return f"{fact}, and --memory allows {size_text(limit)} in all"
    left = available - RESERVE - sum(max(each.expected - each.used, 0) for each in running)
    return f"{fact}, and this machine has {size_text(max(left, 0))} left for another" if needed > left else None


def parse_size(text: str) -> int:
    """A size such as ``800MB``, ``1.5G`` or ``8GiB``. Raises ValueError."""
    found = re.fullmatch(r"([0-9]{1,7}(?:\.[0-9]{1,6})?) ?([mg]i?)b?", text.strip().lower())
    if not found or (size := round(float(found[1]) * _UNITS[found[2]])) < MB:
        raise ValueError(f"expected a size with its unit, such as 800MB or 16GB, and not {text[:80]!r}")
    return size


def size_text(size: int) -> str:
    """A size for people, such as ``1.5 GB``."""
    return f"{round(size / GB, 1):g} GB" if size >= GB else f"{round(size / MB)} MB"
