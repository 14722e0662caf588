"""The transport of the command line. A command that only reads from a node on this machine does not load aiohttp,
which would make it take half as long again."""

from __future__ import annotations

import asyncio
import http.client
from collections.abc import Mapping
from io import BytesIO
from typing import Any
from urllib.parse import urlsplit

from swoosh.client.transport import HttpTransport, Lost, NotSent, Reply

_LOOPBACK = ("127.0.0.1", "::1")
_REDIRECTS = range(300, 400)
_UNREADABLE = (http.client.HTTPException, asyncio.IncompleteReadError, asyncio.LimitOverrunError, ValueError)


def is_local(url: str) -> bool:
    """Whether a read at this address can do without aiohttp."""
    place = urlsplit(url)
    return place.scheme == "http" and place.hostname in _LOOPBACK and "@" not in place.netloc


class LocalReads(HttpTransport):
    """Sends a plain GET to a loopback address by itself, on a connection of its own. All else goes the usual way."""

    async def request(
        self, method: str, url: str, *, headers: Mapping[str, str], body: bytes | None, timeout: float
    ) -> Reply:
        place = urlsplit(url)
        token = {"Authorization": f"Bearer {self._bearer}"} if self._bearer else {}
        fields = {"Host": place.netloc, "Connection": "close", "Accept": "*/*", **token, **headers}
        target = f"{place.path or '/'}?{place.query}".removesuffix("?")
        lines = [f"GET {target} HTTP/1.1", *(f"{name}: {value}" for name, value in fields.items()), "", ""]
        is_plain = " " not in url and all(line.isascii() and line.isprintable() for line in lines)
        if method == "GET" and is_local(url) and is_plain:
            reply = await _exchange(url, "\r\n".join(lines).encode(), timeout)
            if reply.status not in _REDIRECTS:
                return reply
        return await super().request(method, url, headers=headers, body=body, timeout=timeout)


async def _exchange(url: str, request: bytes, timeout: float) -> Reply:
    place, writer = urlsplit(url), None
    try:
        async with asyncio.timeout(timeout):
            reader, writer = await asyncio.open_connection(place.hostname, place.port or 80)
            writer.write(request)
            head = await reader.readuntil(b"\r\n\r\n")  # HTTPResponse would accept headers that break off
            received: Any = _Received(head + await reader.read())
        answer = http.client.HTTPResponse(received)
        answer.begin()
        return Reply(answer.status, {name.lower(): value for name, value in answer.getheaders()}, answer.read())
    except _UNREADABLE:  # its text may quote a secret
        raise Lost(f"{url}: the answer broke off, or is not HTTP") from None
    except OSError as error:
        if writer is None:
            raise NotSent(f"{url}: cannot connect") from error
        raise Lost(f"{url}: {str(error) or type(error).__name__}") from error
    finally:
        if writer is not None:
            writer.close()


class _Received(BytesIO):
    """A whole answer, in the place of the socket from which ``HTTPResponse`` reads."""

    def makefile(self, _mode: str) -> BytesIO:
        return self
