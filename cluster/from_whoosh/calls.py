"""Counts the calls of WHOOSH's routes, their failures and their latency, on one node or on all."""

from __future__ import annotations

from bisect import bisect_left

import msgspec
from msgspec.structs import replace

BOUNDS_MS = (1, 2, 5, 10, 20, 50, 100, 200, 500, 1_000, 2_000, 5_000, 10_000, 60_000)


class Calls(msgspec.Struct, frozen=True):
    """Calls since a node's start, or a sum of several nodes' calls.

    Attributes:
        failed: how many failed.
        took: counts the calls by `BOUNDS_MS`, with one more place for those beyond.
        start: a name for this start of the node. Empty for a sum, and for a node without a WHOOSH.
        untold: how many changes WHOOSH did not take, although they were made here.
        left_to_whoosh: how many calls only WHOOSH could answer, although their part was switched.
    """

    failed: int = 0
    took: tuple[int, ...] = (0,) * (len(BOUNDS_MS) + 1)
    start: str = ""
    untold: int = 0
    left_to_whoosh: int = 0

    @property
    def answered(self) -> int:
        """All calls, failed ones included."""
        return sum(self.took)

    def and_one(self, milliseconds: float, *, failed: bool) -> Calls:
        """The counts with one more call added."""
        place = bisect_left(BOUNDS_MS, milliseconds)
        took = tuple(count + (at == place) for at, count in enumerate(self.took))
        return replace(self, failed=self.failed + failed, took=took)

    def __add__(self, other: Calls) -> Calls:
        return Calls(
            failed=self.failed + other.failed,
            took=tuple(a + b for a, b in zip(self.took, other.took, strict=True)),
            untold=self.untold + other.untold,
            left_to_whoosh=self.left_to_whoosh + other.left_to_whoosh,
        )

    def since(self, before: Calls) -> Calls:
        """How many calls came after ``before``, which the same start of the same node counted, and how they went."""
        return Calls(self.failed - before.failed, tuple(a - b for a, b in zip(self.took, before.took, strict=True)))

    @property
    def failed_percent(self) -> int:
        """How many failed, rounded up."""
        return -(-100 * self.failed // max(1, self.answered))

    @property
    def p99_ms(self) -> int:
        """The 99th percentile of latency, rounded up to the next of `BOUNDS_MS`."""
        rest = self.answered
        for count, bound in zip(self.took, (*BOUNDS_MS, 10 * BOUNDS_MS[-1]), strict=True):
            rest -= count
            if 100 * rest <= self.answered:
                return bound
        return 0
