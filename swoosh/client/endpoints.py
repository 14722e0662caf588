"""Chooses the endpoint for the next request, and leaves one that has gone silent or leads to another cluster.

A dead machine sends no reset, so it looks like a slow request. A short timeout would end both. Instead, a request that
takes long is accompanied by probes, which any running node answers at once. All requests at an endpoint share them.
While responses are slow, probes begin later and may take longer, so that a slow node is neither burdened nor left.
"""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from enum import Enum, auto

from swoosh.client.transport import (
    CLUSTER_HEADER,
    PROBE_PATH,
    HttpReply,
    ProxyUpstream,
    RequestNotSent,
    ResponseLost,
    format_server_address,
)

PROBE_INTERVAL_SECONDS = 1.0
PROBE_TIMEOUT_SECONDS = 1.5
"""Together with the interval, this exceeds the timeout for connecting, after which a request is certainly not sent."""
PROBE_SECONDS_MAX = 6.0
"""After slow responses, the delay before the first probe and each probe's timeout grow up to this limit."""
RECENT_SECONDS = 20.0
"""Slow responses no longer count once the last response is this old."""


class _ProbeResult(Enum):
    RESPONDED = auto()
    FAILED = auto()
    """A node that shuts down refuses connections, but still finishes its requests."""
    SILENT = auto()


@dataclass(slots=True)
class _OpenRequests:
    """Holds the time limits of the requests at one endpoint. ``probing`` runs while any of them is overdue."""

    limits: dict[asyncio.Timeout, None] = field(default_factory=dict)
    overdue: set[asyncio.Timeout] = field(default_factory=set)
    probing: asyncio.Task[None] | None = None

    def remove(self, limit: asyncio.Timeout) -> None:
        self.limits.pop(limit, None)
        self.overdue.discard(limit)
        if self.probing is not None and not self.overdue:
            self.probing.cancel()
            self.probing = None


class EndpointOrder:
    """Keeps the base URLs of a cluster in the order in which they are tried.

    ``get`` sends a GET request to a URL, with a timeout in seconds. Without it, no probes are sent.
    """

    def __init__(self, urls: Iterable[str], get: Callable[[str, float], Awaitable[object]] | None) -> None:
        self.urls = list(urls)
        self._get = get
        self._response_seconds = deque([0.0], maxlen=2)
        self._responded_at = 0.0
        self._open: dict[tuple[str, asyncio.AbstractEventLoop], _OpenRequests] = {}
        """The loop is part of the key, since a forked process inherits the requests of its parent."""

    def move_to_end(self, endpoint: str) -> None:
        """Try an endpoint last from now on. Concurrent requests that fail there may all call this."""
        self.urls.sort(key=lambda each: each == endpoint)

    @asynccontextmanager
    async def abandon_if_silent(self, endpoint: str) -> AsyncIterator[None]:
        """End the block with ``ResponseLost`` if ``endpoint`` is silent while another endpoint responds."""
        if self._get is None or len(self.urls) == 1:
            yield
            return
        loop = asyncio.get_running_loop()
        limit = asyncio.timeout(None)
        requests = self._open.setdefault((endpoint, loop), _OpenRequests())
        requests.limits[limit] = None
        began = loop.time()
        overdue_after = self._stretch(PROBE_INTERVAL_SECONDS)
        timer = loop.call_later(overdue_after, self._mark_overdue, endpoint, requests, limit)
        try:
            async with limit:
                yield
            self._responded_at = loop.time()
            self._response_seconds.append(self._responded_at - began)
        except TimeoutError:
            if not limit.expired():
                raise
            raise ResponseLost(f"{format_server_address(endpoint)}: it is silent, while other nodes respond") from None
        finally:
            timer.cancel()
            requests.remove(limit)
            if not requests.limits:
                del self._open[endpoint, loop]

    def _stretch(self, seconds: float) -> float:
        is_recent = asyncio.get_running_loop().time() - self._responded_at < RECENT_SECONDS
        return max(seconds, min(2 * min(self._response_seconds), PROBE_SECONDS_MAX)) if is_recent else seconds

    def _mark_overdue(self, endpoint: str, requests: _OpenRequests, limit: asyncio.Timeout) -> None:
        requests.overdue.add(limit)
        requests.probing = requests.probing or asyncio.create_task(self._expire_if_silent(endpoint, requests))

    async def _expire_if_silent(self, endpoint: str, requests: _OpenRequests) -> None:
        while True:
            if await self._is_silent_while_another_responds(endpoint):
                self.move_to_end(endpoint)
                for limit in requests.limits:
                    if not limit.expired():
                        limit.reschedule(0)
            await asyncio.sleep(PROBE_INTERVAL_SECONDS)

    async def _is_silent_while_another_responds(self, endpoint: str) -> bool:
        """If all are silent, the cause is more likely on this side, such as a slow link or name server."""
        if await self._probe(endpoint) is _ProbeResult.SILENT:
            for other in [each for each in self.urls if each != endpoint]:
                if await self._probe(other) is _ProbeResult.RESPONDED:
                    return True
        return False

    async def _probe(self, endpoint: str) -> _ProbeResult:
        assert self._get is not None
        seconds = self._stretch(PROBE_TIMEOUT_SECONDS)
        try:
            async with asyncio.timeout(seconds):
                await self._get(endpoint + PROBE_PATH, 2 * seconds)
        except TimeoutError:
            return _ProbeResult.SILENT
        except RequestNotSent, ResponseLost:
            return _ProbeResult.FAILED
        return _ProbeResult.RESPONDED


def build_proxy_endpoint_order(urls: Iterable[str], upstream: ProxyUpstream) -> EndpointOrder:
    """Build an order whose probes go through a proxy's connections."""

    async def get(url: str, seconds: float) -> None:
        (await upstream.open("GET", url, (), b"", idle=seconds)).release()

    return EndpointOrder(urls, get)


def describe_other_cluster(responder: str | None, expected: str | None) -> str:
    """Say that an endpoint leads to the cluster ``responder``, and what to do."""
    return f"it leads to the cluster {responder}, not to {expected}; check the address and DNS"


class OtherClusterFilter:
    """Recognises, during one call, the endpoints whose name, address or load balancer leads to another cluster.

    A cluster that is restored from a backup has a new id too. So if the id was only learned from a node, an endpoint's
    second response counts, unless a node of the expected cluster has responded. If the caller has given the id, no data
    of another cluster ever counts. Only its refusal of the credential does, once all ``endpoints`` have led to it.
    """

    def __init__(self, cluster_id: str | None, endpoints: int, *, is_given: bool) -> None:
        self._cluster_id = cluster_id
        self._endpoints = endpoints
        self._is_given = is_given
        self._has_own_node_responded = False
        self._skipped = set[str]()

    def get_required_id(self, endpoint: str) -> str | None:
        """Return the id of the cluster from which the endpoint's next response must come, unless any will do."""
        is_required = self._is_given or self._has_own_node_responded or endpoint not in self._skipped
        return self._cluster_id if is_required else None

    def check_reply(self, endpoint: str, reply: HttpReply) -> None:
        """Raise ``RequestNotSent`` if the request has not reached the expected cluster."""
        responder = reply.headers.get(CLUSTER_HEADER)
        is_replaced = len(self._skipped) == self._endpoints and not self._has_own_node_responded
        if responder in (None, self._cluster_id):
            self._has_own_node_responded |= responder is not None
        elif self.get_required_id(endpoint) and not (is_replaced and reply.status in (401, 403)):
            self._skipped.add(endpoint)
            problem = describe_other_cluster(responder, self._cluster_id)
            raise RequestNotSent(f"{format_server_address(endpoint)}: {problem}")
