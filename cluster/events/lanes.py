"""Derives from merged events who led, who was absent, and which problems lasted, for the lanes on the page."""

import math
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from enum import StrEnum, auto
from itertools import zip_longest

import msgspec

from cluster.events.consequences import CUT_OFF_CODES
from cluster.events.elections import ElectionCause, has_stopped_before
from cluster.events.event import Event, EventKind, EventState
from cluster.events.outages import JOINED_GAP_MS_MAX, OUTAGE_CODE, Period, subtract_periods
from cluster.events.problems import NodeProblemCode
from cluster.events.time_index import index_events

_UNKNOWN_TEXT = "the histories of the nodes that respond cannot tell"


class SpanKind(StrEnum):
    LED = auto()
    ABSENT = auto()
    """In the lane of the cluster, this is an outage."""
    PROBLEM = auto()
    UNKNOWN = auto()
    """The histories that are present cannot tell what the cluster, or a node whose history is missing, has done."""


class Span(msgspec.Struct, frozen=True):
    kind: SpanKind
    from_ms: int
    until_ms: int
    text: str


class Lane(msgspec.Struct, frozen=True):
    """Holds the spans of a node, or of the whole cluster if ``node`` is None."""

    node: str | None
    spans: list[Span]


def build_lanes(
    events: Sequence[Event],
    members: Collection[str],
    since_ms: int,
    until_ms: int,
    silent: Collection[str] = (),
    unknown: Sequence[Period] = (),
) -> list[Lane]:
    """Build a lane for each member and each former member with events, and a last one for the cluster.

    ``silent`` names those of the ``members`` whose histories are missing. Nobody is said to have led in the
    ``unknown`` periods, and none of the ``silent`` to have been absent then, or to have led during an outage.
    """
    nodes = sorted({*members, *(each.node for each in events if each.node)})
    lanes = {node: Lane(node, []) for node in (*nodes, None)}
    periods: defaultdict[tuple[str | None, SpanKind], list[Period]] = defaultdict(list)
    absences = [each for each in events if _is_absence(each, members, silent)]
    for election, at_ms, end_ms in _iter_leaderships(events, absences):
        periods[election.node, SpanKind.LED].append(Period(at_ms, end_ms, election.text))
    # A node without a majority may be the only one that works. If it is the absent one, the others say so.
    shown_absent = {each for each in absences if each.code != NodeProblemCode.NO_MAJORITY}
    for event in events:
        period = Period(event.at_ms, event.end_ms, event.text)
        if event.code == OUTAGE_CODE or event in shown_absent:
            periods[event.node, SpanKind.ABSENT].append(period)
        elif event.kind is EventKind.PROBLEM:
            periods[event.node, SpanKind.PROBLEM].append(period)
            if event.code in (NodeProblemCode.LINK_BROKEN, NodeProblemCode.SLOW_LINK):
                periods[event.subject, SpanKind.PROBLEM].append(period)

    outages = periods[None, SpanKind.ABSENT]
    for node, lane in lanes.items():
        is_silent = node is not None and node in silent
        gaps = {SpanKind.LED: [*unknown]}
        if is_silent:
            gaps = {SpanKind.LED: [*unknown, *outages], SpanKind.ABSENT: [*unknown]}
        if node is None or is_silent:
            periods[node, SpanKind.UNKNOWN] = [each._replace(cause=_UNKNOWN_TEXT) for each in unknown]
        for kind in SpanKind:
            for period in subtract_periods(periods[node, kind], gaps.get(kind, ())):
                from_ms = max(period.at_ms, since_ms)
                end_ms = min(period.until_ms, until_ms)
                if from_ms <= end_ms:
                    lane.spans.append(Span(kind, int(from_ms), int(end_ms), period.cause))
    return list(lanes.values())


def _is_absence(event: Event, members: Collection[str], silent: Collection[str]) -> bool:
    """A node that came and went was not absent all the time, and neither was one that only a minority has missed."""
    if event.count > 1:
        return False
    if event.code != NodeProblemCode.UNREACHABLE:
        return event.kind is EventKind.STOP or event.code in CUT_OFF_CODES
    is_missed_by_majority = 2 * len(event.seen_by) > len(members)
    is_missed_by_all = all(each in (event.node, *event.seen_by, *silent) for each in members)
    is_still_gone = event.node in silent and event.state is EventState.ONGOING
    return is_missed_by_majority or is_missed_by_all or is_still_gone


def _iter_leaderships(events: Sequence[Event], absences: Sequence[Event]) -> Iterator[tuple[Event, float, float]]:
    """Yield each time in which a node led, with its election. A leader may outlast an absence, but not a stop."""
    elections = [each for each in events if each.kind is EventKind.ELECTION]
    outages = index_events(each for each in events if each.code == OUTAGE_CODE)
    for election, following in zip_longest(elections, elections[1:]):
        end_ms = math.inf if following is None else following.at_ms - (following.leaderless_ms or 0)
        if following is not None and following.code == ElectionCause.LEARNED:
            # No history says when this leadership ended, so it ends where the outage before the next one begins.
            final = (each for each in outages.find(end_ms - JOINED_GAP_MS_MAX, end_ms) if each.at_ms < end_ms)
            end_ms = min((each.at_ms for each in final), default=end_ms)
        end_ms = max(end_ms, election.at_ms)
        first = bisect_right(absences, election.at_ms, key=lambda each: each.at_ms)
        last = bisect_right(absences, end_ms, key=lambda each: each.at_ms)
        at_ms: float = election.at_ms
        for absence in absences[first:last]:
            if absence.node != election.node or has_stopped_before(absence, election):
                continue
            if at_ms < absence.at_ms:
                yield election, at_ms, absence.at_ms
            at_ms = math.inf if absence.kind is EventKind.STOP else max(at_ms, absence.end_ms)
        if at_ms <= end_ms:
            yield election, at_ms, end_ms
