"""Implements the fast path, on which the most frequent requests reach their handlers with less work by aiohttp.

A complete request to one of `FAST_PATH_ROUTES` or to WHOOSH's task routes is given to the application's own middleware
and handler, so its response, limits and checks are those of any other request. Three things differ: parsed request
heads are cached, the handler starts at once instead of in a new task (cluster/runtime/eager.py), and a plain response
is written directly. Every other request goes through aiohttp as usual.

The fast path exists because aiohttp is slower. Through aiohttp, the same handler takes almost twice the processor time
for a read of a state, and half as much again for a proposal, not counting signatures, system calls and consensus. Even
an empty handler in aiohttp costs two thirds of a whole read on the fast path. Also, request_admission.py can limit the
time spent on a flood of requests only if a request's work starts when the request is admitted.

The middleware of plugins and that of shared_answers.py do not run on the fast path, so `FAST_PATH_ROUTES` must have no
route that a plugin handles. WHOOSH's task routes are left to aiohttp while a plugin has middleware, as during the
migration from WHOOSH. tests/http/test_both_paths.py checks that both paths give the same responses.
"""

from __future__ import annotations

import asyncio
import re
from email.utils import formatdate
from functools import lru_cache
from typing import Any, NamedTuple

import structlog
from aiohttp import web
from aiohttp.base_protocol import BaseProtocol
from aiohttp.http import HttpProcessingError, HttpRequestParser, HttpVersion11, RawRequestMessage, StreamWriter
from aiohttp.streams import EMPTY_PAYLOAD

from cluster.http.access import REQUEST_ID_HEADER
from cluster.http.connections import HttpConnectionHandler
from cluster.http.fatal_errors import exit_if_error_is_fatal
from cluster.http.middleware import add_swoosh_headers, check_and_handle_request
from cluster.http.request import BODY_REQUEST_KEY, NODE_APP_KEY
from swoosh import limits

FAST_PATH_ROUTES = frozenset({("POST", "/transition"), ("GET", "/state"), ("GET", "/board"), ("GET", "/board/excerpt")})
TASK_REQUEST_PREFIXES = (b"GET /api/v1/tasks", b"POST /api/v1/tasks/")
"""Lists the bytes with which a raw HTTP request to one of WHOOSH's task routes begins."""
HAS_PLUGIN_MIDDLEWARE = web.AppKey("has_plugin_middleware", bool)
HEAD_BYTES_MAX = 4_096
FAST_PATH_HEADERS_MAX = 48
"""Is the largest number of headers that a request on the fast path may have.

This limit and `HEAD_BYTES_MAX` are below the HTTP listener's own limits. `HEAD_BYTES_MAX` also bounds the memory of the
cache of parsed request heads.
"""

_FAST_REQUEST_PREFIXES = TASK_REQUEST_PREFIXES + tuple(
    f"{method} {path}{end}".encode() for method, path in FAST_PATH_ROUTES for end in " ?"
)
_REQUEST_ID_PATTERN = re.compile(rb"\r\n[Xx]-[Rr]equest-[Ii][Dd]: ([!-~]++)(?=\r\n)")
_SLOW_PATH_HEADERS = ("Transfer-Encoding", "Expect", "Upgrade", "Cache-Control")
"""Lists the headers that make a request go through aiohttp instead of the fast path.

`Cache-Control` is listed because the middleware of shared_answers.py must read it.
"""
_NO_TASK: Any = None
_log = structlog.get_logger(__name__)


class ParsedRequestHead(NamedTuple):
    """Holds the parsed head of a request, and the offsets at which its body starts and ends in the received bytes."""

    message: RawRequestMessage
    body_start: int
    body_end: int


def parse_request_head(data: bytes) -> ParsedRequestHead | None:
    """Parse the HTTP request line and headers at the start of ``data``.

    Return None if they are incomplete, or if the request cannot take the fast path.
    """
    end = data.find(b"\r\n\r\n", 0, HEAD_BYTES_MAX)
    if end < 0 or not data.startswith(_FAST_REQUEST_PREFIXES):
        return None
    head = data[: end + 4]
    # A proxy gives each request its own id. Without that line, a caller's heads repeat, so the cache has them.
    request_id = _REQUEST_ID_PATTERN.search(head)
    parsed = _parse_head_cached(head[: request_id.start()] + head[request_id.end() :] if request_id else head)
    if parsed is None:
        return None
    message, length = parsed
    if request_id:
        if REQUEST_ID_HEADER in message.headers:  # twice, so their order matters
            return None
        headers = message.headers.copy()
        headers[REQUEST_ID_HEADER] = request_id[1].decode()
        message = message._replace(headers=type(message.headers)(headers))
    return ParsedRequestHead(message, len(head), len(head) + length)


@lru_cache(maxsize=1_024)
def _parse_head_cached(head: bytes) -> tuple[RawRequestMessage, int] | None:
    """Parse the request line and headers in ``head`` with aiohttp's parser, and return the parsed message and the
    length of the request's body.

    Return None if the request cannot take the fast path.
    """
    loop = asyncio.get_running_loop()
    parser = HttpRequestParser(
        BaseProtocol(loop), loop, HEAD_BYTES_MAX, max_headers=FAST_PATH_HEADERS_MAX, auto_decompress=False
    )
    try:
        [(message, _)], _, _ = parser.feed_data(head)
    except (HttpProcessingError, ValueError):
        return None
    if message.version != HttpVersion11 or any(name in message.headers for name in _SLOW_PATH_HEADERS):
        return None
    length = int(message.headers.get("Content-Length", 0))
    return (message, length) if length <= limits.BODY_BYTES_MAX else None


class FastPath:
    """Serves the most frequent requests of one listener, bypassing most of aiohttp."""

    def __init__(self, app: web.Application) -> None:
        self._app, self._loop, self._clock = app, asyncio.get_running_loop(), app[NODE_APP_KEY].clock
        self._routes: dict[tuple[str, str], web.UrlMappingMatchInfo] = {}
        for route in app.router.routes():
            if route.resource is not None and (key := (route.method, route.resource.canonical)) in FAST_PATH_ROUTES:
                self._routes[key] = web.UrlMappingMatchInfo({}, route)
                self._routes[key].add_app(app)

    def may_handle_request(self, data: bytes) -> bool:
        """Return whether the fast path may serve the raw request ``data``.

        It may not serve a request to WHOOSH's task routes while a plugin has middleware, which must see such requests.
        """
        return not (data.startswith(TASK_REQUEST_PREFIXES) and self._app[HAS_PLUGIN_MIDDLEWARE])

    async def serve_request(self, connection: HttpConnectionHandler, head: ParsedRequestHead, data: bytes) -> bool:
        """Handle a complete request and write its response. Return whether the connection stays open."""
        message, loop = head.message, self._loop
        writer = StreamWriter(connection, loop)
        request = web.Request(message, EMPTY_PAYLOAD, connection, writer, _NO_TASK, loop)
        if message.method == "POST":
            request[BODY_REQUEST_KEY] = data[head.body_start :]
        try:
            if (route := self._routes.get((message.method, message.url.raw_path))) is None:
                route = await self._app.router.resolve(request)
                route.add_app(self._app)
            request._match_info = route  # what aiohttp's application would do
            response = await check_and_handle_request(request, route.handler)
            body = response.body if isinstance(response, web.Response) else None
            if isinstance(body, bytes) and response.keep_alive is None and not message.should_close:
                add_swoosh_headers(request, response)
                response.headers["Content-Length"] = str(len(body))
                response.headers["Date"] = _format_http_date(self._clock.wall_us() // 1_000_000)
                await writer.write_headers(f"HTTP/1.1 {response.status} {response.reason}", response.headers)
                await writer.write_eof(body)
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


@lru_cache(maxsize=1)
def _format_http_date(seconds: int) -> str:
    return formatdate(seconds, usegmt=True)
