"""What the nodes use under a long load, and whether it grows for ever.

A node that is started again begins anew, so only times are compared in which the same process ran, each after its
buffers have filled.
"""

from __future__ import annotations

import asyncio
import time
from bisect import bisect
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import groupby, pairwise
from pathlib import Path
from statistics import mean, median

import msgspec

from chaos.live.cluster import LiveCluster, resident_bytes, size_of
from chaos.live.host import Host

FILE = "usage.jsonl"
LOOK_SECONDS = 10.0
FULL_SECONDS = 600.0
"""After so long, buffers are full."""
LONG_SECONDS = 1_800.0
"""A process that ran for less after that says nothing about growth."""
GROWTH_MAX = 0.1
"""By how much a use may grow from the first to the last third of such a time."""
FILLING = {"memory_mib": 96.0}
"""What a use may grow by besides: RocksDB's caches, of 32 MiB each, fill over millions of transitions."""
MIB = 1 << 20


class Use(msgspec.Struct, frozen=True):
    """What one process uses. ``at`` is monotonic seconds, ``disk_mib`` its node's home, ``busy_s`` processor time so
    far. ``tables`` are the open table files of RocksDB, ``files`` all other open files. ``speed`` is the host's since
    the look before, in any unit."""

    at: float
    node: str
    pid: int
    memory_mib: float
    files: int
    threads: int
    disk_mib: float
    busy_s: float = 0.0
    tables: int = 0
    speed: float = 1.0


GROWING = ("memory_mib", "files", "threads")
"""What may not grow with time. History stays on disk for good, by design, and each of its tables stays open."""


async def sample(cluster: LiveCluster, directory: Path, host: Host) -> None:
    """Look at each process until cancelled, and write down what was seen. Somebody has to watch the ``host``."""
    with (directory / FILE).open("ab") as file:
        while True:
            window = host.window
            await asyncio.sleep(LOOK_SECONDS)
            for node in cluster.running:
                with suppress(OSError, KeyError):  # it has just ended
                    use = await asyncio.to_thread(_look, cluster.home(node), node, cluster.pid(node))
                    file.write(msgspec.json.encode(msgspec.structs.replace(use, speed=host.since(window))) + b"\n")
            file.flush()


def read(directory: Path) -> list[Use]:
    """What was seen; nothing if the run ended before."""
    file = directory / FILE
    return [msgspec.json.decode(line, type=Use) for line in file.read_bytes().splitlines()] if file.exists() else []


def _look(home: Path, node: str, pid: int) -> Use:
    opened, threads = list(_opened(pid)), len(list(Path(f"/proc/{pid}/task").iterdir()))
    tables = sum(path.suffix == ".sst" for path in opened)
    memory, disk = resident_bytes(pid) / MIB, size_of(home) / MIB
    busy = time.clock_gettime(_clock_of(pid))
    return Use(time.monotonic(), node, pid, memory, len(opened) - tables, threads, disk, busy, tables)


def _opened(pid: int) -> Iterator[Path]:
    for link in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(FileNotFoundError):  # it was just closed
            yield link.readlink()


def _clock_of(pid: int) -> int:
    """The clock of a process's own time: clock_getcpuclockid(3), which Python has not."""
    return ~pid << 3 | 2


def processes(uses: Sequence[Use]) -> Iterator[list[Use]]:
    """What was seen of each process, in order."""
    for _, seen in groupby(sorted(uses, key=lambda use: use.node), lambda use: (use.node, use.pid)):
        yield list(seen)


def step_ms(part: Sequence[Use], steps: Sequence[float], speed: float) -> float:
    """Processor time of a process for each step, as if the host had kept this ``speed``. ``steps`` are the moments at
    which steps were accepted, in order."""
    count = bisect(steps, part[-1].at) - bisect(steps, part[0].at)
    busy = sum((use.busy_s - before.busy_s) * use.speed for before, use in pairwise(part)) / speed
    return busy / count * 1_000 if count else 0.0


def growth(uses: Sequence[Use], steps: Sequence[float] = ()) -> Iterator[str]:
    """What grew for as long as a process ran. ``steps`` as in `step_ms`; a load that keeps its pace needs none."""
    for seen in processes(uses):
        node, pid, speed = seen[0].node, seen[0].pid, mean(use.speed for use in seen)
        full = [use for use in seen if use.at >= seen[0].at + FULL_SECONDS]
        if not full or full[-1].at - full[0].at < LONG_SECONDS:
            continue
        parts = full[: len(full) // 3], full[-(len(full) // 3) :]
        grown = {name: [median(getattr(use, name) for use in part) for part in parts] for name in GROWING}
        if steps:
            grown["processor time, µs a step,"] = [step_ms(part, steps, speed) * 1_000 for part in parts]
        else:
            grown["processor time, ms a second,"] = [_busy_ms(part) for part in parts]
        for name, (first, last) in grown.items():
            if last > first * (1 + GROWTH_MAX) + FILLING.get(name, 0):
                hours = (full[-1].at - full[0].at) / 3600
                yield f"{name} of {node} (process {pid}) grew from {first:.0f} to {last:.0f} in {hours:.1f} h"


def table(uses: Sequence[Use], rows: int) -> Iterator[str]:
    """What a node used in each of so many equal parts of the time: the mean of the nodes, of each the median."""
    nodes = [[use for use in uses if use.node == node] for node in {use.node for use in uses}]
    looks = min(map(len, nodes), default=0) // rows
    if looks < 2:
        return
    yield "| until minute | memory, MiB | open tables | other files | threads | disk, MiB | processor, ms a second |"
    for row in range(rows):
        parts = [seen[row * looks : (row + 1) * looks] for seen in nodes]
        levels = [
            mean(median(getattr(use, name) for use in part) for part in parts)
            for name in ("memory_mib", "tables", "files", "threads", "disk_mib")
        ]
        figures = ((parts[0][-1].at - uses[0].at) / 60, *levels, mean(map(_busy_ms, parts)))
        yield f"| {' | '.join(f'{figure:,.0f}' for figure in figures)} |"


def _busy_ms(part: Sequence[Use]) -> float:
    return (part[-1].busy_s - part[0].busy_s) / (part[-1].at - part[0].at) * 1_000
