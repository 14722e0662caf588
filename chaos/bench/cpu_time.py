"""Measures the processor time for a step, beside the last release and etcd.

The systems take short turns on each workload, so that all meet the same speed of the machine. Each turn gives one
ratio, and the result is their median.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing
from pathlib import Path
from statistics import median
from typing import NamedTuple

from chaos.bench import etcd
from chaos.bench.load import Figures, measure_until_answered
from chaos.bench.nodes import Nodes
from chaos.bench.peer import Peer
from chaos.bench.ratios import compute_median_interval
from chaos.bench.systems import ETCD, SWOOSH, create_projects, medians
from chaos.bench.workloads import AGENTS, OWN_PROJECTS, WORKLOADS, Workload, callers
from chaos.live.tools import LAST_RELEASE, lacks, unpacked
from chaos.output import markdown_table

BALANCED_AGENTS = AGENTS._replace(title="20 agents through HAProxy")
SPREAD_AGENTS = AGENTS._replace(title="20 agents through HAProxy to any node")
RATIO_MAX = 1.1
"""Limits the processor time of each workload, as a share of the release's."""

Rounds = Mapping[str, Mapping[str, Sequence[Figures]]]
"""Holds the figures of each round, by workload and system."""


class CpuRatio(NamedTuple):
    """Holds SWOOSH's processor time divided by another system's: the median and its confidence interval."""

    median: float
    low: float
    high: float

    @classmethod
    def of(cls, systems: Mapping[str, Sequence[Figures]], other: str) -> CpuRatio | None:
        """Compute the ratio from the rounds in which both systems completed something. Return None if there is none."""
        pairs = zip(systems[SWOOSH], systems.get(other, ()), strict=False)
        ratios = sorted(ours.cpu_us / theirs.cpu_us for ours, theirs in pairs if ours.rate and theirs.cpu_us > 0)
        return cls(median(ratios), *compute_median_interval(ratios)) if ratios else None

    def __str__(self) -> str:
        return f"{self.median:.2f}" + (f" ({self.low:.2f} to {self.high:.2f})" if self.high < math.inf else "")


async def run(rounds: int, seconds: float, directory: Path) -> Rounds:
    """Measure all workloads at the leader, and then the agents through HAProxy, on clusters that trust it.

    The most important workloads get two turns in each round, which narrows their confidence intervals.
    """
    directory.mkdir()
    release = unpacked(LAST_RELEASE, directory / "release", "deploy/haproxy")
    for reason in filter(None, map(lacks, ("etcd", "haproxy"))):
        print(f"Some figures are not measured: {reason}", flush=True)
    found = await _measure_clusters([*WORKLOADS, OWN_PROJECTS, AGENTS], release, rounds, seconds, directory / "direct")
    if not lacks("haproxy"):
        balanced = [BALANCED_AGENTS, SPREAD_AGENTS, BALANCED_AGENTS]
        found |= await _measure_clusters(balanced, release, rounds, seconds, directory / "balanced")
    return found


async def _measure_clusters(
    workloads: Sequence[Workload], release: Path, rounds: int, seconds: float, directory: Path
) -> dict[str, dict[str, list[Figures]]]:
    directory.mkdir()
    is_balanced = BALANCED_AGENTS in workloads
    with ExitStack() as stack:
        ours = stack.enter_context(closing(Nodes(directory / SWOOSH, trusts_proxy=is_balanced)))
        earlier = stack.enter_context(
            closing(Nodes(directory / LAST_RELEASE, trusts_proxy=is_balanced, version=release))
        )
        peers: dict[str, Peer] = {SWOOSH: ours, LAST_RELEASE: earlier}
        if not lacks("etcd"):
            peers[ETCD] = stack.enter_context(closing(etcd.Etcd(directory / ETCD)))
        projects = {name: await create_projects(peer) for name, peer in peers.items()}
        balancers = {
            name: stack.enter_context(closing(peer.start_haproxy()))
            for name, peer in peers.items()
            if is_balanced and isinstance(peer, Nodes)
        }
        found: dict[str, dict[str, list[Figures]]] = {each.title: {name: [] for name in peers} for each in workloads}
        for number in range(rounds):
            print(f"round {number + 1} of {rounds}{' through HAProxy' * is_balanced}", flush=True)
            for workload in workloads:
                for name, peer in reversed(peers.items()) if number % 2 else peers.items():
                    if (balancer := balancers.get(name)) is None:
                        address = await peer.leader()
                    else:
                        address = balancer.any_node_address if workload is SPREAD_AGENTS else balancer.address
                    async with callers(peer, address, workload, projects[name]) as requests:
                        found[workload.title][name].append(await measure_until_answered(requests, peer.pids, seconds))
    return found


def format_table(rounds: Rounds) -> list[str]:
    """Format the median processor times, SWOOSH's ratios, and the requests that it refused."""
    rows = [
        [
            title,
            *(_format_medians(systems.get(name, ())) for name in (SWOOSH, LAST_RELEASE, ETCD)),
            *(str(CpuRatio.of(systems, name) or "-") for name in (LAST_RELEASE, ETCD)),
            " / ".join(f"{sum(each.retried for each in figures):,}" for figures in systems.values()),
        ]
        for title, systems in rounds.items()
    ]
    head = [
        "CPU µs for a step (busiest server)",
        SWOOSH,
        LAST_RELEASE,
        ETCD,
        f"÷ {LAST_RELEASE}",
        "÷ etcd over gRPC",
        "refusals retried",
    ]
    return markdown_table(head, "<>>>>>>", rows)


def _format_medians(rounds: Sequence[Figures]) -> str:
    if not (completed := [each for each in rounds if each.rate]):
        return "-"
    middle = medians(completed)
    return f"{middle.cpu_us:,.0f} ({middle.busiest_cpu_us:,.0f})"


def list_missed_limits(rounds: Rounds) -> Iterator[str]:
    """Describe the rows that have no ratio, or whose whole confidence interval is above their limit."""
    for title, systems in rounds.items():
        if (ratio := CpuRatio.of(systems, LAST_RELEASE)) is None:
            yield f"{title}: there is no round in which both versions completed a request"
        elif ratio.low > RATIO_MAX:
            yield f"{title}: {ratio.median:.2f} of the CPU time of {LAST_RELEASE}; the limit is {RATIO_MAX:g}"
