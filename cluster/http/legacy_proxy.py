"""``swoosh shim``: a reverse proxy for callers that can be neither changed nor given a middleware.

It does for them what swoosh/client/shim.py does inside a program: it adds what a POST lacks, and sends it again, to any
node, until one can answer or time runs out. Everything else is streamed unchanged, with the headers that HTTP requires
of a proxy (RFC 9110 §7.6).

A proposal names the state it is based on. So its hash serves as an idempotency key that survives the caller's own
retries and a restart of this proxy. A request on WHOOSH's routes names no state: the same claim may be a repeat, or a
new request after an election. Only a node can tell the two apart, so the node creates the key for these.

The proxy must not follow redirects, cache, or judge requests. It answers by itself only if no node did. It keeps no
data, so it may be killed at any moment, and any number of proxies may run.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from http import HTTPStatus
from typing import Any

import aiohttp
import structlog
from aiohttp import web

from cluster.http import responses
from cluster.http.connections import listening
from cluster.http.request import whole_body
from cluster.runtime.clock import Clock
from cluster.runtime.process import stop_signal
from swoosh import limits
from swoosh.client.additions import Amended, Call
from swoosh.client.retry import Policy
from swoosh.client.shim import OutcomeUnknown, Shim, prefer, window_at
from swoosh.client.transport import Lost, NotSent, Upstream, cause
from swoosh.errors import Malformed
from swoosh.outcome import Code, not_admitted, unknown

HEALTH = "/shim/health"
BODY_SECONDS = 10.0
IDLE_SECONDS = 30.0
SHUTDOWN_SECONDS = 15.0
"""How long requests may take to finish after a stop signal, so that callers learn their outcomes."""
NAME = "swoosh-shim"
_HOP_BY_HOP = frozenset(
    {
        *("connection", "keep-alive", "proxy-connection", "te", "trailer", "transfer-encoding", "upgrade"),
        *("proxy-authenticate", "proxy-authorization", "expect"),
    }
)
_OF_THE_NODE = frozenset({500, 502, 503, 504})
"""Status codes that may be specific to one endpoint, so another is worth a try."""

_log = structlog.get_logger(__name__)

Pairs = list[tuple[str, str]]


class Proxy:
    """Forwards requests to the endpoints, starting with the one that answered last.

    Needs a running loop. ``endpoints`` are base URLs of nodes or of a load balancer.
    """

    def __init__(self, endpoints: Sequence[str], policy: Policy, clock: Clock) -> None:
        self._endpoints = [endpoint.rstrip("/") for endpoint in endpoints]
        self._shim = Shim([], policy=policy, keys_for_whoosh=False, endpoints_behind=len(endpoints), clock=clock)
        self._clock = clock
        self._upstream = Upstream()
        self._seen: dict[str, tuple[float, str]] = {}

    def app(self) -> web.Application:
        """The web application."""
        app = web.Application(middlewares=[_answered])
        app.router.add_get(HEALTH, self._get_health)
        app.router.add_route("*", "/{path:.*}", self._handle)
        return app

    async def close(self) -> None:
        """Release the connections."""
        await self._upstream.close()

    # --- requests -----------------------------------------------------------------------------------------------------

    async def _get_health(self, _: web.Request) -> web.Response:
        """Always 200 while the proxy runs, with the last result of each endpoint."""
        now = self._clock.monotonic()
        found: list[dict[str, Any]] = []
        for endpoint in sorted(self._endpoints):
            at, last = self._seen.get(endpoint, (None, None))
            found.append({"url": endpoint, "last": last, "ago_s": None if at is None else round(now - at, 3)})
        return responses.ok({"status": "serving", "endpoints": found})

    async def _handle(self, request: web.Request) -> web.StreamResponse:
        if _is_endless(request):
            reason = "the shim does not forward event streams or WebSockets: connect to a node or a load balancer"
            return responses.refuse(Code.NOT_IMPLEMENTED, reason)
        headers, body = forwarded(request.headers.items(), request.remote or ""), await self._body(request)
        try:
            if request.method == "POST":
                answer = await self._send_post(request, headers, body)
            else:
                answer = await self._send_other(request, headers, body)
        except NotSent as error:
            return responses.respond(not_admitted(Code.NO_LEADER, f"no endpoint could be reached: {error}"))
        except (Lost, OutcomeUnknown) as error:
            return responses.respond(unknown(str(error)))
        return await pass_on(request, answer)

    async def _send_post(self, request: web.Request, headers: Pairs, body: bytes) -> aiohttp.ClientResponse:
        """Send a POST with the missing fields added, repeating it until a node can answer."""

        async def send(amended: Amended, seconds: float) -> aiohttp.ClientResponse:
            wish = prefer(request.headers, seconds)
            return await self._open(request, [*headers, *amended.headers.items(), *wish.items()], amended.body)

        async def ask_window() -> str:
            return await window_at(self._upstream.session, self._endpoints[0], request.headers)

        call = Call(request.path, request.headers, body)
        return await self._shim.carry(call, send, ask_window)

    async def _send_other(self, request: web.Request, headers: Pairs, body: bytes) -> aiohttp.ClientResponse:
        """Send any other request. A read tries each endpoint in turn without waiting; the rest is sent once."""
        for left in reversed(range(len(self._endpoints) if request.method in responses.READS else 1)):
            try:
                answer = await self._open(request, headers, body)
            except (NotSent, Lost):
                if not left:
                    raise
                continue
            if not left or answer.status != HTTPStatus.SERVICE_UNAVAILABLE:
                return answer
            answer.release()
        raise AssertionError("the last endpoint answers or raises")

    async def _open(self, request: web.Request, headers: Pairs, body: bytes) -> aiohttp.ClientResponse:
        """Send the request once to the first endpoint. An endpoint that fails moves to the end of the list."""
        endpoint = self._endpoints[0]
        try:
            answer = await self._upstream.open(
                request.method, endpoint + request.rel_url.raw_path_qs, headers, body, idle=IDLE_SECONDS
            )
        except BaseException as error:
            self._note(endpoint, str(error) or type(error).__name__, failed=True)
            raise
        self._note(endpoint, str(answer.status), failed=answer.status in _OF_THE_NODE)
        return answer

    def _note(self, endpoint: str, what: str, *, failed: bool) -> None:
        self._seen[endpoint] = (self._clock.monotonic(), what)
        if failed:
            _log.info("an endpoint failed", endpoint=endpoint, reason=what)
            if self._endpoints[0] == endpoint:
                self._endpoints.append(self._endpoints.pop(0))

    async def _body(self, request: web.Request) -> bytes:
        """Read the whole body, with the limits that a node has.

        Raises:
            Malformed: TOO_LARGE or TOO_SLOW.
        """
        is_long = request.path == "/transitions" or request.path.startswith("/webhooks/")
        largest = limits.BATCH_BODY_BYTES_MAX if is_long else limits.BODY_BYTES_MAX
        return await whole_body(request, largest, self._clock, BODY_SECONDS)


@web.middleware
async def _answered(request: web.Request, handler: Callable[..., Any]) -> web.StreamResponse:
    """Turn every error into a response in SWOOSH's format."""
    try:
        found: web.StreamResponse = await handler(request)
    except Malformed as error:
        return responses.refuse(error.code, error.reason)
    except web.HTTPException:
        raise
    except Exception:
        _log.exception("handler raised", method=request.method)
        return responses.internal(request)
    return found


# --- what a proxy passes on -------------------------------------------------------------------------------------------


def forwarded(headers: Iterable[tuple[str, str]], caller: str) -> Pairs:
    """The headers to forward: without those of this connection, but with the caller's address."""
    kept = [(name, text) for name, text in end_to_end(headers) if name.lower() not in ("host", "content-length")]
    before = [text for name, text in kept if name.lower() == "x-forwarded-for"]
    kept = [(name, text) for name, text in kept if name.lower() != "x-forwarded-for"]
    return [*kept, ("X-Forwarded-For", ", ".join([*before, caller])), ("Via", f"1.1 {NAME}")]


def end_to_end(headers: Iterable[tuple[str, str]]) -> Iterator[tuple[str, str]]:
    """Remove the headers that concern only one connection: those HTTP defines, and those listed in `Connection`."""
    pairs = list(headers)
    listed = ",".join(text for name, text in pairs if name.lower() == "connection")
    of_this_one = _HOP_BY_HOP | {name.strip().lower() for name in listed.split(",")}
    return ((name, text) for name, text in pairs if name.lower() not in of_this_one)


def _is_endless(request: web.Request) -> bool:
    """Whether the request asks for an endless stream."""
    wants_events = "text/event-stream" in request.headers.get("Accept", "")
    opens = request.headers.get("Upgrade", "").lower() == "websocket"  # Java's client offers h2c with each request
    return opens or wants_events or request.path == "/watch"


async def pass_on(request: web.Request, answer: aiohttp.ClientResponse) -> web.StreamResponse:
    """Pass the answer on to the caller: whole if the proxy has read it, else in pieces."""
    headers = list(end_to_end(answer.headers.items()))
    if request.method == "POST" and answer.status >= HTTPStatus.BAD_REQUEST:
        body = await answer.read()
        headers = [(name, text) for name, text in headers if name.lower() != "content-length"]
        return web.Response(status=answer.status, reason=answer.reason, headers=headers, body=body)
    response = web.StreamResponse(status=answer.status, reason=answer.reason, headers=headers)
    try:
        await response.prepare(request)
        async for chunk in answer.content.iter_any():
            await response.write(chunk)
        await response.write_eof()
    except (aiohttp.ClientError, TimeoutError) as error:
        # Abort the connection, so that a partial answer does not look complete.
        _log.info("an answer broke off", reason=cause(error) or type(error).__name__)
        if request.transport is not None:
            request.transport.abort()
    finally:
        answer.close()
    return response


# --- as a process -----------------------------------------------------------------------------------------------------


async def serve(
    host: str, port: int, endpoints: Sequence[str], policy: Policy, clock: Clock, say: Callable[[str], None]
) -> None:
    """Serve until SIGTERM or SIGINT.

    Raises:
        OSError: the address cannot be bound.
    """
    proxy = Proxy(endpoints, policy, clock)
    stopped = stop_signal()
    try:
        async with listening(proxy.app(), host or None, port, shutdown_seconds=SHUTDOWN_SECONDS, auto_decompress=False):
            say(f"listening on {host}:{port}, before {', '.join(endpoints)}")
            await stopped
    finally:
        await proxy.close()
