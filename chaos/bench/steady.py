"""``make bench-steady``: three nodes under a load that comes at its own pace, whether or not earlier answers are there.

First it finds the peak: the rate that the nodes hold for a minute, snapshots and their checks included. Then it sends
70 % of that, changes and reads, for ten minutes: are the answers quick, does nothing pause, what grows?
Then it sends five times the peak: does the rate hold? Times count from the moment at which a request was due, so a
pause delays all requests that fall into it.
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

from chaos.bench import host
from chaos.bench.connection import connected
from chaos.bench.load import Request, Unavailable, measure, percentile
from chaos.bench.nodes import Nodes
from chaos.live import usage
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
        windows: for every few seconds, the share of the processors that the host of this machine took, and the longest
            time until an answer.
        calm_ms: as ``answers_ms``, for the requests that were sent while the host took little.
    """

    rate: float
    answers_ms: tuple[float, ...]
    refusals_ms: tuple[float, ...]
    refused: int
    pause_ms: float
    windows: list[tuple[float, float]]
    calm_ms: tuple[float, ...]


async def conduct(seconds: float, directory: Path) -> None:
    """Measure and print."""
    with closing(Nodes(directory / "swoosh")) as nodes:
        async with _callers(nodes, [await nodes.leader()], CALLERS) as (changes, reads):
            peak = (await measure(changes[:PEAK_CALLERS], nodes.pids, PEAK_SECONDS)).rate
            print(f"peak: {peak:,.0f} changes per second", flush=True)

            sampling = asyncio.create_task(nodes.sample(directory / "usage.jsonl"))
            mixed = [reads[n] if n % READ_EACH == 0 else change for n, change in enumerate(changes)]
            steady = await paced(mixed, SHARE * peak, seconds)
            sampling.cancel()
            uses = usage.read(directory / "usage.jsonl")
            print(f"{SHARE:.0%} of it for {seconds / 60:g} min: {told(steady)}")
            print(*usage.table(uses, ROWS), *usage.growth(uses), sep="\n", flush=True)

        async with _callers(nodes, nodes.addresses, EXCESS_CALLERS) as (changes, _):
            excess = await paced(changes, EXCESS * peak, EXCESS_SECONDS)
            print(f"{EXCESS:g} times the peak: {told(excess)}", flush=True)

        append("steady", {"peak": peak, "steady": steady, "uses": uses, "excess": excess})


@asynccontextmanager
async def _callers(nodes: Nodes, addresses: Sequence[str], count: int) -> AsyncIterator[tuple[list[Request], ...]]:
    """So many callers with a project and a connection each: how they change and how they read it."""
    projects = await nodes.projects(count)
    async with connected(addresses, count) as connections:
        pairs = list(zip(connections, projects, strict=True))
        yield [partial(nodes.propose, *pair) for pair in pairs], [partial(nodes.read, *pair) for pair in pairs]


async def paced(requests: Sequence[Request], rate: float, seconds: float) -> Seen:
    """Send so many requests a second, each by the next caller that is free."""
    free: asyncio.Queue[Request] = asyncio.Queue()
    for request in requests:
        free.put_nowait(request)
    windows = host.Windows()
    answers: defaultdict[int, list[float]] = defaultdict(list)
    refusals: list[float] = []
    ended: list[float] = [time.perf_counter()]

    async def send(request: Request, due: float) -> None:
        times = answers[windows.now()]
        try:
            await request()
        except Unavailable:
            times = refusals
        ended.append(time.perf_counter())
        times.append((ended[-1] - due) * 1_000)
        free.put_nowait(request)

    start = time.perf_counter()
    async with asyncio.TaskGroup() as sent:
        for number in range(int(rate * seconds)):
            due = start + number / rate
            if due > time.perf_counter():
                await asyncio.sleep(due - time.perf_counter())
            if time.perf_counter() - start > seconds:
                break
            sent.create_task(send(await free.get(), due))
    took, stolen = ended[-1] - start, windows.stolen()
    pause = max(late - early for early, late in pairwise(ended))
    return Seen(
        rate=sum(map(len, answers.values())) / took,
        answers_ms=_percentiles(chain(*answers.values())),
        refusals_ms=_percentiles(refusals),
        refused=len(refusals),
        pause_ms=pause * 1_000,
        windows=[(share, max(answers[window], default=0.0)) for window, share in enumerate(stolen)],
        calm_ms=_percentiles(chain(*(times for window, times in answers.items() if stolen[window] <= host.STOLEN_MAX))),
    )


def told(seen: Seen) -> str:
    """One line."""
    refused = f"{seen.refused} times 503 after {_joined(seen.refusals_ms)} ms" if seen.refused else "no 503"
    disturbed = sum(share > host.STOLEN_MAX for share, _ in seen.windows) / len(seen.windows)
    stolen = f"; the host took processors away in {disturbed:.0%} of the time, else {_joined(seen.calm_ms)} ms"
    return (
        f"{seen.rate:,.0f} answers per second after {_joined(seen.answers_ms)} ms (50, 99 and 99.9 %), {refused}, "
        f"longest pause {seen.pause_ms:.0f} ms{stolen if disturbed else ''}"
    )


def _joined(times: Sequence[float]) -> str:
    return "/".join(f"{each:.0f}" for each in times)


def _percentiles(times: Iterable[float]) -> tuple[float, ...]:
    ordered = sorted(times)
    return tuple(percentile(ordered, percent) for percent in (50, 99, 99.9)) if ordered else ()
