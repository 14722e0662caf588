"""Gives the SDK its access to the outside: a clock, random numbers, and HTTP.

Each is a small protocol with a real implementation. A simulation passes its own, and can then replay a run. A transport
must distinguish a request that was certainly not sent (``RequestNotSent``) from one whose response is missing
(``ResponseLost``). The client relies on this to decide whether a request may have been applied.

Programs that only need the SDK's types should not wait for aiohttp to load, so it is imported where it is used.
"""

import asyncio
import importlib
import os
import random
import ssl
import time
import uuid
from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Iterator, Mapping
from contextlib import aclosing, contextmanager, suppress
from io import BytesIO
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol
from urllib.parse import urlsplit

from swoosh.client import pins, tls
from swoosh.client.dns import CACHE_SECONDS, add_lookup_problem, build_dns_resolver, describe_lookup_error, resolve_host
from swoosh.client.proxies import PROXY_VARIABLE, add_proxy_advice, find_cluster_proxy
from swoosh.errors import PicklableError

if TYPE_CHECKING:
    import aiohttp

RESPONSE_BYTES_MAX = 1 << 30
"""Limits a response after unpacking. The state of a project with a full board of the longest texts is smaller."""
CONNECT_TIMEOUT_SECONDS = 2.0
CONNECTIONS_PER_SERVER = 100
"""There is no limit for all servers together, since the requests at a silent one would use it up."""
PROBE_PATH = "/health/live"
"""Requests for this path have connections of their own, so that they never wait behind other requests."""
CLUSTER_HEADER = "x-swoosh-cluster"
NODE_HEADER = "x-swoosh-node"
_PROXY_ADVICE = f"check {PROXY_VARIABLE}, and the proxy's address and password"
_REDIRECT_TO_GET_STATUSES = (301, 302, 303)
objects_inherited_from_parent: list[object] = []
"""Keeps references to the connections and event loops that a forked process has inherited.

Releasing them in the child would disturb the parent process, which still uses them.
"""


class ClientClock(Protocol):
    """Gives the SDK monotonic time, wall-clock time and a way to sleep."""

    def monotonic(self) -> float: ...

    def wall_us(self) -> int: ...

    async def sleep(self, seconds: float) -> None: ...


class ClientEntropy(Protocol):
    """Gives the SDK randomness. ``random`` returns a number in [0, 1) to spread delays, and ``generate_uuid`` makes
    keys unique.
    """

    def random(self) -> float: ...

    def generate_uuid(self) -> str: ...


class HttpReply(NamedTuple):
    """Holds an HTTP response. Header names are in lower case."""

    status: int
    headers: Mapping[str, str]
    body: bytes


class RequestNotSent(PicklableError):
    """Reports that no byte of a request reached a server."""


class ResponseLost(PicklableError):
    """Reports that a request may have reached a server, but that no response arrived."""


class StreamRefused(ResponseLost):
    """Reports that a server responded to a request for an event stream with a status other than 200, that it is
    no node, or that it belongs to another cluster than the request's header `x-swoosh-cluster` names.
    """

    def __init__(self, url: str, reply: HttpReply) -> None:
        super().__init__(f"{url}: HTTP {reply.status}")
        self.reply = reply


class Transport(Protocol):
    """Sends the SDK's HTTP requests."""

    async def request(
        self, method: str, url: str, *, headers: Mapping[str, str], body: bytes | None, timeout: float
    ) -> HttpReply:
        """Send one request, and return its response within ``timeout`` seconds.

        Raise ``RequestNotSent`` or ``ResponseLost`` on failure.
        """
        ...

    def lines(self, url: str, *, headers: Mapping[str, str], idle: float) -> AsyncIterator[bytes]:
        """Send a GET request to ``url``, and yield the lines of the streaming response without their line endings.

        Raise ``RequestNotSent`` or ``ResponseLost`` on failure. Also raise ``ResponseLost`` after ``idle`` seconds
        without data.
        """
        ...

    async def close(self) -> None: ...


class SystemClientClock:
    """Implements the SDK's clock with the clocks of the operating system."""

    def monotonic(self) -> float:
        return time.monotonic()

    def wall_us(self) -> int:
        return time.time_ns() // 1000

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)


class SystemClientEntropy:
    """Implements the SDK's randomness with Python's generator and random UUIDs (RFC 9562, version 4)."""

    def random(self) -> float:
        return random.random()

    def generate_uuid(self) -> str:
        return str(uuid.uuid4())


def names_node(headers: Mapping[str, str]) -> bool:
    """Return whether a response has the headers with which a node names itself or its cluster."""
    return NODE_HEADER in headers or CLUSTER_HEADER in headers


def describe_request_error(error: Exception) -> str:
    """Describe why a request got no response, without quoting any data that was received."""
    return "the response is incomplete, or is not HTTP" if may_error_quote_response(error) else str(error)


def name_error(error: Exception) -> str:
    """Describe an error that has no message of its own."""
    return "no response in time" if isinstance(error, TimeoutError) else type(error).__name__


def may_error_quote_response(error: Exception) -> bool:
    """Return whether the message of the aiohttp ``error`` may quote an unreadable response.

    Such a message must not be shown, because it may contain a secret such as a cookie.
    """
    import aiohttp

    return type(error) in (aiohttp.ClientResponseError, aiohttp.ClientPayloadError)


def describe_certificate_error(error: aiohttp.ClientConnectorCertificateError) -> str:
    """Return a message saying that the server's certificate is not trusted, and why."""
    why = getattr(error.certificate_error, "verify_message", None) or "it cannot be verified"
    return f"its certificate is not trusted: {why.removesuffix('.')}"


def format_server_address(url: str) -> str:
    """Return ``url`` without its pin, path and query, to name the server in an error message."""
    scheme, separator, rest = pins.strip_pin(url).partition("://")
    return scheme + separator + rest.partition("/")[0]


@contextmanager
def translate_aiohttp_errors(url: str, authorities: tls.AuthoritiesFile | None = None) -> Iterator[None]:
    """Convert aiohttp's exceptions to ``RequestNotSent`` or ``ResponseLost``, and keep them as the cause.

    ``authorities`` is the file of trusted authorities, if the request was sent with one.
    """
    import aiohttp

    def explain(problem: str) -> str:
        return add_lookup_problem(f"{url}: {problem}", urlsplit(url).hostname or "")

    url = format_server_address(url)
    try:
        yield
    except aiohttp.ClientConnectorCertificateError as error:
        advice = tls.suggest_certificate_fix(error.certificate_error, authorities)
        raise RequestNotSent(f"{url}: {describe_certificate_error(error)}; {advice}") from error
    except aiohttp.ClientConnectorSSLError as error:
        why = getattr(error.os_error, "reason", None) or "no reason given"
        raise RequestNotSent(f"{url}: the TLS handshake failed ({why}); does this port speak plain HTTP?") from error
    except aiohttp.ClientConnectorDNSError as error:
        raise RequestNotSent(f"{url}: {describe_lookup_error(error.host, error.os_error)}") from error
    except aiohttp.ClientConnectorError as error:
        raise RequestNotSent(explain("cannot connect; check the address, and that the server is running")) from error
    except aiohttp.ConnectionTimeoutError as error:
        raise RequestNotSent(explain(f"no connection within {CONNECT_TIMEOUT_SECONDS:g} s")) from error
    except aiohttp.InvalidURL as error:
        raise RequestNotSent(f"{error} is not a URL") from error
    except (aiohttp.ClientError, TimeoutError, OSError) as error:
        reason = describe_request_error(error) or name_error(error)
        raise ResponseLost(explain(reason)) from (None if may_error_quote_response(error) else error)


@contextmanager
def _translate_errors_of_route(
    url: str, proxy: str | None, authorities: tls.AuthoritiesFile | None = None
) -> Iterator[None]:
    """Convert errors as `translate_aiohttp_errors` does, and name a proxy that has failed, or that was not used."""
    import aiohttp

    try:
        with translate_aiohttp_errors(url, authorities):
            yield
    except (RequestNotSent, ResponseLost) as error:
        match error.__cause__:
            case aiohttp.ClientHttpProxyError(status=status):
                problem = f"the proxy responds with HTTP {status}"
            case aiohttp.ClientSSLError():
                raise
            case aiohttp.ClientConnectorError() | aiohttp.ConnectionTimeoutError() | aiohttp.InvalidURL() if proxy:
                problem = "cannot connect through the proxy"
            case OSError() if not proxy:
                raise type(error)(add_proxy_advice(str(error), url)) from error.__cause__
            case _:
                raise
        raise RequestNotSent(f"{format_server_address(url)}: {problem}; {_PROXY_ADVICE}") from None


def _raise_if_proxy_refused(url: str, answer: aiohttp.ClientResponse, proxy: str | None) -> None:
    if proxy and answer.status == 407:
        answer.close()
        raise RequestNotSent(f"{format_server_address(url)}: the proxy responds with HTTP 407; {_PROXY_ADVICE}")


def build_http_reply(answer: aiohttp.ClientResponse, body: bytes) -> HttpReply:
    """Build an ``HttpReply`` from an aiohttp response and its body."""
    return HttpReply(answer.status, {name.lower(): value for name, value in answer.headers.items()}, body)


class _Sessions:
    """Holds one aiohttp session for probes, and one for all other requests. This needs a running event loop."""

    def __init__(self, **options: Any) -> None:
        import aiohttp

        def open_session() -> aiohttp.ClientSession:
            connector = aiohttp.TCPConnector(
                resolver=build_dns_resolver(),
                ttl_dns_cache=CACHE_SECONDS,
                limit=0,
                limit_per_host=CONNECTIONS_PER_SERVER,
            )
            return aiohttp.ClientSession(connector=connector, cookie_jar=aiohttp.DummyCookieJar(), **options)

        self.usual = open_session()
        self._probing = open_session()

    def select(self, url: str) -> aiohttp.ClientSession:
        return self._probing if url.endswith(PROBE_PATH) else self.usual

    async def aclose(self) -> None:
        try:
            await self.usual.close()
        finally:
            await self._probing.close()


async def _resolve_server(server: str, timeout: float) -> float:
    """Look up the name in the URL ``server``, and return what is left of ``timeout``. Raise ``RequestNotSent``.

    If a request timed out during aiohttp's own lookup, aiohttp would not say that nothing was sent.
    """
    deadline = time.monotonic() + timeout
    with suppress(ValueError):  # the request reports an invalid URL
        if host := urlsplit(server).hostname:
            try:
                await resolve_host(host, timeout)
            except OSError as error:
                raise RequestNotSent(
                    add_proxy_advice(f"{server}: {describe_lookup_error(host, error)}", server)
                ) from error
    return max(deadline - time.monotonic(), min(timeout, 0.01))  # to aiohttp, 0 means no limit


def _strip_pin_and_select_context(url: str, usual: ssl.SSLContext) -> tuple[str, ssl.SSLContext]:
    """Return ``url`` without its key pin, and a context that verifies the pin. Without a pin, that is ``usual``."""
    pin = pins.extract_pin(url)
    return pins.strip_pin(url), usual if pin is None else tls.build_pinned_context(pin)


class HttpTransport:
    """Sends requests through a pool of connections for each process, which is opened with the first request.

    The transport trusts the certificate authorities in ``ca_file``. Without ``ca_file``, it trusts those of the system
    or of SSL_CERT_FILE. The constructor raises OSError if ``ca_file`` cannot be read. ``proxy`` is as for ``Client``.
    """

    def __init__(
        self, *, bearer: str | None = None, ca_file: str | os.PathLike[str] | None = None, proxy: str | None = None
    ) -> None:
        importlib.import_module("aiohttp")  # on a busy machine, that would use up the first request's timeout
        self._bearer = bearer
        self._proxy = proxy
        self._authorities = ca_file
        self._context = tls.get_default_context() if ca_file is None else tls.build_client_context(ca_file)
        self._process = os.getpid()
        self._session: _Sessions | None = None
        self._sessions: AsyncGenerator[_Sessions] | None = None
        self._resolved_servers: set[str] = set()

    async def request(
        self, method: str, url: str, *, headers: Mapping[str, str], body: bytes | None, timeout: float
    ) -> HttpReply:
        import aiohttp

        proxy = find_cluster_proxy(url, self._proxy)
        if not proxy and (server := format_server_address(url)) not in self._resolved_servers:
            timeout = await _resolve_server(server, timeout)
            self._resolved_servers.add(server)
        limits = aiohttp.ClientTimeout(total=timeout, sock_connect=min(timeout, CONNECT_TIMEOUT_SECONDS))
        url, context = _strip_pin_and_select_context(url, self._context)
        with _translate_errors_of_route(url, proxy, self._authorities):
            async with (await self._ensure_session(url)).request(
                method, url, headers=self._add_token(headers), data=body, timeout=limits, ssl=context, proxy=proxy
            ) as answer:
                _raise_if_proxy_refused(url, answer, proxy)
                if answer.method != method:  # aiohttp follows 301 and 302 with a GET, which proposes nothing
                    return build_http_reply(
                        next(each for each in answer.history if each.status in _REDIRECT_TO_GET_STATUSES), b""
                    )
                return build_http_reply(answer, await _read_body(url, answer))

    async def lines(self, url: str, *, headers: Mapping[str, str], idle: float) -> AsyncIterator[bytes]:
        import aiohttp

        limits = aiohttp.ClientTimeout(total=None, sock_connect=CONNECT_TIMEOUT_SECONDS, sock_read=idle)
        url, context = _strip_pin_and_select_context(url, self._context)
        proxy = find_cluster_proxy(url, self._proxy)
        cluster_id = headers.get(CLUSTER_HEADER)
        with _translate_errors_of_route(url, proxy, self._authorities):
            async with (await self._ensure_session(url)).get(
                url, headers=self._add_token(headers), timeout=limits, ssl=context, proxy=proxy
            ) as answer:
                _raise_if_proxy_refused(url, answer, proxy)
                is_stream = answer.content_type == "text/event-stream" or names_node(answer.headers)
                if answer.status != 200 or not is_stream:
                    raise StreamRefused(url, build_http_reply(answer, await _read_body(url, answer)))
                if cluster_id and answer.headers.get(CLUSTER_HEADER, cluster_id) != cluster_id:
                    raise StreamRefused(url, build_http_reply(answer, b""))
                async for line in answer.content:
                    yield line.rstrip(b"\r\n")

    async def close(self) -> None:
        self._detach_session_after_fork()
        if self._sessions is not None:
            await self._sessions.aclose()

    def _add_token(self, headers: Mapping[str, str]) -> Mapping[str, str]:
        """Add the token to one request's headers. As a default of the session, aiohttp would send it to a proxy too."""
        if not self._bearer or any(name.lower() == "authorization" for name in headers):
            return headers
        return {**headers, "Authorization": f"Bearer {self._bearer}"}

    def _detach_session_after_fork(self) -> None:
        """After a fork, stop using the parent's connections, because the two processes would read each other's
        responses.
        """
        if self._process != os.getpid():
            objects_inherited_from_parent.extend((self._session, self._sessions))
            self._process = os.getpid()
            self._session = None
            self._sessions = None

    async def _ensure_session(self, url: str) -> aiohttp.ClientSession:
        """Return the aiohttp session for ``url`` in the running event loop, and open it if there is none.

        The session lives in an async generator, so that ``asyncio.run`` closes it when the loop ends.
        """
        self._detach_session_after_fork()
        if self._session is None or self._session.usual.closed:
            self._sessions = self._open_session_as_generator()
            self._session = await anext(self._sessions)
        return self._session.select(url)

    async def _open_session_as_generator(self) -> AsyncGenerator[_Sessions]:
        async with aclosing(_Sessions()) as sessions:
            yield sessions


def build_single_attempt_middleware() -> aiohttp.ClientMiddlewareType:
    """Return a middleware for one request. Without it, aiohttp repeats a PUT or DELETE whose connection breaks."""
    import aiohttp

    errors: list[Exception] = []

    async def send_once(request: aiohttp.ClientRequest, handler: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
        if errors:
            raise errors[0]
        try:
            return await handler(request)
        except aiohttp.ClientError as error:
            errors.append(error)
            raise

    return send_once


class ProxyUpstream:
    """Forwards a proxy's requests through one pooled session.

    It adds no headers, decodes no bodies, follows no redirects and keeps no cookies.
    """

    _NOT_ADDED = ("User-Agent", "Accept", "Accept-Encoding", "Content-Type")

    def __init__(self) -> None:
        """Open the session. This needs a running event loop."""
        self._sessions = _Sessions(auto_decompress=False, skip_auto_headers=self._NOT_ADDED)
        self.session = self._sessions.usual

    async def open(
        self, method: str, url: str, headers: Iterable[tuple[str, str]], body: bytes, *, idle: float
    ) -> aiohttp.ClientResponse:
        """Send a request, and return the response with its body still unread.

        The body may stall for up to ``idle`` seconds. The caller must close the response.

        Raises:
            RequestNotSent, ResponseLost: there is no response.
        """
        import aiohttp

        limits = aiohttp.ClientTimeout(total=None, sock_connect=CONNECT_TIMEOUT_SECONDS, sock_read=idle)
        data = BytesIO(body) if body else None
        url, context = _strip_pin_and_select_context(url, tls.get_default_context())
        proxy = find_cluster_proxy(url)
        with _translate_errors_of_route(url, proxy):
            answer = await self._sessions.select(url).request(
                method,
                url,
                headers=list(headers),
                data=data,
                timeout=limits,
                allow_redirects=False,
                ssl=context,
                proxy=proxy,
                middlewares=() if method in ("GET", "HEAD") else (build_single_attempt_middleware(),),
            )
        _raise_if_proxy_refused(url, answer, proxy)
        return answer

    async def close(self) -> None:
        """Release the connections."""
        await self._sessions.aclose()


async def _read_body(url: str, answer: aiohttp.ClientResponse) -> bytes:
    pieces = []
    size = 0
    while piece := await answer.content.readany():
        pieces.append(piece)
        size += len(piece)
        if size > RESPONSE_BYTES_MAX:
            server = format_server_address(url)
            raise ResponseLost(f"the response of {server} has more than {RESPONSE_BYTES_MAX:,} bytes; ask for less")
    return b"".join(pieces)
