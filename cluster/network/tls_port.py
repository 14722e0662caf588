"""Serves TLS and plain HTTP at the same address, so that callers can change to TLS one by one.

The first byte of a connection tells TLS from plain HTTP, because no HTTP method begins like a TLS handshake. asyncio
must know the kind of connection before it creates a transport, and cannot put a byte back after reading it. So this
module accepts the sockets itself, and peeks at the first byte.
"""

import asyncio
import socket
import ssl
from collections.abc import Callable
from contextlib import suppress
from itertools import islice

import structlog

from cluster.network.opening import open_listening_sockets
from cluster.runtime.clock import Clock

TLS_HANDSHAKE_FIRST_BYTE = b"\x16"
"""A TLS client sends this byte first (RFC 8446 §5.1)."""
HANDSHAKE_TIMEOUT_SECONDS = 10.0
ACCEPTS_PER_ITERATION = 64
ACCEPT_RETRY_SECONDS = 0.1
"""If the operating system lacks the resources to accept a connection, the port stops accepting for this many
seconds.
"""

_log = structlog.get_logger(__name__)


class TlsAndPlaintextListener:
    """Listens, completes TLS handshakes, and hands connections over to their protocols.

    Args:
        context: Returns the TLS context for a new connection.
        secure: Creates the protocol of a connection with TLS.
        plain: Creates the protocol of a connection without TLS, from the caller's IP address.
        waiting_max: Limits how many connections may wait for their first byte or be in their handshake. One more closes
            the oldest, so silent connections keep nobody out.
        silence_seconds: Limits how long a connection may wait for its first byte.
    """

    def __init__(
        self,
        *,
        context: Callable[[], ssl.SSLContext],
        secure: Callable[[], asyncio.Protocol],
        plain: Callable[[str], asyncio.Protocol],
        clock: Clock,
        waiting_max: int,
        silence_seconds: float,
    ) -> None:
        self._context = context
        self._secure = secure
        self._plain = plain
        self._clock = clock
        self._waiting_max = waiting_max
        self._silence_seconds = silence_seconds
        self._loop = asyncio.get_running_loop()
        self.port = 0
        """The port listened on, after `start`."""
        self._listening: list[socket.socket] = []
        self._waiting: dict[asyncio.Task[None], socket.socket] = {}
        """The connections that are not handed over yet, the oldest first."""

    async def start(self, host: str, port: int) -> None:
        """Bind to ``host`` and ``port``, and start listening.

        Port 0 picks a free port. Raise OSError if the address cannot be bound.
        """
        self._listening = await open_listening_sockets(host, port)
        self.port = self._listening[0].getsockname()[1]
        for each in self._listening:
            self._start_accepting(each)

    def stop_accepting(self) -> None:
        """Close the listening sockets. Connections that were already accepted are still handed over to their
        protocols.
        """
        while self._listening:
            listening = self._listening.pop()
            self._loop.remove_reader(listening.fileno())
            listening.close()

    async def stop(self) -> None:
        """Close the listening sockets, and the accepted connections that have not been handed over to a protocol
        yet.
        """
        self.stop_accepting()
        for connection in self._waiting.values():
            _shut_down_socket(connection)
        await asyncio.gather(*self._waiting)

    def _start_accepting(self, listening: socket.socket) -> None:
        if listening in self._listening:
            self._loop.add_reader(listening.fileno(), self._accept_connections, listening)

    def _accept_connections(self, listening: socket.socket) -> None:
        for _ in range(ACCEPTS_PER_ITERATION):
            try:
                connection, address = listening.accept()
            except BlockingIOError, ConnectionAbortedError:
                return
            except OSError as error:
                _log.warning("connection not accepted", reason=str(error))
                self._loop.remove_reader(listening.fileno())
                self._clock.call_later(ACCEPT_RETRY_SECONDS, lambda: self._start_accepting(listening))
                return
            connection.setblocking(False)
            task = self._loop.create_task(self._attach_protocol(connection, address[0]))
            self._waiting[task] = connection
            task.add_done_callback(self._waiting.pop)
            for oldest in islice(self._waiting.values(), max(0, len(self._waiting) - self._waiting_max)):
                _shut_down_socket(oldest)

    async def _attach_protocol(self, connection: socket.socket, address: str) -> None:
        with connection:  # the transport gets a copy, so this one can still end the handshake
            try:
                first = await self._peek_first_byte(connection)
                if first == TLS_HANDSHAKE_FIRST_BYTE:
                    await self._loop.connect_accepted_socket(
                        self._secure,
                        connection.dup(),
                        ssl=self._context(),
                        ssl_handshake_timeout=HANDSHAKE_TIMEOUT_SECONDS,
                    )
                elif first:
                    await self._loop.connect_accepted_socket(lambda: self._plain(address), connection.dup())
            except ssl.SSLError as error:
                _log.info("TLS handshake failed", reason=error.reason, address=address)
            except OSError:
                pass  # the caller has left, or was too slow

    async def _peek_first_byte(self, connection: socket.socket) -> bytes:
        """Return the first byte without consuming it. Return no bytes if the connection ends before it."""
        readable = asyncio.Event()
        timer = self._clock.call_later(self._silence_seconds, lambda: _shut_down_socket(connection))
        self._loop.add_reader(connection.fileno(), readable.set)
        try:
            await readable.wait()
        finally:
            timer.cancel()
            self._loop.remove_reader(connection.fileno())
        return connection.recv(1, socket.MSG_PEEK)


def _shut_down_socket(connection: socket.socket) -> None:
    """Shut down ``connection``.

    The task that is waiting for data on the connection then reads its end, and closes the socket.
    """
    with suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)
