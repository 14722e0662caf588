"""Measures the current speed of the machine that nodes and load share, and divides its cores between them.

The host of a virtual machine takes its processors away at times, or lets other machines share their cores and caches.
Responses are slow then, whatever the nodes do. /proc/stat shows only the first, so a fixed piece of work is timed too.
"""

import asyncio
import json
import os
import time
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from statistics import mean
from typing import NamedTuple

LOOK_SECONDS, LOOKS = 0.1, 20
"""A window consists of LOOKS measurements, one every LOOK_SECONDS."""
CALM = 0.9
"""The host counts as undisturbed if it has at least this share of its usual speed."""
STAT = Path("/proc/stat")
_WORK = {f"key-{number}": [number, str(number), {"of": number}] for number in range(100)}


class Ticks(NamedTuple):
    """Counts clock ticks (`SC_CLK_TCK` a second) of all processors since the boot. ``busy`` leaves out waiting."""

    stolen: int
    busy: int
    total: int


def read_ticks() -> Ticks:
    """Return the ticks that /proc/stat shows now."""
    user, nice, system, idle, disk, hard, soft, stolen = map(int, STAT.read_text().split()[1:9])
    busy = user + nice + system + hard + soft + stolen
    return Ticks(stolen, busy, busy + idle + disk)


class Host:
    """Measures the machine. ``speeds`` has the speed of the slower of two cores in each past window; 1 is usual."""

    def __init__(self) -> None:
        self.speeds = [1.0]
        self.is_measured = asyncio.Event()
        self._usual = 1.0
        self._cores = sorted(os.sched_getaffinity(0))

    @contextmanager
    def divide_cores(self, one: int, others: Collection[int]) -> Iterator[None]:
        """Give one process half of the cores, and the rest to the others and to this one."""
        half = len(self._cores) // 2
        others = [*others, os.getpid()]
        _pin_to_cores([one], self._cores[: half or 1])
        _pin_to_cores(others, self._cores[half:])
        try:
            yield
        finally:
            _pin_to_cores([one, *others], self._cores)

    async def measure_speed(self) -> None:
        """Measure until cancelled."""
        while True:
            start = read_ticks()
            rates: dict[int, list[float]] = {self._cores[0]: [], self._cores[-1]: []}
            for _ in range(LOOKS):
                await asyncio.sleep(LOOK_SECONDS)
                for core, seen in rates.items():
                    seen.append(1 / await asyncio.to_thread(_work_seconds, core))
            end = read_ticks()
            stolen = (end.stolen - start.stolen) / max(1, end.total - start.total)
            self.speeds.append((1 - stolen) * min(map(mean, rates.values())) / self._usual)
            self.is_measured.set()

    def take_as_usual(self) -> None:
        """Compare from now on with the speed until now. Call it once, after ``is_measured`` is set."""
        self._usual = mean(self.speeds[1:])
        self.speeds = [1.0]

    @property
    def window(self) -> int:
        """Return the number of the current window."""
        return len(self.speeds)

    def mean_speed_since(self, window: int) -> float:
        """Return the mean speed from this window on."""
        return mean(self.speeds[window:] or self.speeds[-1:])

    def allowance(self) -> float:
        """Return the share of a load that fits the last window. That is all of it, unless the host was disturbed."""
        return 1.0 if self.speeds[-1] >= CALM else self.speeds[-1]

    def was_calm(self, window: int) -> bool:
        """Return whether the host was calm in this window and the previous one, whose requests may still wait."""
        return min(self.speeds[window - 1 : window + 1]) >= CALM


def _pin_to_cores(processes: Collection[int], cores: Collection[int]) -> None:
    for process in processes:
        for thread in Path(f"/proc/{process}/task").glob("*"):
            with suppress(ProcessLookupError):
                os.sched_setaffinity(int(thread.name), cores)


def _work_seconds(core: int) -> float:
    """Time a fixed piece of work in this thread's processor time, without waits. The first round fills the caches."""
    cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, [core])
    json.loads(json.dumps(_WORK))
    start = time.thread_time()
    json.loads(json.dumps(_WORK))
    took = time.thread_time() - start
    os.sched_setaffinity(0, cores)
    return took or _work_seconds(core)  # on a virtual machine, this clock sometimes stands still
