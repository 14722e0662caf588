"""Forwards calls of WHOOSH's routes to the WHOOSH that this cluster will replace (`whoosh.legacy_url`).

`parts.py` decides which system answers. A call that WHOOSH answers passes through unchanged, with its headers, streams
and errors, and takes as long as it needs. A change that SWOOSH answers is also sent to WHOOSH before the caller gets
the response. So both systems have the same data, and a part of the API can be switched back at any moment. If WHOOSH
may have missed the change, the response stays the same, and `GET /rollout` counts the call. WHOOSH still answers calls
about things that SWOOSH does not know, such as a project that began before the switch. But only SWOOSH decides about a
council that SWOOSH stores, because otherwise two agents could get the same role.

WHOOSH knows nothing of idempotency keys. So this module must never send it a write twice, except after a 429, nor one
that has waited (freshness.py), nor one that SWOOSH has recognised as a copy (duplicates.py).

Without `whoosh.legacy_url`, this module does nothing.
"""

import asyncio
from contextlib import suppress
from functools import partial
from http import HTTPStatus

import aiohttp
import structlog
from aiohttp import web
from msgspec.structs import replace

from cluster.from_whoosh.calls import WhooshCallStats
from cluster.from_whoosh.duplicates import SentChanges, is_duplicate_or_late
from cluster.from_whoosh.earlier_claims import find_claim_at_whoosh
from cluster.from_whoosh.freshness import FreshnessCheck, StaleRequestError
from cluster.from_whoosh.legacy import ANSWERED_BY_HEADER, DocumentReader
from cluster.from_whoosh.mesh import MeshFallback
from cluster.from_whoosh.mirror import RequestMirror
from cluster.from_whoosh.names import ProjectIdTranslator, TaskIdTranslator
from cluster.from_whoosh.parts import AGENT_PATH_PREFIX, RoutingMode, find_api_part_for_path, get_routing_mode
from cluster.from_whoosh.traffic import TrafficRecorder
from cluster.http import responses
from cluster.http.access import is_whoosh_path
from cluster.http.legacy_proxy import HeaderPairs, build_forwarded_headers, relay_response
from cluster.http.request import IS_PROXIED_REQUEST_KEY, LIMITS_APP_KEY, Handler, read_limited_body
from cluster.http.whoosh.arrival import FIRST_CLAIM_CHECK_KEY, IS_DECIDED_BY_WHOOSH_KEY, FirstClaimCheck
from cluster.http.whoosh.webhooks import LATE_RESPONSE_KEY
from cluster.network.outbound import GRACE_END_MARGIN_SECONDS, OutboundBlocked, OutboundHttpTransport
from cluster.node.node import Node
from cluster.runtime.clock import run_with_timeout
from cluster.runtime.together import run_until_first_ends
from swoosh import limits
from swoosh.client.retry import parse_retry_after
from swoosh.client.transport import RequestNotSent, ResponseLost, build_http_reply
from swoosh.errors import Malformed
from swoosh.outcome import Code, build_not_admitted_response, build_unknown_outcome_response

SYNC_TIMEOUT_SECONDS = 2.0
LEADER_SEARCH_SECONDS = 3.0
"""A node that has started hears from a leader within this time, if there is one."""
SWOOSH_ONLY_PATHS = ("/webhooks/github", "/webhooks/gitlab")
"""Lists the webhook routes that only SWOOSH has, which are therefore never forwarded to WHOOSH."""

_log = structlog.get_logger(__name__)


class WhooshProxy:
    """Forwards one node's calls to WHOOSH.

    Args:
        http: Sends the requests.
        mirror: Gets a copy of each request, for the comparison.
        read: Reads a path of WHOOSH, to look up the ids of its projects and tasks.

    Attributes:
        calls: Counts the calls of WHOOSH's routes on this node since its start.
        recorder: Records the calls that would fail without WHOOSH.
    """

    def __init__(self, node: Node, http: OutboundHttpTransport, mirror: RequestMirror, read: DocumentReader) -> None:
        self._node = node
        self._http = http
        self._mirror = mirror
        self._read = read
        self._url = node.config.whoosh.legacy_url
        self.calls = WhooshCallStats(start=f"{node.config.node_id} {node.clock.wall_us()}" if self._url else "")
        self._names = ProjectIdTranslator(node.machine.has_project, read, node.clock)
        self._tasks = TaskIdTranslator(node, read)
        self._mesh = MeshFallback(read, node.clock)
        self._freshness = FreshnessCheck(node.clock)
        self._sent_changes = SentChanges()
        self.recorder = TrafficRecorder(node)

    def add_middleware(self, app: web.Application) -> None:
        """Add the middleware that routes each request to WHOOSH or SWOOSH to ``app``.

        It runs before all other middleware except the first, which enforces the connection's limits.
        """
        app.middlewares.insert(1, self._route_request)

    @web.middleware
    async def _route_request(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        """Let WHOOSH or SWOOSH answer the request, as the rollout's routing flags say.

        Count the call, its latency, and whether it failed.
        """
        node = self._node
        if (
            not is_whoosh_path(request.path)
            or request.path in SWOOSH_ONLY_PATHS
            or request.headers.get(ANSWERED_BY_HEADER) == "swoosh"
        ):
            self.recorder.record_if_unrouted(request)
            return await handler(request)
        if self._must_wait_for_routing_flags():
            return responses.build_catching_up_response(["this node does not know yet who answers WHOOSH's callers"])
        began = node.clock.monotonic()
        try:
            answer = await self._dispatch_request(request, handler)
        except (Malformed, OutboundBlocked, RequestNotSent, ResponseLost) as error:
            request[IS_PROXIED_REQUEST_KEY] = False
            answer = _build_whoosh_unreachable_response(error)
        failed = answer.status >= HTTPStatus.INTERNAL_SERVER_ERROR
        self.calls = self.calls.with_call_added(1000 * (node.clock.monotonic() - began), failed=failed)
        return answer

    def _must_wait_for_routing_flags(self) -> bool:
        """Return whether this node has started without the flags, or with old ones that a leader may soon replace.

        It may have missed a switch while it was down. Without a leader it goes by what it has, for the bypass's sake.
        """
        node = self._node
        if node.machine.position.index == 0:
            return True
        if node.health.has_caught_up:
            return False
        return node.raft.has_recent_leader() or node.running_seconds < LEADER_SEARCH_SECONDS

    async def _dispatch_request(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        node = self._node
        changes = request.method not in responses.READ_METHODS
        by = get_routing_mode(node.machine, find_api_part_for_path(request.path), node.signer.now_ms)
        body = b""
        if request.can_read_body:
            body = await read_limited_body(
                request, limits.BATCH_BODY_BYTES_MAX, node.clock, request.app[LIMITS_APP_KEY].body
            )
        self._freshness.record_arrival(request)
        self.recorder.record_if_webhook(request, body)
        if by == "swoosh":
            path = request.rel_url.raw_path_qs
            check: FirstClaimCheck = partial(find_claim_at_whoosh, node, self._read, self._tasks, path)
            request[FIRST_CLAIM_CHECK_KEY] = check
            response = await handler(request)
            if LATE_RESPONSE_KEY in request:
                _ = node.spawn(self._send_to_whoosh_after_final_outcome(request, body))
                return response
            if not _is_unknown_to_swoosh(response) and not await self._mesh.should_whoosh_answer(request, response):
                self.recorder.record_own_response(request, body, response)
                if changes:
                    await self._send_to_whoosh_if_accepted(response, request, body)
                return response
        elif changes and request.path.startswith(AGENT_PATH_PREFIX):
            self._freshness.raise_if_stale(request)
            noting = asyncio.create_task(self._note_agent(request, handler))  # meanwhile: it may wait for a leader
            try:
                return await self._pass_on(request, body, by, noting)
            finally:
                await asyncio.wait([noting])
        return await self._pass_on(request, body, by)

    async def _note_agent(self, request: web.Request, handler: Handler) -> None:
        """Let SWOOSH note an agent's request that WHOOSH answers, unless that takes long."""
        request[IS_DECIDED_BY_WHOOSH_KEY] = True
        with suppress(TimeoutError):
            await run_with_timeout(self._node.clock, SYNC_TIMEOUT_SECONDS, handler(request))

    async def _pass_on(
        self, request: web.Request, body: bytes, by: RoutingMode, noting: asyncio.Task[None] | None = None
    ) -> web.StreamResponse:
        """Let WHOOSH answer a request. The caller gets the response once ``noting`` is done."""
        request[IS_PROXIED_REQUEST_KEY] = True
        if request.headers.get("Upgrade", "").lower() == "websocket":
            return await self._proxy_websocket(request, is_switched=by == "swoosh")
        path, body = await self._translate_ids(request, body)
        answer = await self._send_to_whoosh(request, path, body, "shadow" if by == "swoosh" else by)
        self.recorder.record_whoosh_response(request, body, answer.status, is_switched=by == "swoosh")
        if by == "swoosh" and answer.status != HTTPStatus.NOT_FOUND:
            self.calls = replace(self.calls, left_to_whoosh=self.calls.left_to_whoosh + 1)
        ending = asyncio.ensure_future(self._wait_until_outbound_blocked())
        ending.add_done_callback(lambda _: answer.close())
        try:
            if noting is not None:
                await asyncio.wait([noting])
            return await relay_response(request, answer)
        finally:
            ending.cancel()

    async def _translate_ids(self, request: web.Request, body: bytes) -> tuple[str, bytes]:
        """Return the request's path and ``body``, with SWOOSH's project and task ids replaced by WHOOSH's ids."""
        path, body = await self._names.translate_request_ids(request.rel_url.raw_path_qs, body)
        return await self._tasks.translate_task_path(request.rel_url.raw_path_qs) or path, body

    async def _send_to_whoosh(
        self, request: web.Request, path: str, body: bytes, mode: RoutingMode
    ) -> aiohttp.ClientResponse:
        """Send a request to WHOOSH, and return the response without reading its body. ``mode`` is that of its copy.

        Raises:
            OutboundBlocked, RequestNotSent, ResponseLost: There is no response.
        """
        url, headers = self._build_url_and_headers(request, path)
        patience = self._node.outbound_rules.seconds_left()

        def check() -> None:
            # A webhook that has got a 202 is never repeated, so its sender relies on this node.
            if request.method not in responses.READ_METHODS and LATE_RESPONSE_KEY not in request:
                self._freshness.raise_if_stale(request)

        check()
        with self._mirror.copy_request(request.method, path, body, mode) as copy:
            answer = await self._http.open_proxied_response(request.method, url, headers, body, patience, check)
            copy.status = answer.status
        return answer

    async def _send_to_whoosh_after_final_outcome(self, request: web.Request, body: bytes) -> None:
        """Wait for SWOOSH's final outcome of a request whose caller has already received a response.

        Then send the request to WHOOSH too, if SWOOSH accepted it or does not know its subject.
        """
        response = await request[LATE_RESPONSE_KEY]
        if _is_unknown_to_swoosh(response):
            await self._sync_change_to_whoosh(request, body)
        else:
            await self._send_to_whoosh_if_accepted(response, request, body)

    async def _send_to_whoosh_if_accepted(
        self, response: web.StreamResponse, request: web.Request, body: bytes
    ) -> None:
        """Send the change in ``request`` to WHOOSH too, if SWOOSH's ``response`` shows that SWOOSH accepted it.

        If SWOOSH's outcome is unknown, only count the change as missed. A duplicate or a late request is no change.
        """
        if response.status >= HTTPStatus.BAD_REQUEST:
            if response.get(responses.REFUSAL_CODE_KEY) == Code.OUTCOME_UNKNOWN:
                self._count_missed_change(request, "its outcome in SWOOSH is unknown")
        elif not is_duplicate_or_late(request, response):
            self._sent_changes.add(request, body, response)
            await self._sync_change_to_whoosh(request, body)
        elif self._sent_changes.may_have_missed_first(request, body, response):
            self._count_missed_change(request, "this is a copy, and this node has not sent the first request")

    def _count_missed_change(self, request: web.Request, reason: str) -> None:
        self.calls = replace(self.calls, untold=self.calls.untold + 1)
        _log.warning("WHOOSH may have missed a change", method=request.method, path=request.path, reason=reason)

    async def _sync_change_to_whoosh(self, request: web.Request, body: bytes) -> None:
        """Ask WHOOSH to make the change in ``request`` too, and wait at most `SYNC_TIMEOUT_SECONDS`.

        If WHOOSH refuses the change, the comparison reports a difference. If a fault keeps it from WHOOSH, it does not.
        """
        path, body = await self._translate_ids(request, body)
        try:
            answer = await run_with_timeout(
                self._node.clock, SYNC_TIMEOUT_SECONDS, self._send_to_whoosh_with_retries(request, path, body)
            )
            answer.close()
            reason = "" if answer.ok else f"it answers {answer.status}"
        except (OutboundBlocked, RequestNotSent, ResponseLost, TimeoutError) as error:
            reason = str(error) or "it does not answer"
        if reason:
            self._count_missed_change(request, reason)

    async def _send_to_whoosh_with_retries(
        self, request: web.Request, path: str, body: bytes
    ) -> aiohttp.ClientResponse:
        """Send a change to WHOOSH, and return WHOOSH's response.

        After a 429, wait and retry, as long as the pause ends within `SYNC_TIMEOUT_SECONDS`. A 503 may come from a
        proxy, after WHOOSH has made the change.
        """
        clock = self._node.clock
        until = clock.monotonic() + SYNC_TIMEOUT_SECONDS
        while True:
            answer = await self._send_to_whoosh(request, path, body, "swoosh")
            pause = parse_retry_after(build_http_reply(answer, b""))
            if answer.status != HTTPStatus.TOO_MANY_REQUESTS or not pause or clock.monotonic() + pause >= until:
                return answer
            answer.close()
            await clock.sleep(pause)

    async def _proxy_websocket(self, request: web.Request, *, is_switched: bool) -> web.WebSocketResponse:
        """Relay messages between a caller's WebSocket and a WebSocket to WHOOSH, until either closes or the
        cluster's license no longer allows outbound traffic.
        """
        here = web.WebSocketResponse()
        if not here.can_prepare(request):
            raise Malformed("Upgrade: this is no complete request for a WebSocket")
        path, _ = await self._translate_ids(request, b"")
        url, headers = self._build_url_and_headers(request, path)
        there = await self._http.open_websocket(
            url, [pair for pair in headers if not pair[0].lower().startswith("sec-")]
        )
        self.recorder.record_whoosh_response(request, b"", HTTPStatus.SWITCHING_PROTOCOLS, is_switched=is_switched)
        try:
            await here.prepare(request)
            with suppress(ConnectionError):
                await run_until_first_ends(
                    _relay_websocket_messages(there, here),
                    _relay_websocket_messages(here, there),
                    self._wait_until_outbound_blocked(),
                )
        finally:
            with suppress(TimeoutError):
                await run_with_timeout(self._node.clock, GRACE_END_MARGIN_SECONDS, there.close())
            await here.close()
        return here

    async def _wait_until_outbound_blocked(self) -> None:
        """Wait until the license no longer allows outbound traffic."""
        with suppress(OutboundBlocked):
            while True:
                self._node.outbound_rules.raise_if_proxying_blocked("legacy", self._url)
                await self._node.clock.sleep(GRACE_END_MARGIN_SECONDS / 2)

    def _build_url_and_headers(self, request: web.Request, path: str) -> tuple[str, HeaderPairs]:
        """Return the URL and the headers for forwarding ``request`` to WHOOSH.

        Raise ``OutboundBlocked`` if outbound traffic is not allowed.
        """
        self._node.outbound_rules.raise_if_proxying_blocked("legacy", self._url)
        return self._url + path, build_forwarded_headers(request.headers.items(), request.remote or "")


def _is_unknown_to_swoosh(response: web.StreamResponse) -> bool:
    """Return whether SWOOSH's ``response`` is about a project, task, route or method that SWOOSH does not have, but
    WHOOSH might have.
    """
    is_missing = response.status in (HTTPStatus.NOT_FOUND, HTTPStatus.METHOD_NOT_ALLOWED)
    return is_missing and responses.IS_AUTHORITATIVE_404_KEY not in response


async def _relay_websocket_messages(
    source: aiohttp.ClientWebSocketResponse | web.WebSocketResponse,
    target: aiohttp.ClientWebSocketResponse | web.WebSocketResponse,
) -> None:
    async for message in source:
        if message.type is aiohttp.WSMsgType.TEXT:
            await target.send_str(message.data)
        elif message.type is aiohttp.WSMsgType.BINARY:
            await target.send_bytes(message.data)


def _build_whoosh_unreachable_response(error: Exception) -> web.Response:
    """Build the error response for a call that got no response from WHOOSH."""
    match error:
        case Malformed():
            return responses.build_refusal_response(error.code, error.reason)
        case StaleRequestError():
            reason = f"{error}, so it was not passed on to WHOOSH; send it again if you still want it"
            return responses.build_outcome_response(build_not_admitted_response(Code.OVERLOADED, reason))
        case ResponseLost():
            return responses.build_outcome_response(build_unknown_outcome_response(f"WHOOSH did not answer: {error}"))
        case _:
            return responses.build_outcome_response(
                build_not_admitted_response(Code.OVERLOADED, f"WHOOSH cannot be reached: {error}")
            )
