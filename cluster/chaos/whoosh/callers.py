"""Sends requests as WHOOSH's callers do: without a signature, and again until there is a final response."""

from collections.abc import Callable, Mapping
from enum import StrEnum
from http import HTTPStatus
from itertools import count
from typing import Any

import msgspec

from cluster.chaos.whoosh.history import HttpCall, WhooshEndpoint
from cluster.runtime.clock import Clock
from swoosh.client.transport import HttpReply
from swoosh.hlc import HLC
from swoosh.proposal import FIELD_HEADERS

RETRY_SECONDS = 0.2
LIMITED_INTERVAL_SECONDS = 0.7
"""One request in this time stays below the default of `whoosh.rate_per_minute`."""


class CallerHeaders(StrEnum):
    """Says which of the design brief's headers a caller sends."""

    NONE = "none"
    WALL_TIME = "wall time"
    COUNTER = "counter"
    """It sends a key, and an ``hlc`` without a wall time, as v1.0.0 does."""


class RequestPacer:
    """Spaces out the requests of callers that share a token, once they have met a rate limit.

    They wait before they write the time into a request, because a node ignores the times of a sender whose requests
    stay equally old.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._next_at: float | None = None

    def slow_down(self) -> None:
        """Space out all further requests."""
        if self._next_at is None:
            self._next_at = self._clock.monotonic() + 2 * LIMITED_INTERVAL_SECONDS

    async def wait_for_turn(self) -> None:
        if self._next_at is not None:
            now = self._clock.monotonic()
            turn = max(self._next_at, now)
            self._next_at = turn + LIMITED_INTERVAL_SECONDS
            await self._clock.sleep(turn - now)


class WhooshCaller:
    """Calls WHOOSH's routes. Its own clock is ``behind_ms`` behind ``clock``."""

    def __init__(
        self,
        endpoint: WhooshEndpoint,
        clock: Clock,
        headers: CallerHeaders,
        behind_ms: int = 0,
        pacer: RequestPacer | None = None,
    ) -> None:
        self._pacer = pacer or RequestPacer(clock)
        self.endpoint = endpoint
        self.clock = clock
        self._headers = headers
        self._behind_ms = behind_ms
        self._numbers = count(1)

    async def post(self, route: str, body: Mapping[str, Any]) -> HttpReply:
        """Post to a route below ``/api/v1``, and return the final response."""
        await self._pacer.wait_for_turn()
        headers = {"Content-Type": "application/json", **self._build_headers()}
        return await self._send_until_final(HttpCall("POST", f"/api/v1/{route}", headers, msgspec.json.encode(body)))

    async def read(self, route: str) -> dict[str, Any]:
        """Read a route below ``/api/v1``, and return the body of the final response."""
        await self._pacer.wait_for_turn()
        reply = await self._send_until_final(HttpCall("GET", f"/api/v1/{route}", {}, b""))
        return msgspec.json.decode(reply.body, type=dict[str, Any])

    async def wait_for(self, route: str, condition: Callable[[dict[str, Any]], bool]) -> None:
        """Read a route until its body meets ``condition``."""
        while not condition(await self.read(route)):
            await self.clock.sleep(RETRY_SECONDS)

    async def _send_until_final(self, call: HttpCall) -> HttpReply:
        while True:
            reply = await self.endpoint.send(call)
            if reply and reply.status == HTTPStatus.TOO_MANY_REQUESTS:
                self._pacer.slow_down()
            elif reply and reply.status < HTTPStatus.INTERNAL_SERVER_ERROR:
                return reply
            await self.clock.sleep(RETRY_SECONDS)

    def _build_headers(self) -> dict[str, str]:
        if self._headers is CallerHeaders.NONE:
            return {}
        number = next(self._numbers)
        wall_time = HLC(self.clock.wall_us() // 1000 - self._behind_ms, 0)
        hlc = str(wall_time) if self._headers is CallerHeaders.WALL_TIME else f"{number}-0-caller"
        return {FIELD_HEADERS["idem_key"][0]: f"request-{number}", FIELD_HEADERS["hlc"][0]: hlc}
