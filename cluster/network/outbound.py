"""All outbound traffic leaves through this module.

So one file shows what may leave, to which addresses, and under which certificate. Members are reached over mutual TLS
only; the name in a member's certificate is derived from its id, never from its address. Outside systems are reached
only at configured addresses, only while the license allows it, and not while they keep failing. If one answers that it
is busy, none of our calls leaves for it until the pause that it asks for is over. Agents report their own
addresses, so the configuration has patterns for them; these patterns apply to agents only, and an agent must match one
unless it was discovered through `whoosh.discover`.

Code that uses another protocol than HTTP calls `Outbound.permit` before it connects, and again before it sends. When
the grace period ends, requests in flight are dropped and no connection stays open.

This module must never follow a redirect, keep a cookie, or read proxy settings from the environment.

Each connection to an outside system serves one request and is then reset. A pooled connection would send a closing
message after the license has ended, and the kernel would resend a dropped request for a minute.
"""

from __future__ import annotations

import math
import os
import socket
import ssl
import struct
from collections import Counter
from collections.abc import AsyncIterable, Awaitable, Callable, Collection, Iterable, Mapping
from contextlib import suppress
from fnmatch import fnmatchcase
from ipaddress import ip_address
from types import MappingProxyType
from typing import NamedTuple, Protocol
from urllib.parse import urlsplit
from weakref import WeakSet

import aiohttp

from cluster.network.circuit_breaker import Breaker
from cluster.runtime.clock import Clock
from cluster.security.tls import HTTP_PROTOCOL, Credentials, PeerName, client_context
from swoosh.client import transport
from swoosh.client.retry import asked_for
from swoosh.client.transport import cause, resolver, told_apart, untrusted

CONNECTIONS_PER_PEER = 128
"""Connections to one peer. Forwarded requests cannot use them all, so other messages always get one."""
CONNECTIONS_PER_SYSTEM = 32
"""Connections to one outside address. Enough for the effect receiver, BUBBLE and SLURP together, because the time-out
of a request includes its wait for a connection."""
IDLE_SECONDS = 30.0
"""Shorter than the peers' own limit for idle connections, so that no connection is reused while the peer closes it."""
REPLY_BYTES_MAX = 32 << 20
OUTSIDE_REPLY_BYTES_MAX = 4 << 20
"""Limits the memory that a reply may take, since outside systems are not trusted as peers are."""
CLOSING_SECONDS = 0.25
"""This many seconds before the grace period ends, no new request begins and those in flight are dropped."""


class Unreachable(Exception):
    """No reply came, for the reason given. The request may or may not have arrived."""


class PeerHttp:
    """Pooled connections to the other members' peer ports."""

    def __init__(self, credentials: Credentials, cluster_id: str, addresses: Mapping[str, tuple[str, int]]) -> None:
        """Needs a running loop. `addresses` are the peer ports by member id, and may change."""
        self._cluster_id = cluster_id
        self._addresses = addresses
        self._sockets: WeakSet[socket.socket] = WeakSet()
        context = client_context(credentials, HTTP_PROTOCOL)
        context.on_withdrawal.append(self._end_connections)
        connector = aiohttp.TCPConnector(
            ssl=context,
            socket_factory=self._new_socket,
            resolver=resolver(),
            limit_per_host=CONNECTIONS_PER_PEER,
            keepalive_timeout=IDLE_SECONDS,
        )
        self._session = aiohttp.ClientSession(
            connector=connector,
            cookie_jar=aiohttp.DummyCookieJar(),
            timeout=aiohttp.ClientTimeout(total=None),  # the caller's deadline is the only limit
            auto_decompress=False,
        )

    def _new_socket(self, address: aiohttp.AddrInfoType) -> socket.socket:
        made = socket.socket(*address[:3])
        self._sockets.add(made)
        return made

    def _end_connections(self) -> None:
        """End all connections: pooled, in use, or in their handshake. To close the session would cancel requests."""
        for each in self._sockets:
            with suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)

    async def send(self, peer: str, path: str, body: AsyncIterable[bytes] | None) -> tuple[int, bytes]:
        """Status and body of a member's reply to a POST of msgpack, or to a GET if there is no `body`.

        `body` is read only once there is a connection.

        Raises:
            Unreachable: no complete reply came.
        """
        if self._session.closed:
            raise Unreachable("this node is shutting down")
        if peer not in self._addresses:
            raise Unreachable(f"{peer} is not a member with a known address")
        host, port = self._addresses[peer]
        try:
            async with self._session.request(
                "GET" if body is None else "POST",
                f"https://{_joined(host, port)}{path}",
                data=body,
                headers={"Content-Type": "application/msgpack"},
                server_hostname=str(PeerName(peer, self._cluster_id)),
                allow_redirects=False,
            ) as reply:
                return reply.status, await _bounded(reply.content, REPLY_BYTES_MAX)
        except (aiohttp.ClientError, OSError) as error:
            raise Unreachable(f"{peer} at {_joined(host, port)}: {_connection_error_text(error)}"[:300]) from None

    async def close(self) -> None:
        """End every connection; requests in flight raise Unreachable."""
        await self._session.close()


def _connection_error_text(error: Exception) -> str:
    """Why a member cannot be reached, as the operating system or TLS reports it."""
    if isinstance(error, aiohttp.ClientConnectorCertificateError):
        return untrusted(error)
    if type(error) is aiohttp.ClientConnectorError and error.os_error.errno:
        return os.strerror(error.os_error.errno).lower()
    return f"{type(error).__name__} {cause(error)}"


# --- outside systems --------------------------------------------------------------------------------------------------

_UNLICENSED = frozenset({"kaching"})
"""Not subject to the license: without calls to the license authority, the gate could never open again."""
_AGENTS = "agents"
_PORTS = {"http": 80, "https": 443, "nats": 4222, "tls": 4222}


class NoSuchName(Unreachable):
    """DNS answered that a name has no address."""


class Blocked(Exception):
    """The request was not sent, for the reason given."""


class Busy(Blocked):
    """The system asked for a pause of this many ``seconds`` and did nothing else."""

    def __init__(self, reason: str, seconds: float) -> None:
        super().__init__(reason)
        self.seconds = seconds


Reply = transport.Reply
"""The answer to a call, whatever its status."""


class Call(NamedTuple):
    """One request. ``project``: the project it is sent for; None for the node itself. ``timeout``: seconds for the
    whole call. ``complete``: whether the part of an event stream that has arrived is enough; else it is read to its
    end."""

    system: str
    method: str
    url: str
    body: bytes | None = None
    headers: Mapping[str, str] = MappingProxyType({})
    project: str | None = None
    timeout: float = 5.0
    complete: Callable[[Reply], bool] | None = None


class Outside(Protocol):
    """How providers reach outside systems. The simulation has its own implementation."""

    async def request(self, call: Call) -> Reply:
        """Send a request and wait for the complete answer.

        Raises:
            Blocked: the rules forbid it, so it was not sent.
            Busy: it was sent, and the system asked for a pause.
            Unreachable: no complete reply came; the request may or may not have arrived.
        """
        ...

    def permit(self, system: str, url: str, project: str | None = None) -> None:
        """Return if something may be sent to this address.

        Raises:
            Blocked: it may not.
        """
        ...


class OutboundRules:
    """Decides what may leave, by the list of addresses, the license and the circuit breakers."""

    def __init__(
        self,
        clock: Clock,
        allowed: Collection[str],
        agents: Collection[str] = (),
        closed: Callable[[str | None], str | None] = lambda project: "the state is not known yet",
        seconds_left: Callable[[], float] = lambda: math.inf,
    ) -> None:
        """
        Args:
            allowed: a list of ``host:port``.
            agents: patterns of ``host:port`` with ``*`` and ``?``, which apply to agents only.
            closed: why nothing may leave for a project, or for the node (`LicenseGate.closed`).
            seconds_left: seconds until the grace period ends, as far as is known (`LicenseGate.seconds_left`).
        """
        self._clock = clock
        self.allow(allowed)
        # Square brackets belong to IPv6 addresses here, not to patterns.
        self._agents = tuple(pattern.lower().replace("[", "[[]") for pattern in agents)
        self._discovered: frozenset[str] = frozenset()
        self._breakers: dict[tuple[str, str], Breaker] = {}
        self.closed, self.seconds_left = closed, seconds_left
        self.counts: Counter[tuple[str, str]] = Counter()
        """Calls by (system, result)."""

    def allow(self, addresses: Collection[str]) -> None:
        """Permit exactly these addresses from now on. Of a URL, its host and port count."""
        self._allowed = frozenset(address.lower().rpartition("/")[2] for address in addresses)

    def allow_agents(self, urls: Iterable[str]) -> None:
        """Permit exactly these agents from now on, beside those that match a pattern."""
        before, self._discovered = self._discovered, frozenset(map(address_of, urls))
        for address in before - self._discovered:  # the next agent at this address has not failed
            self._breakers.pop((_AGENTS, address), None)

    def permit(self, system: str, url: str, project: str | None = None) -> None:
        """As `Outside.permit`. Counts the calls it blocks."""
        reason = self._refusal(system, url, project)
        if reason is not None:
            self.counts[system, "blocked"] += 1
            raise Blocked(f"{system}: {reason}")

    def let_through(self, system: str, url: str) -> None:
        """As `permit`, for a caller's request that is passed on: it is sent even while the system keeps failing."""
        reason = self._unlisted(system, address_of(url)) or self._closed(None)
        if reason is not None:
            self.counts[system, "blocked"] += 1
            raise Blocked(f"{system}: {reason}")

    def patience(self, call: Call) -> float:
        """Seconds a permitted call may take: its own time-out, but no longer than the license allows."""
        if call.system in _UNLICENSED:
            return call.timeout
        return min(call.timeout, max(0.001, self.seconds_left() - CLOSING_SECONDS))

    def breaker(self, system: str, url: str) -> Breaker:
        """The breaker of one system at one address."""
        key = (system, address_of(url))
        if key not in self._breakers:
            self._breakers[key] = Breaker(self._clock)
        return self._breakers[key]

    def forget(self, system: str) -> None:
        """Reset a system's breakers and pauses, so that the next call is sent at once."""
        self._breakers = {key: breaker for key, breaker in self._breakers.items() if key[0] != system}

    def resting(self) -> dict[str, str]:
        """The open breakers, with the reason for each: {"<system> at <host:port>": reason}."""
        found = ((f"{system} at {address}", held.refusal()) for (system, address), held in self._breakers.items())
        return {name: reason for name, reason in found if reason is not None}

    def _refusal(self, system: str, url: str, project: str | None) -> str | None:
        if (unlisted := self._unlisted(system, address_of(url))) is not None:
            return unlisted
        closed = None if system in _UNLICENSED else self._closed(project)
        breaker = self.breaker(system, url)
        return closed or breaker.refusal() or breaker.pause()

    def _unlisted(self, system: str, address: str) -> str | None:
        if system == _AGENTS:
            if address in self._discovered or any(fnmatchcase(address, pattern) for pattern in self._agents):
                return None
            return f"{address} matches no address pattern for agents; see whoosh.agents"
        if address in self._allowed:
            return None
        return f"{address} is not an address this node is configured to reach; see outbound.allow"

    def _closed(self, project: str | None) -> str | None:
        ending = self.seconds_left() <= CLOSING_SECONDS
        return self.closed(project) or ("the grace of the license ends now" if ending else None)


Send = Callable[[Call, float], Awaitable[Reply]]
"""Sends a permitted call and waits the given number of seconds for the complete answer. Raises OSError,
aiohttp.ClientError or ValueError if there was none."""
LookUp = Callable[[str], Awaitable[list[str]]]
"""Returns the IP addresses of a host. Raises as `socket.getaddrinfo` does."""


async def system_look_up(host: str) -> list[str]:
    """As `LookUp`, with this machine's resolver."""
    return [each["host"] for each in await resolver().resolve(host, family=socket.AF_UNSPEC)]


class Outbound:
    """Sends requests to outside systems, if `OutboundRules` permit them."""

    def __init__(self, rules: OutboundRules, send: Send, look_up: LookUp = system_look_up) -> None:
        self._rules, self._send, self._look_up = rules, send, look_up

    def allow_agents(self, urls: Iterable[str]) -> None:
        """As `OutboundRules.allow_agents`."""
        self._rules.allow_agents(urls)

    async def resolve(self, address: str) -> list[str]:
        """Every ``ip:port`` of a ``host:port``. IPv6 counts only if there is no IPv4, or servers would count twice.

        Raises:
            Blocked: the license allows no outbound traffic.
            NoSuchName: the host has no address.
            Unreachable: the lookup failed.
        """
        host, _, port = address.rpartition(":")
        with suppress(ValueError):
            return [_joined(str(ip_address(host.strip("[]"))), int(port))]
        if (reason := self._rules.closed(None)) is not None:
            raise Blocked(reason)
        try:
            found = await self._look_up(host)
        except UnicodeError as error:  # a label is empty or too long
            raise NoSuchName(str(error)) from None
        except OSError as error:
            is_final = error.errno in (socket.EAI_NONAME, socket.EAI_NODATA)
            raise (NoSuchName if is_final else Unreachable)(error.strerror or str(error)) from None
        return [_joined(each, int(port)) for each in [each for each in found if ":" not in each] or found]

    def permit(self, system: str, url: str, project: str | None = None) -> None:
        """As `Outside.permit`."""
        self._rules.permit(system, url, project)

    async def request(self, call: Call) -> Reply:
        """As `Outside.request`. Any other reply counts as a success for the breaker, whatever its status."""
        self.permit(call.system, call.url, call.project)
        breaker = self._rules.breaker(call.system, call.url)
        breaker.begin()
        patience = self._rules.patience(call)
        try:
            reply = await self._send(call, patience)
        except (aiohttp.ClientError, OSError, ValueError) as error:
            breaker.failed()
            self._rules.counts[call.system, "unreachable"] += 1
            why = cause(error) or (f"no answer within {patience:.3g} s" if isinstance(error, TimeoutError) else "")
            seen = f"{call.system} at {address_of(call.url)}: {type(error).__name__} {why}"
            raise Unreachable(seen[:300]) from None
        self._rules.counts[call.system, "answered"] += 1
        if is_busy(reply):
            wait = breaker.asked_to_wait(asked_for(reply))
            raise Busy(f"{call.system} at {address_of(call.url)}: {breaker.pause()}", wait)
        breaker.succeeded()
        return reply


def is_busy(reply: Reply) -> bool:
    """Whether a system asks for fewer requests. A 503 says so only if it says when to come back (RFC 9110 §15.6.4)."""
    return reply.status == 429 or (reply.status == 503 and "retry-after" in reply.headers)


class Http:
    """The HTTP client. Each connection serves one request: an idle one could still send after the license has ended."""

    def __init__(self, *, proxy: str = "", context: ssl.SSLContext | None = None) -> None:
        """Needs a running loop. ``context`` holds the trusted authorities; the default is those of the machine."""
        self._proxy = proxy or None
        self._session = _session(context, CONNECTIONS_PER_SYSTEM)
        self._passing_on = _session(context, 0)  # the listener limits how many callers there are

    async def send(self, call: Call, patience: float) -> Reply:
        """As `Send`."""
        async with self._session.request(
            call.method,
            call.url,
            data=call.body,
            headers=call.headers,
            proxy=self._proxy,
            timeout=aiohttp.ClientTimeout(total=patience, ceil_threshold=math.inf),
            allow_redirects=False,
        ) as reply:
            headers = {name.lower(): value for name, value in reply.headers.items()}
            is_stream = headers.get("content-type", "").startswith("text/event-stream")
            complete = call.complete if is_stream else None

            def is_enough(body: bytearray) -> bool:
                return complete is not None and complete(Reply(reply.status, headers, bytes(body)))

            return Reply(reply.status, headers, await _bounded(reply.content, OUTSIDE_REPLY_BYTES_MAX, is_enough))

    async def open(
        self, method: str, url: str, headers: Iterable[tuple[str, str]], body: bytes, patience: float
    ) -> aiohttp.ClientResponse:
        """An answer to pass on to a caller, whose body is not read yet. The caller closes it.

        Raises:
            NotSent, Lost: there is none.
        """
        with told_apart(url):
            return await self._passing_on.request(
                *(method, url),
                data=body or None,
                headers=list(headers),
                skip_auto_headers=("User-Agent", "Accept", "Content-Type"),
                proxy=self._proxy,
                timeout=aiohttp.ClientTimeout(total=None if math.isinf(patience) else patience, sock_connect=2.0),
                allow_redirects=False,
            )

    async def watch(self, url: str, headers: Iterable[tuple[str, str]]) -> aiohttp.ClientWebSocketResponse:
        """A WebSocket of an outside system. Raises NotSent or Lost."""
        with told_apart(url):
            return await self._passing_on.ws_connect(url, headers=list(headers), proxy=self._proxy)

    async def close(self) -> None:
        """End every connection."""
        await self._session.close()
        await self._passing_on.close()


def _session(context: ssl.SSLContext | None, per_host: int) -> aiohttp.ClientSession:
    """A session with a limit of connections for each address, or none if it is 0. There is no limit in total."""
    return aiohttp.ClientSession(
        connector=aiohttp.TCPConnector(
            ssl=context or True,
            resolver=resolver(),
            limit=0,
            limit_per_host=per_host,
            force_close=True,
            socket_factory=_abrupt_socket,
        ),
        cookie_jar=aiohttp.DummyCookieJar(),
        headers={"Accept-Encoding": "identity"},  # a small compressed reply could fill the memory
        auto_decompress=False,
        trust_env=False,
    )


def address_of(url: str) -> str:
    """``host:port`` of a URL in lower case, with an IPv6 host in brackets. Invalid URLs give a text that no list
    contains."""
    try:
        parts = urlsplit(url)
        host, port = parts.hostname or "", parts.port or _PORTS.get(parts.scheme, 0)
    except ValueError:
        return "no address"
    return _joined(host, port)


def _joined(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _abrupt_socket(info: aiohttp.AddrInfoType) -> socket.socket:
    """A socket that resets its connection when closed, so that the kernel does not go on sending a dropped request."""
    made = socket.socket(info[0], info[1], info[2])
    made.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    return made


async def _bounded(
    content: aiohttp.StreamReader, most: int, is_enough: Callable[[bytearray], bool] = lambda body: False
) -> bytes:
    reply = bytearray()
    async for chunk in content.iter_any():
        reply += chunk
        if len(reply) > most:
            raise aiohttp.ClientError(f"the reply has more than {most} bytes")
        if is_enough(reply):
            break
    return bytes(reply)
