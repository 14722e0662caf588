"""Measures what occupies a node's disk, and forecasts when the disk will be full.

The forecast follows the free space, so it includes what other programs write to the same file system. That space rises
and falls with each compaction and snapshot, and it is the low points that fill a disk. So a period is cut into thirds,
and the disk counts as filling only if each third has a lower low point than the one before. The slower of the two
declines is the rate: one large file, or one compaction, is no trend.

The period is the last day, which evens out busy and quiet hours. The last hour counts instead if it is faster and has
reached a new low, so that a flood shows soon. Nothing is stored: after a start, the forecast begins anew.
"""

from __future__ import annotations

import math
from array import array
from collections.abc import Awaitable, Callable, Sequence
from enum import StrEnum
from itertools import pairwise
from typing import Any

from cluster.runtime.clock import Clock
from cluster.storage.disk_usage import DiskUsage

MINUTE_SECONDS = 60
HOUR_MINUTES, DAY_MINUTES = 60, 1_440
KNOWN_AFTER_MINUTES = 15
FREED_FACTOR = 1.1
"""With this much more free space than at any time of the last day, somebody has made room. The past then misleads."""
MEASURE_SECONDS = 15.0
MEASURING_SHARE = 0.01
"""At most this share of the time goes into measuring, however many files there are."""


class Trend(StrEnum):
    """Whether a disk is filling."""

    UNKNOWN = "unknown"
    NOT_GROWING = "not_growing"
    GROWING = "growing"


class DiskSpace:
    """Holds the last measured usage of a node's disk, and the forecast for it. Reading them costs nothing.

    Args:
        min_free_bytes: the disk counts as full below this many free bytes.
    """

    def __init__(self, clock: Clock, *, min_free_bytes: int) -> None:
        self._clock, self._min_free_bytes = clock, min_free_bytes
        self._lows = array("q")
        """The least free space of each whole minute, oldest first."""
        self._low: int | None = None
        self._minute_ends = clock.monotonic() + MINUTE_SECONDS
        self.usage: DiskUsage | None = None
        """None until it has been measured."""
        self.trend = Trend.UNKNOWN
        self.bytes_per_second = 0.0

    async def run(self, measure: Callable[[], Awaitable[DiskUsage]]) -> None:
        """Measure the disk usage regularly, until cancelled."""
        while True:
            began = self._clock.monotonic()
            self.usage = await measure()
            await self._clock.sleep(max(MEASURE_SECONDS, (self._clock.monotonic() - began) / MEASURING_SHARE))

    def add_sample(self, free_bytes: int) -> None:
        """Add the current free space to the forecast. Call this several times a minute."""
        self._low = free_bytes if self._low is None else min(self._low, free_bytes)
        if (late := self._clock.monotonic() - self._minute_ends) < 0:
            return
        minutes = 1 + int(late // MINUTE_SECONDS)  # more than one if the process was frozen
        self._minute_ends += minutes * MINUTE_SECONDS
        if self._low > FREED_FACTOR * max(self._lows, default=0):
            del self._lows[:]
        self._lows.extend([self._low] * min(minutes, DAY_MINUTES))
        del self._lows[:-DAY_MINUTES]
        self._low = None
        if len(self._lows) < KNOWN_AFTER_MINUTES:
            self.trend, self.bytes_per_second = Trend.UNKNOWN, 0.0
        else:
            self.bytes_per_second = _estimate_fill_rate(self._lows)
            self.trend = Trend.GROWING if self.bytes_per_second else Trend.NOT_GROWING

    @property
    def seconds_left(self) -> float | None:
        """The time until the disk is full: infinite if it is not filling, None if that is not known yet."""
        if self.trend is Trend.GROWING:
            return max(0, min(self._lows[-HOUR_MINUTES:]) - self._min_free_bytes) / self.bytes_per_second
        return None if self.trend is Trend.UNKNOWN else math.inf

    def build_status(self) -> dict[str, Any]:
        """Build the fields about disk usage and its forecast for `GET /health`."""
        left = self.seconds_left
        return {
            "used_bytes": None if self.usage is None else self.usage.parts,
            "live_bytes": None if self.usage is None else self.usage.live_bytes,
            "trend": self.trend,
            "bytes_per_day": None if left is None else round(self.bytes_per_second * DAY_MINUTES * MINUTE_SECONDS),
            "full_in_s": None if left is None or math.isinf(left) else round(left),
        }


def _estimate_fill_rate(lows: Sequence[int]) -> float:
    """Estimate the bytes per second by which the free space shrinks. Return 0 if it does not shrink."""
    hour, before = lows[-HOUR_MINUTES:], lows[:-HOUR_MINUTES]
    is_new_low = min(hour) < min(before, default=0)
    return max(_measure_decline(lows), _measure_decline(hour) if is_new_low else 0.0)


def _measure_decline(lows: Sequence[int]) -> float:
    """Split the samples into thirds, and return the slower of the two declines between their low points.

    The result is in bytes per second, and is 0 unless both steps are declines.
    """
    borders = [len(lows) * third // 3 for third in range(4)]
    lowest = [lows.index(min(lows[start:end]), start) for start, end in pairwise(borders)]
    per_minute = min((lows[early] - lows[late]) / (late - early) for early, late in pairwise(lowest))
    return max(0.0, per_minute / MINUTE_SECONDS)
