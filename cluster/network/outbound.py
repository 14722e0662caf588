"""Sends all of a node's outbound traffic, so that one file shows what may leave, to which addresses, and under which
certificate.

Members are reached over mutual TLS only. The name in a member's certificate is derived from its id, never from its
address. Outside systems are reached only at configured addresses, only while the license allows it, and not while they
keep failing. If a system answers that it is busy, it gets no calls until the pause that it asks for is over. Agents
report their own addresses, so the configuration has address patterns that apply to agents only. An agent must match a
pattern unless it was discovered through `whoosh.discover`.

Code that uses another protocol than HTTP calls `OutboundGateway.raise_if_blocked` before it connects, and again before
it sends. When the license's grace period ends, requests in flight are dropped and no connection stays open.

This module must never follow a redirect, keep a cookie, or read proxy settings from the environment.

Each connection to an outside system serves one request and is then reset. A pooled connection would send a closing
message after the license has ended, and the kernel would resend a dropped request for a minute.
"""

import math
import os
import socket
import ssl
import struct
from collections import Counter
from collections.abc import AsyncIterable, Awaitable, Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from fnmatch import fnmatchcase
from ipaddress import ip_address
from types import MappingProxyType, SimpleNamespace
from typing import NamedTuple, Protocol
from urllib.parse import urlsplit
from weakref import WeakSet

import aiohttp
from aiohttp.abc import AbstractStreamWriter

from cluster.common.addresses import format_address
from cluster.network.circuit_breaker import CircuitBreaker
from cluster.network.idle_timeout import report_received_data
from cluster.network.peer_routes import NEXT_ADDRESS_SECONDS, PeerRoute, PeerRouteResolver
from cluster.network.seen_addresses import PEER_PORT_HEADER, SeenAddresses
from cluster.runtime.clock import Clock
from cluster.security.tls import (
    HTTP_ALPN_PROTOCOL,
    RELAY_ALPN_PROTOCOL,
    MemberTlsContext,
    NodeTlsCredentials,
    PeerName,
    create_client_context,
)
from swoosh.client import dns, transport
from swoosh.client.proxies import is_proxy_exception
from swoosh.client.retry import parse_retry_after
from swoosh.client.tls import build_client_context, get_default_context, suggest_certificate_fix
from swoosh.client.transport import (
    describe_certificate_error,
    describe_request_error,
    translate_aiohttp_errors,
)

BOOTSTRAP_HEADER = "X-Swoosh-Bootstrap"
"""A member names its bootstrap's hash in each call to another (cluster/storage/bootstrap.py)."""
CONNECTIONS_PER_PEER = 128
"""Limits the open connections to one peer.

Forwarded proposals cannot use all of these connections, so other messages always get a connection.
"""
RELAY_CONNECTIONS_PER_PEER, RELAY_CONNECT_SECONDS = 16, 5.0
"""Operators' requests have connections of their own, so that no caller can use up those between the members."""
CONNECTIONS_PER_SYSTEM = 32
"""Limits the connections to one outside address.

The limit is enough for the provisioner, BUBBLE and SLURP together, because the timeout of a request includes its
wait for a connection.
"""
PEER_KEEPALIVE_SECONDS = 30.0
"""An idle connection to a peer is kept for this many seconds.

The time is shorter than the peer's own idle timeout, so that no connection is reused while the peer is closing it.
"""
PEER_REPLY_BYTES_MAX = 32 << 20
OUTSIDE_REPLY_BYTES_MAX = 4 << 20
"""Limits the memory that a reply may take, since outside systems are not trusted as peers are."""
GRACE_END_MARGIN_SECONDS = 0.25
"""This many seconds before the license's grace period ends, no new outbound request begins, and requests in flight
are dropped.
"""


class UnreachableError(Exception):
    """Signals that a request to a peer or an outside system got no reply, and gives the reason.

    The request may or may not have arrived.
    """


class _SingleWritePayload(aiohttp.AsyncIterablePayload):
    """Sends a request's head, body and last chunk in one write, so that the receiver wakes only once."""

    async def write_with_length(self, writer: AbstractStreamWriter, content_length: int | None) -> None:
        await writer.write_eof(b"".join([chunk async for chunk in self._value]))


class PeerHttpClient:
    """Sends requests to the other members' peer ports over pooled connections."""

    def __init__(
        self,
        credentials: NodeTlsCredentials,
        cluster_id: str,
        addresses: Mapping[str, tuple[str, int]],
        seen: SeenAddresses | None = None,
        own_port: int | None = None,
        bootstrap_hash: str | None = None,
    ) -> None:
        """Create the client in a running event loop. `addresses` maps member ids to peer ports, and may change.

        A serving node gives `own_port`, so that the members can call it back where its requests come from.
        """
        self._cluster_id = cluster_id
        self._addresses = addresses
        self._seen = seen or SeenAddresses()
        self._routes = PeerRouteResolver()
        self._headers = {"Content-Type": "application/msgpack"}
        self._headers |= {PEER_PORT_HEADER: str(own_port)} if own_port else {}
        self._headers |= {BOOTSTRAP_HEADER: bootstrap_hash} if bootstrap_hash else {}
        self._sockets: WeakSet[socket.socket] = WeakSet()
        self._session = self._open_session(create_client_context(credentials, HTTP_ALPN_PROTOCOL), CONNECTIONS_PER_PEER)
        relaying = create_client_context(credentials, RELAY_ALPN_PROTOCOL)
        self._relay_session = self._open_session(relaying, RELAY_CONNECTIONS_PER_PEER)

    def _open_session(self, context: MemberTlsContext, connections_per_peer: int) -> aiohttp.ClientSession:
        context.on_withdrawal.append(self._shut_down_peer_sockets)
        connector = aiohttp.TCPConnector(
            ssl=context,
            socket_factory=self._create_tracked_socket,
            resolver=self._routes,
            happy_eyeballs_delay=NEXT_ADDRESS_SECONDS,
            ttl_dns_cache=dns.CACHE_SECONDS,
            limit=0,
            limit_per_host=connections_per_peer,
            keepalive_timeout=PEER_KEEPALIVE_SECONDS,
        )
        return aiohttp.ClientSession(
            connector=connector,
            skip_auto_headers=("User-Agent", "Accept", "Accept-Encoding", "Content-Type"),
            cookie_jar=aiohttp.DummyCookieJar(),
            timeout=aiohttp.ClientTimeout(total=None),  # the caller's deadline is the only limit
            auto_decompress=False,
        )

    def _create_tracked_socket(self, address: aiohttp.AddrInfoType) -> socket.socket:
        made = socket.socket(*address[:3])
        self._sockets.add(made)
        return made

    def _shut_down_peer_sockets(self) -> None:
        """End all connections to peers, whether they are pooled, in use, or in their handshake.

        The sockets are shut down directly, because closing the HTTP session would cancel the requests in flight.
        """
        for each in self._sockets:
            with suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)

    async def send(self, peer: str, path: str, body: AsyncIterable[bytes] | None) -> tuple[int, bytes]:
        """POST a msgpack body to a member, or send a GET if there is no `body`. Return the reply's status and body.

        `body` is read only once there is a connection.

        Raises:
            UnreachableError: No complete reply came.
        """
        with self._reach_peer(peer) as base:
            async with self._session.request(
                "GET" if body is None else "POST",
                base + path,
                data=None if body is None else _SingleWritePayload(body),
                headers=self._headers,
                server_hostname=str(PeerName(peer, self._cluster_id)),
                allow_redirects=False,
            ) as reply:
                return reply.status, await _read_limited_reply(reply.content, PEER_REPLY_BYTES_MAX)

    async def open_relayed(
        self, peer: str, method: str, path: str, headers: list[tuple[str, str]], body: bytes
    ) -> aiohttp.ClientResponse:
        """Pass a caller's request on to a member's public application. The response is unread, and must be closed.

        Raises:
            UnreachableError: No response came.
        """
        with self._reach_peer(peer) as base:
            return await self._relay_session.request(
                method,
                base + path,
                data=body or None,
                headers=headers,
                timeout=aiohttp.ClientTimeout(total=None, connect=RELAY_CONNECT_SECONDS),
                server_hostname=str(PeerName(peer, self._cluster_id)),
                allow_redirects=False,
            )

    @contextmanager
    def _reach_peer(self, peer: str) -> Iterator[str]:
        """Yield a member's base URL, and convert the block's errors to ``UnreachableError``."""
        if self._session.closed:
            raise UnreachableError("this node is shutting down")
        if peer not in self._addresses:
            raise UnreachableError(f"{peer} is not a member with a known address")
        host, port = self._addresses[peer]
        try:
            yield f"https://{self._routes.name_route(PeerRoute(host, port, self._seen.get(peer)))}"
        except (aiohttp.ClientError, OSError) as error:
            raise UnreachableError(
                f"{peer} at {format_address((host, port))}: {_describe_connection_error(host, error)}"[:300]
            ) from None

    async def close(self) -> None:
        """End every connection. Requests in flight raise UnreachableError."""
        await self._session.close()
        await self._relay_session.close()


def _describe_connection_error(host: str, error: Exception) -> str:
    """Say why the member at ``host`` cannot be reached, as DNS, the operating system or TLS reports it."""
    if isinstance(error, aiohttp.ClientConnectorDNSError):
        return dns.describe_lookup_error(host, error.os_error)
    if isinstance(error, aiohttp.ClientConnectorCertificateError):
        advice = "check the certificate, and that this address does not lead to another node or cluster"
        return f"{dns.add_lookup_problem(describe_certificate_error(error), host)}; {advice}"
    if type(error) is aiohttp.ClientConnectorError and error.os_error.errno:
        return dns.add_lookup_problem(os.strerror(error.os_error.errno).lower(), host)
    if isinstance(error, aiohttp.ClientConnectorError):  # its own text has the made-up name of the route
        return dns.add_lookup_problem(str(error.os_error) or "the connection was closed during the handshake", host)
    if isinstance(error, aiohttp.ConnectionTimeoutError):
        return dns.add_lookup_problem("no connection in time", host)
    return f"{type(error).__name__} {describe_request_error(error)}"


# --- outside systems --------------------------------------------------------------------------------------------------

_LICENSE_EXEMPT_SYSTEMS = frozenset({"kaching"})
"""Calls to these outside systems need no license.

If calls to the license authority were blocked, an expired license could never be renewed.
"""
_AGENTS_SYSTEM_NAME = "agents"
_DEFAULT_PORT_BY_SCHEME = {"http": 80, "https": 443, "nats": 4222, "tls": 4222}


class HostNotFoundError(UnreachableError):
    """Signals that DNS has no address for a host name."""


class OutboundBlocked(Exception):
    """Signals that an outbound request was not sent, and gives the reason."""


class RemoteSystemBusy(OutboundBlocked):
    """Signals that an outside system did not carry out a request, and asked for a pause of ``seconds`` instead."""

    def __init__(self, reason: str, seconds: float) -> None:
        super().__init__(reason)
        self.seconds = seconds


Reply = transport.HttpReply
"""Holds an outside system's HTTP response, whatever its status."""


class OutboundCall(NamedTuple):
    """Describes one request to an outside system.

    ``project`` is the project for which the request is sent, or None for the node itself. ``timeout`` limits the whole
    call, in seconds. If the response is an event stream, ``complete`` says whether the part received so far is enough.
    Without ``complete``, the stream is read to its end.
    """

    system: str
    method: str
    url: str
    body: bytes | None = None
    headers: Mapping[str, str] = MappingProxyType({})
    project: str | None = None
    timeout: float = 5.0
    complete: Callable[[Reply], bool] | None = None


class OutboundGateway(Protocol):
    """Lets providers reach outside systems. The simulation has its own implementation."""

    async def send_request(self, call: OutboundCall) -> Reply:
        """Send a request and wait for the complete response.

        Raises:
            OutboundBlocked: The rules forbid the request, so it was not sent.
            RemoteSystemBusy: The request was sent, and the system asked for a pause.
            UnreachableError: No complete reply came. The request may or may not have arrived.
        """
        ...

    def raise_if_blocked(self, system: str, url: str, project: str | None = None) -> None:
        """Raise ``OutboundBlocked`` unless the outbound rules allow sending to ``system`` at ``url``."""
        ...


class OutboundRules:
    """Decides which outbound calls are allowed, based on the list of addresses, the license and the circuit
    breakers.
    """

    def __init__(
        self,
        clock: Clock,
        allowed: Collection[str],
        agents: Collection[str] = (),
        closed: Callable[[str | None], str | None] = lambda project: "the state is not known yet",
        seconds_left: Callable[[], float] = lambda: math.inf,
    ) -> None:
        """Create the rules.

        Args:
            allowed: Lists the allowed addresses as ``host:port``.
            agents: Lists patterns of ``host:port`` with ``*`` and ``?``, which apply to agents only.
            closed: Returns why traffic is blocked for a project, or for the node (`LicenseGate.get_block_reason`).
            seconds_left: Returns the seconds until the grace period ends, as far as is known
                (`LicenseGate.get_grace_seconds_left`).
        """
        self._clock = clock
        self.set_allowed_addresses(allowed)
        # Square brackets belong to IPv6 addresses here, not to patterns.
        self._agents = tuple(pattern.lower().replace("[", "[[]") for pattern in agents)
        self._discovered: frozenset[str] = frozenset()
        self._breakers: dict[tuple[str, str], CircuitBreaker] = {}
        self.closed = closed
        self.seconds_left = seconds_left
        self.counts: Counter[tuple[str, str]] = Counter()
        """Calls by (system, result)."""

    def set_allowed_addresses(self, addresses: Collection[str]) -> None:
        """Allow exactly these addresses from now on. For a URL, only its host and port count."""
        self._allowed = frozenset(address.lower().rpartition("/")[2] for address in addresses)

    def set_discovered_agents(self, urls: Iterable[str]) -> None:
        """Replace the set of discovered agents that this node may call with the agents at ``urls``.

        Agents that match a configured address pattern stay allowed.
        """
        before = self._discovered
        self._discovered = frozenset(map(extract_host_and_port, urls))
        for address in before - self._discovered:  # the next agent at this address has not failed
            self._breakers.pop((_AGENTS_SYSTEM_NAME, address), None)

    def raise_if_blocked(self, system: str, url: str, project: str | None = None) -> None:
        """Raise ``OutboundBlocked`` unless the rules allow sending to ``system`` at ``url``. Count each blocked
        call.
        """
        reason = self._find_block_reason(system, url, project)
        if reason is not None:
            self.counts[system, "blocked"] += 1
            raise OutboundBlocked(f"{system}: {reason}")

    def raise_if_proxying_blocked(self, system: str, url: str) -> None:
        """Raise ``OutboundBlocked`` if a caller's request may not be passed on to ``url``.

        Only the list of addresses and the license are checked. Unlike `raise_if_blocked`, allow the request even while
        the system's circuit breaker is open.
        """
        reason = self._explain_unlisted_address(system, extract_host_and_port(url)) or self._get_license_block_reason(
            None
        )
        if reason is not None:
            self.counts[system, "blocked"] += 1
            raise OutboundBlocked(f"{system}: {reason}")

    def compute_timeout_seconds(self, call: OutboundCall) -> float:
        """Return the seconds that a permitted ``call`` may take.

        The result is the call's own timeout, shortened if the license's grace period ends sooner.
        """
        if call.system in _LICENSE_EXEMPT_SYSTEMS:
            return call.timeout
        return min(call.timeout, max(0.001, self.seconds_left() - GRACE_END_MARGIN_SECONDS))

    def get_breaker(self, system: str, url: str) -> CircuitBreaker:
        """Return the circuit breaker of one system at one address."""
        key = (system, extract_host_and_port(url))
        if key not in self._breakers:
            self._breakers[key] = CircuitBreaker(self._clock)
        return self._breakers[key]

    def reset_breakers(self, system: str) -> None:
        """Reset a system's breakers and pauses, so that the next call is sent at once."""
        self._breakers = {key: breaker for key, breaker in self._breakers.items() if key[0] != system}

    def list_open_breakers(self) -> dict[str, str]:
        """Return the reason for each open breaker, keyed by "<system> at <host:port>"."""
        found = (
            (f"{system} at {address}", breaker.explain_why_open())
            for (system, address), breaker in self._breakers.items()
        )
        return {name: reason for name, reason in found if reason is not None}

    def _find_block_reason(self, system: str, url: str, project: str | None) -> str | None:
        if (unlisted := self._explain_unlisted_address(system, extract_host_and_port(url))) is not None:
            return unlisted
        closed = None if system in _LICENSE_EXEMPT_SYSTEMS else self._get_license_block_reason(project)
        breaker = self.get_breaker(system, url)
        return closed or breaker.explain_why_open() or breaker.get_pause_reason()

    def _explain_unlisted_address(self, system: str, address: str) -> str | None:
        if system == _AGENTS_SYSTEM_NAME:
            if address in self._discovered or any(fnmatchcase(address, pattern) for pattern in self._agents):
                return None
            return f"{address} matches no address pattern for agents; see whoosh.agents"
        if address in self._allowed:
            return None
        return f"{address} is not an address this node is configured to reach; see outbound.allow"

    def _get_license_block_reason(self, project: str | None) -> str | None:
        ending = self.seconds_left() <= GRACE_END_MARGIN_SECONDS
        return self.closed(project) or ("the license's grace period ends now" if ending else None)


CallSender = Callable[[OutboundCall, float], Awaitable[Reply]]
"""Sends a permitted call, and waits the given number of seconds for the complete response.

The function raises OSError, aiohttp.ClientError or ValueError if no response arrives.
"""
HostResolver = Callable[[str], Awaitable[list[str]]]
"""Returns the IP addresses of a host. It raises the same errors as `socket.getaddrinfo`."""


class OutboundClient:
    """Sends requests to outside systems, if `OutboundRules` permit them."""

    def __init__(
        self, rules: OutboundRules, send: CallSender, look_up: HostResolver = dns.look_up_current_addresses
    ) -> None:
        self._rules = rules
        self._send = send
        self._look_up = look_up

    def set_discovered_agents(self, urls: Iterable[str]) -> None:
        """Replace the set of discovered agents that this node may call with the agents at ``urls``.

        Agents that match a configured address pattern stay allowed.
        """
        self._rules.set_discovered_agents(urls)

    async def resolve_address(self, address: str) -> list[str]:
        """Resolve ``address``, which has the form ``host:port``, to all of its ``ip:port`` addresses.

        Use IPv6 addresses only if the host has no IPv4 address, so that no server is listed twice.

        Raise ``OutboundBlocked`` if the license allows no outbound traffic, ``HostNotFoundError`` if the host has no
        address, and ``UnreachableError`` if the lookup has failed.
        """
        host, _, port = address.rpartition(":")
        with suppress(ValueError):
            return [format_address((str(ip_address(host.strip("[]"))), int(port)))]
        if (reason := self._rules.closed(None)) is not None:
            raise OutboundBlocked(reason)
        try:
            found = await self._look_up(host)
        except UnicodeError as error:  # a label is empty or too long
            raise HostNotFoundError(str(error)) from None
        except OSError as error:
            is_final = dns.is_name_denied(error)
            raise (HostNotFoundError if is_final else UnreachableError)(error.strerror or str(error)) from None
        return [format_address((each, int(port))) for each in [each for each in found if ":" not in each] or found]

    def raise_if_blocked(self, system: str, url: str, project: str | None = None) -> None:
        """Raise ``OutboundBlocked`` unless the outbound rules allow sending to ``system`` at ``url``."""
        self._rules.raise_if_blocked(system, url, project)

    async def send_request(self, call: OutboundCall) -> Reply:
        """Send a request as `OutboundGateway.send_request` describes.

        Any reply that does not ask for a pause counts as a success for the breaker, whatever its status.
        """
        self.raise_if_blocked(call.system, call.url, call.project)
        breaker = self._rules.get_breaker(call.system, call.url)
        breaker.record_call_start()
        timeout_seconds = self._rules.compute_timeout_seconds(call)
        try:
            reply = await self._send(call, timeout_seconds)
        except (aiohttp.ClientError, OSError, ValueError) as error:
            breaker.record_failure()
            self._rules.counts[call.system, "unreachable"] += 1
            why = describe_request_error(error) or (
                f"no answer within {timeout_seconds:.3g} s" if isinstance(error, TimeoutError) else ""
            )
            address = extract_host_and_port(call.url)
            kind = "" if isinstance(error, _UntrustedCertificateError) else f"{type(error).__name__} "
            message = f"{call.system} at {address}: {kind}{why}"
            raise UnreachableError(dns.add_lookup_problem(message, address.rpartition(":")[0])[:300]) from None
        self._rules.counts[call.system, "answered"] += 1
        if is_busy_reply(reply):
            wait = breaker.record_pause_request(parse_retry_after(reply))
            raise RemoteSystemBusy(
                f"{call.system} at {extract_host_and_port(call.url)}: {breaker.get_pause_reason()}", wait
            )
        breaker.record_success()
        return reply


def is_busy_reply(reply: Reply) -> bool:
    """Return whether ``reply`` asks for fewer requests.

    A 429 does so, and so does a 503 with `Retry-After` (RFC 9110 §15.6.4).
    """
    return reply.status == 429 or (reply.status == 503 and "retry-after" in reply.headers)


class _UntrustedCertificateError(OSError):
    """Reports why an outside system's certificate was refused, and what to do."""


class OutboundHttpTransport:
    """Sends HTTP requests to outside systems.

    Each connection serves only one request, because an idle connection could still send data after the license has
    ended.
    """

    def __init__(self, *, proxy: str = "", no_proxy: Collection[str] = (), authorities: str = "") -> None:
        """Create the client in a running event loop.

        ``authorities`` is a file with the trusted authorities, which are those of the machine by default.
        """
        context = build_client_context(authorities) if authorities else get_default_context()
        self._authorities = authorities
        self._proxy = proxy
        self._no_proxy = no_proxy
        self._session = _create_client_session(context, CONNECTIONS_PER_SYSTEM)
        tracing = aiohttp.TraceConfig()
        tracing.on_request_headers_sent.append(_call_before_sending)
        self._passing_on = _create_client_session(context, 0, tracing)  # the listener limits how many callers there are

    def _select_proxy(self, url: str) -> str | None:
        return self._proxy if self._proxy and not is_proxy_exception(url, self._no_proxy) else None

    async def send(self, call: OutboundCall, patience: float) -> Reply:
        """Send a permitted call, and wait up to ``patience`` seconds for the complete response."""
        try:
            return await self._exchange(call, patience)
        except aiohttp.ClientConnectorCertificateError as error:
            advice = suggest_certificate_fix(error.certificate_error, self._authorities, "outbound.authorities")
            raise _UntrustedCertificateError(f"{describe_certificate_error(error)}; {advice}") from None

    async def _exchange(self, call: OutboundCall, patience: float) -> Reply:
        async with self._session.request(
            call.method,
            call.url,
            data=call.body,
            headers=call.headers,
            proxy=self._select_proxy(call.url),
            timeout=aiohttp.ClientTimeout(total=patience, ceil_threshold=math.inf),
            allow_redirects=False,
        ) as reply:
            headers = {name.lower(): value for name, value in reply.headers.items()}
            is_stream = headers.get("content-type", "").startswith("text/event-stream")
            complete = call.complete if is_stream else None

            def is_enough(body: bytearray) -> bool:
                return complete is not None and complete(Reply(reply.status, headers, bytes(body)))

            return Reply(
                reply.status, headers, await _read_limited_reply(reply.content, OUTSIDE_REPLY_BYTES_MAX, is_enough)
            )

    async def open_proxied_response(
        self,
        method: str,
        url: str,
        headers: Iterable[tuple[str, str]],
        body: bytes,
        patience: float,
        before_sending: Callable[[], None],
    ) -> aiohttp.ClientResponse:
        """Pass a caller's request on to ``url``, and return the response without reading its body.

        The request is sent at most once. ``before_sending`` is called once there is a connection, and may raise
        ``RequestNotSent``. The caller of this method must close the response.

        Raise ``RequestNotSent`` or ``ResponseLost`` if there is no response.
        """
        with translate_aiohttp_errors(url, self._authorities):
            return await self._passing_on.request(
                *(method, url),
                data=body or None,
                headers=list(headers),
                skip_auto_headers=("User-Agent", "Accept", "Content-Type"),
                proxy=self._select_proxy(url),
                timeout=aiohttp.ClientTimeout(total=None if math.isinf(patience) else patience, sock_connect=2.0),
                allow_redirects=False,
                middlewares=(transport.build_single_attempt_middleware(),),
                trace_request_ctx={"before_sending": before_sending},
            )

    async def open_websocket(self, url: str, headers: Iterable[tuple[str, str]]) -> aiohttp.ClientWebSocketResponse:
        """Open a WebSocket to an outside system. Raise ``RequestNotSent`` or ``ResponseLost`` if that fails."""
        with translate_aiohttp_errors(url, self._authorities):
            return await self._passing_on.ws_connect(url, headers=list(headers), proxy=self._select_proxy(url))

    async def close(self) -> None:
        """End every connection."""
        await self._session.close()
        await self._passing_on.close()


async def _call_before_sending(
    _: aiohttp.ClientSession, trace: SimpleNamespace, __: aiohttp.TraceRequestHeadersSentParams
) -> None:
    """Run a request's last check. In spite of the signal's name, aiohttp sends it before it writes the headers."""
    if trace.trace_request_ctx is not None:
        trace.trace_request_ctx["before_sending"]()


def _create_client_session(
    context: ssl.SSLContext, per_host: int, *tracing: aiohttp.TraceConfig
) -> aiohttp.ClientSession:
    """Create an HTTP session with at most ``per_host`` connections to each address, where 0 means unlimited.

    The total number of connections is not limited.
    """
    return aiohttp.ClientSession(
        connector=aiohttp.TCPConnector(
            ssl=context,
            resolver=dns.build_dns_resolver(),
            ttl_dns_cache=dns.CACHE_SECONDS,
            limit=0,
            limit_per_host=per_host,
            force_close=True,
            socket_factory=_create_reset_on_close_socket,
        ),
        cookie_jar=aiohttp.DummyCookieJar(),
        headers={"Accept-Encoding": "identity"},  # a small compressed reply could fill the memory
        auto_decompress=False,
        trust_env=False,
        trace_configs=list(tracing),
    )


def extract_host_and_port(url: str) -> str:
    """Return the ``host:port`` of a URL in lower case, with an IPv6 host in brackets.

    For an invalid URL, return a text that no list of addresses contains.
    """
    try:
        parts = urlsplit(url)
        host, port = parts.hostname or "", parts.port or _DEFAULT_PORT_BY_SCHEME.get(parts.scheme, 0)
    except ValueError:
        return "no address"
    return format_address((host, port))


def _create_reset_on_close_socket(info: aiohttp.AddrInfoType) -> socket.socket:
    """Create a socket that resets its connection when closed, so that the kernel does not go on sending a dropped
    request.
    """
    new_socket = socket.socket(info[0], info[1], info[2])
    new_socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    return new_socket


async def _read_limited_reply(
    content: aiohttp.StreamReader, most: int, is_enough: Callable[[bytearray], bool] = lambda body: False
) -> bytes:
    reply = bytearray()
    async for chunk in content.iter_any():
        report_received_data()
        reply += chunk
        if len(reply) > most:
            raise aiohttp.ClientError(f"the reply has more than {most} bytes")
        if is_enough(reply):
            break
    return bytes(reply)
