"""Computes the age of records from the time that running leaders have observed.

The log's time comes from wall clocks. After all nodes were down, nobody can tell a long outage from a wrong clock, and
a deletion cannot be undone. So leaders compare the log's time with a monotonic clock, and record any time that they did
not observe as *gaps*. Short gaps count toward the age of a record, up to a tenth of its retention period in total.
Other gaps count only once an admin has accepted them.

Time counts only as far as it has been observed. So nothing is lost if a leader crashes before it has recorded a gap,
because the next leader finds the same gap.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

from swoosh import limits
from swoosh.chart import Chart
from swoosh.entry import ObservedTimeItem, TimeGap

GAPS_ACCEPTED_TRANSITION = "TIME_GAPS_ACCEPTED"
CLOCK_JITTER_MS = 10
"""Sets the largest difference between the log's time and the monotonic clock that does not count as a gap.

Small differences arise because two clocks are never read at the same moment.
"""
TOLERATED_GAP_DIVISOR = 10
"""Limits the unobserved time that counts toward a record's age without an admin's acceptance.

The limit is the retention period divided by this number.
"""


class RetentionCutoff(NamedTuple):
    """Holds the time ``before_ms`` up to which records are older than the retention period.

    ``uncounted`` lists the later gaps in the observed time that were not counted toward the records' age.
    """

    before_ms: int
    uncounted: tuple[TimeGap, ...] = ()


def is_time_observation_supported(chart: Chart) -> bool:
    """Return whether the statechart ``chart`` is new enough for leaders to record which time they have observed."""
    return GAPS_ACCEPTED_TRANSITION in chart.cluster.transitions


def extend_observed_time(observed: ObservedTimeItem, now_ms: int, lived_ms: int) -> ObservedTimeItem:
    """Return ``observed`` extended up to the log's time ``now_ms``, given that a leader has observed ``lived_ms``
    passing since ``observed`` ended.

    Any remaining time becomes a new gap. The gap is placed at the end, so that no record is taken for older than it is,
    whenever the clock actually jumped.
    """
    now_ms, lived_until_ms = max(now_ms, observed.until_ms), observed.until_ms + lived_ms
    gaps = (
        [*observed.gaps, TimeGap(lived_until_ms, now_ms)]
        if now_ms - lived_until_ms > CLOCK_JITTER_MS
        else [*observed.gaps]
    )
    if len(gaps) > limits.TIME_GAPS_MAX:  # the two nearest become one, by moving the earlier one later
        later = min(range(1, len(gaps)), key=lambda place: gaps[place].start_ms - gaps[place - 1].end_ms)
        gaps[later - 1 : later + 1] = [TimeGap(gaps[later].start_ms - gaps[later - 1].length_ms, gaps[later].end_ms)]
    return ObservedTimeItem(now_ms, tuple(gaps))


def drop_accepted_gaps(observed: ObservedTimeItem, accepted: Collection[tuple[int, int]]) -> ObservedTimeItem:
    """Return ``observed`` without the gaps of unobserved time that an admin has ``accepted``."""
    return observed._replace(gaps=tuple(gap for gap in observed.gaps if gap not in accepted))


def compute_retention_cutoff(observed: ObservedTimeItem, period_ms: int) -> RetentionCutoff:
    """Return the time up to which records are older than the retention period ``period_ms``.

    Go back by ``period_ms`` from the end of the observed time. Go back further by the length of each gap that is too
    long to count without an admin's acceptance.
    """
    before_ms, tolerated_ms = observed.until_ms - period_ms, period_ms // TOLERATED_GAP_DIVISOR
    uncounted: list[TimeGap] = []
    for gap in reversed(observed.gaps):
        if gap.end_ms <= before_ms:
            break
        if gap.length_ms <= tolerated_ms:
            tolerated_ms -= gap.length_ms
        else:
            before_ms -= gap.length_ms
            uncounted.insert(0, gap)
    return RetentionCutoff(before_ms, tuple(uncounted))
