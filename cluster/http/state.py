"""Serves the reads of state, `GET /state` and `GET /projects`.

The response contains exactly the names and values that were hashed, so a reader can recompute every hash. Only
committed state is shown. A large state is written in slices, and other requests are served in between. Since states are
immutable, all slices show the same state.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from itertools import chain
from typing import NamedTuple

import msgspec
from aiohttp import web

from cluster.http import earlier, responses
from cluster.http.project_status import STATUS_READER, build_project_status_fields
from cluster.http.request import (
    LINEARIZABLE,
    NODE_APP_KEY,
    build_node_origin_fields,
    build_read_origin_fields,
    get_request_context,
    parse_int_parameter,
    parse_project_parameter,
    require_existing_project,
    wait_for_requested_consistency,
)
from cluster.node.node import Node
from cluster.runtime.clock import Clock
from swoosh import state
from swoosh.errors import Malformed
from swoosh.outcome import Code
from swoosh.proposal import CLUSTER, project_id

routes = web.RouteTableDef()

CONTROL_REGION_NAME = "Control"
DEFAULT_PAGE_SIZE = 50
PAGE_SIZE_MAX = 200
SLICE_BYTES = 64 * 1024
"""A response is written in slices of this many bytes, and other requests are served between the slices.

Writing one slice takes about a millisecond.
"""
CACHED_STATES_MAX = 256
"""At most this many JSON-encoded project states are cached.

Each is shorter than `SLICE_BYTES`, so together they take at most 16 MiB.
"""


class EncodedState(NamedTuple):
    """Holds the part of a `GET /state` body that depends only on the state and the projection."""

    state_hash: str
    text: bytes


ENCODED_STATE_CACHE: web.AppKey[dict[tuple[str, str], EncodedState]] = web.AppKey("encoded_states")
"""Caches the newest JSON-encoded state for each pair of project and `projection` parameter."""


@routes.get("/state")
async def get_state(request: web.Request) -> web.Response:
    """Respond with the regions of one project (Brief §5), either all or those listed in `projection`."""
    node = request.app[NODE_APP_KEY]
    wanted_id = parse_project_parameter(request)
    names = _parse_projection(request.query.get("projection", ""), wanted_id)
    await wait_for_requested_consistency(request)
    if "at" in request.query:
        past_state = await earlier.read_past_project_state(
            request, wanted_id, earlier.parse_log_position(request, "at")
        )
        index, found = past_state.index, past_state.project
    else:
        found = await node.projects.load(wanted_id)
        index = node.machine.position.index
    project = require_existing_project(found, wanted_id)
    response_headers = build_state_headers(project)
    if (tags := request.headers.get("If-None-Match")) and _matches_etag(tags, project.state_hash):
        return responses.build_not_modified_response(response_headers["ETag"])
    head = _encode_state_prefix(node, project, index, get_request_context(request).consistency)
    return responses.build_encoded_json_response(
        _encode_state_body(request.app, head, project, names), response_headers
    )


def build_state_headers(project: state.Project) -> dict[str, str]:
    """Return the response headers that identify a project's state."""
    return {"ETag": f'W/"{project.state_hash}"', responses.STATE_HASH_HEADER: project.state_hash}


def _encode_state_prefix(node: Node, project: state.Project, index: int, consistency: str) -> bytes:
    """Encode the beginning of a state's JSON, which names the responding node and the log index."""
    head = {
        "project": project.id,
        "state_hash": project.state_hash,
        "hash": project.state_hash,
        "hlc_last": project.regions.hlc_last.hlc,
        **build_node_origin_fields(node, consistency),
        "index": index,
    }
    if consistency != LINEARIZABLE:
        head["age_ms"] = int(node.health.compute_staleness_seconds() * 1000)
    return msgspec.json.encode(head)[:-1] + b","


def _encode_state_body(
    app: web.Application, head: bytes, project: state.Project, names: Sequence[str]
) -> bytes | AsyncIterator[bytes]:
    """Encode a project's state as JSON, following the encoded prefix ``head``.

    Encoding is most of the work of a read, so a short result is cached for the next reader. A long result is returned
    as a stream of slices.
    """
    cache, key = app[ENCODED_STATE_CACHE], (project.id, ",".join(names))
    known = cache.get(key)
    if known is not None and known.state_hash == project.state_hash:
        return head + known.text
    body = build_whole_or_streamed_body(
        app[NODE_APP_KEY].clock,
        chain((head,), _encode_state_chunks(project, names or _list_default_regions(project.regions))),
    )
    if isinstance(body, bytes):
        cache[key] = EncodedState(project.state_hash, body[len(head) :])
        if len(cache) > CACHED_STATES_MAX:
            del cache[next(iter(cache))]
    return body


def _list_default_regions(regions: state.Regions) -> list[str]:
    """Return the names of the regions that `GET /state` shows if the query names none.

    These are the regions that the state hash covers, plus a project's `Control` region, which is derived from them.
    """
    names = state.SERVED_REGION_NAMES[type(regions)]
    shown = [names[name] for name in state.get_regions_in_use(regions)]
    return [*shown, CONTROL_REGION_NAME] if isinstance(regions, state.ProjectRegions) else shown


def _list_known_regions(kind: type[object]) -> list[str]:
    return [*state.SERVED_REGION_NAMES[kind].values(), *([CONTROL_REGION_NAME] if kind is state.ProjectRegions else [])]


def _parse_projection(text: str, project: str) -> list[str]:
    """Parse a comma-separated list of region names, ignoring case."""
    if not text:
        return []
    known = _list_known_regions(state.get_regions_type(project))
    folded = {name.lower(): name for name in known}
    asked = [name.strip() for name in text.split(",") if name.strip()]
    unknown = [name for name in asked if name.lower() not in folded]
    if unknown:
        reason = f"no region {unknown[0][:64]!r}; there are {', '.join(known)}"
        raise Malformed(reason, Code.UNKNOWN_PROJECTION)
    return list(dict.fromkeys(folded[name.lower()] for name in asked))


def _encode_state_chunks(project: state.Project, names: Sequence[str]) -> Iterator[bytes]:
    """Yield a project's state as chunks of JSON: the hashes of its regions, and the regions listed in ``names``.

    The chunks continue the JSON that `_encode_state_prefix` begins.
    """
    hashes = {"region_hashes": project.region_hashes, "collections": state.list_collection_paths(project)}
    yield msgspec.json.encode(hashes)[1:-1]
    opening = b',"projection":{'
    for name in names:
        yield opening + msgspec.json.encode(name) + b":"
        yield from _encode_region(project, name)
        opening = b","
    yield b"}}"


def _encode_region(project: state.Project, name: str) -> Iterable[bytes]:
    if name == CONTROL_REGION_NAME:
        return (msgspec.json.encode(state.derive_control_flags(state.as_project(project.regions))),)
    return state.iter_region_json_chunks(project.regions, name)


def build_whole_or_streamed_body(clock: Clock, pieces: Iterable[bytes]) -> bytes | AsyncIterator[bytes]:
    """Join the pieces into a response body.

    Return a long body as a stream of slices, between which other requests are served.
    """
    slices = _join_into_slices(pieces)
    first, second = next(slices), next(slices, None)
    return first if second is None else _stream_slices(clock, chain((first, second), slices))


def _join_into_slices(pieces: Iterable[bytes]) -> Iterator[bytes]:
    text = bytearray()
    for piece in pieces:
        text += piece
        if len(text) >= SLICE_BYTES:
            yield bytes(text)
            text.clear()
    yield bytes(text)


async def _stream_slices(clock: Clock, slices: Iterable[bytes]) -> AsyncIterator[bytes]:
    for text in slices:
        yield text
        await clock.sleep(0)


def _matches_etag(if_none_match: str, state_hash: str) -> bool:
    """Return whether one of the entity tags matches this state (RFC 9110 §13.1.2, weak comparison)."""
    tags = (tag.strip().removeprefix("W/").strip('"') for tag in if_none_match.split(","))
    return any(tag in ("*", state_hash) for tag in tags)


@routes.get("/projects")
async def get_projects(request: web.Request) -> web.Response:
    """Respond with one page of projects, each with its current hash, phases and status.

    The page begins after the project id in the query parameter `after`. With the parameter `search`, list only the
    projects whose id contains its value.
    """
    node = request.app[NODE_APP_KEY]
    limit = max(1, parse_int_parameter(request, "limit", DEFAULT_PAGE_SIZE, PAGE_SIZE_MAX))
    after = request.query.get("after", "")
    if after:
        project_id(after)
    await wait_for_requested_consistency(request)
    matching, search = node.machine.project_ids(), request.query.get("search", "")
    if search:
        matching = [name for name in matching if search in name]
    ids = matching[bisect_right(matching, after) :]
    rows, seen = [], build_read_origin_fields(request)  # read first, so that a reader misses nothing after this index
    for name in ids[:limit]:
        await node.clock.sleep(0)
        project = await request.app[STATUS_READER].read(name)
        if project is not None:
            rows.append(_build_project_row(project) | build_project_status_fields(node, project.id, project.regions))
    total = len(matching) - (search in CLUSTER)
    following = rows[-1]["project"] if len(ids) > limit else None
    return responses.build_ok_response({"projects": rows, "next": following, "total": total, **seen})


def _build_project_row(project: state.Project) -> dict[str, object]:
    names = state.SERVED_REGION_NAMES[type(project.regions)]
    regions = ((names[name], region) for name, region in state.get_regions_in_use(project.regions).items())
    return {
        "project": project.id,
        "state_hash": project.state_hash,
        "seq": project.seq,
        "record_hash": project.wal_head,
        "hlc_last": project.regions.hlc_last.hlc,
        "quarantined": project.quarantined,
        "phases": {served: region.phase for served, region in regions if isinstance(region, state.StateRegion)},
    }
