"""Keeps the outages that a node has reported in its own history.

An outage is derived from the histories of several nodes. Without this, it would vanish while those nodes are down,
which is when somebody looks for it. The kept outages are used only then, and are never sent to other members.
"""

import math
from collections.abc import Iterable

from msgspec.structs import replace

from cluster.events.event import Event, EventKind, EventState
from cluster.events.history import REPORTED_OUTAGE_CODE, EventHistory
from cluster.events.outages import Period
from cluster.events.time_index import TimeIndex

_TEXT_PREFIX = "had an outage: "


def read_reported_outages(history: EventHistory) -> list[Period]:
    """Return the kept outages, the oldest first."""
    events = history.collect_problems(REPORTED_OUTAGE_CODE).values()
    return sorted(
        Period(each.at_ms, each.end_ms, each.text.removeprefix(_TEXT_PREFIX), each.state is EventState.ENDED)
        for each in events
    )


def record_reported_outages(history: EventHistory, outages: Iterable[Period], *, has_all_histories: bool) -> None:
    """Keep those of the ``outages`` that have ended. One that is kept already is revised only from all histories."""
    kept = history.collect_problems(REPORTED_OUTAGE_CODE)
    numbers = TimeIndex(kept, lambda number: (kept[number].at_ms, kept[number].end_ms))
    for outage in outages:
        if math.isinf(outage.until_ms):
            continue
        event = _build_event(outage)
        overlapping = numbers.find(outage.at_ms, outage.until_ms)
        if not overlapping:
            history.add(event)
        elif has_all_histories and replace(kept[number := overlapping[0]], seen_by=()) != event:
            history.update(number, replace(event, seen_by=(history.node,)))


def _build_event(outage: Period) -> Event:
    return Event(
        kind=EventKind.PROBLEM,
        code=REPORTED_OUTAGE_CODE,
        node=None,
        text=_TEXT_PREFIX + outage.cause,
        at_ms=int(outage.at_ms),
        until_ms=int(outage.until_ms),
        state=EventState.ENDED if outage.is_exact else EventState.UNOBSERVED,
    )
