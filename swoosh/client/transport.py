"""The SDK's access to the outside: a clock, random numbers, and HTTP.

Each is a small protocol with a real implementation. A simulation passes its own and can then replay a run. A transport
must distinguish a request that was certainly not sent (``NotSent``) from one whose answer is missing (``Lost``): the
client relies on this to decide whether a request may have been applied.

Loading aiohttp takes longer than many a command does, so it is imported only where it is used.
"""

from __future__ import annotations

import asyncio
import os
import random
import socket
import ssl
import threading
import time
import uuid
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import partial
from io import BytesIO
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from swoosh.client import pins

if TYPE_CHECKING:
    import aiohttp

CONNECT_SECONDS = 2.0
_BY_GET = (301, 302, 303)
_X509_NOT_VALID_NOW, _X509_OTHER_NAME = (9, 10), (62, 64)
"""OpenSSL's codes for a certificate that is not yet valid or has expired, and for one of another host or address."""
left_to_parent: list[object] = []
"""Connections and loops from before a fork. To release them here would disturb the parent, which still uses them."""


class Clock(Protocol):
    """Time as the SDK needs it."""

    def monotonic(self) -> float: ...

    def wall_us(self) -> int: ...

    async def sleep(self, seconds: float) -> None: ...


class Entropy(Protocol):
    """Randomness as the SDK needs it: ``random`` in [0, 1) spreads waits, ``uuid`` makes keys unique."""

    def random(self) -> float: ...

    def uuid(self) -> str: ...


class Reply(NamedTuple):
    """An HTTP answer. Header names are lower case."""

    status: int
    headers: Mapping[str, str]
    body: bytes


class NotSent(Exception):
    """No byte of the request reached a server."""


class Lost(Exception):
    """The request may have reached a server; its answer did not reach us."""


class Declined(Lost):
    """A stream was answered with another status than 200."""

    def __init__(self, url: str, reply: Reply) -> None:
        super().__init__(f"{url}: HTTP {reply.status}")
        self.reply = reply


class Transport(Protocol):
    """HTTP as the SDK needs it."""

    async def request(
        self, method: str, url: str, *, headers: Mapping[str, str], body: bytes | None, timeout: float
    ) -> Reply:
        """One exchange within ``timeout`` seconds. Raises NotSent or Lost."""
        ...

    def lines(self, url: str, *, headers: Mapping[str, str], idle: float) -> AsyncIterator[bytes]:
        """The lines of an endless answer, without their ends. Raises NotSent or Lost, the latter also after ``idle``
        seconds of silence."""
        ...

    async def close(self) -> None: ...


class SystemClock:
    """The machine's clocks."""

    def monotonic(self) -> float:
        return time.monotonic()

    def wall_us(self) -> int:
        return time.time_ns() // 1000

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)


class SystemEntropy:
    """The interpreter's generator, and random UUIDs (RFC 9562, version 4)."""

    def random(self) -> float:
        return random.random()

    def uuid(self) -> str:
        return str(uuid.uuid4())


def cause(error: Exception) -> str:
    """Why there is no answer, as far as the error says."""
    return "the answer broke off, or is not HTTP" if is_quoting(error) else str(error)


def is_quoting(error: Exception) -> bool:
    """Whether aiohttp quotes an answer that it could not read. It may hold a secret, such as a cookie."""
    import aiohttp

    return type(error) in (aiohttp.ClientResponseError, aiohttp.ClientPayloadError)


def untrusted(error: aiohttp.ClientConnectorCertificateError) -> str:
    """That a server's certificate was refused, and why."""
    why = getattr(error.certificate_error, "verify_message", None) or "it cannot be verified"
    return f"its certificate is not trusted: {why.removesuffix('.')}"


def _what_to_trust(error: aiohttp.ClientConnectorCertificateError) -> str:
    if isinstance(error.certificate_error, pins.AnotherKey):
        return "check the address, or ask whoever runs the cluster for its present one"
    code = getattr(error.certificate_error, "verify_code", None)
    if code in _X509_NOT_VALID_NOW:
        return "renew it, or correct this machine's clock"
    if code in _X509_OTHER_NAME:
        return "use an address that the certificate names"
    return "if your own authority has issued it, set SSL_CERT_FILE to that authority's certificate"


@contextmanager
def told_apart(url: str) -> Iterator[None]:
    """Turns aiohttp's exceptions into NotSent or Lost, and keeps them as the cause."""
    import aiohttp

    url = pins.without_pin(url)
    try:
        yield
    except aiohttp.ClientConnectorCertificateError as error:
        raise NotSent(f"{url}: {untrusted(error)}; {_what_to_trust(error)}") from error
    except aiohttp.ClientConnectorSSLError as error:
        why = getattr(error.os_error, "reason", None) or "no reason given"
        raise NotSent(f"{url}: the TLS handshake failed ({why}); does this port speak plain HTTP?") from error
    except aiohttp.ClientConnectorError as error:
        raise NotSent(f"{url}: cannot connect") from error
    except aiohttp.ConnectionTimeoutError as error:
        raise NotSent(f"{url}: no connection within {CONNECT_SECONDS:g} s") from error
    except aiohttp.InvalidURL as error:
        raise NotSent(f"{error} is not a URL") from error
    except (aiohttp.ClientError, TimeoutError, OSError) as error:
        raise Lost(f"{url}: {cause(error) or type(error).__name__}") from None if is_quoting(error) else error


def heard(answer: aiohttp.ClientResponse, body: bytes) -> Reply:
    """The reply made of an answer and its body."""
    return Reply(answer.status, {name.lower(): value for name, value in answer.headers.items()}, body)


class _Names:
    """Looks up names in threads that nobody waits for. A resolver may be silent for half a minute, and ``asyncio.run``
    does not end before the threads of its own loop."""

    def getaddrinfo(self, *asked: Any, **options: Any) -> asyncio.Future[Any]:
        return _apart(partial(socket.getaddrinfo, *asked, **options))

    def getnameinfo(self, *asked: Any) -> asyncio.Future[Any]:
        return _apart(partial(socket.getnameinfo, *asked))


def _apart(look_up: Callable[[], Any]) -> asyncio.Future[Any]:
    loop = asyncio.get_running_loop()
    found: asyncio.Future[Any] = loop.create_future()

    def tell(result: Any, error: Exception | None) -> None:
        if found.done():  # time ran out
            return
        found.set_result(result) if error is None else found.set_exception(error)

    def work() -> None:
        result, raised = None, None
        try:
            result = look_up()
        except Exception as error:
            raised = error
        with suppress(RuntimeError):  # the loop is closed
            loop.call_soon_threadsafe(tell, result, raised)

    threading.Thread(target=work, name="swoosh-names", daemon=True).start()
    return found


def resolver() -> aiohttp.ThreadedResolver:
    """Looks up names without holding up the threads of the loop, which may have disk work to do."""
    import aiohttp

    names: Any = _Names()
    return aiohttp.ThreadedResolver(names)


def _connector() -> aiohttp.TCPConnector:
    import aiohttp

    return aiohttp.TCPConnector(resolver=resolver())


def _verified(url: str, usual: ssl.SSLContext | bool = True) -> tuple[str, ssl.SSLContext | bool]:
    """The URL that aiohttp gets, and how it verifies the server: by the URL's pin, if it has one."""
    pin = pins.pin_in(url)
    return pins.without_pin(url), usual if pin is None else pins.context_for(pin)


class HttpTransport:
    """The real transport: one pooled aiohttp session in each process, opened with the first request.

    It trusts the authorities in ``ca_file``, and without it those of the system or of SSL_CERT_FILE. Raises OSError if
    that file cannot be read.
    """

    def __init__(self, *, bearer: str | None = None, ca_file: str | os.PathLike[str] | None = None) -> None:
        self._bearer = bearer
        self._tls: ssl.SSLContext | bool = True if ca_file is None else ssl.create_default_context(cafile=ca_file)
        self._process = os.getpid()
        self._session: aiohttp.ClientSession | None = None
        self._sessions: AsyncGenerator[aiohttp.ClientSession] | None = None

    async def request(
        self, method: str, url: str, *, headers: Mapping[str, str], body: bytes | None, timeout: float
    ) -> Reply:
        import aiohttp

        limits = aiohttp.ClientTimeout(total=timeout, sock_connect=min(timeout, CONNECT_SECONDS))
        url, tls = _verified(url, self._tls)
        with told_apart(url):
            session = await self._open()
            async with session.request(method, url, headers=headers, data=body, timeout=limits, ssl=tls) as answer:
                if answer.method != method:  # aiohttp follows 301 and 302 with a GET, which proposes nothing
                    return heard(next(each for each in answer.history if each.status in _BY_GET), b"")
                return heard(answer, await answer.read())

    async def lines(self, url: str, *, headers: Mapping[str, str], idle: float) -> AsyncIterator[bytes]:
        import aiohttp

        limits = aiohttp.ClientTimeout(total=None, sock_connect=CONNECT_SECONDS, sock_read=idle)
        url, tls = _verified(url, self._tls)
        with told_apart(url):
            async with (await self._open()).get(url, headers=headers, timeout=limits, ssl=tls) as answer:
                if answer.status != 200:
                    raise Declined(url, heard(answer, await answer.read()))
                async for line in answer.content:
                    yield line.rstrip(b"\r\n")

    async def close(self) -> None:
        self._part_from_parent()
        if self._sessions is not None:
            await self._sessions.aclose()

    def _part_from_parent(self) -> None:
        """After a fork, leave the connections alone: two processes would read each other's answers."""
        if self._process != os.getpid():
            left_to_parent.extend((self._session, self._sessions))
            self._process, self._session, self._sessions = os.getpid(), None, None

    async def _open(self) -> aiohttp.ClientSession:
        """The session of the running loop. ``asyncio.run`` ends generators, and so closes it."""
        self._part_from_parent()
        if self._session is None or self._session.closed:
            self._sessions = self._opened()
            self._session = await anext(self._sessions)
        return self._session

    async def _opened(self) -> AsyncGenerator[aiohttp.ClientSession]:
        import aiohttp

        headers = {"Authorization": f"Bearer {self._bearer}"} if self._bearer else None
        jar = aiohttp.DummyCookieJar()
        async with aiohttp.ClientSession(headers=headers, connector=_connector(), cookie_jar=jar) as session:
            yield session


class Upstream:
    """One pooled session for a proxy. It adds no headers, decodes no bodies, follows no redirects and keeps no
    cookies."""

    _NOT_ADDED = ("User-Agent", "Accept", "Accept-Encoding", "Content-Type")

    def __init__(self) -> None:
        """Needs a running loop."""
        import aiohttp

        self.session = aiohttp.ClientSession(
            connector=_connector(),
            cookie_jar=aiohttp.DummyCookieJar(),
            auto_decompress=False,
            skip_auto_headers=self._NOT_ADDED,
        )

    async def open(
        self, method: str, url: str, headers: Iterable[tuple[str, str]], body: bytes, *, idle: float
    ) -> aiohttp.ClientResponse:
        """An answer whose body is not read yet. The body may pause for up to ``idle`` seconds. The caller closes the
        answer.

        Raises:
            NotSent, Lost: there is no answer.
        """
        import aiohttp

        limits = aiohttp.ClientTimeout(total=None, sock_connect=CONNECT_SECONDS, sock_read=idle)
        data = BytesIO(body) if body else None
        url, tls = _verified(url)
        with told_apart(url):
            return await self.session.request(
                method, url, headers=list(headers), data=data, timeout=limits, allow_redirects=False, ssl=tls
            )

    async def close(self) -> None:
        """Release the connections."""
        await self.session.close()
