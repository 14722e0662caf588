"""Simulates HTTP without sockets. The server's real code parses a request's bytes, and writes those of the response."""

import asyncio
import errno
import socket
import struct
from collections.abc import Callable, Mapping
from typing import Any, Protocol, cast

from aiohttp import web

from cluster.security.tls import PeerName, PeerPortTlsContext
from swoosh.client.transport import HttpReply

CALLER_ADDRESS = "192.0.2.1"


class Server(Protocol):
    """Describes a node's process as the senders of requests see it."""

    listening: bool

    def send_request(self, raw: bytes, *, member: str | None = None) -> asyncio.Future[bytes]:
        """Send a request to the public port, or to the peer port if ``member`` names the sender.

        The future's result is the bytes of the response. These are empty if the process ends before it responds.
        """
        ...

    def open_stream(self, raw: bytes, receive: Callable[[bytes], None]) -> asyncio.Future[bytes]:
        """Send a request whose response is a stream, and pass each piece of that stream to ``receive``.

        The future is done when the server closes the connection. Cancel the future to close the connection yourself.
        """
        ...


class LinuxSocket:
    """Simulates the socket of a request that has reached a machine. It knows how long ago the request arrived."""

    family = socket.AF_UNSPEC

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._arrived_at = loop.time()

    def setsockopt(self, *_: int) -> None: ...

    def getsockopt(self, level: int, option: int, size: int) -> bytes:
        """Return the beginning of Linux's `struct tcp_info`, which ends with `tcpi_last_data_recv`."""
        if level != socket.IPPROTO_TCP:
            raise OSError(errno.ENOPROTOOPT, "Protocol not available")
        return struct.pack("52xI", int((self._loop.time() - self._arrived_at) * 1000))[:size]


class Connection(asyncio.Transport):
    """Simulates the connection of one request.

    When the server closes the connection, `answer` gets all bytes of the response. If `receive` is set, that function
    gets the bytes instead, as they are written.
    """

    def __init__(self, answer: asyncio.Future[bytes], certificate: Certificate | None = None) -> None:
        super().__init__()
        self.answer = answer
        self.receive: Callable[[bytes], None] | None = None
        self.socket: LinuxSocket | None = None
        self._certificate = certificate
        self._written = bytearray()
        self._closing = False
        self._protocol: Any = None

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self._protocol = protocol

    def get_protocol(self) -> asyncio.BaseProtocol:
        return cast(asyncio.BaseProtocol, self._protocol)

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        known = {"peername": (CALLER_ADDRESS, 1), "ssl_object": self._certificate, "socket": self.socket}
        return known.get(name, default)

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if self.receive is None:
            self._written += data
        else:
            self.receive(bytes(data))

    def writelines(self, list_of_data: Any) -> None:
        for data in list_of_data:
            self.write(data)

    def is_closing(self) -> bool:
        return self._closing

    def close(self) -> None:
        if not self._closing:
            self._closing = True
            asyncio.get_running_loop().call_soon(self._protocol.connection_lost, None)
            if not self.answer.done():
                self.answer.set_result(bytes(self._written))

    def abort(self) -> None:
        self._closing = True

    def pause_reading(self) -> None: ...
    def resume_reading(self) -> None: ...
    def can_write_eof(self) -> bool:
        return False


class Certificate:
    """Simulates a member's TLS certificate, as the server sees it."""

    def __init__(self, name: PeerName, context: PeerPortTlsContext) -> None:
        self._name = name
        self.context = context

    def getpeercert(self) -> dict[str, Any]:
        return {"subjectAltName": (("DNS", str(self._name)),)}


def encode_request(method: str, target: str, headers: Mapping[str, str], body: bytes, version: str = "1.1") -> bytes:
    """Return the bytes of a request that closes its connection. With version 1.0, a stream comes without chunks."""
    lines = [f"{method} {target} HTTP/{version}", "Host: node", "Connection: close", f"Content-Length: {len(body)}"]
    lines += [f"{name}: {value}" for name, value in headers.items()]
    return "\r\n".join(lines).encode() + b"\r\n\r\n" + body


def parse_response(data: bytes) -> HttpReply:
    """Parse the bytes that a server sent before it closed the connection."""
    head, _, body = data.partition(b"\r\n\r\n")
    status, *lines = head.decode("latin-1").split("\r\n")
    pairs = (line.partition(":") for line in lines)
    headers = {name.strip().lower(): value.strip() for name, _, value in pairs}
    if "chunked" in headers.get("transfer-encoding", ""):
        body = _join_chunks(body)
    headers.pop("date", None)  # it has the real time, not the simulated one
    return HttpReply(int(status.split(" ")[1]), headers, body)


def _join_chunks(chunks: bytes) -> bytes:
    """Return the content of a chunked body, as far as it has arrived."""
    body = b""
    while chunks:
        digits, _, rest = chunks.partition(b"\r\n")
        size = int(digits, 16)
        body = body + rest[:size]
        chunks = rest[size + 2 :]
    return body


def open_connection(
    protocol: asyncio.Protocol, raw: bytes, answer: asyncio.Future[bytes], certificate: Certificate | None
) -> Connection:
    """Open a connection to a server and send one request on it."""
    connection = Connection(answer, certificate)
    connection.set_protocol(protocol)
    protocol.connection_made(connection)
    protocol.data_received(raw)
    return connection


async def start_app(app: web.Application) -> tuple[web.AppRunner, Callable[[], asyncio.Protocol]]:
    """Start an application. Return its runner, and a function that creates the server's side of a connection."""
    runner = web.AppRunner(app, access_log=None, handle_signals=False, auto_decompress=False)
    await runner.setup()
    return runner, cast(Callable[[], asyncio.Protocol], runner.server)
