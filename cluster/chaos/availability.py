"""Finds the longest time in which the callers could not write although a majority of the nodes was healthy.

A node counts as healthy unless the run has caused a fault there, or the node itself reports that it was frozen, as on
an overloaded machine. So a node that a load balancer hides excuses no pause.
"""

from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import NamedTuple

from cluster.chaos.checker.history import Attempt, HistoryEvent, ProposalResponseKind
from cluster.chaos.faults import InjectedFault
from cluster.events.event import Event
from cluster.events.problems import NodeProblemCode


class Interval(NamedTuple):
    """Holds two times, in seconds on the monotonic clock."""

    start: float
    end: float

    @property
    def seconds(self) -> float:
        return self.end - self.start


def list_unhealthy_times(
    faults: Sequence[InjectedFault], events: Sequence[Event] = (), clock_offset: float = 0.0
) -> list[tuple[str, Interval]]:
    """List when each node was not healthy. A fault lasts until the nodes were ready again.

    ``clock_offset`` converts the seconds of the ``events`` to the monotonic clock.
    """
    found = [
        (node, Interval(fault.start - fault.causing_seconds, fault.end + fault.settling_seconds))
        for fault in faults
        for node in fault.nodes
    ]
    for event in events:
        is_single_freeze = event.code == NodeProblemCode.FROZEN and event.count == 1
        if is_single_freeze and event.node and event.until_ms:
            found.append(
                (event.node, Interval(event.at_ms / 1000 + clock_offset, event.until_ms / 1000 + clock_offset))
            )
    return found


def find_longest_write_pause(
    history: Sequence[HistoryEvent], unhealthy: Sequence[tuple[str, Interval]], nodes: int, stopped: float
) -> Interval | None:
    """Return the longest pause of the writes, or None if none was ever acknowledged.

    The callers were told to stop at the time ``stopped``.
    """
    outages = list(_find_times_without_majority(unhealthy, nodes))
    parts = (part for pause in _find_write_pauses(history, stopped) for part in _subtract(pause, outages))
    return max(parts, key=lambda part: part.seconds, default=None)


def _find_write_pauses(history: Sequence[HistoryEvent], stopped: float) -> Iterator[Interval]:
    """Yield the times between two acknowledgements in which a caller was trying to write."""
    attempts = [
        event for event in history if isinstance(event, Attempt) and event.verdict is not ProposalResponseKind.REFUSED
    ]
    acknowledged_at = None
    trying_since = None
    for attempt in sorted(attempts, key=lambda each: each.end):
        trying_since = attempt.start if trying_since is None else min(trying_since, attempt.start)
        if attempt.verdict is ProposalResponseKind.ACCEPTED:
            if acknowledged_at is not None:
                yield Interval(max(acknowledged_at, trying_since), attempt.end)
            acknowledged_at = attempt.end
            trying_since = None
    if acknowledged_at is not None and trying_since is not None:
        yield Interval(max(acknowledged_at, trying_since), stopped)


def _find_times_without_majority(unhealthy: Sequence[tuple[str, Interval]], nodes: int) -> Iterator[Interval]:
    moments = sorted({moment for _, interval in unhealthy for moment in interval})
    for start, end in pairwise(moments):
        affected = {node for node, interval in unhealthy if interval.start <= start and end <= interval.end}
        if 2 * len(affected) >= nodes:
            yield Interval(start, end)


def _subtract(pause: Interval, outages: Sequence[Interval]) -> Iterator[Interval]:
    """Yield the parts of ``pause`` that lie outside the ``outages``, which are in ascending order."""
    start = pause.start
    for outage in outages:
        if outage.start < pause.end and outage.end > start:
            if outage.start > start:
                yield Interval(start, outage.start)
            start = outage.end
    if start < pause.end:
        yield Interval(start, pause.end)
