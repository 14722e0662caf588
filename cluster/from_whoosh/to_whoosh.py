"""Passes calls of WHOOSH's routes on to the WHOOSH that this cluster is to replace (`whoosh.legacy_url`).

`parts.py` says who answers. A call that WHOOSH answers passes through as it is: headers, streams, errors, and as much
time as it takes. A change that SWOOSH answers is also sent to WHOOSH before the caller gets the answer. So both hold
the same, and a part can go back at any moment. A WHOOSH that cannot be told changes no answer; `GET /rollout` counts
such calls. What SWOOSH does not know, such as a project that began before the switch, WHOOSH still answers. About a
council that SWOOSH holds, only SWOOSH decides: otherwise two agents could get one role.

Without `whoosh.legacy_url` nothing here does anything.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from http import HTTPStatus

import aiohttp
import structlog
from aiohttp import web
from msgspec.structs import replace

from cluster.from_whoosh.calls import Calls
from cluster.from_whoosh.legacy import Read
from cluster.from_whoosh.names import LegacyNames, LegacyTasks
from cluster.from_whoosh.parts import part_of, route_of
from cluster.http import responses
from cluster.http.access import is_of_whoosh
from cluster.http.legacy_proxy import Pairs, forwarded, pass_on
from cluster.http.request import LIMITS, PASSED_ON, Handler, whole_body
from cluster.http.whoosh.webhooks import LATE
from cluster.network.outbound import CLOSING_SECONDS, Blocked, Http, is_busy
from cluster.node.node import Node
from cluster.runtime.clock import within
from cluster.runtime.together import until_one_ends
from swoosh import limits
from swoosh.client.retry import asked_for
from swoosh.client.transport import Lost, NotSent, heard
from swoosh.errors import Malformed
from swoosh.outcome import Code, not_admitted, unknown

Offer = Callable[[str, str, bytes], None]

ANSWERED_BY = "X-Swoosh-Answered-By"
"""With the value `swoosh`, a call is answered here whatever the flags say, and WHOOSH is not told: for an import."""
TELL_SECONDS = 2.0
OURS = ("/webhooks/github", "/webhooks/gitlab")
"""Routes that WHOOSH never had."""
_ON_BOTH_SIDES = "/api/v1/agents/"
"""Either side asks agents to join councils, so both must know who is there."""

_log = structlog.get_logger(__name__)


class ToWhoosh:
    """One node's proxy to WHOOSH.

    Args:
        http: sends the requests.
        offer: takes a copy of each request (method, path, body) that is to be compared.
        read: reads a path of WHOOSH, to learn what it calls its projects and tasks.

    Attributes:
        calls: WHOOSH's callers on this node, since its start.
    """

    def __init__(self, node: Node, http: Http, offer: Offer, read: Read) -> None:
        self._node, self._http, self._offer = node, http, offer
        self._url = node.config.whoosh.legacy_url
        self.calls = Calls(start=f"{node.config.node_id} {node.clock.wall_us()}" if self._url else "")
        self._names = LegacyNames(lambda name: node.machine.project(name) is not None, read, node.clock)
        self._tasks = LegacyTasks(node, read)

    def add_middleware(self, app: web.Application) -> None:
        """Route each request before any other middleware sees it, except the one for the connection's limits."""
        app.middlewares.insert(1, self._route)

    @web.middleware
    async def _route(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        """Have WHOOSH or SWOOSH answer, as the flags say, and count the result."""
        node = self._node
        if not is_of_whoosh(request.path) or request.path in OURS or request.headers.get(ANSWERED_BY) == "swoosh":
            return await handler(request)
        if node.machine.position.index == 0:
            return responses.cold(["this node does not know yet who answers WHOOSH's callers"])
        began = node.clock.monotonic()
        try:
            answer = await self._answer(request, handler)
        except (Malformed, Blocked, NotSent, Lost) as error:
            request[PASSED_ON] = False
            answer = _failure(error)
        failed = answer.status >= HTTPStatus.INTERNAL_SERVER_ERROR
        self.calls = self.calls.and_one(1000 * (node.clock.monotonic() - began), failed=failed)
        return answer

    async def _answer(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        node, changes = self._node, request.method not in responses.READS
        by = route_of(node.machine, part_of(request.path), node.signer.now_ms)
        body = b""
        if request.can_read_body:
            body = await whole_body(request, limits.BATCH_BODY_BYTES_MAX, node.clock, request.app[LIMITS].body)
        if by == "swoosh":
            response = await handler(request)
            if LATE in request:
                _ = node.spawn(self._tell_late(request, body))
                return response
            if not _is_unknown_here(response):
                if changes:
                    await self._tell_of(response, request, body)
                return response
        elif changes and request.path.startswith(_ON_BOTH_SIDES):
            with suppress(TimeoutError):  # WHOOSH answers, so its callers do not wait for this cluster
                await within(node.clock, TELL_SECONDS, handler(request))
        request[PASSED_ON] = True
        if request.headers.get("Upgrade", "").lower() == "websocket":
            return await self._connect(request)
        path, body = await self._translated(request, body)
        answer = await self._open(request, path, body, compared=by != "legacy" and changes)
        if by == "swoosh" and answer.status != HTTPStatus.NOT_FOUND:
            self.calls = replace(self.calls, left_to_whoosh=self.calls.left_to_whoosh + 1)
        ending = asyncio.ensure_future(self._license_ends())
        ending.add_done_callback(lambda _: answer.close())
        try:
            return await pass_on(request, answer)
        finally:
            ending.cancel()

    async def _translated(self, request: web.Request, body: bytes) -> tuple[str, bytes]:
        """A request's path and body with WHOOSH's ids."""
        path, body = await self._names.translated(request.rel_url.raw_path_qs, body)
        return await self._tasks.translated(request.rel_url.raw_path_qs) or path, body

    async def _open(self, request: web.Request, path: str, body: bytes, *, compared: bool) -> aiohttp.ClientResponse:
        """WHOOSH's answer to a request; its body is not read yet.

        Raises:
            Blocked, NotSent, Lost: there is none.
        """
        url, headers = self._destination(request, path)
        patience = self._node.outbound_rules.seconds_left()
        answer = await self._http.open(request.method, url, headers, body, patience)
        if compared and answer.status < HTTPStatus.INTERNAL_SERVER_ERROR:
            self._offer(request.method, path, body)
        return answer

    async def _tell_late(self, request: web.Request, body: bytes) -> None:
        """Tell WHOOSH of an event once it is decided here."""
        response = await request[LATE]
        if _is_unknown_here(response):
            await self._tell(request, body)
        else:
            await self._tell_of(response, request, body)

    async def _tell_of(self, response: web.StreamResponse, request: web.Request, body: bytes) -> None:
        """Tell WHOOSH of a change, unless SWOOSH refused it. If nobody knows whether it did, WHOOSH is not told."""
        if response.status < HTTPStatus.BAD_REQUEST:
            await self._tell(request, body)
        elif response.get(responses.CODE) == Code.OUTCOME_UNKNOWN:
            self.calls = replace(self.calls, untold=self.calls.untold + 1)

    async def _tell(self, request: web.Request, body: bytes) -> None:
        """Let WHOOSH make the same change. It is not asked for longer than `TELL_SECONDS`.

        The change was made here, so it is compared in any case: if WHOOSH does not make it, that is a difference.
        """
        path, body = await self._translated(request, body)
        self._offer(request.method, path, body)
        try:
            answer = await within(self._node.clock, TELL_SECONDS, self._repeat_while_busy(request, path, body))
            answer.close()
            reason = "" if answer.ok else f"it answers {answer.status}"
        except (Blocked, NotSent, Lost, TimeoutError) as error:
            reason = str(error) or "it does not answer"
        if reason:
            self.calls = replace(self.calls, untold=self.calls.untold + 1)
            _log.warning("WHOOSH did not take a change", method=request.method, path=request.path, reason=reason)

    async def _repeat_while_busy(self, request: web.Request, path: str, body: bytes) -> aiohttp.ClientResponse:
        """WHOOSH's answer to a change. If it asks for a pause that is short enough, it is asked again after that."""
        clock = self._node.clock
        until = clock.monotonic() + TELL_SECONDS
        while True:
            answer = await self._open(request, path, body, compared=False)
            reply = heard(answer, b"")
            pause = asked_for(reply)
            if not is_busy(reply) or not pause or clock.monotonic() + pause >= until:
                return answer
            answer.close()
            await clock.sleep(pause)

    async def _connect(self, request: web.Request) -> web.WebSocketResponse:
        """Connect a caller's WebSocket with WHOOSH's, as long as the license allows it."""
        here = web.WebSocketResponse()
        if not here.can_prepare(request):
            raise Malformed("Upgrade: this is no complete request for a WebSocket")
        path, _ = await self._translated(request, b"")
        url, headers = self._destination(request, path)
        there = await self._http.watch(url, [pair for pair in headers if not pair[0].lower().startswith("sec-")])
        try:
            await here.prepare(request)
            with suppress(ConnectionError):
                await until_one_ends(_pump(there, here), _pump(here, there), self._license_ends())
        finally:
            with suppress(TimeoutError):
                await within(self._node.clock, CLOSING_SECONDS, there.close())
            await here.close()
        return here

    async def _license_ends(self) -> None:
        """Wait until the license no longer allows outbound traffic."""
        with suppress(Blocked):
            while True:
                self._node.outbound_rules.let_through("legacy", self._url)
                await self._node.clock.sleep(CLOSING_SECONDS / 2)

    def _destination(self, request: web.Request, path: str) -> tuple[str, Pairs]:
        """Where a request goes, and with which headers. Raises Blocked."""
        self._node.outbound_rules.let_through("legacy", self._url)
        return self._url + path, forwarded(request.headers.items(), request.remote or "")


def _is_unknown_here(response: web.StreamResponse) -> bool:
    """Whether a call is about something that SWOOSH does not hold, but maybe WHOOSH."""
    return response.status == HTTPStatus.NOT_FOUND and responses.IS_OURS not in response


async def _pump(
    source: aiohttp.ClientWebSocketResponse | web.WebSocketResponse,
    target: aiohttp.ClientWebSocketResponse | web.WebSocketResponse,
) -> None:
    async for message in source:
        if message.type is aiohttp.WSMsgType.TEXT:
            await target.send_str(message.data)
        elif message.type is aiohttp.WSMsgType.BINARY:
            await target.send_bytes(message.data)


def _failure(error: Exception) -> web.Response:
    """The answer if there is none from WHOOSH."""
    match error:
        case Malformed():
            return responses.refuse(error.code, error.reason)
        case Lost():
            return responses.respond(unknown(f"WHOOSH did not answer: {error}"))
        case _:
            return responses.respond(not_admitted(Code.OVERLOADED, f"WHOOSH cannot be reached: {error}"))
