"""Notices that this process keeps freezing, as under a CPU quota with a long period, or on an overbooked host.

Short timers miss that: each begins right after a pause, and ends before the next one.
"""

from collections import deque
from collections.abc import Callable
from itertools import cycle
from typing import NamedTuple

from cluster.runtime.clock import Clock

IDLE_TIMER_SECONDS = (0.47, 0.91, 0.73, 1.13)
"""These differ in length, so that they do not keep step with the pauses."""
CLOSE_TIMER_SECONDS = 0.05
CLOSE_WATCH_SECONDS = 3.0
"""After a late timer, short timers follow each other for this long, so that each pause is measured."""
PAUSE_SECONDS_MIN = 0.15
WINDOW_SECONDS = 10.0
PAUSES_MIN = 4
FROZEN_SHARE_MIN = 0.2
"""A process keeps freezing if at least `PAUSES_MIN` typical pauses take this share of the window."""


class Pause(NamedTuple):
    began_at: float
    seconds: float


class PauseMeter:
    """Measures the periods in which this process neither works nor runs its timers."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._pauses: deque[Pause] = deque(maxlen=round(WINDOW_SECONDS / PAUSE_SECONDS_MIN))

    async def run(self, read_cpu_seconds: Callable[[], float]) -> None:
        """Measure until cancelled."""
        lengths = cycle(IDLE_TIMER_SECONDS)
        watch_until = float("-inf")
        while True:
            began = self._clock.monotonic()
            used = read_cpu_seconds()
            seconds = CLOSE_TIMER_SECONDS if began < watch_until else next(lengths)
            await self._clock.sleep(seconds)
            now = self._clock.monotonic()
            late = now - began - seconds
            if late >= PAUSE_SECONDS_MIN:
                watch_until = now + CLOSE_WATCH_SECONDS
                paused = late - (read_cpu_seconds() - used)
                if paused >= PAUSE_SECONDS_MIN:
                    self._pauses.append(Pause(now - late, paused))

    def find_repeated_pause(self) -> Pause | None:
        """If the process keeps freezing, return the beginning of its recent pauses, and their usual length."""
        oldest = self._clock.monotonic() - WINDOW_SECONDS
        recent = [each for each in self._pauses if each.began_at >= oldest]
        if len(recent) < PAUSES_MIN:
            return None
        usual = sorted(each.seconds for each in recent)[len(recent) // 2]
        return Pause(recent[0].began_at, usual) if usual * len(recent) >= FROZEN_SHARE_MIN * WINDOW_SECONDS else None
