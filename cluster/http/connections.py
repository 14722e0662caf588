"""aiohttp's side of each connection, with our own answers to requests that it cannot read.

aiohttp quotes such a request in its answer and in the log. But a header may hold the secret of another site: the
cookies of a single sign-on easily become too long. So only known phrases of what aiohttp says are repeated.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from http import HTTPStatus
from typing import Any

import structlog
from aiohttp import web
from aiohttp.http import HttpProcessingError
from aiohttp.http_exceptions import LineTooLong

from cluster.http import responses
from cluster.network.closing import close_port
from cluster.network.opening import open_port
from swoosh.outcome import Code

PHRASES = (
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
"""The beginnings of aiohttp's error messages that are safe to repeat. Some messages go on to quote the request."""
_log = structlog.get_logger(__name__)


class Handler(web.RequestHandler):
    """aiohttp's side of one connection."""

    __slots__ = ()

    @property
    def is_idle(self) -> bool:
        """Whether it has answered every request that it was given."""
        return self._waiter is not None and not self._waiter.done()

    def handle_error(
        self,
        request: web.BaseRequest,
        status: int = HTTPStatus.INTERNAL_SERVER_ERROR,
        exc: BaseException | None = None,
        message: str | None = None,
    ) -> web.StreamResponse:
        """Answer a request that cannot be read, or for which the application has no answer."""
        if request.writer.output_size > 0:
            raise ConnectionError("a part of another answer is sent already")
        if isinstance(exc, HttpProcessingError):
            response = _refuse(request, _fault(exc))
        elif _expects_more(request):
            response = _refuse(request, "Expect: only 100-continue is known")
        else:
            _log.error("handler raised", method=request.method, exc_info=exc)
            response = responses.internal(request)
        response.force_close()
        return response

    async def finish_response(
        self, request: web.BaseRequest, resp: web.StreamResponse, start_time: float | None
    ) -> tuple[web.StreamResponse, bool]:
        """Send an answer. aiohttp has one of its own for `Expect`, before it calls the application."""
        is_theirs = isinstance(resp, responses.RoutingError) and _expects_more(request)
        ours = self.handle_error(request) if is_theirs else resp
        return await super().finish_response(request, ours, start_time)


def handlers(runner: web.AppRunner, **options: Any) -> Callable[[], Handler]:
    """Makes the handler of each connection to an application; for `open_port`. Options are those of aiohttp."""
    server, loop = runner.server, asyncio.get_running_loop()
    assert server is not None, "await runner.setup() first"
    return lambda: Handler(server, loop=loop, **options)


@asynccontextmanager
async def listening(
    app: web.Application, host: str | None, port: int, *, shutdown_seconds: float = 60.0, **options: Any
) -> AsyncIterator[int]:
    """Serve an application on a port, which is yielded. At the end, requests have ``shutdown_seconds`` to finish.

    Raises:
        OSError: the address cannot be bound.
    """
    runner = web.AppRunner(app, shutdown_timeout=shutdown_seconds)
    await runner.setup()
    try:
        server = await open_port(handlers(runner, access_log=None, **options), host, port)
        try:
            yield server.sockets[0].getsockname()[1]
        finally:
            await close_port(server)
    finally:
        await runner.cleanup()


def _fault(error: HttpProcessingError) -> str:
    if isinstance(error, LineTooLong):
        return f"the address or a header has more than {error.args[1]} bytes"
    known = next((phrase for phrase in PHRASES if error.message.startswith(phrase)), "it is not HTTP/1.1")
    return f"the request cannot be read: {known}"


def _expects_more(request: web.BaseRequest) -> bool:
    return request.headers.get("Expect", "").lower() not in ("", "100-continue")


def _refuse(request: web.BaseRequest, reason: str) -> web.Response:
    _log.info("refused", reason=reason, address=request.remote)
    return responses.refuse(Code.MALFORMED, reason)
