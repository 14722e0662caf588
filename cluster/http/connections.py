"""Extends aiohttp's connection handler with SWOOSH's own responses to requests that aiohttp cannot parse.

aiohttp would quote such a request in its response and in the log. That could leak a secret: a header that is too long
to parse often holds the cookies of another site's single sign-on. So only known phrases of aiohttp's error messages are
repeated.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from http import HTTPStatus
from typing import Any

import structlog
from aiohttp import web
from aiohttp.http import HttpProcessingError, RawRequestMessage
from aiohttp.http_exceptions import LineTooLong

from cluster.http import responses
from cluster.network.closing import close_listening_port
from cluster.network.opening import open_listening_port
from swoosh.limits import HEADER_BYTES_MAX
from swoosh.outcome import Code

SAFE_ERROR_PREFIXES = (
    "Received HTTPS traffic on an HTTP port",
    "Missing 'Host' header",
    "Duplicate 'Host' header",
    "Too many headers",
    "Invalid header token",
    "Invalid header value char",
    "Invalid character in Content-Length",
    "Transfer-Encoding can't be present with Content-Length",
    "Invalid character in chunk size",
)
"""Lists the beginnings of aiohttp's error messages that are safe to repeat in a response.

The rest of such a message is left out, because it may quote the request.
"""
HEAD_BYTES_MAX = 512 * 1024
"""All headers of a request together may have this size. aiohttp only limits their number, and the size of each."""
_WHOOSH_PATHS_AFTER_SLASH = ("//api/", "//webhooks/")
_log = structlog.get_logger(__name__)


class HttpConnectionHandler(web.RequestHandler):
    """Handles one connection for aiohttp, with SWOOSH's own error responses."""

    __slots__ = ("_head_bytes", "last_record")

    last_record: tuple[str, int] | None
    """The project and the sequence number of the last record that a request to WHOOSH's routes has caused here."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._head_bytes = 0
        self.last_record = None
        super().connection_made(transport)

    def data_received(self, data: bytes) -> None:
        super().data_received(data)
        self._head_bytes = self._head_bytes + len(data) if self.is_idle else 0
        if self._head_bytes > HEAD_BYTES_MAX and self.transport is not None:
            self.transport.write(responses.encode_large_head_response(HEAD_BYTES_MAX))
            self.transport.close()

    @property
    def is_idle(self) -> bool:
        """Return whether the connection's handler has answered all requests so far, and is waiting for the next
        request.
        """
        return self._waiter is not None and not self._waiter.done()

    def handle_error(
        self,
        request: web.BaseRequest,
        status: int = HTTPStatus.INTERNAL_SERVER_ERROR,
        exc: BaseException | None = None,
        message: str | None = None,
    ) -> web.StreamResponse:
        """Build the response to a request that cannot be parsed, or for which the application returned no response."""
        if request.writer.output_size > 0:
            raise ConnectionError("a part of another answer is sent already")
        if isinstance(exc, HttpProcessingError):
            response = _refuse_malformed_request(request, _describe_parse_error(exc))
        elif _has_unknown_expect_header(request):
            response = _refuse_malformed_request(request, "Expect: only 100-continue is known")
        else:
            _log.error("handler raised", method=request.method, exc_info=exc)
            response = responses.build_internal_error_response(request)
        response.force_close()
        return response

    async def finish_response(
        self, request: web.BaseRequest, resp: web.StreamResponse, start_time: float | None
    ) -> tuple[web.StreamResponse, bool]:
        """Send the response ``resp``.

        For an unknown `Expect` header, aiohttp builds its own response without calling the application. In that case,
        send SWOOSH's error response instead.
        """
        is_theirs = isinstance(resp, responses.RoutingError) and _has_unknown_expect_header(request)
        ours = self.handle_error(request) if is_theirs else resp
        sent, is_reset = await super().finish_response(request, ours, start_time)
        if request.version < (1, 1) and sent.headers.get("Connection") != "keep-alive":
            sent.force_close()  # only that ends a body of unknown length in HTTP/1.0, and aiohttp does not do it
        return sent, is_reset


def build_connection_handler_factory(runner: web.AppRunner, **options: Any) -> Callable[[], HttpConnectionHandler]:
    """Return a function that creates an ``HttpConnectionHandler`` for each connection to the application of ``runner``.

    Pass that function to `open_listening_port`. ``options`` are passed to aiohttp's request handler.
    """
    server = runner.server
    loop = asyncio.get_running_loop()
    assert server is not None, "await runner.setup() first"
    return lambda: HttpConnectionHandler(server, loop=loop, max_field_size=HEADER_BYTES_MAX, **options)


def merge_leading_slashes(runner: web.AppRunner) -> None:
    """Let ``runner`` read `//api/…` as `/api/…`. WHOOSH's callers send that if their base URL ends with a slash.

    Other paths stay as they are, so that a proxy's rule against one cannot be evaded with a second slash.
    """
    server = runner.server
    assert server is not None, "await runner.setup() first"
    create_request = server.request_factory

    def create_merged_request(message: RawRequestMessage, *others: Any) -> web.BaseRequest:
        if message.path.startswith(_WHOOSH_PATHS_AFTER_SLASH):
            url = message.url.with_path(message.url.raw_path[1:], encoded=True, keep_query=True)
            message = message._replace(path=message.path[1:], url=url)
        return create_request(message, *others)

    server.request_factory = create_merged_request


@asynccontextmanager
async def serve_app_on_port(
    app: web.Application, host: str | None, port: int, *, shutdown_seconds: float = 60.0, **options: Any
) -> AsyncIterator[int]:
    """Serve ``app`` on ``host`` and ``port`` during the block, and yield the number of the bound port.

    When the block ends, running requests have ``shutdown_seconds`` to finish.

    Raises:
        OSError: The address cannot be bound.
    """
    runner = web.AppRunner(app, shutdown_timeout=shutdown_seconds)
    await runner.setup()
    try:
        server = await open_listening_port(
            build_connection_handler_factory(runner, access_log=None, **options), host, port
        )
        try:
            yield server.sockets[0].getsockname()[1]
        finally:
            await close_listening_port(server)
    finally:
        await runner.cleanup()


def _describe_parse_error(error: HttpProcessingError) -> str:
    if isinstance(error, LineTooLong):
        return f"the address or a header has more than {error.args[1]} bytes"
    known = next((phrase for phrase in SAFE_ERROR_PREFIXES if error.message.startswith(phrase)), "it is not HTTP/1.1")
    return f"the request cannot be read: {known}"


def _has_unknown_expect_header(request: web.BaseRequest) -> bool:
    return request.headers.get("Expect", "").lower() not in ("", "100-continue")


def _refuse_malformed_request(request: web.BaseRequest, reason: str) -> web.Response:
    _log.info("refused", reason=reason, address=request.remote)
    return responses.build_refusal_response(Code.MALFORMED, reason)
