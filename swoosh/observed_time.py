"""Computes the age of records from the time that leaders have lived through.

The log's time comes from wall clocks. After all nodes were down, nobody can tell a long outage from a wrong clock, and
a deletion cannot be undone. So leaders compare the log's time with a monotonic clock, and record the rest as *gaps*.
Short gaps count toward the age of a record, up to a tenth of its period in all. Others count only once an admin has
accepted them.

Time counts only as far as it has been observed. So a leader that crashes before it has recorded a gap loses nothing:
the next one finds the same gap.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

from swoosh import limits
from swoosh.chart import Chart
from swoosh.entry import ObservedTimeItem, TimeGap

ACCEPTED = "TIME_GAPS_ACCEPTED"
JITTER_MS = 10
"""Two clocks are never read at the same moment, so a difference of this size is no gap."""
TOLERATED_PARTS = 10
"""Gaps count without an admin up to one such part of the period."""


class Expiry(NamedTuple):
    """Whatever was written up to ``before_ms`` is older than the period, although the ``uncounted`` gaps follow it."""

    before_ms: int
    uncounted: tuple[TimeGap, ...] = ()


def is_supported(chart: Chart) -> bool:
    """Return whether leaders record the observed time under this statechart."""
    return ACCEPTED in chart.cluster.transitions


def extend(observed: ObservedTimeItem, now_ms: int, lived_ms: int) -> ObservedTimeItem:
    """Return the observed time up to ``now_ms``, if at least ``lived_ms`` have really passed since its end.

    A new gap is put at the end. Wherever the clock has jumped, no record is then taken for older than it is.
    """
    now_ms, lived_until_ms = max(now_ms, observed.until_ms), observed.until_ms + lived_ms
    gaps = (
        [*observed.gaps, TimeGap(lived_until_ms, now_ms)] if now_ms - lived_until_ms > JITTER_MS else [*observed.gaps]
    )
    if len(gaps) > limits.TIME_GAPS_MAX:  # the two nearest become one, by moving the earlier one later
        later = min(range(1, len(gaps)), key=lambda place: gaps[place].start_ms - gaps[place - 1].end_ms)
        gaps[later - 1 : later + 1] = [TimeGap(gaps[later].start_ms - gaps[later - 1].length_ms, gaps[later].end_ms)]
    return ObservedTimeItem(now_ms, tuple(gaps))


def drop_accepted(observed: ObservedTimeItem, accepted: Collection[tuple[int, int]]) -> ObservedTimeItem:
    """Return the observed time without the gaps that an admin has accepted."""
    return observed._replace(gaps=tuple(gap for gap in observed.gaps if gap not in accepted))


def find_expiry(observed: ObservedTimeItem, period_ms: int) -> Expiry:
    """Go back from the end of the observed time until a whole period has counted."""
    before_ms, tolerated_ms = observed.until_ms - period_ms, period_ms // TOLERATED_PARTS
    uncounted: list[TimeGap] = []
    for gap in reversed(observed.gaps):
        if gap.end_ms <= before_ms:
            break
        if gap.length_ms <= tolerated_ms:
            tolerated_ms -= gap.length_ms
        else:
            before_ms -= gap.length_ms
            uncounted.insert(0, gap)
    return Expiry(before_ms, tuple(uncounted))
