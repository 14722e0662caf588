"""Decides whether a read of a switched part stays with WHOOSH, because WHOOSH knows more than this cluster.

WHOOSH finds its agents by itself, and CHORUS builds its peer-to-peer mesh from them. The shapes of these responses are
not published, so they are compared only by their multiaddrs and the lengths of their lists.
"""

from collections.abc import Mapping
from http import HTTPStatus
from typing import Any

import msgspec
from aiohttp import web

from cluster.from_whoosh.legacy import DocumentReader, WhooshReadError
from cluster.from_whoosh.names import LOOKUP_TIMEOUT_SECONDS
from cluster.from_whoosh.traffic import name_route
from cluster.http.whoosh.agents import find_multiaddrs
from cluster.runtime.clock import Clock, run_with_timeout

MESH_ROUTES = ("GET /api/v1/bootstrap-peers", "GET /api/v1/topology", "GET /api/v1/assignments/{agent}")
_ROUTES_NEVER_EMPTIED = ("GET /api/v1/agents", "GET /api/v1/councils/{id}/artifacts")
"""WHOOSH answers these routes only while SWOOSH's response is empty, since no import can keep them complete."""


def knows_less(ours: Mapping[str, Any], theirs: Mapping[str, Any]) -> bool:
    """Return whether SWOOSH's response lacks a multiaddr of WHOOSH's response, or rows of one of its lists."""
    own_counts = _count_rows(ours)
    has_shorter_list = any(own_counts.get(name, 0) < count for name, count in _count_rows(theirs).items())
    return has_shorter_list or not find_multiaddrs(theirs) <= find_multiaddrs(ours)


def _count_rows(document: Mapping[str, Any]) -> dict[str, int]:
    return {name: len(value) for name, value in document.items() if isinstance(value, list) and value}


class MeshFallback:
    """Compares this node's responses with WHOOSH's, and remembers the last result for when WHOOSH cannot be read."""

    def __init__(self, read: DocumentReader, clock: Clock) -> None:
        self._read = read
        self._clock = clock
        self._knew_less: dict[str, bool] = {}

    async def should_whoosh_answer(self, request: web.Request, response: web.StreamResponse) -> bool:
        """Return whether the caller should get WHOOSH's response in place of this node's ``response``."""
        route = name_route(request)
        body = response.body if isinstance(response, web.Response) else None
        if (
            route not in (*MESH_ROUTES, *_ROUTES_NEVER_EMPTIED)
            or response.status != HTTPStatus.OK
            or not isinstance(body, bytes)
        ):
            return False
        ours = msgspec.json.decode(body)
        is_empty = not (_count_rows(ours) or ours.get("total"))
        if route not in MESH_ROUTES and not is_empty:
            return False
        try:
            theirs = await run_with_timeout(
                self._clock, LOOKUP_TIMEOUT_SECONDS, self._read(request.rel_url.raw_path_qs)
            )
        except WhooshReadError, TimeoutError:
            return route in MESH_ROUTES and self._knew_less.get(route, not find_multiaddrs(ours))
        self._knew_less[route] = knows_less(ours, theirs or {})
        return self._knew_less[route]
