"""The public port, with limits on the number and duration of connections.

aiohttp waits without limit for the end of a request's headers. So a `GuardedConnection` wraps each connection and
closes it if it is idle or takes too long to send its headers. After the headers, `request` limits the body. It also
decides whether a request takes the fast path (fast_path.py) or goes to aiohttp. TLS ends below all that
(cluster/network/tls_port.py), so both paths work over it.
"""

from __future__ import annotations

import asyncio
import logging
from dataclasses import dataclass
from functools import partial
from ipaddress import ip_address
from typing import cast

from aiohttp import web
from aiohttp.abc import AbstractAccessLogger

from cluster.http import responses
from cluster.http.connections import Handler, handlers
from cluster.http.fast_path import FastPath, Head, parse_head
from cluster.http.request import NODE, Limits
from cluster.http.request_admission import RequestAdmission
from cluster.network.closing import close_port
from cluster.network.opening import open_port, with_more_acceptors
from cluster.network.tls_port import TlsPort
from cluster.runtime.clock import Clock, Handle
from cluster.runtime.eager import run_eagerly
from cluster.security.caller_certificate import CallerCertificate

HEAD_LINE_BYTES = 8_190
HEAD_LINES = 64
LINGER_SECONDS = 1.0
NEVER_SECONDS = 1e9
"""Turns off aiohttp's own timeout, which does not see every request. `GuardedConnection` closes idle connections."""
BODY_WAIT_SECONDS = 0.1
"""How long the fast path waits for a body that arrives after its head. Slower requests are passed on to aiohttp."""
DRAIN_SECONDS = 0.02
SHUTDOWN_SECONDS = 1.0
"""How long responses may take to finish when the port closes. The node has stopped, so no request waits for it."""


class Listener:
    """Serves one application on one port."""

    def __init__(self, app: web.Application, clock: Clock, limits: Limits) -> None:
        self._clock = clock
        self._limits = limits
        self._runner = web.AppRunner(app, handle_signals=False, shutdown_timeout=SHUTDOWN_SECONDS)
        self._servers: list[asyncio.Server] = []
        self._tls_port: TlsPort | None = None
        self._node = app[NODE]
        self._connections: set[GuardedConnection] = set()
        self._fast_path, self._admission = (
            FastPath(app),
            RequestAdmission(clock, app[NODE].submitter.set_unread_requests),
        )

    async def start(self, host: str, port: int, certificate: CallerCertificate | None = None) -> None:
        """Bind and listen; port 0 picks a free one. With a certificate, the port speaks TLS too.

        Raises OSError if the address cannot be bound.
        """
        await self._runner.setup()
        if certificate is None:
            server = await open_port(self._new_connection, host, port)
            self._servers = await with_more_acceptors(server, self._new_connection)
            return
        self._tls_port = TlsPort(
            context=certificate.context,
            secure=self._new_connection,
            plain=self._plain_connection,
            clock=self._clock,
            waiting_max=self._limits.connections,
            silence_seconds=self._limits.idle,
        )
        await self._tls_port.start(host, port)

    @property
    def port(self) -> int:
        """The port listened on. Only between `start` and `stop`."""
        if self._tls_port is not None:
            return self._tls_port.port
        if not self._servers:
            raise RuntimeError("the listener is not open: await start() first")
        return cast(int, self._servers[0].sockets[0].getsockname()[1])

    async def end_streams(self) -> None:
        """End the event streams. Other requests are still served."""
        await self._runner.app.shutdown()

    async def drain(self, seconds: float) -> None:
        """Accept no new connections, and return once every current request is answered, or after `seconds`."""
        await asyncio.gather(*map(close_port, self._servers))
        if self._tls_port is not None:
            self._tls_port.stop_accepting()
        deadline = self._clock.monotonic() + seconds
        while any(connection.busy for connection in self._connections) and self._clock.monotonic() < deadline:
            await self._clock.sleep(DRAIN_SECONDS)

    async def stop(self) -> None:
        """Accept no new connections, finish the current requests, and close."""
        await asyncio.gather(*map(close_port, self._servers))
        if self._tls_port is not None:
            await self._tls_port.stop()
        await self._runner.cleanup()

    def _plain_connection(self, address: str) -> asyncio.Protocol:
        """The protocol of a connection without TLS, on a port that has it."""
        allowed = self._node.config.file.http.plain_http
        if allowed == "anybody" or (allowed == "loopback" and ip_address(address).is_loopback):
            return self._new_connection()
        return _NeedsTls(self._clock)

    def _new_connection(self) -> GuardedConnection:
        handler = handlers(
            self._runner,
            access_log_class=_RequestEnd,
            access_log=logging.getLogger(__name__),  # aiohttp needs one, and nothing is written to it
            keepalive_timeout=NEVER_SECONDS,
            lingering_time=LINGER_SECONDS,
            max_line_size=HEAD_LINE_BYTES,
            max_field_size=HEAD_LINE_BYTES,
            max_headers=HEAD_LINES,
            auto_decompress=False,
        )()
        return GuardedConnection(
            handler, self._clock, self._limits, self._connections, self._fast_path, self._admission
        )


class _NeedsTls(asyncio.Protocol):
    """Answers that plain HTTP is not served. It discards the request for a moment: to close a connection with unread
    data would reset it, and the caller would lose the answer."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._timer: Handle | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        stream = cast(asyncio.Transport, transport)
        stream.write(responses.needs_tls())
        self._timer = self._clock.call_later(LINGER_SECONDS, stream.abort)

    def connection_lost(self, error: Exception | None) -> None:
        _cancel(self._timer)


@dataclass(slots=True)
class _Incomplete:
    """A request for the fast path whose body is still arriving."""

    head: Head
    data: bytearray
    timer: Handle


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
        self._fast_path, self._admission = fast_path, admission
        self._address = ""
        self._unused_timer: Handle | None = None
        """Runs until the first byte. Such a connection is not idle: a request may be on its way."""
        self._head_timer: Handle | None = None
        """Runs while aiohttp waits for the rest of a head."""
        self._idle_timer: Handle | None = None
        self._idle_since: float | None = None
        """When the last request was answered; None before the first request and during each."""
        self._unread_timer: Handle | None = None
        """Runs while the client does not read its responses."""
        self._in_aiohttp = False
        """Whether aiohttp is handling a request."""
        self._holds_request = False
        """Whether a request that aiohttp does not know of is in progress: it waits for its body or for admission, or is
        on the fast path."""
        self._incomplete: _Incomplete | None = None
        self._backlog = bytearray()
        """Data that arrived after the held request."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        if len(self._connections) >= self._limits.connections and not self._replace_idle():
            cast(asyncio.Transport, transport).abort()
            return
        self._transport = cast(asyncio.Transport, transport)
        self._connections.add(self)
        peer = self._transport.get_extra_info("peername")
        self._address = peer[0] if isinstance(peer, tuple) else ""
        self._unused_timer = self._clock.call_later(self._limits.idle, self._transport.close)
        self._handler.connection_made(transport)

    def _replace_idle(self) -> bool:
        """Close a connection that waits for its next request. Returns whether there was one."""
        idle = next((each for each in self._connections if each._idle_since is not None), None)
        if idle is None or idle._transport is None:
            return False
        self._connections.discard(idle)
        idle._transport.close()
        return True

    def data_received(self, data: bytes) -> None:
        if self not in self._connections or self._transport is None:
            return
        if self._incomplete is not None:
            self._incomplete.data += data
            if len(self._incomplete.data) >= self._incomplete.head.body_end:
                self._stop_waiting_for_body()
        elif self._holds_request:
            self._backlog += data
            self._transport.pause_reading()
        elif self._in_aiohttp or self._head_timer is not None or self._has_queued_requests():
            self._handler.data_received(data)
        else:
            self._begin_request(data)

    def _has_queued_requests(self) -> bool:
        """Whether aiohttp has answered one of several pipelined requests and not yet begun the next."""
        return self._idle_since is not None and not self._handler.is_idle

    def _begin_request(self, data: bytes) -> None:
        self._unused_timer = _cancel(self._unused_timer)
        self._idle_since, self._holds_request = None, True
        head = parse_head(data) if self._fast_path.is_open_to(data) else None
        if head is not None and len(data) < head.body_end:
            timer = self._clock.call_later(BODY_WAIT_SECONDS, self._stop_waiting_for_body)
            self._incomplete = _Incomplete(head, bytearray(data), timer)
        else:
            self._admission.enter(self._address, data, partial(self._dispatch, head, data))

    def _stop_waiting_for_body(self) -> None:
        assert self._incomplete is not None
        self._incomplete.timer.cancel()
        head, data, self._incomplete = self._incomplete.head, bytes(self._incomplete.data), None
        self._admission.enter(self._address, data, partial(self._dispatch, head, data))

    def _dispatch(self, head: Head | None, data: bytes) -> None:
        """Start an admitted request: on the fast path if ``data`` is exactly one request for it, else in aiohttp."""
        if self not in self._connections or self._transport is None or self._transport.is_closing():
            return
        if head is not None and len(data) == head.body_end:
            run_eagerly(self._answer(self._transport, head, data))
            return
        self._holds_request = False
        self._head_timer = self._clock.call_later(self._limits.head, self._time_out)
        self._handler.data_received(data + self._take_backlog())

    async def _answer(self, transport: asyncio.Transport, head: Head, data: bytes) -> None:
        if not await self._fast_path.answer(self._handler, head, data):
            transport.close()
            return
        self.answered()
        if self._backlog:
            self._clock.call_later(0, self._continue_with_backlog)  # other connections come first
        else:
            self._holds_request = False

    def _continue_with_backlog(self) -> None:
        self._holds_request = False
        self.data_received(self._take_backlog())

    def _take_backlog(self) -> bytes:
        """Empty the backlog and resume reading. This comes before aiohttp gets the data, since it may pause again."""
        data, self._backlog = bytes(self._backlog), bytearray()
        if data and self._transport is not None and not self._transport.is_closing():
            self._transport.resume_reading()
        return data

    def eof_received(self) -> None:
        self._handler.eof_received()

    def pause_writing(self) -> None:
        """Start a timeout when the client stops reading: its answers take up this node's memory."""
        if self._transport is not None:
            self._unread_timer = self._clock.call_later(self._limits.unread, self._transport.abort)
        self._handler.pause_writing()

    def resume_writing(self) -> None:
        self._unread_timer = _cancel(self._unread_timer)
        self._handler.resume_writing()

    def connection_lost(self, error: Exception | None) -> None:
        body_timer = None if self._incomplete is None else self._incomplete.timer
        for timer in (self._unused_timer, self._head_timer, self._idle_timer, self._unread_timer, body_timer):
            _cancel(timer)
        self._connections.discard(self)
        if self._transport is not None:  # else it was over the limit of connections
            self._handler.connection_lost(error)

    @property
    def busy(self) -> bool:
        """Whether a request on this connection is being handled."""
        return self._in_aiohttp or self._holds_request

    def head_complete(self) -> bool:
        """Called when aiohttp has a request's whole head: stops its timeout. False if the connection has been closed
        meanwhile.
        """
        self._in_aiohttp, self._idle_since = True, None
        self._head_timer = _cancel(self._head_timer)
        return self._transport is not None and not self._transport.is_closing()

    def answered(self) -> None:
        """Called when a request is over: starts the idle timeout."""
        self._in_aiohttp, self._idle_since = False, self._clock.monotonic()
        if self._idle_timer is None and self in self._connections:
            self._idle_timer = self._clock.call_later(self._limits.idle, self._check_idle)

    def _check_idle(self) -> None:
        """Close the connection if it has been idle for too long. Requests do not reset the timer, which saves time."""
        assert self._transport is not None
        self._idle_timer = None
        if self._idle_since is None or self._transport.is_closing():
            return
        left = self._idle_since + self._limits.idle - self._clock.monotonic()
        if left > 0:
            self._idle_timer = self._clock.call_later(left, self._check_idle)
        elif self._transport.get_write_buffer_size():
            self.answered()  # a long answer is still being read
        else:
            self._transport.close()

    def _time_out(self) -> None:
        self._head_timer = None
        if self._transport is not None and not self._transport.is_closing():
            self._transport.write(responses.timeout_head(self._limits.head))
            self._transport.close()


def _cancel(timer: Handle | None) -> Handle | None:
    """Cancel a timer if there is one. Returns None, for the attribute that held it."""
    if timer is not None:
        timer.cancel()
    return None


class _RequestEnd(AbstractAccessLogger):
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
