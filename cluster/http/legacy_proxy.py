"""Implements ``swoosh shim``, a reverse proxy for callers that can be neither changed nor given a middleware.

The proxy does for these callers what swoosh/client/shim.py does inside a program. It adds the missing fields to a POST,
and retries the POST on any node until a node can answer or time runs out. Everything else is streamed unchanged, with
the headers that HTTP requires of a proxy (RFC 9110 §7.6).

A proposal names the state that it is based on. So the proposal's hash serves as an idempotency key that survives the
caller's own retries and a restart of this proxy. A request on WHOOSH's routes names no state: a repeated claim may be a
retry, or a new request after an election. Only a node can tell the two apart, so the node creates the idempotency key
for such a request.

The proxy must not follow redirects, cache, or evaluate requests. It responds by itself only if no node has responded.
It keeps no data, so it may be killed at any moment, and any number of proxies may run.
"""

from collections.abc import Callable, Iterable, Sequence
from http import HTTPStatus
from typing import Any

import aiohttp
import structlog
from aiohttp import web

from cluster.http import responses
from cluster.http.connections import serve_app_on_port
from cluster.http.hop_headers import remove_hop_by_hop_headers
from cluster.http.request import has_caller_left, read_limited_body
from cluster.runtime.clock import Clock
from cluster.runtime.process import catch_stop_signals
from swoosh import limits
from swoosh.client.additions import AmendedRequest, OriginalRequest, is_whoosh_route
from swoosh.client.endpoints import build_proxy_endpoint_order
from swoosh.client.proxies import find_cluster_proxy
from swoosh.client.retry import Policy
from swoosh.client.shim import OutcomeUnknown, Shim, build_prefer_header, fetch_current_window
from swoosh.client.standalone import WHOOSH_RESPONSE_SECONDS, send_standalone_probe
from swoosh.client.transport import ProxyUpstream, RequestNotSent, ResponseLost, describe_request_error
from swoosh.errors import Malformed
from swoosh.outcome import Code, build_not_admitted_response, build_unknown_outcome_response

SHIM_HEALTH_PATH = "/shim/health"
BODY_TIMEOUT_SECONDS = 10.0
IDLE_TIMEOUT_SECONDS = 30.0
SHUTDOWN_GRACE_SECONDS = 15.0
"""Requests may take this long to finish after a stop signal, so that callers learn their outcomes."""
VIA_HEADER_PSEUDONYM = "swoosh-shim"
_FAILOVER_STATUSES = frozenset({500, 502, 503, 504})
"""These status codes may be specific to one endpoint, so another endpoint is worth trying."""

_log = structlog.get_logger(__name__)

HeaderPairs = list[tuple[str, str]]


class ShimProxy:
    """Forwards the requests of legacy callers to a cluster's endpoints, starting with the endpoint that responded last.

    The proxy needs a running event loop. ``endpoints`` are base URLs of nodes or of a load balancer.
    """

    def __init__(self, endpoints: Sequence[str], policy: Policy, clock: Clock) -> None:
        self._shim = Shim([], policy=policy, keys_for_whoosh=False, endpoints_behind=len(endpoints), clock=clock)
        self._clock = clock
        self._upstream = ProxyUpstream()
        self._endpoints = build_proxy_endpoint_order((each.rstrip("/") for each in endpoints), self._upstream)
        self._seen: dict[str, tuple[float, str]] = {}

    def build_app(self) -> web.Application:
        """Build the proxy's web application."""
        app = web.Application(middlewares=[_convert_errors_to_responses])
        app.router.add_get(SHIM_HEALTH_PATH, self._get_health)
        app.router.add_route("*", "/{path:.*}", self._proxy_request)
        return app

    async def close(self) -> None:
        """Close the proxy's connections to the endpoints."""
        await self._upstream.close()

    # --- requests -----------------------------------------------------------------------------------------------------

    async def _get_health(self, _: web.Request) -> web.Response:
        """Respond with the last result of each endpoint. The status is always 200 while the proxy runs."""
        now = self._clock.monotonic()
        found: list[dict[str, Any]] = []
        for endpoint in sorted(self._endpoints.urls):
            at, last = self._seen.get(endpoint, (None, None))
            found.append({"url": endpoint, "last": last, "ago_s": None if at is None else round(now - at, 3)})
        return responses.build_ok_response({"status": "serving", "endpoints": found})

    async def _proxy_request(self, request: web.Request) -> web.StreamResponse:
        if _is_streaming_request(request):
            reason = "the shim does not forward event streams or WebSockets: connect to a node or a load balancer"
            return responses.build_refusal_response(Code.NOT_IMPLEMENTED, reason)
        headers = build_forwarded_headers(request.headers.items(), request.remote or "")
        body = await self._read_request_body(request)
        try:
            if request.method == "POST":
                answer = await self._send_post_with_retries(request, headers, body)
            else:
                answer = await self._forward_non_post_request(request, headers, body)
        except RequestNotSent as error:
            return responses.build_outcome_response(
                build_not_admitted_response(Code.NO_LEADER, f"no endpoint could be reached: {error}")
            )
        except (ResponseLost, OutcomeUnknown) as error:
            return responses.build_outcome_response(build_unknown_outcome_response(str(error)))
        return await relay_response(request, answer)

    async def _send_post_with_retries(
        self, request: web.Request, headers: HeaderPairs, body: bytes
    ) -> aiohttp.ClientResponse:
        """Send a POST with the missing fields added, repeating it until a node can answer."""

        async def send(amended: AmendedRequest, seconds: float) -> aiohttp.ClientResponse:
            if has_caller_left(request) and await self._may_reach_whoosh(request):
                raise RequestNotSent("the caller no longer waits for this request")
            wish = build_prefer_header(request.headers, seconds)
            return await self._send_to_first_endpoint(
                request, [*headers, *amended.headers.items(), *wish.items()], amended.body
            )

        async def ask_window() -> str:
            base = self._endpoints.urls[0]
            return await fetch_current_window(self._upstream.session, base, request.headers, find_cluster_proxy(base))

        call = OriginalRequest(request.path, request.headers, body)
        return await self._shim.carry(call, send, ask_window, self._probe_if_standalone)

    async def _probe_if_standalone(self) -> int | None:
        base = self._endpoints.urls[0]
        status = await send_standalone_probe(self._upstream.session, base, find_cluster_proxy(base))
        if status is None:
            self._endpoints.move_to_end(base)
        return status

    async def _forward_non_post_request(
        self, request: web.Request, headers: HeaderPairs, body: bytes
    ) -> aiohttp.ClientResponse:
        """Forward a request that is not a POST, and return the endpoint's response.

        For a read, try each endpoint in turn without a pause, unless WHOOSH may have responded. Send a request with any
        other method only once.
        """
        for left in reversed(range(len(self._endpoints.urls) if request.method in responses.READ_METHODS else 1)):
            try:
                answer = await self._send_to_first_endpoint(request, headers, body)
            except RequestNotSent, ResponseLost:
                if not left:
                    raise
                continue
            if not left or answer.status != HTTPStatus.SERVICE_UNAVAILABLE:
                return answer
            if responses.CLUSTER_HEADER not in answer.headers and await self._may_reach_whoosh(request):
                return answer
            answer.release()
        raise AssertionError("the last endpoint answers or raises")

    async def _may_reach_whoosh(self, request: web.Request) -> bool:
        if not is_whoosh_route(request.path):
            return False
        return not await self._shim.standalone.is_standalone(self._probe_if_standalone)

    async def _send_to_first_endpoint(
        self, request: web.Request, headers: HeaderPairs, body: bytes
    ) -> aiohttp.ClientResponse:
        """Send the request once to the first endpoint. An endpoint that fails moves to the end of the list."""
        endpoint = self._endpoints.urls[0]
        idle = WHOOSH_RESPONSE_SECONDS if is_whoosh_route(request.path) else IDLE_TIMEOUT_SECONDS
        try:
            async with self._endpoints.abandon_if_silent(endpoint):
                answer = await self._upstream.open(
                    request.method, endpoint + request.rel_url.raw_path_qs, headers, body, idle=idle
                )
        except BaseException as error:
            self._record_endpoint_result(endpoint, str(error) or type(error).__name__, failed=True)
            raise
        self._record_endpoint_result(endpoint, str(answer.status), failed=answer.status in _FAILOVER_STATUSES)
        return answer

    def _record_endpoint_result(self, endpoint: str, what: str, *, failed: bool) -> None:
        self._seen[endpoint] = (self._clock.monotonic(), what)
        if failed:
            _log.info("an endpoint failed", endpoint=endpoint, reason=what)
            self._endpoints.move_to_end(endpoint)

    async def _read_request_body(self, request: web.Request) -> bytes:
        """Read the whole body, with the same limits as a node.

        Raises:
            Malformed: The body is too large (TOO_LARGE) or too slow (TOO_SLOW).
        """
        is_long = request.path == "/transitions" or request.path.startswith("/webhooks/")
        usual = limits.WHOOSH_BODY_BYTES_MAX if request.path.startswith("/api/v1/") else limits.BODY_BYTES_MAX
        largest = limits.BATCH_BODY_BYTES_MAX if is_long else usual
        return await read_limited_body(request, largest, self._clock, BODY_TIMEOUT_SECONDS)


@web.middleware
async def _convert_errors_to_responses(request: web.Request, handler: Callable[..., Any]) -> web.StreamResponse:
    """Turn every error into a response in SWOOSH's format."""
    try:
        found: web.StreamResponse = await handler(request)
    except Malformed as error:
        return responses.build_refusal_response(error.code, error.reason)
    except web.HTTPException:
        raise
    except Exception:
        _log.exception("handler raised", method=request.method)
        return responses.build_internal_error_response(request)
    return found


# --- what a proxy passes on -------------------------------------------------------------------------------------------


def build_forwarded_headers(headers: Iterable[tuple[str, str]], caller: str) -> HeaderPairs:
    """Return the headers to forward. Remove those that concern only this connection, and add the caller's address."""
    kept = [
        (name, text)
        for name, text in remove_hop_by_hop_headers(headers)
        if name.lower() not in ("host", "content-length")
    ]
    before = [text for name, text in kept if name.lower() == "x-forwarded-for"]
    kept = [(name, text) for name, text in kept if name.lower() != "x-forwarded-for"]
    return [*kept, ("X-Forwarded-For", ", ".join([*before, caller])), ("Via", f"1.1 {VIA_HEADER_PSEUDONYM}")]


def _is_streaming_request(request: web.Request) -> bool:
    """Return whether the request asks for an event stream or a WebSocket."""
    wants_events = "text/event-stream" in request.headers.get("Accept", "")
    opens = request.headers.get("Upgrade", "").lower() == "websocket"  # Java's client offers h2c with each request
    return opens or wants_events or request.path == "/watch"


async def relay_response(request: web.Request, answer: aiohttp.ClientResponse) -> web.StreamResponse:
    """Send the endpoint's response ``answer`` to the caller.

    Send an error response to a POST in one piece, since the proxy has already read its body. Stream every other
    response.
    """
    headers = list(remove_hop_by_hop_headers(answer.headers.items()))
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
        _log.info("an answer broke off", reason=describe_request_error(error) or type(error).__name__)
        if request.transport is not None:
            request.transport.abort()
    finally:
        answer.close()
    return response


# --- as a process -----------------------------------------------------------------------------------------------------


async def run_shim_proxy(
    host: str, port: int, endpoints: Sequence[str], policy: Policy, clock: Clock, say: Callable[[str], None]
) -> None:
    """Run the proxy until SIGTERM or SIGINT.

    Raises:
        OSError: The address cannot be bound.
    """
    proxy = ShimProxy(endpoints, policy, clock)
    stopped = catch_stop_signals()
    try:
        async with serve_app_on_port(
            proxy.build_app(), host or None, port, shutdown_seconds=SHUTDOWN_GRACE_SECONDS, auto_decompress=False
        ):
            say(f"listening on {host}:{port}, forwarding to {', '.join(endpoints)}")
            await stopped
    finally:
        await proxy.close()
