"""Decides whether a write may still be sent to WHOOSH, which cannot tell an old copy of a request from a new one.

The caller of a request that has waited, or whose connection is closed, may have repeated it and moved on. Nothing here
asks the cluster, since the bypass must work without a leader.
"""

from collections import deque

from aiohttp import web

from cluster.http.rate import is_from_trusted_proxy
from cluster.http.request import has_caller_left
from cluster.http.whoosh import arrival
from cluster.http.whoosh.stated_times import SENDERS_MAX, parse_request_start_ms
from cluster.runtime.clock import Clock
from swoosh.client.transport import RequestNotSent

WAIT_SECONDS_MAX = 2.0
PROXY_DELAY_MS_MAX = 10_000
"""A load balancer that has had a request for so long repeats it after a timeout."""
PROXY_LAGS_KEPT = 8
"""If a load balancer's clock is wrong, at most so many of its requests seem delayed."""
_DEADLINE_KEY = web.RequestKey("pass_on_until_us", int)
"""Holds the uptime until which a request may be sent to WHOOSH."""


class StaleRequestError(RequestNotSent):
    """Signals that a request was not sent to WHOOSH, because its caller may have moved on."""


class FreshnessCheck:
    """Measures how long the requests on one node have waited."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._lags_ms: dict[str | None, deque[int]] = {}

    def record_arrival(self, request: web.Request) -> None:
        """Set the request's deadline. Call this as soon as its body has been read."""
        arrival.record_arrival(request)
        seconds = 0 if self._was_delayed_by_proxy(request) else WAIT_SECONDS_MAX
        request[_DEADLINE_KEY] = arrival.get_earliest_arrival_us(request) + int(seconds * 1e6)

    def get_seconds_left(self, request: web.Request) -> float:
        """Return for how much longer the request may be sent."""
        return max(0, request[_DEADLINE_KEY] - self._clock.uptime_us()) / 1e6

    def raise_if_stale(self, request: web.Request) -> None:
        """Raise ``StaleRequestError`` if the request must not be sent to WHOOSH any more."""
        if not self.get_seconds_left(request):
            raise StaleRequestError(f"this request has waited for over {WAIT_SECONDS_MAX:g} s")
        if has_caller_left(request):
            raise StaleRequestError("the caller no longer waits for this request")

    def _was_delayed_by_proxy(self, request: web.Request) -> bool:
        """Return whether the request's `X-Request-Start` is much older than those of the proxy's last requests."""
        start_ms = parse_request_start_ms(request.headers.get("X-Request-Start", ""))
        if start_ms is None or not is_from_trusted_proxy(request):
            return False
        uptime_ms = self._clock.uptime_us() // 1000
        lag_with_equal_clocks_ms = uptime_ms - self._clock.wall_us() // 1000
        lags = self._lags_ms.pop(request.remote, None) or deque([lag_with_equal_clocks_ms], maxlen=PROXY_LAGS_KEPT)
        self._lags_ms[request.remote] = lags
        if len(self._lags_ms) > SENDERS_MAX:
            del self._lags_ms[next(iter(self._lags_ms))]
        lags.append(uptime_ms - start_ms)
        return lags[-1] - min(lags) > PROXY_DELAY_MS_MAX
