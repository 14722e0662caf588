"""The public port, with limits on the number and duration of connections.

aiohttp waits without limit for the end of a request's headers. So a `GuardedConnection` wraps each connection and
closes it if it is idle or takes too long to send its headers. After the headers, `request` limits the body. Ordinary
proposals and reads are answered without aiohttp (fast_path.py).
"""

from __future__ import annotations

import asyncio
import logging
from functools import partial
from typing import cast

from aiohttp import web
from aiohttp.abc import AbstractAccessLogger

from cluster.http import responses
from cluster.http.connections import Handler, handlers
from cluster.http.fast_path import FastPath, run
from cluster.http.request import Limits
from cluster.http.request_admission import RequestAdmission
from cluster.network.closing import close_port
from cluster.network.opening import open_port
from cluster.runtime.clock import Clock, Handle

HEAD_LINE_BYTES = 8_190
HEAD_LINES = 64
LINGER_SECONDS = 1.0
NEVER_SECONDS = 1e9
"""Turns off aiohttp's own timeout, which does not see every request. `GuardedConnection` closes idle connections."""
DRAIN_SECONDS = 0.02
FAREWELL_SECONDS = 1.0
"""How long responses may take to finish when the port closes. The node has stopped, so no request waits for it."""


class Listener:
    """Serves one application on one port."""

    def __init__(self, app: web.Application, clock: Clock, limits: Limits) -> None:
        self._clock = clock
        self._limits = limits
        self._runner = web.AppRunner(app, handle_signals=False, shutdown_timeout=FAREWELL_SECONDS)
        self._server: asyncio.Server | None = None
        self._connections: set[GuardedConnection] = set()
        self._fast_path, self._admission = FastPath(app), RequestAdmission(clock)

    async def start(self, host: str, port: int) -> None:
        """Bind and listen; port 0 picks a free one. Raises OSError if the address cannot be bound."""
        await self._runner.setup()
        made = handlers(
            self._runner,
            access_log_class=_Over,
            access_log=logging.getLogger(__name__),  # aiohttp needs one, and nothing is written to it
            keepalive_timeout=NEVER_SECONDS,
            lingering_time=LINGER_SECONDS,
            max_line_size=HEAD_LINE_BYTES,
            max_field_size=HEAD_LINE_BYTES,
            max_headers=HEAD_LINES,
            auto_decompress=False,
        )
        self._server = await open_port(lambda: self._admit(made()), host, port)

    @property
    def port(self) -> int:
        """The port listened on. Only between `start` and `stop`."""
        if self._server is None:
            raise RuntimeError("the listener is not open: await start() first")
        return cast(int, self._server.sockets[0].getsockname()[1])

    async def end_streams(self) -> None:
        """End the event streams. Other requests are still served."""
        await self._runner.app.shutdown()

    async def drain(self, seconds: float) -> None:
        """Accept no new connections, and return once every current request is answered, or after `seconds`."""
        if self._server is not None:
            await close_port(self._server)
        deadline = self._clock.monotonic() + seconds
        while any(connection.busy for connection in self._connections) and self._clock.monotonic() < deadline:
            await self._clock.sleep(DRAIN_SECONDS)

    async def stop(self) -> None:
        """Accept no new connections, finish the current requests, and close."""
        if self._server is not None:
            await close_port(self._server)
        await self._runner.cleanup()

    def _admit(self, handler: Handler) -> asyncio.BaseProtocol:
        return GuardedConnection(
            handler, self._clock, self._limits, self._connections, self._fast_path, self._admission
        )


class GuardedConnection(asyncio.Protocol):
    """One connection, with its timeouts. It passes the data on to aiohttp's handler."""

    def __init__(
        self,
        handler: Handler,
        clock: Clock,
        limits: Limits,
        connections: set[GuardedConnection],
        fast_path: FastPath,
        admission: RequestAdmission,
    ) -> None:
        self._handler = handler
        self._clock = clock
        self._limits = limits
        self._connections = connections
        self._transport: asyncio.Transport | None = None
        self._unused: Handle | None = None
        """Runs until the first byte. Such a connection is not idle: a request may be on its way."""
        self._timer: Handle | None = None
        self._idle: Handle | None = None
        self._unread: Handle | None = None
        self._busy = False
        self._fast_path, self._admission = fast_path, admission
        self._address = ""
        self._answering = False
        """Whether a request waits for admission, or is answered without aiohttp."""
        self._next = bytearray()
        """Data received while that answer is in progress, or while the request waits for admission."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        if len(self._connections) >= self._limits.connections and not self._replace_idle():
            cast(asyncio.Transport, transport).abort()
            return
        self._transport = cast(asyncio.Transport, transport)
        self._connections.add(self)
        peer = self._transport.get_extra_info("peername")
        self._address = peer[0] if isinstance(peer, tuple) else ""
        self._unused = self._clock.call_later(self._limits.idle, self._transport.close)
        self._handler.connection_made(transport)

    def _replace_idle(self) -> bool:
        """Close a connection that waits for its next request. Returns whether there was one."""
        idle = next((each for each in self._connections if each._idle is not None), None)
        if idle is None or idle._transport is None:
            return False
        self._connections.discard(idle)
        idle._transport.close()
        return True

    def data_received(self, data: bytes) -> None:
        if self not in self._connections or self._transport is None:
            return
        self._stop_unused_timer()
        if self._answering:
            self._next += data
            self._transport.pause_reading()
            return
        is_between = self._idle is not None and not self._handler.rests  # two requests that came together
        if self._busy or self._timer is not None or is_between:
            self._handler.data_received(data)
            return
        self._stop_idle_timer()
        self._answering = True
        self._admission.enter(self._address, data, partial(self._read, data))

    def _read(self, data: bytes) -> None:
        """Read a new request, or its beginning."""
        if self not in self._connections or self._transport is None:
            return
        if self._next:  # it came meanwhile
            data, self._next = data + self._next, bytearray()
            self._transport.resume_reading()  # first, because aiohttp pauses it when it has enough
        answer = self._fast_path.read(self._address, data)
        if answer is not None:
            self._busy = True
            run(answer(), self._send)
            return
        self._timer = self._clock.call_later(self._limits.head, self._time_out)
        self._answering = False
        self._handler.data_received(data)

    def _send(self, response: bytes) -> None:
        """Send the answer in progress. The next request waits until the running callback is done: it may be a tick of
        consensus."""
        self._answering = False
        if self._transport is None or self._transport.is_closing():
            return
        self._transport.write(response)
        if self._fast_path.stopping:
            self._transport.close()
            return
        self.answered()
        if self._next:
            self._answering = True
            self._clock.call_later(0, self._go_on)

    def _go_on(self) -> None:
        """Handle what arrived while an answer was in progress."""
        self._answering = False
        waiting, self._next = bytes(self._next), bytearray()
        if waiting and self._transport is not None and not self._transport.is_closing():
            self._transport.resume_reading()
            self.data_received(waiting)

    def eof_received(self) -> None:
        self._handler.eof_received()

    def pause_writing(self) -> None:
        """Start a timeout when the client stops reading: its answers take up this node's memory."""
        if self._transport is not None:
            self._unread = self._clock.call_later(self._limits.unread, self._transport.abort)
        self._handler.pause_writing()

    def resume_writing(self) -> None:
        self._stop_unread_timer()
        self._handler.resume_writing()

    def _stop_unread_timer(self) -> None:
        if self._unread is not None:
            self._unread.cancel()
            self._unread = None

    def connection_lost(self, error: Exception | None) -> None:
        self._stop_unused_timer()
        self._stop_head_timer()
        self._stop_idle_timer()
        self._stop_unread_timer()
        self._connections.discard(self)
        if self._transport is not None:  # else it was never let in
            self._handler.connection_lost(error)

    @property
    def busy(self) -> bool:
        """Whether a request on this connection is being handled."""
        return self._busy or self._answering

    def head_complete(self) -> bool:
        """Called when a request's headers are complete: stops their timeout. False if the connection has been closed
        meanwhile.
        """
        self._busy = True
        self._stop_head_timer()
        self._stop_idle_timer()  # of the request before, if both came together
        return self._transport is not None and not self._transport.is_closing()

    def answered(self) -> None:
        """Called when a request is over: starts the idle timeout."""
        self._busy = False
        if self in self._connections:
            self._idle = self._clock.call_later(self._limits.idle, self._end_idle)

    def _end_idle(self) -> None:
        assert self._transport is not None
        if self._transport.get_write_buffer_size():
            self.answered()  # a long answer is still being read
        else:
            self._transport.close()

    def _stop_unused_timer(self) -> None:
        if self._unused is not None:
            self._unused.cancel()
            self._unused = None

    def _stop_idle_timer(self) -> None:
        if self._idle is not None:
            self._idle.cancel()
            self._idle = None

    def _stop_head_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _time_out(self) -> None:
        self._timer = None
        if self._transport is not None and not self._transport.is_closing():
            self._transport.write(responses.timeout_head(self._limits.head))
            self._transport.close()


class _Over(AbstractAccessLogger):
    """Tells a connection when a request that aiohttp handled is over: its answer is written, and its body has arrived.
    A refusal may come before the body. Read as a new request, that body could ask for an answer of its own."""

    def log(self, request: web.BaseRequest, response: web.StreamResponse, time: float) -> None:
        connection = guarded_connection(request)
        if connection is not None:
            request.content.on_eof(connection.answered)


def guarded_connection(request: web.BaseRequest) -> GuardedConnection | None:
    """The connection of a request; None if it came through another kind of listener."""
    protocol = request.transport.get_protocol() if request.transport is not None else None
    return protocol if isinstance(protocol, GuardedConnection) else None
