"""Counts the calls of WHOOSH's routes, their failures and their latency, on one node or summed over all nodes."""

from bisect import bisect_left

import msgspec
from msgspec.structs import replace

LATENCY_BUCKETS_MS = (1, 2, 5, 10, 20, 50, 100, 200, 500, 1_000, 2_000, 5_000, 10_000, 60_000)


class WhooshCallStats(msgspec.Struct, frozen=True):
    """Counts the calls since one node's start, or sums the calls of several nodes.

    Attributes:
        failed: Counts the failed calls.
        took: Counts the calls in each of `LATENCY_BUCKETS_MS`, with one more bucket for slower calls.
        start: Identifies this start of the node. It is empty for a sum, and for a node without a WHOOSH.
        untold: Counts the changes that SWOOSH made but WHOOSH may have missed.
        left_to_whoosh: Counts the calls that only WHOOSH could answer, although their part was switched.
    """

    failed: int = 0
    took: tuple[int, ...] = (0,) * (len(LATENCY_BUCKETS_MS) + 1)
    start: str = ""
    untold: int = 0
    left_to_whoosh: int = 0

    @property
    def call_count(self) -> int:
        """Return the number of all calls, including failed ones."""
        return sum(self.took)

    def with_call_added(self, milliseconds: float, *, failed: bool) -> WhooshCallStats:
        """Return a copy of the counts with one more call added."""
        place = bisect_left(LATENCY_BUCKETS_MS, milliseconds)
        took = tuple(count + (at == place) for at, count in enumerate(self.took))
        return replace(self, failed=self.failed + failed, took=took)

    def __add__(self, other: WhooshCallStats) -> WhooshCallStats:
        return WhooshCallStats(
            failed=self.failed + other.failed,
            took=tuple(a + b for a, b in zip(self.took, other.took, strict=True)),
            untold=self.untold + other.untold,
            left_to_whoosh=self.left_to_whoosh + other.left_to_whoosh,
        )

    def compute_calls_since(self, before: WhooshCallStats) -> WhooshCallStats:
        """Return the failure and latency counts of the calls since the earlier counts ``before``.

        Both counts must come from the same node, with no restart in between.
        """
        return WhooshCallStats(
            self.failed - before.failed, tuple(a - b for a, b in zip(self.took, before.took, strict=True))
        )

    @property
    def failed_percent(self) -> int:
        """Return the percentage of failed calls, rounded up."""
        return -(-100 * self.failed // max(1, self.call_count))

    @property
    def p99_latency_ms(self) -> int:
        """Return the 99th percentile of latency, rounded up to the next of `LATENCY_BUCKETS_MS`."""
        rest = self.call_count
        for count, bound in zip(self.took, (*LATENCY_BUCKETS_MS, 10 * LATENCY_BUCKETS_MS[-1]), strict=True):
            rest -= count
            if 100 * rest <= self.call_count:
                return bound
        return 0
