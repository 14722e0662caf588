"""Measures the processor time for a step, and that of an idle cluster, beside a release and etcd.

The systems take short turns on each workload, so that all meet the same speed of the machine. Each turn gives one
ratio, and the result is their median.
"""

import asyncio
import math
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import NamedTuple

from chaos.bench import etcd
from chaos.bench.load import Figures, cpu, measure_until_answered
from chaos.bench.nodes import Nodes
from chaos.bench.ratios import compute_median_interval
from chaos.bench.systems import ETCD, SWOOSH, medians
from chaos.bench.warm_servers import System, start_warm_servers
from chaos.bench.workloads import BALANCED_AGENTS, SPREAD_AGENTS, WORKLOADS, Route, Workload
from chaos.live.tools import LAST_RELEASE, explain_missing_program, unpack_version
from chaos.output import markdown_table

RATIO_MAX = 1.1
"""Limits the processor time of each workload, as a share of the release's."""
IDLE_TITLE = "an idle cluster, for each second"
IDLE_TURN_FACTOR = 8
"""An idle turn is this many times as long as another, because the kernel counts processor time in steps of 10 ms."""
IDLE_PAUSE_TURNS = 3
"""New nodes first verify their stores and take a snapshot."""

Rounds = Mapping[str, Mapping[str, Sequence[Figures]]]
"""Holds the figures of each round, by workload and system."""


class CpuRatio(NamedTuple):
    """Holds SWOOSH's processor time divided by another system's: the median and its confidence interval."""

    median: float
    low: float
    high: float

    @classmethod
    def of(cls, systems: Mapping[str, Sequence[Figures]], other: str, own: str = SWOOSH) -> CpuRatio | None:
        """Compute the ratio from the rounds in which both systems completed something. Return None if there is none."""
        pairs = zip(systems[own], systems.get(other, ()), strict=False)
        ratios = sorted(ours.cpu_us / theirs.cpu_us for ours, theirs in pairs if ours.rate and theirs.cpu_us > 0)
        return cls(median(ratios), *compute_median_interval(ratios)) if ratios else None

    def __str__(self) -> str:
        return f"{self.median:.2f}" + (f" ({self.low:.2f} to {self.high:.2f})" if self.high < math.inf else "")


async def run(rounds: int, seconds: float, directory: Path, release: str = LAST_RELEASE) -> Rounds:
    """Measure all workloads at the leader, the agents through HAProxy on clusters that trust it, and idle servers."""
    directory.mkdir()
    released_code = unpack_version(release, directory / "release", "deploy/haproxy")
    for reason in filter(None, (etcd.missing(), explain_missing_program("haproxy"))):
        print(f"Some figures are not measured: {reason}", flush=True)

    def list_systems(route: Route) -> dict[str, System]:
        nodes = partial(Nodes, trusts_proxy=route is not Route.LEADER)
        systems: dict[str, System] = {SWOOSH: nodes, release: partial(nodes, version=released_code)}
        return systems if etcd.missing() else {**systems, ETCD: etcd.Etcd}

    found: dict[str, dict[str, list[Figures]]] = {}
    for workload in WORKLOADS if explain_missing_program("haproxy") else (*WORKLOADS, BALANCED_AGENTS, SPREAD_AGENTS):
        systems = list_systems(workload.route)
        found[workload.title] = await measure_in_turns(systems, workload, rounds, seconds, directory)
    found[IDLE_TITLE] = await measure_idle(list_systems(Route.LEADER), rounds, IDLE_TURN_FACTOR * seconds, directory)
    return found


async def measure_idle(
    systems: Mapping[str, System], rounds: int, seconds: float, directory: Path
) -> dict[str, list[Figures]]:
    """Measure new servers of all systems at the same time, after a pause. A second counts as one operation."""
    print(f"CPU time: {IDLE_TITLE}", flush=True)
    row: dict[str, list[Figures]] = {name: [] for name in systems}
    with ExitStack() as stack:
        folder = Path(stack.enter_context(TemporaryDirectory(dir=directory)))
        peers = {name: stack.enter_context(closing(start(folder / name))) for name, start in systems.items()}
        for peer in peers.values():
            await peer.leader()
        await asyncio.sleep(IDLE_PAUSE_TURNS * seconds)
        all_pids = [pid for peer in peers.values() for pid in peer.pids]
        for _ in range(rounds):
            began = time.perf_counter()
            before = {name: cpu(peer.pids) for name, peer in peers.items()}
            all_before = cpu(all_pids)
            await asyncio.sleep(seconds)
            used = {name: cpu(peer.pids).since(before[name]) for name, peer in peers.items()}
            others = cpu(all_pids).since(all_before).others
            elapsed = time.perf_counter() - began
            for name, each in used.items():
                figures = Figures(
                    rate=1,
                    p50_ms=0,
                    p99_ms=0,
                    cpu_us=each.servers / elapsed * 1_000_000,
                    background=each.background / each.servers if each.servers else 0.0,
                    others=max(0.0, others / elapsed),
                    busiest_cpu_us=max(each.each_server) / elapsed * 1_000_000,
                )
                row[name].append(figures)
    return row


async def measure_in_turns(
    systems: Mapping[str, System], workload: Workload, rounds: int, seconds: float, directory: Path
) -> dict[str, list[Figures]]:
    """Start new servers of each system, and return the figures of their turns on one workload."""
    print(f"CPU time: {workload.title}", flush=True)
    row: dict[str, list[Figures]] = {name: [] for name in systems}
    async with start_warm_servers(systems, workload, directory) as started:
        for number in range(rounds):
            for name, servers in reversed(started.items()) if number % 2 else started.items():
                async with servers.connect_callers() as requests:
                    row[name].append(await measure_until_answered(requests, servers.peer.pids, seconds))
    return row


def format_table(rounds: Rounds, release: str = LAST_RELEASE) -> list[str]:
    """Format the median processor times, SWOOSH's ratios, and the requests that it refused."""
    rows = [
        [
            title,
            *(format_medians(systems.get(name, ())) for name in (SWOOSH, release, ETCD)),
            *(str(CpuRatio.of(systems, name) or "-") for name in (release, ETCD)),
            " / ".join(f"{sum(each.retried for each in figures):,}" for figures in systems.values()),
        ]
        for title, systems in rounds.items()
    ]
    head = [
        "CPU µs for a step (busiest server)",
        SWOOSH,
        release,
        ETCD,
        f"÷ {release}",
        "÷ etcd over gRPC",
        "refusals retried",
    ]
    return markdown_table(head, "<>>>>>>", rows)


def format_medians(rounds: Sequence[Figures]) -> str:
    """Format the median processor time of all servers, and in brackets that of the busiest."""
    if not (completed := [each for each in rounds if each.rate]):
        return "-"
    middle = medians(completed)
    return f"{middle.cpu_us:,.0f} ({middle.busiest_cpu_us:,.0f})"


def list_missed_limits(rounds: Rounds, release: str = LAST_RELEASE) -> Iterator[str]:
    """Describe the rows that have no ratio, or whose whole confidence interval is above their limit."""
    for title, systems in rounds.items():
        if (ratio := CpuRatio.of(systems, release)) is None:
            yield f"{title}: there is no round in which both versions completed a request"
        elif ratio.low > RATIO_MAX:
            yield f"{title}: {ratio.median:.2f} of the CPU time of {release}; the limit is {RATIO_MAX:g}"
