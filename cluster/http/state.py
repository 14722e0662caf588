"""Serves the reads of state, `GET /state` and `GET /projects`.

The response contains exactly the names and values that were hashed, so a reader can recompute every hash. Only
committed state is shown. A large state is written in slices, and other requests are served in between. Since states are
immutable, all slices show the same state.
"""

from collections.abc import AsyncIterator, Iterable, Iterator, Mapping, Sequence
from itertools import chain
from typing import Any, NamedTuple

import msgspec
from aiohttp import web

from cluster.http import earlier, responses
from cluster.http.authorisation import requires
from cluster.http.bodies.projects import build_project_row, select_page
from cluster.http.bodies.state import build_state_fields, encode_state_chunks, parse_projection
from cluster.http.project_categories import CATEGORY_INDEX, parse_category_filter
from cluster.http.project_status import STATUS_READER
from cluster.http.request import (
    LINEARIZABLE,
    NODE_APP_KEY,
    build_node_origin_fields,
    build_read_origin_fields,
    get_request_context,
    parse_bool_parameter,
    parse_int_parameter,
    parse_project_parameter,
    require_existing_project,
    wait_for_requested_consistency,
)
from cluster.http.shared_state import select_visible_cluster_state
from cluster.node.node import Node
from cluster.runtime.clock import Clock
from cluster.security.permissions import Permission
from swoosh import state
from swoosh.proposal import project_id

routes = web.RouteTableDef()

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
@requires(Permission.READ_PROJECT_OR_SHARED)
async def get_state(request: web.Request) -> web.Response:
    """Respond with the regions of one project (Brief §5), either all or those listed in `projection`."""
    node = request.app[NODE_APP_KEY]
    wanted_id = parse_project_parameter(request)
    names = parse_projection(request.query.get("projection", ""), wanted_id)
    await wait_for_requested_consistency(request)
    if "at" in request.query:
        past_state = await earlier.read_past_project_state(
            request, wanted_id, earlier.parse_log_position(request, "at")
        )
        index = past_state.index
        found = past_state.project
    else:
        found = await node.projects.load(wanted_id)
        index = node.machine.position.index
    project = require_existing_project(found, wanted_id)
    response_headers = build_state_headers(project)
    if (tags := request.headers.get("If-None-Match")) and _matches_etag(tags, project.state_hash):
        return responses.build_not_modified_response(response_headers["ETag"])
    context = get_request_context(request)
    head = _encode_state_prefix(node, project, index, context.consistency)
    if wanted_id in context.scope:
        body = _encode_state_body(request.app, head, project, names)
    else:
        visible = select_visible_cluster_state(project, context.scope, names)
        body = build_whole_or_streamed_body(node.clock, chain((head,), encode_state_chunks(visible, names)))
    return responses.build_encoded_json_response(body, response_headers)


def build_state_headers(project: state.Project) -> dict[str, str]:
    """Return the response headers that identify a project's state."""
    return {"ETag": f'W/"{project.state_hash}"', responses.STATE_HASH_HEADER: project.state_hash}


def _encode_state_prefix(node: Node, project: state.Project, index: int, consistency: str) -> bytes:
    """Encode the beginning of a state's JSON, which names the responding node and the log index."""
    head = {
        **build_state_fields(project),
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
    cache = app[ENCODED_STATE_CACHE]
    key = (project.id, ",".join(names))
    known = cache.get(key)
    if known is not None and known.state_hash == project.state_hash:
        return head + known.text
    body = build_whole_or_streamed_body(
        app[NODE_APP_KEY].clock,
        chain((head,), encode_state_chunks(project, names)),
    )
    if isinstance(body, bytes):
        cache[key] = EncodedState(project.state_hash, body[len(head) :])
        if len(cache) > CACHED_STATES_MAX:
            del cache[next(iter(cache))]
    return body


def build_whole_or_streamed_body(clock: Clock, pieces: Iterable[bytes]) -> bytes | AsyncIterator[bytes]:
    """Join the pieces into a response body.

    Return a long body as a stream of slices, between which other requests are served.
    """
    slices = _join_into_slices(pieces)
    first, second = next(slices), next(slices, None)
    return first if second is None else _stream_slices(clock, chain((first, second), slices))


def build_list_response(
    node: Node, fields: Mapping[str, Any], name: str, rows: Iterable[Mapping[str, Any]]
) -> web.Response:
    """Build a response with the ``fields``, and the list ``name``.

    Each of its ``rows`` is built when it is sent, so that long rows never fill the memory.
    """
    return responses.build_encoded_json_response(
        build_whole_or_streamed_body(node.clock, _encode_list(fields, name, rows))
    )


def _encode_list(fields: Mapping[str, Any], name: str, rows: Iterable[Mapping[str, Any]]) -> Iterator[bytes]:
    yield msgspec.json.encode({**fields, name: []}).removesuffix(b"]}")
    for position, row in enumerate(rows):
        separator = b"," if position > 0 else b""
        yield separator + msgspec.json.encode(row)
    yield b"]}"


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
@requires(Permission.READ_LIST)
async def get_projects(request: web.Request) -> web.Response:
    """Respond with one page of the caller's projects, each with its current hash, phases and status.

    The page begins after the project id in the query parameter `after`. With the parameter `search`, list only the
    projects whose id contains its value. With `only_ids`, list just their ids, but all of them. `attention` and `phase`
    select projects by their status, and `counts` counts all projects by the same criteria.
    """
    node = request.app[NODE_APP_KEY]
    limit = max(1, parse_int_parameter(request, "limit", DEFAULT_PAGE_SIZE, PAGE_SIZE_MAX))
    after = request.query.get("after", "")
    if after:
        project_id(after)
    wanted = parse_category_filter(request.query.get("attention", ""), request.query.get("phase", ""), node.chart)
    await wait_for_requested_consistency(request)
    scope = get_request_context(request).scope
    visible = node.machine.project_ids() if scope.is_all else sorted(filter(node.machine.has_project, scope.names))
    wants_counts = parse_bool_parameter(request, "counts")
    is_filtered = bool(wanted.attention or wanted.phase)
    index = request.app[CATEGORY_INDEX]
    if wants_counts or is_filtered:
        await index.refresh()
    only = None if scope.is_all else visible
    counts = {"counts": index.count(only)} if wants_counts else {}
    if is_filtered:
        visible = index.select(wanted, only)
    if parse_bool_parameter(request, "only_ids"):
        ids, paging = select_page(visible, request.query.get("search", ""), after, max(1, len(visible)))
        return responses.build_ok_response(
            {"projects": [], "ids": ids, **paging, **counts, **build_read_origin_fields(request)}
        )
    names, paging = select_page(visible, request.query.get("search", ""), after, limit)
    rows, seen = [], build_read_origin_fields(request)  # read first, so that a reader misses nothing after this index
    for name in names:
        await node.clock.sleep(0)
        project = await request.app[STATUS_READER].read(name)
        if project is not None:
            rows.append(build_project_row(node.chart, project, node.machine.registry, node.clock.wall_us() // 1000))
    return responses.build_ok_response({"projects": rows, **paging, **counts, **seen})
