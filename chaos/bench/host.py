"""When the host of a virtual machine takes its processors away. Answers are slow then, whatever the nodes do."""

from __future__ import annotations

import time
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

WINDOW_SECONDS = 3.0
STOLEN_MAX = 0.1
"""A window is calm if the host took at most this share of the processors' time."""
STAT = Path("/proc/stat")


class Ticks(NamedTuple):
    """Clock ticks (`SC_CLK_TCK` a second) of all processors since the boot. ``busy`` leaves out idling and waiting for
    a disk."""

    stolen: int
    busy: int
    total: int


def ticks() -> Ticks:
    """As /proc/stat has them now."""
    user, nice, system, idle, disk, hard, soft, stolen = map(int, STAT.read_text().split()[1:9])
    busy = user + nice + system + hard + soft + stolen
    return Ticks(stolen, busy, busy + idle + disk)


class Windows:
    """Divides the time from now on into windows, and notes what the host took of each."""

    def __init__(self) -> None:
        self._ticks, self._began = [ticks()], time.perf_counter()

    def now(self) -> int:
        """The number of the present window, from 0. Only this call begins a new one."""
        if time.perf_counter() - self._began >= WINDOW_SECONDS:
            self._ticks.append(ticks())
            self._began = time.perf_counter()
        return len(self._ticks) - 1

    def stolen(self) -> list[float]:
        """For each window so far, the share of the processors' time that the host took."""
        return [
            (end.stolen - start.stolen) / max(1, end.total - start.total)
            for start, end in pairwise([*self._ticks, ticks()])
        ]
