"""Reads the times that show a delay on the way to this node: a caller's `hlc`, and a proxy's `X-Request-Start`.

A slow clock looks like a delay. So each time is compared with the recent requests of the same sender.
"""

import re
from collections import deque
from collections.abc import Sequence
from typing import NamedTuple

from aiohttp import web

from cluster.http.rate import is_from_trusted_proxy
from cluster.http.request import REQUEST_START_KEY
from cluster.http.whoosh.arrival import STATED_TIME_KEY, estimate_arrival_ms
from swoosh.errors import Malformed
from swoosh.hlc import HLC

SENDERS_MAX = 4_096
RECENT_REQUESTS = 3
OLD_MS = 1_000
"""A request seems old if it arrives more than this long after the time that it states."""
SAME_LAG_MS = 100
WALL_TIME_MS_MIN = 10**12
"""This was in 2001. A lower number is a counter, or has another unit."""
_REQUEST_START_PATTERN = re.compile(r"(?:t=)?([0-9]{10}|[0-9]{13}|[0-9]{16})(?:\.([0-9]{1,9}))?")
_MILLISECOND_DIGITS = 13


class _Lag(NamedTuple):
    """Says how long after its stated time a request has arrived. Copies have the same ``key``, unless it is empty."""

    ms: int
    key: str


class SenderClocks:
    """Remembers the latest requests of each sender, to tell a delayed request from a slow clock."""

    def __init__(self) -> None:
        self._lags: dict[str, deque[_Lag]] = {}

    def correct_stated_time(self, sender: str, stated_ms: int, arrived_ms: int, key: str) -> int | None:
        """Return the log's time by which a request was sent, or None if its sender's clock says nothing about that."""
        recent = self._lags[sender] = self._lags.pop(sender, deque(maxlen=RECENT_REQUESTS))
        if len(self._lags) > SENDERS_MAX:
            del self._lags[next(iter(self._lags))]
        lag_ms = arrived_ms - stated_ms
        others = [each.ms for each in recent if not key or each.key != key]
        if len(others) == len(recent):
            recent.append(_Lag(lag_ms, key))
        least_ms = min([lag_ms, *others])
        if least_ms <= OLD_MS:
            return stated_ms + max(0, least_ms)
        return None if _is_clock_slow(lag_ms, others) else stated_ms


def _is_clock_slow(lag_ms: int, earlier: Sequence[int]) -> bool:
    """Return whether a sender's requests, which all seem old, are too many or too much alike to have been delayed."""
    return len(earlier) == RECENT_REQUESTS or any(abs(lag_ms - each) <= SAME_LAG_MS for each in earlier)


SENDER_CLOCKS = web.AppKey("sender_clocks", SenderClocks)


def record_stated_time(request: web.Request, caller: str, hlc: str, key: str) -> None:
    """Note on a request when its headers say that it was sent. ``hlc`` and ``key`` are empty if it lacks them."""
    stated = {}
    if hlc and (hlc_ms := _parse_hlc_ms(hlc)):
        stated[f"caller {caller}"] = hlc_ms
    start = request.get(REQUEST_START_KEY) or request.headers.get("X-Request-Start")
    if start and (start_ms := parse_request_start_ms(start)) and is_from_trusted_proxy(request):
        stated[f"proxy {request.remote}"] = start_ms
    if not stated:
        return
    arrived_ms = estimate_arrival_ms(request)
    clocks = request.app[SENDER_CLOCKS]
    corrected = [
        clocks.correct_stated_time(sender, ms, arrived_ms, key and f"{key} {ms}") for sender, ms in stated.items()
    ]
    if believed := [each for each in corrected if each is not None]:
        request[STATED_TIME_KEY] = min(believed)


def _parse_hlc_ms(text: str) -> int | None:
    try:
        ms = HLC.parse(text).ms
    except Malformed:
        return None
    return ms if ms >= WALL_TIME_MS_MIN else None


def parse_request_start_ms(text: str) -> int | None:
    """Return the last millisecond that a value of `X-Request-Start` can mean, or None if it is no time.

    Proxies count seconds, milliseconds or microseconds since 1970, and some add a fraction.
    """
    found = _REQUEST_START_PATTERN.fullmatch(text)
    if found is None:
        return None
    digits = found[1] + (found[2] or "")
    return int(digits.ljust(_MILLISECOND_DIGITS, "9")[:_MILLISECOND_DIGITS])
