"""A closed-loop load and what it cost: each caller waits for its answer before it sends the next request."""

import asyncio
import math
import os
import time
from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import msgspec

from chaos.live import host

WARM_UP_SECONDS = 0.5
ANSWER_SECONDS = 30.0
PAUSE_SECONDS = 0.1
_TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")

Request = Callable[[], Awaitable[int]]
"""Sends one request. The number of operations it completed; 0 where another caller was faster."""


class Unavailable(Exception):
    """The servers could not take a request now, as during an election."""


class Figures(msgspec.Struct, frozen=True):
    """What one measurement gave.

    Attributes:
        rate: operations per second.
        p50_ms, p99_ms: time until the answer, of requests that completed something.
        cpu_us: processor time of the servers per operation.
        background: the part of it that processes started by the servers took, from 0 to 1.
        others: processor cores that programs outside the measurement used meanwhile.
        retried: requests that were refused and sent again, because the servers were busy or another caller was faster.
        busiest_cpu_us: the part of ``cpu_us`` that the busiest server took, which for steps is the leader.
    """

    rate: float
    p50_ms: float
    p99_ms: float
    cpu_us: float
    background: float
    others: float
    retried: int = 0
    busiest_cpu_us: float = 0.0


class Answered(NamedTuple):
    """One request: when its answer came, how long that took, how many operations it completed."""

    at: float
    seconds: float
    operations: int


class Cpu(NamedTuple):
    """Seconds of processor time used since the machine started."""

    servers: float
    background: float
    others: float
    each_server: tuple[float, ...] = ()

    def since(self, before: Cpu) -> Cpu:
        """Return the processor time that was used after ``before``."""
        each = tuple(late - early for early, late in zip(before.each_server, self.each_server, strict=True))
        return Cpu(
            self.servers - before.servers, self.background - before.background, self.others - before.others, each
        )


async def attempt(request: Request) -> int:
    """Send a request once. Return the completed operations: 0 after any refusal, which the caller must count."""
    try:
        return await request()
    except Unavailable:
        await asyncio.sleep(PAUSE_SECONDS)
        return 0


async def measure(requests: Sequence[Request], servers: Collection[int], seconds: float) -> Figures:
    """Let one caller for each of ``requests`` repeat it, and measure for ``seconds`` after a warm-up.

    ``servers`` are the process ids to charge.

    Raises:
        ExceptionGroup: a request failed.
    """
    answered: list[Answered] = []
    start = time.perf_counter() + WARM_UP_SECONDS
    end = start + seconds

    async with asyncio.timeout(WARM_UP_SECONDS + seconds + ANSWER_SECONDS), asyncio.TaskGroup() as callers:
        for request in requests:
            callers.create_task(_repeat_until(request, end, answered))
        await asyncio.sleep(start - time.perf_counter())
        before = cpu(servers)
        await asyncio.sleep(end - time.perf_counter())
        used = cpu(servers).since(before)
    return figures([each for each in answered if start <= each.at < end], used, seconds)


async def measure_until_answered(requests: Sequence[Request], servers: Collection[int], seconds: float) -> Figures:
    """Send requests to idle servers for ``seconds``, and measure from the first request to the last answer.

    The processor time then belongs to exactly the counted operations, however many are in progress at once.
    """
    answered: list[Answered] = []
    before = cpu(servers)
    start = time.perf_counter()
    async with asyncio.timeout(seconds + ANSWER_SECONDS), asyncio.TaskGroup() as callers:
        for request in requests:
            callers.create_task(_repeat_until(request, start + seconds, answered))
    elapsed = time.perf_counter() - start
    await asyncio.sleep(PAUSE_SECONDS)  # followers apply the last entry after it was answered
    return figures(answered, cpu(servers).since(before), elapsed)


async def _repeat_until(request: Request, end: float, answered: list[Answered]) -> None:
    now = sent = time.perf_counter()
    while now < end:
        operations = await attempt(request)
        now = time.perf_counter()
        answered.append(Answered(now, now - sent, operations))
        if operations:  # so the latency of an operation includes its refused requests
            sent = now


def figures(answered: Sequence[Answered], used: Cpu, seconds: float) -> Figures:
    """Return the figures of the requests that were answered within ``seconds``; NaN if none completed anything."""
    operations = sum(each.operations for each in answered)
    latencies = sorted(each.seconds * 1_000 for each in answered if each.operations)
    return Figures(
        rate=operations / seconds,
        p50_ms=percentile(latencies, 50),
        p99_ms=percentile(latencies, 99),
        cpu_us=used.servers / operations * 1_000_000 if operations else math.nan,
        background=used.background / used.servers if used.servers else 0.0,
        others=max(0.0, used.others / seconds),
        retried=len(answered) - len(latencies),
        busiest_cpu_us=max(used.each_server, default=0.0) / operations * 1_000_000 if operations else math.nan,
    )


def percentile(ordered: Sequence[float], percent: float) -> float:
    """Return the value below which so many of the sorted values are; NaN if there is none."""
    return ordered[int(len(ordered) * percent // 100)] if ordered else math.nan


def cpu(servers: Collection[int]) -> Cpu:
    """Processor time of the servers, of the processes they started, and of all other programs except this one."""
    parents: dict[int, int] = {}
    own: dict[int, float] = {}
    ended: dict[int, float] = {}
    for path in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):  # it has just ended
            fields = path.read_text().rpartition(")")[2].split()
            process = int(path.parent.name)
            parents[process] = int(fields[1])
            own[process], ended[process] = _convert_to_seconds(fields[11:13]), _convert_to_seconds(fields[13:15])
    each = tuple(
        sum(own[process] + ended[process] for process in parents if _belongs_to_server(process, server, parents))
        for server in servers
    )
    total = sum(each)
    machine = host.read_ticks().busy / _TICKS_PER_SECOND
    return Cpu(total, total - sum(own[process] for process in servers), machine - total - time.process_time(), each)


def _belongs_to_server(process: int, server: int, parents: dict[int, int]) -> bool:
    while process in parents and process != server:
        process = parents[process]
    return process == server


def _convert_to_seconds(ticks: Sequence[str]) -> float:
    return sum(map(int, ticks)) / _TICKS_PER_SECOND
