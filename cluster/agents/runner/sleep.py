"""Notices that the machine has slept, or that this process was frozen."""

from __future__ import annotations

from typing import Self

from cluster.runtime.clock import Clock

SECONDS_MIN = 2.0
"""A shorter delay may only mean that the machine is busy."""


class SleepDetector:
    """Sets a timer again and again while the ``with`` block lasts. A timer that comes much too late means sleep."""

    def __init__(self, clock: Clock, interval: float) -> None:
        self._clock, self._interval, self._slept = clock, interval, False

    def __enter__(self) -> Self:
        self._set()
        return self

    def __exit__(self, *_: object) -> None:
        self._timer.cancel()

    @property
    def slept(self) -> bool:
        """Whether there was a sleep so far. That is known at once, also before the late timer has run."""
        late = (self._clock.uptime_us() - self._set_us) / 1e6 - self._interval
        return self._slept or late > max(SECONDS_MIN, self._interval / 2)

    def _set(self) -> None:
        self._set_us = self._clock.uptime_us()
        self._timer = self._clock.call_later(self._interval, self._ring)

    def _ring(self) -> None:
        self._slept = self.slept
        self._set()
