"""A small HTTP/1.1 client, so that the load program leaves the processor to the servers it measures.

One request at a time on one connection, which stays open unless an answer says otherwise. It reads JSON answers of
known length or in chunks, which is what SWOOSH and Restate send, and nothing else.
"""

import asyncio
import re
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import NamedTuple, cast

_LENGTH = re.compile(rb"\r\ncontent-length: *(\d+)", re.IGNORECASE)
_CLOSE = re.compile(rb"\r\nconnection: *close", re.IGNORECASE)
_LAST_CHUNK = b"0\r\n\r\n"
JSON_BODY = "Content-Type: application/json\r\n"


class Answer(NamedTuple):
    """Status code and body, and whether the connection ends with it."""

    status: int
    body: bytes
    is_last: bool = False


class Connection(asyncio.Protocol):
    """A connection to one server."""

    def __init__(self, address: str, source: str) -> None:
        self._address = address
        self._source = source
        self._received = b""
        self._must_reconnect = False
        self._answer: asyncio.Future[Answer] = asyncio.get_running_loop().create_future()
        self._answer.cancel()  # no request is waiting yet

    @classmethod
    async def open(cls, address: str, source: str = "") -> Connection:
        """Connect to ``host:port``, from the local address ``source`` if it is given."""
        connection = cls(address, source)
        await connection._connect()
        return connection

    async def _connect(self) -> None:
        host, _, port = self._address.rpartition(":")
        source = (self._source, 0) if self._source else None
        await asyncio.get_running_loop().create_connection(lambda: self, host, int(port), local_addr=source)

    def close(self) -> None:
        """Close it at once."""
        self._transport.abort()

    async def ask(self, method: str, path: str, body: bytes = b"", *, headers: str = "") -> Answer:
        """Send a request and wait for the whole answer. Each of the further `headers` ends with a line break.

        Raises:
            ConnectionError: the server closed the connection without saying so.
        """
        if self._must_reconnect:
            self.close()
            await self._connect()
        if self._transport.is_closing():
            raise ConnectionResetError(f"{self._address} closed the connection")
        self._received = b""
        self._answer = asyncio.get_running_loop().create_future()
        head = f"{method} {path} HTTP/1.1\r\nHost: {self._address}\r\n{headers}"
        if body and JSON_BODY not in headers:
            head += JSON_BODY
        if body or method != "GET":
            head += f"Content-Length: {len(body)}\r\n"
        self._transport.write(f"{head}\r\n".encode() + body)
        answer = await self._answer
        self._must_reconnect = answer.is_last
        return answer

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)

    def connection_lost(self, exc: Exception | None) -> None:
        if not self._answer.done():
            self._answer.set_exception(ConnectionResetError(f"{self._address} closed the connection"))

    def data_received(self, data: bytes) -> None:
        self._received += data
        answer = parse(self._received)
        if answer is not None and not self._answer.done():
            self._answer.set_result(answer)


@asynccontextmanager
async def connected(
    addresses: Sequence[str], count: int, source: str = "", kind: type[Connection] = Connection
) -> AsyncIterator[list[Connection]]:
    """New connections, spread over the servers; ``source`` as for `Connection.open`."""
    connections = [await kind.open(addresses[number % len(addresses)], source) for number in range(count)]
    try:
        yield connections
    finally:
        for connection in connections:
            connection.close()


def parse(received: bytes) -> Answer | None:
    """Return the answer, or None while a part of it is missing."""
    head, end, rest = received.partition(b"\r\n\r\n")
    if not end:
        return None
    length = _LENGTH.search(head)
    complete = len(rest) >= int(length[1]) if length else rest.endswith(_LAST_CHUNK)
    if not complete:
        return None
    return Answer(int(head.split(b" ", 2)[1]), rest if length else _join_chunks(rest), bool(_CLOSE.search(head)))


def _join_chunks(chunks: bytes) -> bytes:
    body = b""
    while chunks != _LAST_CHUNK:
        size, _, rest = chunks.partition(b"\r\n")
        length = int(size, 16)
        body += rest[:length]
        chunks = rest[length + 2 :]
    return body
