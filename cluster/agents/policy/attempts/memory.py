"""Decides whether one more attempt fits into the machine's memory. All sizes are in bytes.

An attempt uses little memory when it starts, and grows later. So from its start, each attempt is assumed to need the
peak memory of earlier attempts. A single attempt may always run, or a small machine would do nothing at all.
"""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from humanize import naturalsize

MB = 10**6
GB = 10**9
DEFAULT_ATTEMPT_BYTES = 2 * GB
"""A coding agent and the tests that it runs are assumed to need this many bytes of memory until an attempt has been
measured.
"""
RESERVED_MEMORY_BYTES = 256 << 20
"""This much memory is left free for the rest of the machine."""
MEMORY_PEAKS_KEPT = 20
_SAFETY_MARGIN_PERCENT = 10
_BYTES_PER_UNIT = {"m": MB, "g": GB, "mi": 1 << 20, "gi": 1 << 30}


@dataclass(frozen=True, slots=True)
class UsedAndExpectedMemory:
    """Holds a running attempt's current memory use and its expected peak."""

    used: int
    expected: int


def estimate_attempt_memory(finished: Sequence[int], others: Iterable[int], assumed: int) -> int:
    """Estimate the peak memory of a new attempt, in bytes.

    ``finished`` holds the peaks of finished attempts. ``others`` holds the peaks of attempts that are still running or
    may have failed early, so those can only raise the estimate. Until an attempt has finished, the estimate is at least
    ``assumed``.
    """
    measured = max([0, *finished, *others]) * (100 + _SAFETY_MARGIN_PERCENT) // 100
    return measured if finished else max(measured, assumed)


def explain_memory_shortage(
    needed: int, running: Sequence[UsedAndExpectedMemory], available: int, limit: int | None
) -> str | None:
    """Return why an attempt that needs ``needed`` bytes must wait, or None if it fits.

    ``available`` is the machine's free memory.
    """
    if not running:
        return None
    others = f"{len(running)} {'is' if len(running) == 1 else 'are'} running"
    fact = f"an attempt may take {naturalsize(needed)}, {others}"
    if limit is not None and needed + sum(each.expected for each in running) > limit:
        return f"{fact}, and --memory allows {naturalsize(limit)} in all"
    left = available - RESERVED_MEMORY_BYTES - sum(max(each.expected - each.used, 0) for each in running)
    return f"{fact}, and this machine has {naturalsize(max(left, 0))} left for another" if needed > left else None


def parse_memory_size(text: str) -> int:
    """Parse a size such as ``800MB``, ``1.5G`` or ``8GiB`` into bytes. Raise ``ValueError`` if it is invalid."""
    found = re.fullmatch(r"([0-9]{1,7}(?:\.[0-9]{1,6})?) ?([mg]i?)b?", text.strip().lower())
    if not found or (size := round(float(found[1]) * _BYTES_PER_UNIT[found[2]])) < MB:
        raise ValueError(f"expected a size with its unit, such as 800MB or 16GB, and not {text[:80]!r}")
    return size
