"""Computes the age of records from the time that running leaders have observed.

The log's time comes from wall clocks. After all nodes were down, nobody can tell a long outage from a wrong clock, and
a deletion cannot be undone. So leaders compare the log's time with a monotonic clock, and record any time that they did
not observe as *gaps*. Short gaps count toward the age of a record, up to a tenth of its retention period in total.
Other gaps count only once an admin has accepted them.

Time counts only as far as it has been observed. So nothing is lost if a leader crashes before it has recorded a gap,
because the next leader finds the same gap.
"""

from collections.abc import Collection
from typing import NamedTuple

from swoosh import limits
from swoosh.chart import Chart
from swoosh.entry import ObservedTimeItem, TimeGap
from swoosh.hlc import duration_text
from swoosh.settings import DAY_MS

GAPS_ACCEPTED_TRANSITION = "TIME_GAPS_ACCEPTED"
CLOCK_JITTER_MS = 10
"""Sets the largest difference between the log's time and the monotonic clock that does not count as a gap.

Small differences arise because two clocks are never read at the same moment.
"""
TOLERATED_GAP_DIVISOR = 10
"""Limits the unobserved time that counts toward a record's age without an admin's acceptance.

The limit is the retention period divided by this number.
"""
FUTURE_GAP_MARGIN_MS = 60_000
"""A gap may end this far ahead of a node's clock and still be real, because the nodes' clocks differ a little."""


class RetentionCutoff(NamedTuple):
    """Says which records have outlived the retention period: those written up to the time ``before_ms``.

    ``uncounted`` lists later spans of time that no leader has observed, and that did not count toward the records' age.
    """

    before_ms: int
    uncounted: tuple[TimeGap, ...] = ()


def is_time_observation_supported(chart: Chart) -> bool:
    """Return whether the statechart ``chart`` is new enough for leaders to record which time they have observed."""
    return GAPS_ACCEPTED_TRANSITION in chart.cluster.transitions


def extend_observed_time(observed: ObservedTimeItem, now_ms: int, lived_ms: int) -> ObservedTimeItem:
    """Extend the record of observed time, ``observed``, up to the log's time ``now_ms``, and return the result.

    ``lived_ms`` is the time that a leader has measured since that record ended. Any remaining time becomes a new gap.
    The gap is placed at the end, wherever the clock really jumped, so that no record seems older than it is.
    """
    now_ms = max(now_ms, observed.until_ms)
    lived_until_ms = observed.until_ms + lived_ms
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
    """Compute which records have outlived the retention period ``period_ms``.

    The cutoff lies ``period_ms`` before the end of the time that leaders have observed. Each gap in that time moves the
    cutoff further back, if the gap is too long to count without an admin's acceptance.
    """
    before_ms = observed.until_ms - period_ms
    tolerated_ms = period_ms // TOLERATED_GAP_DIVISOR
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


def is_gap_in_future(gap: TimeGap, clock_ms: int) -> bool:
    """Return whether ``gap`` ends after the wall clock's time ``clock_ms``, so that it cannot have passed."""
    return gap.end_ms > clock_ms + FUTURE_GAP_MARGIN_MS


def format_gap_length(length_ms: int) -> str:
    """Format the length of a gap for people. Days are rounded to the nearest, so that 40 days and a reboot are 40."""
    return duration_text(length_ms if length_ms < 2 * DAY_MS else (length_ms + DAY_MS // 2) // DAY_MS * DAY_MS)
