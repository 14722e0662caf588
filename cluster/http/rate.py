"""Rate limits of this node: token buckets per address, signer and project, and per caller of WHOOSH's routes.

An address is charged before its request is judged, because judging is the expensive part. A signer is charged only
after its signature was verified, a caller after its token was, and a project for what may be proposed there: otherwise
anyone could use up another's share by giving its name. A request refused here learns nothing about its proposal and
leaves no trace. Each node counts only the requests it receives itself; a forwarded proposal was charged by the node
that received it.

The address is that of the connection. Only a trusted proxy may name another address in a header: otherwise a client
could use up another's share, or get a fresh share with each invented address.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address
from math import ceil

from aiohttp import web

from cluster.http.request import NODE, deadline
from cluster.http.responses import Ended
from cluster.runtime.clock import Clock
from swoosh.outcome import Answer, Code, Unavailable

Address = IPv4Address | IPv6Address
Network = IPv4Network | IPv6Network

KEYS_MAX = 16_384
ROUNDING_SECONDS = 1e-9
OVERLOAD_PAUSE_SECONDS = 1.0
REFUSALS_PER_SECOND = 50


class Buckets:
    """Token buckets, one per key. Each holds `rate` tokens and refills in one period. A rate of 0 means unlimited.

    A bucket is stored as the time at which it will be full again; a full one need not be stored. Beyond `KEYS_MAX`
    keys, the least recently used bucket is dropped, so invented keys cannot fill the memory.
    """

    def __init__(self, rate: int, clock: Clock, period: float = 1.0, share: str = "proposals a second") -> None:
        """`period` in seconds; `share` is the unit of the rate in a refusal's text."""
        self.rate = rate
        self._share = share
        self._period = period
        self._clock = clock
        self._full_at: dict[str, float] = {}

    def __len__(self) -> int:
        return len(self._full_at)

    def take(self, key: str, count: int) -> float:
        """Take `count` tokens and return 0.0. If there are too few, take none and return the seconds until there are
        enough.

        A full bucket also grants more tokens than it holds and owes the rest: a batch larger than the rate passes, and
        the requests after it wait.
        """
        if not self.rate:
            return 0.0
        now = self._clock.monotonic()
        full_at = max(self._full_at.pop(key, now), now)
        cost = count * self._period / self.rate
        wait = full_at - now + min(cost, self._period) - self._period
        refused = wait > ROUNDING_SECONDS
        self._full_at[key] = full_at if refused else full_at + cost
        if len(self._full_at) > KEYS_MAX:
            del self._full_at[next(iter(self._full_at))]
        return wait if refused else 0.0

    def charge(self, who: str, count: int) -> Unavailable | None:
        """Take `count` tokens. If there are too few, returns the refusal: nothing reached the log."""
        wait = ceil(self.take(who, count))
        if not wait:
            return None
        reason = f"{who[:120]} may send {self.rate} {self._share} to this node; try again in {wait} s"
        return Unavailable(Code.RATE_LIMITED, admitted=False, reason=reason, retry_after_s=wait)

    def give_back(self, key: str, count: int) -> None:
        """Return tokens that were not used."""
        if key in self._full_at:
            self._full_at[key] -= count * self._period / self.rate


class RefusalDelay:
    """Delays refusals for overload and rate. A flooding client repeats each request as soon as it is refused, and
    reading those repeats takes time from other callers. The delay slows it down even if it ignores `Retry-After`."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._free_at = float("-inf")
        """When the newest refusal for rate is sent, or would have been."""

    def pause(self, answers: Sequence[Answer], due: float) -> float:
        """Seconds to delay the answers to one request, at most until ``due``; 0 unless all refuse for load or rate.

        Refusals for rate go at once, until there are more than `REFUSALS_PER_SECOND`.
        """
        codes = {answer.code if isinstance(answer, Unavailable) else None for answer in answers}
        if not codes or not codes <= {Code.OVERLOADED, Code.RATE_LIMITED}:
            return 0.0
        now = self._clock.monotonic()
        at = now + OVERLOAD_PAUSE_SECONDS
        if Code.OVERLOADED not in codes:
            at = max(self._free_at, now - 1.0) + len(answers) / REFUSALS_PER_SECOND
            self._free_at = max(self._free_at, min(at, due))
        return max(0.0, min(at, due) - now)


@dataclass(frozen=True, slots=True)
class RateLimits:
    """All rate limits of one listener."""

    address: Buckets
    signer: Buckets
    project: Buckets
    caller: Buckets
    refusal_delay: RefusalDelay

    def charge(self, signer: str, count: int, projects: Sequence[str]) -> Unavailable | None:
        """Charge a signer for `count` proposals, and each of `projects` for one. If any has too few tokens, charge none
        of them, and return the refusal."""
        bills = [(self.signer, signer, count)]
        if self.project.rate:
            bills += [(self.project, f"project {name}", each) for name, each in Counter(projects).items()]
        for number, (buckets, who, tokens) in enumerate(bills):
            if refusal := buckets.charge(who, tokens):
                for paid, payer, taken in bills[:number]:
                    paid.give_back(payer, taken)
                return refusal
        return None


RATE_LIMITS = web.AppKey("rate_limits", RateLimits)


def charge(request: web.Request, count: int) -> None:
    """Charge the address of a request for `count` proposals.

    Raises:
        Ended: it sent too many.
    """
    _pay(request.app[RATE_LIMITS].address, network(client_address(request)), count)


def charge_caller(request: web.Request, name: str) -> None:
    """Charge a request on one of WHOOSH's routes to its address, and there to the caller `name` if it has proved one: a
    whole fleet may share a token.

    Raises:
        Ended: too many requests came from there.
    """
    address = network(client_address(request))
    _pay(request.app[RATE_LIMITS].caller, f"caller {name} at {address}" if name else address, 1)


async def delay_refusals(request: web.Request, answers: Sequence[Answer]) -> None:
    """Wait before answering if all answers refuse for overload or rate; see `RefusalDelay`."""
    if seconds := request.app[RATE_LIMITS].refusal_delay.pause(answers, deadline(request)):
        await request.app[NODE].clock.sleep(seconds)


def _pay(buckets: Buckets, who: str, count: int) -> None:
    refusal = buckets.charge(who, count)
    if refusal is not None:
        raise Ended(refusal)


# --- addresses --------------------------------------------------------------------------------------------------------


def client_address(request: web.Request) -> str:
    """The address of the client, as text; empty if the connection has none.

    Each proxy appends the address it forwards for to `X-Forwarded-For`, or to `Forwarded` (RFC 7239). So the list is
    read from the right, as long as the proxy that added an entry is trusted. Entries that a client wrote itself are
    further left and are never reached.
    """
    trusted = request.app[NODE].config.trusted_proxies
    peer = _address(request.remote or "") if trusted else None
    if peer is None or not _is_in(peer, trusted):
        return request.remote or ""
    nearest = peer
    for text in reversed(_forwarded_for(request)):
        found = _address(text.strip())
        if found is None:
            break
        nearest = found
        if not _is_in(found, trusted):
            break
    return str(nearest)


def is_from_proxy(request: web.Request) -> bool:
    """Whether a trusted proxy sent this request."""
    peer = _address(request.remote or "")
    return peer is not None and _is_in(peer, request.app[NODE].config.trusted_proxies)


def _forwarded_for(request: web.Request) -> list[str]:
    listed = request.headers.getall("X-Forwarded-For", ())
    return ",".join(listed).split(",") if listed else [each.get("for", "") for each in request.forwarded]


def _is_in(address: Address, networks: Sequence[Network]) -> bool:
    return any(address in each for each in networks)


@lru_cache(maxsize=256)  # behind a proxy, each request has the same few parsed several times
def _address(text: str) -> Address | None:
    """Parse ``ADDRESS`` or ``ADDRESS:PORT``; some proxies add the port. An IPv4 address in IPv6 notation counts as
    IPv4.
    """
    host = text.strip('"')
    if host.startswith("["):
        host = host[1:].partition("]")[0]
    elif host.count(":") == 1:
        host = host.partition(":")[0]
    try:
        found = ip_address(host)
    except ValueError:
        return None
    return (found.ipv4_mapped or found) if isinstance(found, IPv6Address) else found


@lru_cache(maxsize=4_096)
def network(address: str) -> str:
    """What counts as one caller: an IPv4 address, or the /64 an IPv6 host chooses its addresses from (RFC 4291)."""
    found = _address(address)
    if isinstance(found, IPv6Address):
        return f"{IPv6Address(int(found) >> 64 << 64)}/64"
    return address if found is None else str(found)
