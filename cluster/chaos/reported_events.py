"""Fetches the events that the cluster itself has recorded during a chaos run."""

import math
import time
from collections.abc import Sequence

import msgspec

from cluster.chaos.faults import InjectedFault
from cluster.chaos.nodes import ObservedCluster
from cluster.events.event import Event
from swoosh.client import Client, ClientError

EARLY_SECONDS = 1.0
"""An event may be dated this long before its fault, because a node knows only when it last heard from another."""


class ReportedEvents(msgspec.Struct):
    """Holds the response to `GET /members/events`."""

    now_ms: int
    events: list[Event]
    silent: dict[str, str]


async def fetch_events(client: Client, since_ms: int) -> ReportedEvents:
    """Fetch the merged events of all nodes."""
    return msgspec.convert(await client.get("/members/events", since_ms=str(since_ms)), ReportedEvents)


async def add_reports_to_faults(cluster: ObservedCluster, faults: Sequence[InjectedFault]) -> ReportedEvents | None:
    """Fill in ``reported`` of each fault, with its events or with the reason why they are unknown.

    Return all events, or None if they cannot be read.
    """
    try:
        async with Client(cluster.endpoints, token=cluster.token) as client:
            found = await fetch_events(client, 0)
    except (ClientError, msgspec.ValidationError) as error:
        for fault in faults:
            fault.reported = [f"its events could not be read: {error}"]
        return None
    assign_events_to_faults(found, faults, time.monotonic() - found.now_ms / 1000)
    return found


def assign_events_to_faults(found: ReportedEvents, faults: Sequence[InjectedFault], clock_offset: float) -> None:
    """Give each fault the events from the start of its command until the next fault that follows its repair.

    ``clock_offset`` converts the cluster's seconds to this machine's monotonic clock.
    """
    for fault in faults:
        later = (each.start - each.causing_seconds for each in faults if each.start >= fault.end and each is not fault)
        since_ms = 1000 * (fault.start - fault.causing_seconds - EARLY_SECONDS - clock_offset)
        until_ms = 1000 * (min(later, default=math.inf) - EARLY_SECONDS - clock_offset)
        fault.reported = [f"the events of {node} are missing: {why}" for node, why in found.silent.items()]
        for event in found.events:
            has_repeats_then = event.count > 1 and event.overlaps(since_ms + 2000 * EARLY_SECONDS, until_ms)
            if since_ms <= event.at_ms < until_ms or has_repeats_then:
                fault.reported.append(f"{event.node or 'cluster'}: {event.text}")
