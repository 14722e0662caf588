"""Tells aiohttp which addresses to try for a member: the configured ones first, and then where it was last seen.

aiohttp pools its connections by the host in the URL. So each combination of those addresses gets a made-up host name,
and no request is sent on a pooled connection to a member's former address.
"""

import socket
from typing import NamedTuple

from aiohttp.abc import AbstractResolver, ResolveResult

from cluster.network.seen_addresses import SeenAddress
from swoosh.client import dns

PEER_LOOKUP_SECONDS = 0.75
"""A request waits this long for the first lookup of a peer's name, which then goes on for the next request.

The time is shorter than the callers' timeouts, so that their messages can name DNS as the cause.
"""
NEXT_ADDRESS_SECONDS = 0.05
"""While an address has not accepted the connection after this long, the next one is tried beside it."""


class PeerRoute(NamedTuple):
    """Holds a member's configured address, and where it was last seen."""

    host: str
    port: int
    seen: SeenAddress | None


class PeerRouteResolver(AbstractResolver):
    """Names routes, and resolves those names."""

    def __init__(self) -> None:
        self._names: dict[PeerRoute, str] = {}

    def name_route(self, route: PeerRoute) -> str:
        """Return the host that stands for ``route`` in a URL."""
        return self._names.setdefault(route, f"route-{len(self._names)}.invalid")

    async def resolve(self, host: str, port: int = 0, family: int = socket.AF_UNSPEC) -> list[ResolveResult]:
        route = next(route for route, name in reversed(self._names.items()) if name == host)
        seen = [(route.seen.ip, route.seen.port or route.port)] if route.seen else []
        try:
            seconds = NEXT_ADDRESS_SECONDS if seen else PEER_LOOKUP_SECONDS
            configured = [(ip, route.port) for ip in await dns.resolve_host(route.host, seconds, is_urgent=True)]
        except (OSError, UnicodeError) as error:
            if not seen:
                raise OSError(getattr(error, "strerror", None) or str(error)) from None
            configured = []
        return [dns.build_resolve_result(host, *address) for address in dict.fromkeys(configured + seen)]

    async def close(self) -> None:
        """Do nothing, since the answers of DNS belong to the process."""
