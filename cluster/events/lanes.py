"""Derives from merged events who led, who was absent, and which problems lasted, for the lanes on the page."""

import math
from bisect import bisect_right
from collections.abc import Collection, Iterator, Sequence
from enum import StrEnum, auto
from itertools import zip_longest

import msgspec

from cluster.events.consequences import CUT_OFF_CODES
from cluster.events.elections import ElectionCause, has_stopped_before
from cluster.events.event import Event, EventKind, EventState
from cluster.events.outages import JOINED_GAP_MS_MAX, OUTAGE_CODE
from cluster.events.problems import NodeProblemCode
from cluster.events.time_index import index_events


class SpanKind(StrEnum):
    LED = auto()
    ABSENT = auto()
    """In the lane of the cluster, this is an outage."""
    PROBLEM = auto()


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
    events: Sequence[Event], members: Collection[str], since_ms: int, until_ms: int, silent: Collection[str] = ()
) -> list[Lane]:
    """Build a lane for each member and each former member with events, and a last one for the cluster.

    ``silent`` names those of the ``members`` whose histories are missing.
    """
    nodes = sorted({*members, *(each.node for each in events if each.node)})
    lanes = {node: Lane(node, []) for node in (*nodes, None)}

    def add(node: str | None, kind: SpanKind, event: Event, at_ms: float, end_ms: float) -> None:
        from_ms = max(at_ms, since_ms)
        end_ms = min(end_ms, until_ms)
        if node in lanes and from_ms <= end_ms:
            lanes[node].spans.append(Span(kind, int(from_ms), int(end_ms), event.text))

    absences = [each for each in events if _is_absence(each, members, silent)]
    for election, at_ms, end_ms in _iter_leaderships(events, absences):
        add(election.node, SpanKind.LED, election, at_ms, end_ms)
    # A node without a majority may be the only one that works. If it is the absent one, the others say so.
    shown_absent = {each for each in absences if each.code != NodeProblemCode.NO_MAJORITY}
    for event in events:
        if event.code == OUTAGE_CODE or event in shown_absent:
            add(event.node, SpanKind.ABSENT, event, event.at_ms, event.end_ms)
        elif event.kind is EventKind.PROBLEM:
            add(event.node, SpanKind.PROBLEM, event, event.at_ms, event.end_ms)
            if event.code in (NodeProblemCode.LINK_BROKEN, NodeProblemCode.SLOW_LINK):
                add(event.subject, SpanKind.PROBLEM, event, event.at_ms, event.end_ms)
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
