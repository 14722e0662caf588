"""Implements the fast path, on which the most frequent requests are served with little or no work by aiohttp.

A request starts at once instead of in a new task (cluster/runtime/eager.py), so request_admission.py can limit the time
that a flood takes. Through aiohttp, even an empty handler costs two thirds of a whole read on the fast path.

* A proposal goes straight to `transition.decide_proposal`, as it does from aiohttp's handler. What the middleware would
  derive from its head is derived once for all proposals with that head, and a head that it might refuse is left to
  aiohttp before anything is charged. An accepted proposal is answered without any object of aiohttp.
* A read of a state or a board, or a request to WHOOSH's task routes, is given to the application's own middleware and
  handler, and a plain response is written directly.

The middleware of plugins and that of shared_answers.py do not run on the fast path, so request_heads.py must name no
route that a plugin handles. WHOOSH's task routes are left to aiohttp while a plugin has middleware, as during the
migration from WHOOSH. tests/http/test_both_paths.py checks that both paths give the same responses.
"""

import asyncio
from collections.abc import Awaitable, Mapping
from dataclasses import dataclass
from email.utils import formatdate
from functools import lru_cache, partial
from typing import Any

import structlog
from aiohttp import web
from aiohttp.http import StreamWriter
from aiohttp.streams import EMPTY_PAYLOAD

from cluster.http import middleware, responses, transition
from cluster.http.access import REQUEST_ID_HEADER
from cluster.http.authorisation import ReadDecisionCache, decide_access
from cluster.http.connections import HttpConnectionHandler
from cluster.http.fatal_errors import exit_if_error_is_fatal
from cluster.http.rate import RATE_LIMITS, derive_rate_limit_key, get_client_address
from cluster.http.request import (
    BODY_REQUEST_KEY,
    CONTEXT_REQUEST_KEY,
    NODE_APP_KEY,
    REQUEST_START_KEY,
    RequestContext,
    check_media_type,
    get_request_context,
    parse_bool_parameter,
)
from cluster.http.request_heads import CACHED_HEADS_MAX, FAST_READ_PATHS, TASK_REQUEST_PREFIXES, ParsedRequestHead
from cluster.http.short_waits import SHORT_WAIT_LIMITER, SHORT_WAIT_THRESHOLD_SECONDS
from cluster.runtime.eager import EagerRunner
from cluster.security.permissions import ProjectScope
from swoosh.errors import Malformed
from swoosh.outcome import Accepted, Answer

HAS_PLUGIN_MIDDLEWARE = web.AppKey("has_plugin_middleware", bool)

_NO_TASK: Any = None
_log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class _CheckedProposalHead:
    """Holds what is the same for all proposals that come with one head from one address."""

    address: str
    client_address: str
    rate_limit_key: str
    scope: ProjectScope
    wait: float
    preferences: Mapping[str, str]
    dry_run: bool
    wants_plain_response: bool


class FastPath:
    """Serves the most frequent requests of one listener, bypassing most of aiohttp."""

    def __init__(self, app: web.Application) -> None:
        self.runner = EagerRunner()
        """Runs the requests that are being served."""
        self._app = app
        self._loop = asyncio.get_running_loop()
        self._node = app[NODE_APP_KEY]
        self._clock = self._node.clock
        self._address_limit = app[RATE_LIMITS].address
        self._checked_heads: dict[tuple[bytes, str], _CheckedProposalHead] = {}
        self._config_of_checked_heads = self._node.config
        self._read_decisions = ReadDecisionCache(self._node)
        self._read_routes: dict[str, web.UrlMappingMatchInfo] = {}
        for route in app.router.routes():
            if route.method == "GET" and route.resource is not None and route.resource.canonical in FAST_READ_PATHS:
                self._read_routes[route.resource.canonical] = self._bind_route(route)
            elif route.handler is transition.post_transition:
                self._proposal_route = self._bind_route(route)

    def _bind_route(self, route: web.AbstractRoute) -> web.UrlMappingMatchInfo:
        bound = web.UrlMappingMatchInfo({}, route)
        bound.add_app(self._app)
        return bound

    def serve_request(
        self, connection: HttpConnectionHandler, address: str, head: ParsedRequestHead, data: bytes
    ) -> Awaitable[bool] | None:
        """Return the work that answers a complete request, or None if aiohttp must serve it.

        The result of the work says whether the connection stays open.
        """
        if not head.is_proposal:
            if data.startswith(TASK_REQUEST_PREFIXES) and self._app[HAS_PLUGIN_MIDDLEWARE]:
                return None
            return self._serve_with_handler(connection, head, data)
        if not self._node.health.has_caught_up:
            return None
        if self._node.config is not self._config_of_checked_heads or len(self._checked_heads) >= CACHED_HEADS_MAX:
            self._checked_heads = {}
            self._config_of_checked_heads = self._node.config
        if (checked := self._checked_heads.get((head.text, address))) is None:
            if (checked := self._check_proposal_head(connection, address, head)) is None:
                return None
            self._checked_heads[head.text, address] = checked
        return self._serve_proposal(connection, head, checked, data[head.body_start :])

    # --- proposals ----------------------------------------------------------------------------------------------------

    def _check_proposal_head(
        self, connection: HttpConnectionHandler, address: str, head: ParsedRequestHead
    ) -> _CheckedProposalHead | None:
        """Check a head as the middleware and the handler would. Return None if they would object to it."""
        request = self._create_request(connection, head, self._proposal_route)
        decision = decide_access(request)
        if decision.denial is not None:
            return None
        try:
            check_media_type(request, responses.JSON_MEDIA_TYPE)
        except Malformed:
            return None
        context = get_request_context(request)
        return _CheckedProposalHead(
            address=address,
            client_address=get_client_address(request),
            rate_limit_key=derive_rate_limit_key(get_client_address(request)),
            scope=decision.scope,
            wait=context.wait,
            preferences=context.preferences,
            dry_run=parse_bool_parameter(request, "dry_run"),
            wants_plain_response=not head.message.should_close and "respond-async" not in context.preferences,
        )

    async def _serve_proposal(
        self, connection: HttpConnectionHandler, head: ParsedRequestHead, checked: _CheckedProposalHead, body: bytes
    ) -> bool:
        due = self._clock.monotonic() + checked.wait
        context = RequestContext(due, checked.wait, checked.preferences, dry_run=checked.dry_run, scope=checked.scope)
        context.client_address = checked.client_address
        result: Answer | Exception
        try:
            self._address_limit.take_tokens_or_raise(checked.rate_limit_key, 1)
            decision = transition.decide_proposal(self._app, context, head.message.headers, checked.address, body)
            if checked.wait < SHORT_WAIT_THRESHOLD_SECONDS:
                with self._app[SHORT_WAIT_LIMITER].count_or_extend_short_wait(context):
                    result = await decision
            else:
                result = await decision
            is_plain = checked.wants_plain_response and not (self._node.health.stopping or connection.writing_paused)
            if is_plain and isinstance(result, Accepted):
                return self._write_accepted(connection.transport, head, result)
        except Exception as error:
            result = error
        request = self._create_request(connection, head, self._proposal_route)
        request[CONTEXT_REQUEST_KEY] = context
        return await self._write_response(request, head, _build_proposal_response(request, result))

    def _write_accepted(self, transport: asyncio.Transport | None, head: ParsedRequestHead, answer: Accepted) -> bool:
        if transport is None or transport.is_closing():
            return False
        headers = _format_common_headers(
            self._node.machine.cluster_id,
            self._node.config.node_id,
            self._node.raft.leader,
            self._clock.wall_us() // 1_000_000,
        )
        if head.request_id is not None:
            headers += f"{REQUEST_ID_HEADER}: {head.request_id}\r\n"
        transport.write(responses.encode_accepted_response(answer, headers))
        return True

    # --- aiohttp's requests and responses -----------------------------------------------------------------------------

    def _serve_with_handler(
        self, connection: HttpConnectionHandler, head: ParsedRequestHead, data: bytes
    ) -> Awaitable[bool]:
        is_read = head.message.method == "GET"
        route = self._read_routes.get(head.message.url.raw_path) if is_read else None
        request = self._create_request(connection, head, route)
        if not is_read:
            request[BODY_REQUEST_KEY] = data[head.body_start :]
            if head.request_start is not None:
                request[REQUEST_START_KEY] = head.request_start
        if route is None:
            return self._write_response(request, head, self._route_and_handle(request))
        decide = partial(self._read_decisions.decide, head.text)
        return self._write_response(request, head, middleware.check_and_handle_request(request, route.handler, decide))

    async def _route_and_handle(self, request: web.Request) -> web.StreamResponse:
        route = request._match_info = await self._app.router.resolve(request)
        route.add_app(self._app)
        return await middleware.check_and_handle_request(request, route.handler)

    def _create_request(
        self, connection: HttpConnectionHandler, head: ParsedRequestHead, route: web.UrlMappingMatchInfo | None
    ) -> web.Request:
        writer = StreamWriter(connection, self._loop)
        request = web.Request(head.message, EMPTY_PAYLOAD, connection, writer, _NO_TASK, self._loop)
        request._match_info = route  # what aiohttp's application would do
        return request

    async def _write_response(
        self, request: web.Request, head: ParsedRequestHead, pending: Awaitable[web.StreamResponse]
    ) -> bool:
        """Wait for a response, and write it. Return whether the connection stays open."""
        try:
            response = await pending
            headers = response.headers
            body = response.body if isinstance(response, web.Response) else None
            if head.request_id is not None:
                headers[REQUEST_ID_HEADER] = head.request_id
            if isinstance(body, bytes) and response.keep_alive is None and not head.message.should_close:
                middleware.add_swoosh_headers(request, response)
                headers["Content-Length"] = str(len(body))
                headers["Date"] = _format_http_date(self._clock.wall_us() // 1_000_000)
                await request.writer.write_headers(f"HTTP/1.1 {response.status} {response.reason}", headers)
                await request.writer.write_eof(body)
            else:  # it is chunked, has no body, or ends the connection
                await response.prepare(request)
                await response.write_eof()
        except ConnectionError:
            return False
        except Exception as error:  # a part of the response may have been sent
            exit_if_error_is_fatal(error, request.path)
            _log.exception("handler raised", method=request.method, path=request.path)
            return False
        return response.keep_alive is not False


async def _build_proposal_response(request: web.Request, result: Answer | Exception) -> web.StreamResponse:
    if isinstance(result, Exception):
        return await middleware.build_error_response(request, result)
    return transition.build_proposal_response(get_request_context(request), result)


@lru_cache(maxsize=1)
def _format_common_headers(cluster_id: str, node_id: str, leader: str | None, seconds: int) -> str:
    headers = {**middleware.build_common_headers(cluster_id, node_id, leader), "Date": _format_http_date(seconds)}
    return "".join(f"{name}: {value}\r\n" for name, value in headers.items())


@lru_cache(maxsize=1)
def _format_http_date(seconds: int) -> str:
    return formatdate(seconds, usegmt=True)
