"""Measures what occupies a node's disk, and forecasts when the disk will be full.

The forecast follows the free space, so it includes what other programs write to the same file system. The free space
rises and falls with each compaction and snapshot, and its low points decide when the disk is full. So the observed
period is cut into thirds, and the disk counts as filling only if each third has a lower low point than the previous
third. The slower of the two declines is the fill rate, so that one large file or one compaction does not count as a
trend.

The observed period is the last day, which evens out busy and quiet hours. The last hour is used instead if the disk has
filled faster in that hour and has reached a new low, so that a flood of writes shows soon. Nothing is stored, so the
forecast begins anew when the node starts.
"""

import math
from array import array
from collections.abc import Awaitable, Callable, Sequence
from enum import StrEnum
from itertools import pairwise
from typing import Any

from cluster.runtime.clock import Clock
from cluster.storage.disk_usage import DiskUsage

MINUTE_SECONDS = 60
HOUR_MINUTES = 60
DAY_MINUTES = 1_440
FORECAST_MINUTES_MIN = 15
FREED_SPACE_FACTOR = 1.1
"""If the free space exceeds the last day's highest sample by this factor, somebody has freed space.

The earlier samples would then mislead the forecast, so they are dropped.
"""
MEASURE_INTERVAL_SECONDS = 15.0
MEASURING_TIME_SHARE_MAX = 0.01
"""At most this share of the node's time is spent on measuring its disk usage, however many files there are."""


class DiskTrend(StrEnum):
    """Says whether a disk is filling."""

    UNKNOWN = "unknown"
    NOT_GROWING = "not_growing"
    GROWING = "growing"


class DiskSpaceForecaster:
    """Holds the last measured usage of a node's disk, and forecasts when the disk will be full.

    Reading these values does not access the disk. The disk counts as full if fewer than ``min_free_bytes`` are free.
    """

    def __init__(self, clock: Clock, *, min_free_bytes: int) -> None:
        self._clock = clock
        self._min_free_bytes = min_free_bytes
        self._lows = array("q")
        """The least free space of each whole minute, oldest first."""
        self._low: int | None = None
        self._minute_ends = clock.monotonic() + MINUTE_SECONDS
        self.usage: DiskUsage | None = None
        """None until it has been measured."""
        self.trend = DiskTrend.UNKNOWN
        self.bytes_per_second = 0.0

    async def run(self, measure: Callable[[], Awaitable[DiskUsage]]) -> None:
        """Measure the disk usage regularly, until cancelled."""
        while True:
            began = self._clock.monotonic()
            self.usage = await measure()
            await self._clock.sleep(
                max(MEASURE_INTERVAL_SECONDS, (self._clock.monotonic() - began) / MEASURING_TIME_SHARE_MAX)
            )

    def record_free_space(self, free_bytes: int) -> None:
        """Add the current free space to the forecast. Call this several times a minute."""
        self._low = free_bytes if self._low is None else min(self._low, free_bytes)
        if (late := self._clock.monotonic() - self._minute_ends) < 0:
            return
        minutes = 1 + int(late // MINUTE_SECONDS)  # more than one if the process was frozen
        self._minute_ends += minutes * MINUTE_SECONDS
        if self._low > FREED_SPACE_FACTOR * max(self._lows, default=0):
            del self._lows[:]
        self._lows.extend([self._low] * min(minutes, DAY_MINUTES))
        del self._lows[:-DAY_MINUTES]
        self._low = None
        if len(self._lows) < FORECAST_MINUTES_MIN:
            self.trend = DiskTrend.UNKNOWN
            self.bytes_per_second = 0.0
        else:
            self.bytes_per_second = _estimate_fill_rate(self._lows)
            self.trend = DiskTrend.GROWING if self.bytes_per_second else DiskTrend.NOT_GROWING

    @property
    def seconds_left(self) -> float | None:
        """Return the estimated seconds until the disk is full.

        The result is infinite if the disk is not filling, and None if there are too few samples.
        """
        if self.trend is DiskTrend.GROWING:
            return max(0, min(self._lows[-HOUR_MINUTES:]) - self._min_free_bytes) / self.bytes_per_second
        return None if self.trend is DiskTrend.UNKNOWN else math.inf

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
    """Estimate how fast the free disk space shrinks, in bytes per second. Return 0 if it does not shrink.

    ``lows`` holds the lowest free space of each minute.
    """
    hour = lows[-HOUR_MINUTES:]
    before = lows[:-HOUR_MINUTES]
    is_new_low = min(hour) < min(before, default=0)
    return max(_compute_free_space_decline(lows), _compute_free_space_decline(hour) if is_new_low else 0.0)


def _compute_free_space_decline(lows: Sequence[int]) -> float:
    """Return how fast the free space has been falling, in bytes per second.

    Split the samples in ``lows``, one per minute, into thirds, and take the lowest sample of each third. Return the
    slower of the two declines between these three values. Return 0 unless each value is below the previous one.
    """
    borders = [len(lows) * third // 3 for third in range(4)]
    lowest = [lows.index(min(lows[start:end]), start) for start, end in pairwise(borders)]
    per_minute = min((lows[early] - lows[late]) / (late - early) for early, late in pairwise(lowest))
    return max(0.0, per_minute / MINUTE_SECONDS)
