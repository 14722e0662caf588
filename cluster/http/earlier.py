"""Questions about earlier states: `GET /changes`, and `at` in other reads."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta
from typing import Any

import msgspec
from aiohttp import web

from cluster.http import responses
from cluster.http.request import NODE, consistent, deadline, number, project_of, provenance
from cluster.http.responses import Ended
from cluster.integrity.earlier_state import StateNotKept
from cluster.node.look_back import LATEST, PastState
from cluster.storage.history import LogMark
from swoosh.errors import Malformed
from swoosh.outcome import Code, Unavailable

routes = web.RouteTableDef()

STEPS = 100
STEPS_MAX = 1_000
_PLUS_AS_SPACE = re.compile(r"([\d-]+[T ][\d:.,]+) ([\d:]+)")
"""A time with an offset such as `+00:00` that was pasted into a URL, where an unescaped `+` stands for a space."""


@routes.get("/changes")
async def get_changes(request: web.Request) -> web.Response:
    """What changed in a project after the place `from` up to `to`, transition by transition, and who proposed it."""
    project = project_of(request)
    limit = max(1, number(request, "limit", STEPS, STEPS_MAX))
    await consistent(request)
    newest = request.app[NODE].machine.position.index
    since, upto = (
        place_of(request, "from"),
        place_of(request, "to") if "to" in request.query else LogMark(newest, LATEST),
    )
    if (since.stamp_us == LATEST) == (upto.stamp_us == LATEST) and since > upto:
        raise Malformed("from: it is after `to`")
    seen = await see(request, project, upto, since=since, steps_max=limit)
    known = request.app[NODE].machine.registry.identity
    steps = [{**msgspec.to_builtins(step), "name": getattr(known(step.signer), "name", "")} for step in seen.steps]
    following = seen.index if len(steps) >= limit and seen.index < upto.index else None
    said = {"project": project, "changes": steps, "next": following}
    return responses.ok({**said, **provenance(request), "index": seen.index})


def place_of(request: web.Request, name: str) -> LogMark:
    """The place in the log that the query names by an index or a time, in UTC unless it says otherwise.

    Raises:
        Malformed: it is neither, or that entry does not exist yet.
    """
    newest, text = request.app[NODE].machine.position.index, request.query.get(name, "")
    if not text.isdecimal():
        return LogMark(newest, _time_us(name, text))
    index = number(request, name, newest)
    if index > newest:
        raise Malformed(f"{name}: the newest entry is {newest}, got {index}")
    return LogMark(index, LATEST)


def _time_us(name: str, text: str) -> int:
    if "#" in text:
        raise Malformed(
            f"{name}: {text[:40]!r} is an HLC, the time of a proposal, which is not that of its log entry; give the "
            "entry's index, or its time from `swoosh log`"
        )
    pasted = _PLUS_AS_SPACE.fullmatch(text)
    try:
        named = datetime.fromisoformat("+".join(pasted.groups()) if pasted else text)
    except ValueError:
        raise Malformed(
            f"{name}: expected a log index or a time such as 2026-10-19T01:23:45Z, got {text[:40]!r}"
        ) from None
    since = (named if named.tzinfo else named.replace(tzinfo=UTC)) - datetime.fromtimestamp(0, UTC)
    return max(0, since // timedelta(microseconds=1))


async def see(request: web.Request, project: str, upto: LogMark, **further: Any) -> PastState:
    """The project at an earlier place. Raises Ended if it cannot be shown."""
    node = request.app[NODE]
    if node.look_back is None:
        reason = "this node keeps no earlier states; GET /wal has the records"
        raise Ended(responses.refuse(Code.NOT_IMPLEMENTED, reason))
    found = await node.look_back.read_past_state(project, upto, deadline(request), **further)
    if isinstance(found, Unavailable):
        raise Ended(found)
    if isinstance(found, StateNotKept):
        oldest = node.look_back.oldest_index(project)
        shown = "none can be shown yet" if oldest is None else f"the oldest that can be shown is {oldest}"
        raise Ended(responses.refuse(Code.NOT_KEPT, f"{found.reason}; {shown}", oldest=oldest))
    return found
