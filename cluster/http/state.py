"""Reads of state: `GET /state`, `GET /projects`.

The answer has the hashed values under the hashed names, so a reader can recompute every hash. Only committed state is
shown. A large state is written in slices, and other requests are served in between. Since states are immutable, all
slices show the same state.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from itertools import chain
from typing import NamedTuple

import msgspec
from aiohttp import web

from cluster.http import earlier, responses
from cluster.http.project_status import status_fields
from cluster.http.request import (
    LINEARIZABLE,
    NODE,
    as_of,
    consistent,
    context_of,
    existing,
    number,
    project_of,
    provenance,
)
from cluster.node.node import Node
from cluster.runtime.clock import Clock
from swoosh import state
from swoosh.errors import Malformed
from swoosh.outcome import Code
from swoosh.proposal import CLUSTER, project_id

routes = web.RouteTableDef()

CONTROL = "Control"
PAGE = 50
PAGE_MAX = 200
SLICE_BYTES = 64 * 1024
"""How much is written before other requests get a turn: about a millisecond of work."""
ENCODED_MAX = 256
"""How many encoded states are kept. Each is shorter than a slice, so together they take at most 16 MiB."""


class Encoded(NamedTuple):
    """The part of an answer to `GET /state` that depends only on the state and the projection."""

    state_hash: str
    text: bytes


ENCODED: web.AppKey[dict[tuple[str, str], Encoded]] = web.AppKey("encoded_states")
"""The last encoded state, by project and projection."""


@routes.get("/state")
async def get_state(request: web.Request) -> web.Response:
    """The regions of one project (Brief §5): all, or those listed in `projection`."""
    node = request.app[NODE]
    wanted_id = project_of(request)
    names = _projection(request.query.get("projection", ""), wanted_id)
    await consistent(request)
    if "at" in request.query:
        seen = await earlier.see(request, wanted_id, earlier.place_of(request, "at"))
        index, found = seen.index, seen.project
    else:
        index, found = node.machine.position.index, node.machine.project(wanted_id)
    project = existing(found, wanted_id)
    said = headers(project)
    if (tags := request.headers.get("If-None-Match")) and _matches(tags, project.state_hash):
        return responses.not_modified(said["ETag"])
    head = _head(node, project, index, context_of(request).consistency)
    return responses.record(_body(request.app, head, project, names), said)


def headers(project: state.Project) -> dict[str, str]:
    """The response headers that name a project's state."""
    return {"ETag": f'W/"{project.state_hash}"', responses.STATE_HASH: project.state_hash}


def _head(node: Node, project: state.Project, index: int, consistency: str) -> bytes:
    """The beginning of the JSON of a state: who answers, and as of which log index."""
    head = {
        "project": project.id,
        "state_hash": project.state_hash,
        "hash": project.state_hash,
        "hlc_last": project.regions.hlc_last.hlc,
        **as_of(node, consistency),
        "index": index,
    }
    if consistency != LINEARIZABLE:
        head["age_ms"] = int(node.health.staleness_s() * 1000)
    return msgspec.json.encode(head)[:-1] + b","


def _body(
    app: web.Application, head: bytes, project: state.Project, names: Sequence[str]
) -> bytes | AsyncIterator[bytes]:
    """The JSON of a state. Encoding it is most of the work of a read, so a short one is kept for the next reader."""
    cache, key = app[ENCODED], (project.id, ",".join(names))
    known = cache.get(key)
    if known is not None and known.state_hash == project.state_hash:
        return head + known.text
    body = sliced(app[NODE].clock, chain((head,), _pieces(project, names or _shown(project.regions))))
    if isinstance(body, bytes):
        cache[key] = Encoded(project.state_hash, body[len(head) :])
        if len(cache) > ENCODED_MAX:
            del cache[next(iter(cache))]
    return body


def _shown(regions: state.Regions) -> list[str]:
    """The regions of an answer that names none: those that the state hash covers, and what is derived from them."""
    names = state.SERVED[type(regions)]
    shown = [names[name] for name in state.in_use(regions)]
    return [*shown, CONTROL] if isinstance(regions, state.ProjectRegions) else shown


def _known(kind: type[object]) -> list[str]:
    return [*state.SERVED[kind].values(), *([CONTROL] if kind is state.ProjectRegions else [])]


def _projection(text: str, project: str) -> list[str]:
    """The regions in a comma-separated list. Case does not matter."""
    if not text:
        return []
    known = _known(state.regions_type(project))
    folded = {name.lower(): name for name in known}
    asked = [name.strip() for name in text.split(",") if name.strip()]
    unknown = [name for name in asked if name.lower() not in folded]
    if unknown:
        reason = f"no region {unknown[0][:64]!r}; there are {', '.join(known)}"
        raise Malformed(reason, Code.UNKNOWN_PROJECTION)
    return list(dict.fromkeys(folded[name.lower()] for name in asked))


def _pieces(project: state.Project, names: Sequence[str]) -> Iterator[bytes]:
    """The JSON of a state after its `_head`."""
    hashes = {"region_hashes": project.region_hashes, "collections": state.collection_paths(project)}
    yield msgspec.json.encode(hashes)[1:-1]
    opening = b',"projection":{'
    for name in names:
        yield opening + msgspec.json.encode(name) + b":"
        yield from _region(project, name)
        opening = b","
    yield b"}}"


def _region(project: state.Project, name: str) -> Iterable[bytes]:
    if name == CONTROL:
        return (msgspec.json.encode(state.control(state.as_project(project.regions))),)
    return state.served(project.regions, name)


def sliced(clock: Clock, pieces: Iterable[bytes]) -> bytes | AsyncIterator[bytes]:
    """A text as the body of an answer: whole, or if it is long, in slices with other requests in between."""
    slices = _slices(pieces)
    first, second = next(slices), next(slices, None)
    return first if second is None else _paced(clock, chain((first, second), slices))


def _slices(pieces: Iterable[bytes]) -> Iterator[bytes]:
    text = bytearray()
    for piece in pieces:
        text += piece
        if len(text) >= SLICE_BYTES:
            yield bytes(text)
            text.clear()
    yield bytes(text)


async def _paced(clock: Clock, slices: Iterable[bytes]) -> AsyncIterator[bytes]:
    for text in slices:
        yield text
        await clock.sleep(0)


def _matches(if_none_match: str, state_hash: str) -> bool:
    """Whether one of the entity tags matches this state (RFC 9110 §13.1.2, weak comparison)."""
    tags = (tag.strip().removeprefix("W/").strip('"') for tag in if_none_match.split(","))
    return any(tag in ("*", state_hash) for tag in tags)


@routes.get("/projects")
async def get_projects(request: web.Request) -> web.Response:
    """The projects after the id `after`, each with its current hash, phases and status; with `search`, only those
    with this text in their id.
    """
    node = request.app[NODE]
    limit = max(1, number(request, "limit", PAGE, PAGE_MAX))
    after = request.query.get("after", "")
    if after:
        project_id(after)
    await consistent(request)
    matching, search = node.machine.project_ids(), request.query.get("search", "")
    if search:
        matching = [name for name in matching if search in name]
    ids = matching[bisect_right(matching, after) :]
    rows, seen = [], provenance(request)  # read first, so that a reader misses nothing after this index
    for name in ids[:limit]:
        await node.clock.sleep(0)
        project = node.machine.project(name)
        if project is not None:
            rows.append(_row(project) | status_fields(node, project.id, project.regions))
    total = len(matching) - (search in CLUSTER)
    following = rows[-1]["project"] if len(ids) > limit else None
    return responses.ok({"projects": rows, "next": following, "total": total, **seen})


def _row(project: state.Project) -> dict[str, object]:
    names = state.SERVED[type(project.regions)]
    regions = ((names[name], region) for name, region in state.in_use(project.regions).items())
    return {
        "project": project.id,
        "state_hash": project.state_hash,
        "seq": project.seq,
        "record_hash": project.wal_head,
        "hlc_last": project.regions.hlc_last.hlc,
        "quarantined": project.quarantined,
        "phases": {served: region.phase for served, region in regions if isinstance(region, state.Region)},
    }
