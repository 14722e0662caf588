"""Chooses the endpoint for the next request, and leaves one that has gone silent or leads to another cluster.

A dead machine sends no reset, so it looks like a slow request. A short timeout would end both. Instead, a request that
takes long is accompanied by probes, which any running node answers at once.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager
from enum import Enum, auto

from swoosh.client.transport import HttpReply, ProxyUpstream, RequestNotSent, ResponseLost, format_server_address

PROBE_INTERVAL_SECONDS = 1.0
PROBE_TIMEOUT_SECONDS = 1.5
"""Together with the interval, this exceeds the timeout for connecting, after which a request is certainly not sent."""


class _ProbeResult(Enum):
    RESPONDED = auto()
    FAILED = auto()
    """A node that shuts down refuses connections, but still finishes its requests."""
    SILENT = auto()


class EndpointOrder:
    """Keeps the base URLs of a cluster in the order in which they are tried.

    ``get`` sends a GET request to a URL, with a timeout in seconds. Without it, no probes are sent.
    """

    def __init__(self, urls: Iterable[str], get: Callable[[str, float], Awaitable[object]] | None) -> None:
        self.urls, self._get = list(urls), get

    def move_to_end(self, endpoint: str) -> None:
        """Try an endpoint last from now on. Concurrent requests that fail there may all call this."""
        self.urls.sort(key=lambda each: each == endpoint)

    @asynccontextmanager
    async def abandon_if_silent(self, endpoint: str) -> AsyncIterator[None]:
        """End the block with ``ResponseLost`` if ``endpoint`` is silent while another endpoint responds."""
        if self._get is None or len(self.urls) == 1:
            yield
            return
        probing: list[asyncio.Task[None]] = []
        limit = asyncio.timeout(None)
        timer = asyncio.get_running_loop().call_later(
            PROBE_INTERVAL_SECONDS, lambda: probing.append(asyncio.create_task(self._expire_if_silent(endpoint, limit)))
        )
        try:
            async with limit:
                yield
        except TimeoutError:
            if not limit.expired():
                raise
            raise ResponseLost(f"{format_server_address(endpoint)}: it is silent, while other nodes respond") from None
        finally:
            timer.cancel()
            for task in probing:
                task.cancel()

    async def _expire_if_silent(self, endpoint: str, limit: asyncio.Timeout) -> None:
        while True:
            if await self._probe(endpoint) is _ProbeResult.SILENT:
                # If all are silent, the cause is more likely on this side, such as a slow link or name server.
                for other in [each for each in self.urls if each != endpoint]:
                    if await self._probe(other) is _ProbeResult.RESPONDED:
                        limit.reschedule(0)
                        return
            await asyncio.sleep(PROBE_INTERVAL_SECONDS)

    async def _probe(self, endpoint: str) -> _ProbeResult:
        assert self._get is not None
        try:
            async with asyncio.timeout(PROBE_TIMEOUT_SECONDS):
                await self._get(f"{endpoint}/health/live", 2 * PROBE_TIMEOUT_SECONDS)
        except TimeoutError:
            return _ProbeResult.SILENT
        except (RequestNotSent, ResponseLost):
            return _ProbeResult.FAILED
        return _ProbeResult.RESPONDED


def build_proxy_endpoint_order(urls: Iterable[str], upstream: ProxyUpstream) -> EndpointOrder:
    """Build an order whose probes go through a proxy's connections."""

    async def get(url: str, seconds: float) -> None:
        (await upstream.open("GET", url, (), b"", idle=seconds)).release()

    return EndpointOrder(urls, get)


class OtherClusterFilter:
    """Recognises, during one call, the endpoints whose name or address now leads to another cluster.

    A cluster that is restored from a backup has a new id too. So an endpoint's second response counts, unless a node of
    the expected cluster has responded.
    """

    def __init__(self, cluster_id: str | None) -> None:
        self._cluster_id, self._has_own_node_responded, self._skipped = cluster_id, False, set[str]()

    def check_reply(self, endpoint: str, reply: HttpReply) -> None:
        """Raise ``RequestNotSent`` if the request has not reached the expected cluster."""
        responder = reply.headers.get("x-swoosh-cluster")
        if self._cluster_id is None or responder in (None, self._cluster_id):
            self._has_own_node_responded |= responder is not None
        elif self._has_own_node_responded or endpoint not in self._skipped:
            self._skipped.add(endpoint)
            problem = f"it leads to the cluster {responder}, not to {self._cluster_id}; check the address and DNS"
            raise RequestNotSent(f"{format_server_address(endpoint)}: {problem}")
