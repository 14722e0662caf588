"""Serves reads of earlier states: `GET /changes`, and the parameter `at` of other reads."""

import asyncio
import re

import msgspec
from aiohttp import web

from cluster.http import responses
from cluster.http.authorisation import requires
from cluster.http.request import (
    NODE_APP_KEY,
    build_read_origin_fields,
    get_request_deadline,
    has_caller_left,
    parse_int_parameter,
    parse_project_parameter,
    wait_for_requested_consistency,
)
from cluster.http.responses import EarlyResponse
from cluster.integrity.earlier_state import StateNotKept
from cluster.node.look_back import LATEST_LOG_POSITION, PastState
from cluster.runtime.clock import wait_for_future_or_deadline
from cluster.runtime.time_text import parse_time
from cluster.security.permissions import Permission
from cluster.storage.history import DAMAGED_HISTORY_LINK, LogMark
from swoosh.errors import Malformed
from swoosh.outcome import Code, Unavailable

routes = web.RouteTableDef()

DEFAULT_CHANGES_LIMIT = 100
CHANGES_LIMIT_MAX = 1_000
CALLER_CHECK_SECONDS = 0.1
"""A node computes one earlier state at a time, so it checks at this interval whether the caller still waits."""
_UNESCAPED_OFFSET_PATTERN = re.compile(r"([\d-]+[T ][\d:.,]+) {1,2}([\d:]+)")
"""Matches a time with an offset such as `+00:00` that was pasted into a URL, where an unescaped `+` becomes a space."""


@routes.get("/changes")
@requires(Permission.READ_PROJECT)
async def get_changes(request: web.Request) -> web.Response:
    """Respond with a project's transitions after the log position `from`, up to the position `to`.

    Each transition comes with the fields that it changed, and the name of its signer.
    """
    project = parse_project_parameter(request)
    limit = max(1, parse_int_parameter(request, "limit", DEFAULT_CHANGES_LIMIT, CHANGES_LIMIT_MAX))
    await wait_for_requested_consistency(request)
    newest = request.app[NODE_APP_KEY].machine.position.index
    since = parse_log_position(request, "from")
    upto = parse_log_position(request, "to") if "to" in request.query else LogMark(newest, LATEST_LOG_POSITION)
    if (since.stamp_us == LATEST_LOG_POSITION) == (upto.stamp_us == LATEST_LOG_POSITION) and since > upto:
        raise Malformed("from: it is after `to`")
    past_state = await read_past_project_state(request, project, upto, since=since, steps_max=limit)
    known = request.app[NODE_APP_KEY].machine.registry.get_active_identity
    steps = [
        {**msgspec.to_builtins(step), "name": signer.name if (signer := known(step.signer)) else ""}
        for step in past_state.steps
    ]
    following = past_state.index if len(steps) >= limit and past_state.index < upto.index else None
    body = {"project": project, "changes": steps, "next": following}
    return responses.build_ok_response({**body, **build_read_origin_fields(request), "index": past_state.index})


def parse_log_position(request: web.Request, name: str) -> LogMark:
    """Parse the query parameter ``name`` as a log position, which is a log index or a time.

    A time without an offset is in UTC.

    Raises:
        Malformed: The value is neither an index nor a time, or the log has no entry with that index yet.
    """
    newest = request.app[NODE_APP_KEY].machine.position.index
    text = request.query.get(name, "")
    if not text.isdecimal():
        return LogMark(newest, _parse_time_as_microseconds(name, text))
    index = parse_int_parameter(request, name, newest)
    if index > newest:
        raise Malformed(f"{name}: the newest entry is {newest}, got {index}")
    return LogMark(index, LATEST_LOG_POSITION)


def _parse_time_as_microseconds(name: str, text: str) -> int:
    if "#" in text:
        raise Malformed(
            f"{name}: {text[:40]!r} is an HLC, the time of a proposal, which is not that of its log entry; give the "
            "entry's index, or its time from `swoosh log`"
        )
    pasted = _UNESCAPED_OFFSET_PATTERN.fullmatch(text)
    try:
        return parse_time("+".join(pasted.groups()) if pasted else text).unix_us
    except ValueError:
        raise Malformed(
            f"{name}: expected a log index or a time such as 2026-10-19T01:23:45Z, got {text[:40]!r}"
        ) from None


async def read_past_project_state(
    request: web.Request, project: str, upto: LogMark, *, since: LogMark | None = None, steps_max: int = 0
) -> PastState:
    """Return the state that ``project`` had at the earlier log position ``upto``.

    Raise EarlyResponse if this node cannot provide that state.
    """
    node = request.app[NODE_APP_KEY]
    if node.look_back is None:
        reason = "this node keeps no earlier states; GET /wal has the records"
        raise EarlyResponse(responses.build_refusal_response(Code.NOT_IMPLEMENTED, reason))
    reading = asyncio.ensure_future(
        node.look_back.read_past_state(project, upto, get_request_deadline(request), since=since, steps_max=steps_max)
    )
    try:
        while not await wait_for_future_or_deadline(node.clock, node.clock.monotonic() + CALLER_CHECK_SECONDS, reading):
            if has_caller_left(request):
                raise EarlyResponse(responses.build_refusal_response(Code.NOT_KEPT, "the caller has gone"))
    finally:
        reading.cancel()
    found = reading.result()
    if isinstance(found, Unavailable):
        raise EarlyResponse(found)
    if isinstance(found, StateNotKept):
        oldest = node.look_back.find_oldest_state_index(project)
        shown = "none can be shown yet" if oldest is None else f"the oldest that can be shown is {oldest}"
        if found.is_damaged:
            shown = f"ask another node, and see {DAMAGED_HISTORY_LINK}"
        raise EarlyResponse(responses.build_refusal_response(Code.NOT_KEPT, f"{found.reason}; {shown}", oldest=oldest))
    return found
