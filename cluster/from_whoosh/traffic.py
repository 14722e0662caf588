"""Records the calls on one node that tell what would break without WHOOSH.

Callers choose the paths, so each table has a fixed size, and none of it becomes a label of a metric. The tables are
in memory, and begin empty when the node starts.
"""

import re
from collections.abc import Iterable
from contextlib import suppress
from http import HTTPStatus

import msgspec
from aiohttp import web

from cluster.common import lenient
from cluster.common.received_text import sanitize_text
from cluster.from_whoosh import legacy, refusals
from cluster.http import responses
from cluster.http.rate import get_client_address
from cluster.http.whoosh.unserved import UNSERVED_ROUTES
from cluster.network.repositories import normalize_repository_address
from cluster.node.node import Node
from swoosh.errors import Malformed
from swoosh.outcome import Code

ROUTES_MAX = 50
REPOSITORIES_MAX = 5_000
KEY_CHARS_MAX = 400
OTHER_CALLS = "further calls that did not fit into this list"
_ID_SEGMENT_PATTERN = re.compile(
    r"(/(?:councils|projects|tasks|teams|agents|roles))/[^/]+(?=/)|/(?!v\d+(?:/|$))[^/\d]*\d[^/]*"
)
"""Matches a segment of a path that is probably an id: it follows the name of a collection, or has a digit."""


class CallCount(msgspec.Struct, frozen=True):
    """Counts calls of one kind, and gives the time and the caller's address of the last one."""

    count: int = 0
    last_ms: int = 0
    address: str = ""

    def __add__(self, other: CallCount) -> CallCount:
        return CallCount(self.count + other.count, *max((self.last_ms, self.address), (other.last_ms, other.address)))


CallTable = dict[str, CallCount]


class NodeTraffic(msgspec.Struct):
    """Holds what one node has seen since it started.

    Attributes:
        only_whoosh: Counts the successful calls that SWOOSH could not have answered, by route.
        not_forwarded: Counts the calls outside WHOOSH's known prefixes that nobody has answered, by route.
        refused: Counts the calls that SWOOSH has refused or would refuse, by route and reason.
        webhooks: Counts Gitea's verified webhooks, by repository.
        has_helper: Says whether a helper seems to be connected to the node now.
    """

    node: str
    since_ms: int
    only_whoosh: CallTable = {}
    not_forwarded: CallTable = {}
    refused: CallTable = {}
    webhooks: CallTable = {}
    has_helper: bool = False


def add_calls(table: CallTable, key: str, calls: CallCount, size_max: int = ROUTES_MAX) -> None:
    """Add ``calls`` to the table. If it is full, move its rarest entry to `OTHER_CALLS`."""
    if key not in table and len(table) >= size_max:
        rarest = min(table.keys() - {OTHER_CALLS}, key=lambda each: (table[each].count, table[each].last_ms))
        table[OTHER_CALLS] = table.get(OTHER_CALLS, CallCount()) + table.pop(rarest)
    table[key] = table.get(key, CallCount()) + calls


def sum_tables(tables: Iterable[CallTable]) -> list[tuple[str, CallCount]]:
    """Add up the tables of several nodes, and return the entries with the most calls first."""
    total: CallTable = {}
    for table in tables:
        for key, calls in table.items():
            total[key] = total.get(key, CallCount()) + calls
    return sorted(total.items(), key=lambda entry: (-entry[1].count, entry[0]))


def name_route(request: web.Request) -> str:
    """Return the request's method and path, with placeholders for its ids."""
    resource = request.match_info.route.resource
    path = resource.canonical if resource else _ID_SEGMENT_PATTERN.sub(r"\1/{id}", request.rel_url.raw_path)
    return f"{request.method} {path}"


class TrafficRecorder:
    """Fills the tables of one node."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self.traffic = NodeTraffic(node.config.node_id, node.clock.wall_us() // 1000)

    def record_whoosh_response(self, request: web.Request, body: bytes, status: int, *, is_switched: bool) -> None:
        """Record a call that WHOOSH has answered with ``status``."""
        if status >= HTTPStatus.BAD_REQUEST:
            return
        route = name_route(request)
        if request.method == "OPTIONS" and "Origin" in request.headers:
            if (origin := request.headers["Origin"]) not in self._node.config.whoosh.origins:
                self._count(self.traffic.refused, f"the web pages of {origin}; add that to whoosh.origins", request)
        elif is_switched or request.match_info.http_exception or (request.method, request.path) in UNSERVED_ROUTES:
            self._count(self.traffic.only_whoosh, route, request)
        elif reason := refusals.predict_refusal(request, route, body):
            self._count(self.traffic.refused, f"{route}: {reason}", request)

    def record_own_response(self, request: web.Request, body: bytes, response: web.StreamResponse) -> None:
        """Record a call of a switched part if SWOOSH has refused its caller or its form."""
        if response.status < HTTPStatus.BAD_REQUEST:
            return
        route = name_route(request)
        is_limited = response.get(responses.REFUSAL_CODE_KEY) == Code.RATE_LIMITED
        reason = (
            "too many requests; raise whoosh.rate_per_minute"
            if is_limited
            else refusals.predict_refusal(request, route, body)
        )
        if reason:
            self._count(self.traffic.refused, f"{route}: {reason}", request)

    def record_if_unrouted(self, request: web.Request) -> None:
        """Record a call that is not forwarded to WHOOSH, if SWOOSH has no route for it either."""
        if request.match_info.http_exception:
            self._count(self.traffic.not_forwarded, name_route(request), request)

    def record_if_webhook(self, request: web.Request, body: bytes) -> None:
        """Record the repository of a verified webhook from Gitea, whatever its event."""
        if name_route(request) == refusals.WEBHOOK_ROUTE and refusals.is_signed_by_gitea(request, body):
            with suppress(Malformed):
                repository = normalize_repository_address(legacy.get_repository(lenient.parse_json_object(body)))
                self._count(self.traffic.webhooks, repository, request, REPOSITORIES_MAX)

    def _count(self, table: CallTable, key: str, request: web.Request, size_max: int = ROUTES_MAX) -> None:
        key = self._node.secret_check.scanner.redact_text(sanitize_text(key))[:KEY_CHARS_MAX]
        add_calls(table, key, CallCount(1, self._node.signer.now_ms, get_client_address(request)), size_max)
