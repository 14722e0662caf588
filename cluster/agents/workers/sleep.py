"""Notices that the machine has slept, or that this process was frozen."""

from typing import Self

from cluster.runtime.clock import Clock

SLEEP_DELAY_SECONDS_MIN = 2.0
"""A timer must fire at least this many seconds late before the machine is assumed to have slept.

A shorter delay may only mean that the machine is busy.
"""


class MachineSleepDetector:
    """Detects whether the machine has slept during the ``with`` block.

    It runs a repeating timer, and assumes that the machine has slept if the timer fires much too late.
    """

    def __init__(self, clock: Clock, interval: float) -> None:
        self._clock = clock
        self._interval = interval
        self._slept = False

    def __enter__(self) -> Self:
        self._start_timer()
        return self

    def __exit__(self, *_: object) -> None:
        self._timer.cancel()

    @property
    def has_slept(self) -> bool:
        """Return whether the machine has slept since the ``with`` block began.

        The answer is correct immediately after the machine wakes, even before the delayed timer has fired.
        """
        late = (self._clock.uptime_us() - self._set_us) / 1e6 - self._interval
        return self._slept or late > max(SLEEP_DELAY_SECONDS_MIN, self._interval / 2)

    def _start_timer(self) -> None:
        self._set_us = self._clock.uptime_us()
        self._timer = self._clock.call_later(self._interval, self._on_timer)

    def _on_timer(self) -> None:
        self._slept = self.has_slept
        self._start_timer()
