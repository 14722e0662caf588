"""Measures the resources that nodes use under a long load, and checks whether their use keeps growing.

A restarted node begins anew, so only samples of the same process are compared, taken after its buffers have filled. An
election moves work and connections between all nodes, so files and processor time are compared only between two
elections. tests/system/test_elections.py looks for what an election itself leaves behind.
"""

import asyncio
import time
from bisect import bisect
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from itertools import groupby, pairwise
from pathlib import Path
from statistics import fmean, mean, median

import msgspec

from chaos.live.host import Host
from chaos.live.sizes import resident_bytes, size_of
from cluster.chaos.live_cluster import LiveCluster

FILE = "usage.jsonl"
LOOK_SECONDS = 10.0
FULL_SECONDS = 600.0
"""After this time, a process's buffers are full."""
LONG_SECONDS = 1_800.0
"""A process must run this much longer before its growth can be judged."""
GROWTH_MAX = 0.1
"""The use of a resource may grow by this share from the first to the last third of such a time."""
FILLING_MIB = 96.0
"""Memory may also grow by this much, since RocksDB's caches of 32 MiB each fill over millions of transitions."""
MIB = 1 << 20


class UsageSample(msgspec.Struct, frozen=True):
    """Holds what one process uses at the monotonic time ``at``.

    ``disk_mib`` is the size of its node's home, and ``busy_s`` its processor time so far. ``tables`` counts the open
    table files of RocksDB, and ``files`` all other open files. ``speed`` is the host's speed since the previous sample,
    in any unit.
    """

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


async def record_usage(cluster: LiveCluster, directory: Path, host: Host) -> None:
    """Sample each process until cancelled, and write the samples to a file.

    The ``host`` must be measuring its speed.
    """
    with (directory / FILE).open("ab") as file:
        while True:
            window = host.window
            await asyncio.sleep(LOOK_SECONDS)
            for node in cluster.running:
                with suppress(OSError, KeyError):  # it has just ended
                    use = await asyncio.to_thread(
                        measure_usage, cluster.get_node_directory(node), node, cluster.pid(node)
                    )
                    file.write(
                        msgspec.json.encode(msgspec.structs.replace(use, speed=host.mean_speed_since(window))) + b"\n"
                    )
            file.flush()


def read_usage(directory: Path) -> list[UsageSample]:
    """Return the recorded samples. There are none if the run ended before the first."""
    file = directory / FILE
    return (
        [msgspec.json.decode(line, type=UsageSample) for line in file.read_bytes().splitlines()]
        if file.exists()
        else []
    )


def measure_usage(home: Path, node: str, pid: int) -> UsageSample:
    """Return what a node's process uses now, read from /proc and its ``home``.

    Raises:
        OSError: the process has ended.
    """
    opened = list(_list_open_files(pid))
    threads = len(list(Path(f"/proc/{pid}/task").iterdir()))
    tables = sum(path.suffix == ".sst" for path in opened)
    memory = resident_bytes(pid) / MIB
    disk = size_of(home) / MIB
    busy = time.clock_gettime(_clock_of(pid))
    return UsageSample(time.monotonic(), node, pid, memory, len(opened) - tables, threads, disk, busy, tables)


def _list_open_files(pid: int) -> Iterator[Path]:
    for link in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(FileNotFoundError):  # it was just closed
            yield link.readlink()


def _clock_of(pid: int) -> int:
    """Return the clock of a process's own processor time, as clock_getcpuclockid(3) does, which Python lacks."""
    return ~pid << 3 | 2


def group_by_process(uses: Sequence[UsageSample]) -> Iterator[list[UsageSample]]:
    """Yield the samples of each process, in order."""
    for _, seen in groupby(sorted(uses, key=lambda use: use.node), lambda use: (use.node, use.pid)):
        yield list(seen)


def step_ms(part: Sequence[UsageSample], steps: Sequence[float], speed: float) -> float:
    """Return a process's processor time for each step, as if the host had kept this ``speed``.

    ``steps`` are the times at which steps were accepted, in order.
    """
    count = bisect(steps, part[-1].at) - bisect(steps, part[0].at)
    busy = sum((use.busy_s - before.busy_s) * use.speed for before, use in pairwise(part)) / speed
    return busy / count * 1_000 if count else 0.0


def step_ms_over_time(uses: Sequence[UsageSample], steps: Sequence[float], seconds: float) -> Iterator[float]:
    """Yield a node's `step_ms` for each period of these seconds, as a time-weighted mean of all processes."""
    parts = defaultdict(list)
    for seen in group_by_process(uses):
        for number, part in groupby(seen, lambda use: (use.at - uses[0].at) // seconds):
            if len(looks := list(part)) > 1:
                parts[number].append(looks)
    speed = mean_speed(uses)
    for _, each in sorted(parts.items()):
        yield fmean([step_ms(looks, steps, speed) for looks in each], [len(looks) - 1 for looks in each])


def mean_speed(uses: Sequence[UsageSample]) -> float:
    """Return the host's mean speed over all these samples."""
    return mean([use.speed for use in uses] or [1.0])


def _find_comparable_periods(
    uses: Sequence[UsageSample], elections: Sequence[float] = ()
) -> Iterator[list[UsageSample]]:
    """Yield the long periods in which one process ran with full buffers, and none of these elections happened."""
    for seen in group_by_process(uses):
        full = [use for use in seen if use.at >= seen[0].at + FULL_SECONDS]
        for _, term in groupby(full, lambda use: bisect(elections, use.at)):
            looks = list(term)
            if looks[-1].at - looks[0].at >= LONG_SECONDS:
                yield looks


def explain_if_too_short(uses: Sequence[UsageSample], elections: Sequence[float]) -> Iterator[str]:
    """Explain why `find_growth` could not judge everything, if that is so."""
    if not any(_find_comparable_periods(uses, elections)):
        yield (
            f"growth cannot be judged: no process ran for {FULL_SECONDS / 60:g} minutes "
            f"and then {LONG_SECONDS / 60:g} more without an election; run it for longer, on an idle machine"
        )


def find_growth(
    uses: Sequence[UsageSample], steps: Sequence[float] = (), elections: Sequence[float] = ()
) -> Iterator[str]:
    """Describe each resource whose use grew for as long as a process ran.

    ``steps`` are as in `step_ms`; a load with a constant rate needs none. ``elections`` are monotonic times, in order.
    Disk and tables may grow: by design, the history stays permanently, and each of its tables stays open.
    """
    speed = mean_speed(uses)
    for seen in _find_comparable_periods(uses):
        yield from _describe_growth(
            seen, "memory_mib", lambda part: median(use.memory_mib for use in part), FILLING_MIB
        )
        yield from _describe_growth(seen, "threads", lambda part: median(use.threads for use in part))
    for seen in _find_comparable_periods(uses, elections):
        yield from _describe_growth(seen, "files", lambda part: median(use.files for use in part))
        if steps:
            yield from _describe_growth(
                seen, "processor time, µs a step,", lambda part: step_ms(part, steps, speed) * 1_000
            )
        else:
            yield from _describe_growth(seen, "processor time, ms a second,", _busy_ms)


def _describe_growth(
    seen: list[UsageSample], name: str, level: Callable[[list[UsageSample]], float], besides: float = 0.0
) -> Iterator[str]:
    third = len(seen) // 3
    hours = (seen[-1].at - seen[0].at) / 3600
    first = level(seen[:third])
    last = level(seen[-third:])
    if last > first * (1 + GROWTH_MAX) + besides:
        yield f"{name} of {seen[0].node} (process {seen[0].pid}) grew from {first:.0f} to {last:.0f} in {hours:.1f} h"


def format_table(uses: Sequence[UsageSample], rows: int) -> Iterator[str]:
    """Yield a table of a node's use in ``rows`` equal parts of the time.

    Each figure is the mean of the nodes' medians.
    """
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


def _busy_ms(part: Sequence[UsageSample]) -> float:
    return (part[-1].busy_s - part[0].busy_s) / (part[-1].at - part[0].at) * 1_000
