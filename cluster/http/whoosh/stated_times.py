"""Reads the times that show a delay on the way to this node: a caller's `hlc`, and a proxy's `X-Request-Start`.

A slow clock looks like a delay. But a slow clock makes requests equally old however far apart they arrive, whereas the
requests that a partition has held up arrive together. So each time is compared with the same sender's earlier ones.
"""

import re
from collections import deque
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from itertools import pairwise
from typing import NamedTuple

from aiohttp import web

from cluster.http.rate import is_from_trusted_proxy
from cluster.http.request import REQUEST_START_KEY
from cluster.http.whoosh.arrival import STATED_TIME_KEY, estimate_arrival_ms, get_latest_arrival_us
from swoosh.errors import Malformed
from swoosh.hlc import HLC

SENDERS_MAX = 4_096
FRESH_REQUESTS_KEPT = 3
OLD_REQUESTS_KEPT = 8
OLD_MS = 1_000
"""A request seems old if it arrives more than this long after the time that it states."""
SAME_LAG_MS = 100
BURST_MS = 500
"""Requests that arrive within this time may have been held up together, and count as one."""
TRUST_MS = 60_000
"""A clock is believed for this long after a request has shown it to be right."""
WALL_TIME_MS_MIN = 10**12
"""This was in 2001. A lower number is a counter, or has another unit."""
_REQUEST_START_PATTERN = re.compile(r"(?:t=)?([0-9]{10}|[0-9]{13}|[0-9]{16})(?:\.([0-9]{1,9}))?")
_MILLISECOND_DIGITS = 13
_HLC_PATTERN = re.compile(
    r"(?P<time>[0-9-]{10}T[0-9:]{8}(?:\.(?P<fraction>[0-9]{1,9}))?(?:Z|[+-][0-9:]{5}))(?:#(?P<counter>.+))?"
)


class _OldRequest(NamedTuple):
    stated_ms: int
    arrived_ms: int

    @property
    def lag_ms(self) -> int:
        return self.arrived_ms - self.stated_ms


@dataclass(slots=True)
class _SenderClock:
    """Holds what one sender's requests have shown of its clock. ``old`` has only requests since the last fresh one.

    ``fresh_lags_ms`` are measured against this node's uptime, since its estimate of the log's time may change.
    """

    fresh_lags_ms: deque[int] = field(default_factory=lambda: deque(maxlen=FRESH_REQUESTS_KEPT))
    fresh_at_ms: int | None = None
    old: deque[_OldRequest] = field(default_factory=lambda: deque(maxlen=OLD_REQUESTS_KEPT))

    def note_request(self, stated_ms: int, arrived_ms: int, offset_ms: int) -> None:
        if arrived_ms - stated_ms <= OLD_MS:
            self.fresh_lags_ms.append(arrived_ms - offset_ms - stated_ms)
            self.fresh_at_ms = arrived_ms
            self.old.clear()
            return
        is_copy = any(each.stated_ms == stated_ms for each in self.old)
        is_in_burst = bool(self.old) and abs(arrived_ms - self.old[-1].arrived_ms) < BURST_MS
        if not is_copy and not is_in_burst:
            self.old.append(_OldRequest(stated_ms, arrived_ms))

    def was_right_recently(self, now_ms: int) -> bool:
        return self.fresh_at_ms is not None and abs(now_ms - self.fresh_at_ms) <= TRUST_MS

    def is_slow(self) -> bool:
        """Return whether the old requests are too many, or too much alike, to have been delayed."""
        lags = sorted(each.lag_ms for each in self.old)
        return len(lags) == OLD_REQUESTS_KEPT or any(later - lag <= SAME_LAG_MS for lag, later in pairwise(lags))


class SenderClocks:
    """Remembers the latest requests of each sender, to tell a delayed request from a slow clock."""

    def __init__(self) -> None:
        self._clocks: dict[str, _SenderClock] = {}

    def correct_stated_time(self, sender: str, stated_ms: int, arrived_ms: int, offset_ms: int = 0) -> int | None:
        """Return the log's time by which a request was sent, or None if its sender's clock says nothing about that.

        ``offset_ms`` is the difference between ``arrived_ms`` and this node's uptime at the arrival.
        """
        clock = self._clocks.pop(sender) if sender in self._clocks else _SenderClock()
        self._clocks[sender] = clock
        if len(self._clocks) > SENDERS_MAX:
            del self._clocks[next(iter(self._clocks))]
        clock.note_request(stated_ms, arrived_ms, offset_ms)
        if clock.was_right_recently(arrived_ms):
            return stated_ms + max(0, min(clock.fresh_lags_ms) + offset_ms)
        return None if clock.is_slow() else stated_ms


SENDER_CLOCKS = web.AppKey("sender_clocks", SenderClocks)


def record_stated_time(request: web.Request, caller: str, hlc: str) -> None:
    """Note on a request when its headers say that it was sent. ``hlc`` is empty if it lacks that header."""
    stated = {}
    if hlc and (hlc_ms := _parse_hlc_ms(hlc)):
        stated[f"caller {caller}"] = hlc_ms
    start = request.get(REQUEST_START_KEY) or request.headers.get("X-Request-Start")
    if start and (start_ms := parse_request_start_ms(start)) and is_from_trusted_proxy(request):
        stated[f"proxy {request.remote}"] = start_ms
    if not stated:
        return
    arrived_ms = estimate_arrival_ms(request)
    offset_ms = arrived_ms - get_latest_arrival_us(request) // 1000
    clocks = request.app[SENDER_CLOCKS]
    corrected = [clocks.correct_stated_time(sender, ms, arrived_ms, offset_ms) for sender, ms in stated.items()]
    if believed := [each for each in corrected if each is not None]:
        request[STATED_TIME_KEY] = min(believed)


def parse_hlc_header(text: str) -> HLC:
    """Parse a caller's `hlc`, whose time may have any form of RFC 3339, and needs no counter.

    No signature covers this header, so unlike the `hlc` of a proposal it needs no canonical form.

    Raises:
        Malformed: it is invalid.
    """
    if found := _HLC_PATTERN.fullmatch(text):
        with suppress(ValueError, OverflowError):  # the strict parser says what it expects
            moment = datetime.fromisoformat(found["time"]).astimezone(UTC)
            text = f"{moment.isoformat(timespec='milliseconds')}#{found['counter'] or 0}"
    return HLC.parse(text)


def _parse_hlc_ms(text: str) -> int | None:
    """Return the last millisecond that a caller's `hlc` can mean, or None if it has no wall time."""
    try:
        ms = parse_hlc_header(text).ms
    except Malformed:
        return None
    if found := _HLC_PATTERN.fullmatch(text):
        missing_digits = max(0, 3 - len(found["fraction"] or ""))
        ms += 10**missing_digits - 1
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
