"""Serves `GET /members/events`, which merges the histories of all members that respond. It needs no leader."""

from collections.abc import Collection, Mapping
from functools import partial
from typing import Any, NamedTuple

from aiohttp import web
from msgspec.msgpack import Decoder

from cluster.events.event import Event, EventKind
from cluster.events.history import HistoryExcerpt
from cluster.events.lanes import build_lanes
from cluster.events.merging import merge_histories
from cluster.events.outages import Availability, Period, add_own_knowledge, build_outage_event, derive_availability
from cluster.events.reported_outages import read_reported_outages, record_reported_outages
from cluster.events.summary import summarize_period
from cluster.http import responses
from cluster.http.authorisation import requires
from cluster.http.members import MEMBER_REPORTS, find_majority_loss_ms
from cluster.http.request import NODE_APP_KEY, READ_THROTTLE, get_request_context, parse_int_parameter
from cluster.network.peer_calls import PeerCall
from cluster.security.callers import AnonymousCaller
from cluster.security.permissions import Permission, is_operator
from swoosh import limits
from swoosh.errors import Malformed

routes = web.RouteTableDef()

PERIOD_MARGIN_MS = 3_600_000
"""Events this far outside the period are read too, since they may hold the cause or the rest of an outage."""
EVENTS_CALL = PeerCall[tuple[int, int], HistoryExcerpt](
    "/peer/events", Decoder(tuple[int, int]), Decoder(HistoryExcerpt)
)


class _Knowledge(NamedTuple):
    """Holds all that this node knows about a period."""

    histories: dict[str, list[Event]]
    silent: Collection[str]
    reported: list[Period]
    no_majority_since_ms: int | None


class _MergedHistories(NamedTuple):
    known: _Knowledge
    events: list[Event]
    availability: Availability


class HistoryMerger:
    """Remembers its last result, since an open page asks every few seconds, and events are rare."""

    def __init__(self) -> None:
        self._last: _MergedHistories | None = None

    def merge(self, known: _Knowledge) -> _MergedHistories:
        last = self._last
        if last is None or last.known != known:
            events = merge_histories(known.histories)
            derived = derive_availability(known.histories, events, known.silent)
            availability = add_own_knowledge(derived, known.reported, known.no_majority_since_ms)
            events += (build_outage_event(outage, known.histories) for outage in availability.outages)
            events.sort(key=lambda each: each.at_ms)
            last = self._last = _MergedHistories(known, events, availability)
        return last


HISTORY_MERGER = web.AppKey("history_merger", HistoryMerger)


async def serve_own_events(request: web.Request, peer: str, period: tuple[int, int]) -> HistoryExcerpt:
    """Return this node's events of a period to another member."""
    return request.app[NODE_APP_KEY].events.build_excerpt(*period)


@routes.get("/members/events")
@requires(Permission.READ_ALL, before_catch_up=True)
async def get_events(request: web.Request) -> web.Response:
    """Respond with the events that overlap a period, and name the members whose history is missing."""
    await request.app[READ_THROTTLE].wait()
    node = request.app[NODE_APP_KEY]
    history = node.events
    since_ms = parse_int_parameter(request, "since_ms", 0)
    until_ms = parse_int_parameter(request, "until_ms", limits.INTEGER_MAX)
    if until_ms < since_ms:
        raise Malformed("the period ends before it begins; swap its two times")
    context = get_request_context(request)
    context.wants_token = isinstance(context.caller, AnonymousCaller)
    hidden = () if is_operator(context.caller) else (EventKind.CREDENTIAL,)

    period = (since_ms - PERIOD_MARGIN_MS, until_ms + PERIOD_MARGIN_MS)
    excerpts, silent = await request.app[MEMBER_REPORTS].ask_all_members(EVENTS_CALL, period)
    excerpts[history.node] = history.build_excerpt(*period)
    known = _Knowledge(
        {member: excerpt.events for member, excerpt in excerpts.items()},
        silent,
        read_reported_outages(history) if silent else [],
        find_majority_loss_ms(node),
    )
    now_ms = history.now_ms
    merged = await node.compute(partial(request.app[HISTORY_MERGER].merge, known))
    # The histories were read for this period, so they may show only a part of an outage that reaches far beyond it.
    whole = (each for each in merged.availability.outages if period[0] < each.at_ms and each.until_ms < period[1])
    if node.chart.version != "12":  # the node may still go back to 0.14.0, which would list a kept outage twice
        record_reported_outages(history, whole, has_all_histories=not silent)
    fields = await node.compute(partial(_describe_period, merged, excerpts, hidden, since_ms, until_ms, now_ms))
    return responses.build_ok_response({"node": history.node, "now_ms": now_ms, **fields})


def _describe_period(
    merged: _MergedHistories,
    excerpts: Mapping[str, HistoryExcerpt],
    hidden: Collection[EventKind],
    since_ms: int,
    until_ms: int,
    now_ms: int,
) -> dict[str, Any]:
    silent = merged.known.silent
    shown = [each for each in merged.events if each.overlaps(since_ms, until_ms) and each.kind not in hidden]
    end_ms = min(until_ms, now_ms)
    return {
        "no_majority_since_ms": merged.known.no_majority_since_ms,
        "summary": summarize_period(merged.availability, shown, since_ms, end_ms),
        "events": shown,
        "lanes": build_lanes(
            merged.events, (*excerpts, *silent), since_ms, end_ms, silent, merged.availability.unknown
        ),
        "silent": silent,
        "dropped": [
            {"node": member, "kind": kind, "before_ms": before_ms}
            for member, excerpt in sorted(excerpts.items())
            for kind, before_ms in excerpt.dropped_before_ms.items()
            if kind not in hidden and before_ms > since_ms
        ],
        "credentials_hidden": bool(hidden),
    }
