"""Finds out whether a cluster is *standalone*, or may pass requests on to a WHOOSH, which ignores idempotency keys.

Until a node has said that it is standalone, a request on WHOOSH's routes may reach WHOOSH.
"""

from collections.abc import Awaitable, Callable
from http import HTTPStatus

import aiohttp

from swoosh.client.tls import split_pinned_url
from swoosh.client.transport import ClientClock

STANDALONE_PROBE_PATH = "/health/standalone"
WHOOSH_RESPONSE_SECONDS = 300.0
"""A request that may reach WHOOSH gets this long for its response, as in the load balancers' configurations."""
PROBE_TIMEOUT_SECONDS = 1.0
PROBE_INTERVAL_SECONDS = 1.0
WHOOSH_MEMORY_SECONDS = 60.0
"""Nodes retire WHOOSH one by one, so a WHOOSH is assumed for this long after any node has had one."""

StandaloneProbe = Callable[[], Awaitable[int | None]]
"""Asks one node for `STANDALONE_PROBE_PATH`, and returns the status, or None if there is no response."""


class StandaloneTracker:
    """Remembers what the nodes have said about a WHOOSH behind them."""

    def __init__(self, clock: ClientClock) -> None:
        self._clock = clock
        self._is_standalone: bool | None = None
        self._next_probe_at = 0.0
        self._whoosh_until = 0.0

    async def is_standalone(self, probe: StandaloneProbe) -> bool | None:
        """Return whether the cluster passes nothing on to a WHOOSH, or None if no node has said so yet."""
        if self._is_standalone is not None and self._clock.monotonic() < self._next_probe_at:
            return self._is_standalone
        self._next_probe_at = self._clock.monotonic() + PROBE_INTERVAL_SECONDS
        status = await probe()
        if status == HTTPStatus.OK:
            self._is_standalone = self._clock.monotonic() >= self._whoosh_until
        elif (
            status is not None and status < HTTPStatus.INTERNAL_SERVER_ERROR and status != HTTPStatus.TOO_MANY_REQUESTS
        ):
            self._is_standalone = False
            self._whoosh_until = self._clock.monotonic() + WHOOSH_MEMORY_SECONDS
        return self._is_standalone


async def send_standalone_probe(session: aiohttp.ClientSession, base: str, proxy: str | None) -> int | None:
    """Return the status with which the node at ``base`` responds to the probe, or None if it does not respond."""
    limits = aiohttp.ClientTimeout(total=PROBE_TIMEOUT_SECONDS)
    url, ssl = split_pinned_url(base.rstrip("/") + STANDALONE_PROBE_PATH)
    try:
        async with session.get(
            url, timeout=limits, middlewares=(), proxy=proxy, ssl=ssl, raise_for_status=False
        ) as answer:
            await answer.read()
            return answer.status
    except aiohttp.ClientError, TimeoutError, OSError:
        return None
