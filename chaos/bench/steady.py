"""``make bench-steady``: three nodes under a load that comes at its own pace, whether or not earlier answers are there.

First it finds the peak: the rate that the nodes hold for a minute, snapshots and their checks included. Then it sends
70 % of that, changes and reads, for ten minutes: are the answers quick, does nothing pause, what grows?
Then it finds the peak again, and sends five times that: does the rate hold? Times count from the moment at which a
request was due, so a pause delays all requests that fall into it.

While it alone has callers, the leader gets half of the cores for itself, and all programs share one session. That is as
near as one machine comes to a machine for each node: else the leader waits for the load and for others' compactions.

While the host is slower than for the first peak (live/host.py), the load shrinks with it. Else it would be above the
peak, and what piles up would spoil the figures of the calm times, too.
"""

from __future__ import annotations

import asyncio
import time
from collections import defaultdict
from collections.abc import AsyncIterator, Iterable, Sequence
from contextlib import asynccontextmanager, closing
from functools import partial
from itertools import chain, pairwise
from pathlib import Path

import msgspec

from chaos.bench.connection import connected
from chaos.bench.load import Figures, Request, Unavailable, measure, percentile
from chaos.bench.nodes import Nodes
from chaos.live import usage
from chaos.live.host import Host
from chaos.output import append

CALLERS, EXCESS_CALLERS = 512, 2_700
"""On the leader, and on all nodes. Each node takes at most 1,024 connections."""
PEAK_CALLERS, PEAK_SECONDS = 128, 60.0
READ_EACH = 5
ROWS = 6
SHARE, EXCESS, EXCESS_SECONDS = 0.7, 5.0, 15.0


class Seen(msgspec.Struct, frozen=True):
    """What callers saw of one load.

    Attributes:
        rate: completed requests per second.
        answers_ms, refusals_ms: percentiles 50, 99 and 99.9 of the time until an answer and until a 503.
        refused: requests that got a 503.
        pause_ms: the longest time in which no answer came.
        windows: for every few seconds, the speed of the host and the longest time until an answer.
        calm: the share of the answers to requests that were sent while the host was calm.
        calm_ms: as ``answers_ms``, for these.
    """

    rate: float
    answers_ms: tuple[float, ...]
    refusals_ms: tuple[float, ...]
    refused: int
    pause_ms: float
    windows: list[tuple[float, float]]
    calm: float
    calm_ms: tuple[float, ...]


async def conduct(seconds: float, directory: Path) -> None:
    """Measure and print."""
    host = Host()
    with closing(Nodes(directory / "swoosh", apart=False)) as nodes:
        async with _leader_alone(nodes, host) as (changes, reads):
            watching = asyncio.create_task(host.watch())
            first = await measure(changes[:PEAK_CALLERS], nodes.pids, PEAK_SECONDS)
            host.take_as_usual()
            print(f"peak: {_told_peak(first)}", flush=True)

            sampling = asyncio.create_task(nodes.sample(directory, host))
            mixed = [reads[n] if n % READ_EACH == 0 else change for n, change in enumerate(changes)]
            steady = await paced(mixed, SHARE * first.rate, seconds, host)
            sampling.cancel()
            uses = usage.read(directory)
            print(f"{SHARE:.0%} of it for {seconds / 60:g} min: {told(steady)}")
            print(*usage.table(uses, ROWS), *usage.growth(uses), sep="\n", flush=True)

            window = host.window
            last = await measure(changes[:PEAK_CALLERS], nodes.pids, PEAK_SECONDS)
            print(f"peak after that: {_told_peak(last)}; the host had {host.since(window):.0%} of its speed")

        async with _callers(nodes, nodes.addresses, EXCESS_CALLERS) as (changes, _):
            excess = await paced(changes, EXCESS * last.rate, EXCESS_SECONDS, host)
            print(f"{EXCESS:g} times that: {told(excess)}", flush=True)

        watching.cancel()
        append("steady", {"peaks": (first, last), "steady": steady, "uses": uses, "excess": excess})


@asynccontextmanager
async def _leader_alone(nodes: Nodes, host: Host) -> AsyncIterator[tuple[list[Request], ...]]:
    """Callers of the leader, which has cores of its own meanwhile."""
    address, pid = await nodes.leading()
    async with _callers(nodes, [address], CALLERS) as callers:
        with host.divided(pid, set(nodes.pids) - {pid}):
            yield callers


@asynccontextmanager
async def _callers(nodes: Nodes, addresses: Sequence[str], count: int) -> AsyncIterator[tuple[list[Request], ...]]:
    """So many callers with a project and a connection each: how they change and how they read it."""
    projects = await nodes.projects(count)
    async with connected(addresses, count) as connections:
        pairs = list(zip(connections, projects, strict=True))
        yield [partial(nodes.propose, *pair) for pair in pairs], [partial(nodes.read, *pair) for pair in pairs]


async def paced(requests: Sequence[Request], rate: float, seconds: float, host: Host) -> Seen:
    """Send so many requests a second, each by the next caller that is free."""
    free: asyncio.Queue[Request] = asyncio.Queue()
    for request in requests:
        free.put_nowait(request)
    answers: defaultdict[int, list[float]] = defaultdict(list)
    refusals: list[float] = []
    ended: list[float] = [time.perf_counter()]

    async def send(request: Request, due: float) -> None:
        times = answers[host.window]
        try:
            await request()
        except Unavailable:
            times = refusals
        ended.append(time.perf_counter())
        times.append((ended[-1] - due) * 1_000)
        free.put_nowait(request)

    start = due = time.perf_counter()
    first = host.window
    async with asyncio.TaskGroup() as sent:
        while (now := time.perf_counter()) < start + seconds:
            if due > now:
                await asyncio.sleep(due - now)
            sent.create_task(send(await free.get(), due))
            due += 1 / (rate * host.allowance())
    windows = range(first, host.window)
    count = sum(map(len, answers.values()))
    calm = [each for window in filter(host.was_calm, windows) for each in answers[window]]
    return Seen(
        rate=count / (ended[-1] - start),
        answers_ms=_percentiles(chain(*answers.values())),
        refusals_ms=_percentiles(refusals),
        refused=len(refusals),
        pause_ms=max(late - early for early, late in pairwise(ended)) * 1_000,
        windows=[(host.speeds[window], max(answers[window], default=0.0)) for window in windows],
        calm=len(calm) / max(1, count),
        calm_ms=_percentiles(calm),
    )


def told(seen: Seen) -> str:
    """What callers saw, and in a second line what the host had to do with it."""
    refused = f"{seen.refused} times 503 after {_joined(seen.refusals_ms)} ms" if seen.refused else "no 503"
    speeds = sorted(speed for speed, _ in seen.windows)
    return (
        f"{seen.rate:,.0f} answers per second after {_joined(seen.answers_ms)} ms (50, 99 and 99.9 %), {refused}, "
        f"longest pause {seen.pause_ms:.0f} ms\n"
        f"  the host had {percentile(speeds, 50):.0%} of its speed, and at worst {percentile(speeds, 0):.0%}; "
        f"it was calm for {seen.calm:.0%} of the answers, which came after {_joined(seen.calm_ms) or '-'} ms"
    )


def _told_peak(peak: Figures) -> str:
    return (
        f"{peak.rate:,.0f} changes per second, {peak.cpu_us:,.0f} µs of processor time each, "
        f"while other programs took {peak.others:.0%} of a core"
    )


def _joined(times: Sequence[float]) -> str:
    return "/".join(f"{each:.0f}" for each in times)


def _percentiles(times: Iterable[float]) -> tuple[float, ...]:
    ordered = sorted(times)
    return tuple(percentile(ordered, percent) for percent in (50, 99, 99.9)) if ordered else ()
