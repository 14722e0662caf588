"""``make bench NAME=steady``: three nodes below their peak for a long time, and then far above it.

First it finds the peak: the rate that the nodes hold for a minute, snapshots and their checks included. Then it sends
70 % of that, changes and reads, for ten minutes: are the answers quick, does nothing pause, what grows?

Meanwhile all callers use the leader, which gets half of the cores for itself. This imitates a machine for each node:
otherwise the leader would wait for the load generator and for the followers' compactions.

Then it sends five times the peak: does the rate hold? That needs the connections of all nodes, and forwarding costs
time, so this peak is found through all nodes, too. Peak and overload take turns, since the host's speed changes.
"""

import asyncio
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager, closing
from functools import partial
from pathlib import Path
from statistics import median

import msgspec

from chaos.bench.connection import connected
from chaos.bench.load import Figures, Request, measure
from chaos.bench.nodes import Nodes
from chaos.bench.pace import PacedResult, describe, paced
from chaos.bench.peer import Project
from chaos.live import usage
from chaos.live.host import Host
from chaos.output import append
from cluster.chaos.result import RunVerdict

CALLERS, EXCESS_CALLERS = 512, 2_700
"""Each node takes at most 1,024 connections."""
PEAK_CALLERS = 128
PEAK_SECONDS = 60.0
READ_EACH = 5
ROWS = 6
SHARE = 0.7
EXCESS = 5.0
ROUNDS = 5
ROUND_SECONDS = 15.0
ANSWER_MS_MAX, PAUSE_MS_MAX, KEPT_MIN = 250.0, 500.0, 0.8
"""The aims: for 99.9 % of the answers, for the longest pause, and for the share of the peak under overload."""


class Round(msgspec.Struct, frozen=True):
    """The peak through all nodes, and the overload right after it."""

    peak: Figures
    excess: PacedResult

    @property
    def kept(self) -> float:
        """Return the rate under overload, as a share of the peak."""
        return self.excess.rate / self.peak.rate


async def run_benchmark(seconds: float, directory: Path) -> RunVerdict:
    """Measure, print and judge."""
    host = Host()
    with closing(Nodes(directory / "swoosh", apart=False)) as nodes:
        async with _leader_alone(nodes, host) as (changes, reads):
            watching = asyncio.create_task(host.measure_speed())
            first = await measure(changes[:PEAK_CALLERS], nodes.pids, PEAK_SECONDS)
            await host.is_measured.wait()
            host.take_as_usual()
            print(f"peak: {_describe_peak(first)}", flush=True)

            sampling = asyncio.create_task(nodes.sample(directory, host))
            mixed = [reads[n] if n % READ_EACH == 0 else change for n, change in enumerate(changes)]
            steady = await paced(mixed, SHARE * first.rate, seconds, host)
            sampling.cancel()
            uses = usage.read_usage(directory)
            print(f"{SHARE:.0%} of it for {seconds / 60:g} min: {describe(steady)}")
            print(*usage.format_table(uses, ROWS), sep="\n", flush=True)

            window = host.window
            last = await measure(changes[:PEAK_CALLERS], nodes.pids, PEAK_SECONDS)
            print(
                f"peak after that: {_describe_peak(last)}; "
                f"the host had {host.mean_speed_since(window):.0%} of its speed"
            )

        projects = await nodes.projects(EXCESS_CALLERS)
        rounds = [await _measure_overload(nodes, projects, host) for _ in range(ROUNDS)]
        watching.cancel()

    append("steady", {"peaks": (first, last), "steady": steady, "uses": uses, "rounds": rounds})
    kept = median(each.kept for each in rounds)
    print(f"under overload, the middle round kept {kept:.0%} of its peak")
    misses = [*list_missed_goals(steady, kept), *usage.find_growth(uses)]
    ending = RunVerdict.VIOLATED if misses else RunVerdict.HELD
    print(*misses, f"steady: {ending.name}", sep="\n")
    return ending


def list_missed_goals(steady: PacedResult, kept: float) -> Iterator[str]:
    """Describe each goal that was missed. All answers count, also those while the host was slow."""
    if steady.refused:
        yield f"{steady.refused} requests got a 503 below the peak; the aim is none"
    if steady.answers_ms and steady.answers_ms[-1] > ANSWER_MS_MAX:
        yield f"99.9 % of the answers took up to {steady.answers_ms[-1]:.1f} ms; the aim is {ANSWER_MS_MAX:g}"
    if steady.pause_ms > PAUSE_MS_MAX:
        yield f"no answer came for {steady.pause_ms:.1f} ms; the aim is at most {PAUSE_MS_MAX:g}"
    if kept < KEPT_MIN:
        yield f"overload left {kept:.1%} of the peak; the aim is {KEPT_MIN:.0%}"


async def _measure_overload(nodes: Nodes, projects: Sequence[Project], host: Host) -> Round:
    """Each load has new connections, because nodes close idle ones."""
    async with _open_callers(nodes, nodes.addresses, projects[:CALLERS]) as (changes, _):
        peak = await measure(changes, nodes.pids, ROUND_SECONDS)
    print(f"peak through all nodes: {_describe_peak(peak)}")
    async with _open_callers(nodes, nodes.addresses, projects) as (changes, _):
        found = Round(peak, await paced(changes, EXCESS * peak.rate, ROUND_SECONDS, host))
    print(f"{EXCESS:g} times that: {found.kept:.0%} of it, {describe(found.excess)}", flush=True)
    return found


@asynccontextmanager
async def _leader_alone(nodes: Nodes, host: Host) -> AsyncIterator[tuple[list[Request], ...]]:
    """Callers of the leader, which has cores of its own meanwhile."""
    address, pid = await nodes.leading()
    async with _open_callers(nodes, [address], await nodes.projects(CALLERS)) as callers:
        with host.divide_cores(pid, set(nodes.pids) - {pid}):
            yield callers


@asynccontextmanager
async def _open_callers(
    nodes: Nodes, addresses: Sequence[str], projects: Sequence[Project]
) -> AsyncIterator[tuple[list[Request], ...]]:
    """A caller with a connection for each project: how they change and how they read it."""
    async with connected(addresses, len(projects)) as connections:
        pairs = list(zip(connections, projects, strict=True))
        yield [partial(nodes.propose, *pair) for pair in pairs], [partial(nodes.read, *pair) for pair in pairs]


def _describe_peak(peak: Figures) -> str:
    return (
        f"{peak.rate:,.0f} changes per second, {peak.cpu_us:,.0f} µs of processor time each, "
        f"while other programs took {peak.others:.0%} of a core"
    )
