"""Throughput, latency, processor time and failover of three SWOOSH nodes, beside Restate and etcd.

The systems take turns on the same machine, with the same callers. Ratios can be compared between runs; the other
figures depend on the machine.
"""

import asyncio
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from statistics import median
from typing import NamedTuple

from chaos.bench import etcd, restate
from chaos.bench.load import Figures, Unavailable, measure
from chaos.bench.nodes import Nodes
from chaos.bench.peer import Peer, Project
from chaos.bench.warm_servers import System, start_warm_servers
from chaos.bench.workloads import ONE_CALLER, WORKLOADS

POLL_SECONDS = 0.02
ATTEMPT_SECONDS = 0.5
FAILOVER_PROJECTS = 16
SWOOSH = "SWOOSH"
RESTATE = "Restate"
ETCD = "etcd"


class Results(NamedTuple):
    """What a run measured of each system.

    Attributes:
        rounds: the figures of each round, by workload and system.
        failovers: seconds from the kill of a leader until every project has accepted a change.
    """

    rounds: Mapping[str, Mapping[str, Sequence[Figures]]]
    failovers: Mapping[str, float]

    def ratios(self, workload: str, system: str) -> list[float]:
        """SWOOSH's rate divided by this system's, for each round in which that completed something."""
        rounds = self.rounds[workload]
        pairs = zip(rounds[SWOOSH], rounds.get(system, ()), strict=False)
        return [ours.rate / theirs.rate for ours, theirs in pairs if theirs.rate]


def installed() -> dict[str, System]:
    """Return the systems that can run on this machine. Print what the others lack."""
    systems: dict[str, System] = {SWOOSH: Nodes}
    for name, reason, system in ((RESTATE, restate.missing(), restate.Restate), (ETCD, etcd.missing(), etcd.Etcd)):
        if reason:
            print(f"{name} is not measured: {reason}", flush=True)
        else:
            systems[name] = system
    return systems


async def run(systems: Mapping[str, System], rounds: int, seconds: float, directory: Path) -> Results:
    """Measure every workload in turns, and at the end each system's failover."""
    found: dict[str, dict[str, list[Figures]]] = {work.title: {name: [] for name in systems} for work in WORKLOADS}
    for workload in WORKLOADS:
        async with start_warm_servers(systems, workload, directory) as started:
            for _ in range(rounds):
                for name, servers in started.items():
                    async with servers.connect_callers() as requests:
                        figures = await measure(requests, servers.peer.pids, seconds)
                    print(f"{name}, {workload.title}: {figures.rate:,.0f} a second", flush=True)
                    found[workload.title][name].append(figures)
    async with start_warm_servers(systems, ONE_CALLER, directory) as started:
        failovers = {
            name: await _measure_failover(each.peer, each.projects[:FAILOVER_PROJECTS])
            for name, each in started.items()
        }
    return Results(found, failovers)


def medians(rounds: Sequence[Figures]) -> Figures:
    """The median of each figure. Refusals are added up instead, since a median would hide those of a single round."""
    middle = {name: median(getattr(each, name) for each in rounds) for name in Figures.__struct_fields__}
    return Figures(**middle | {"retried": sum(each.retried for each in rounds)})


async def _measure_failover(peer: Peer, projects: Sequence[Project]) -> float:
    """Seconds from the kill of a leader until another server has accepted a change of each project."""
    survivor = await peer.kill_leader()
    died = time.perf_counter()

    async def change(project: Project) -> None:
        while True:
            connection = await peer.connection_type.open(survivor)
            try:
                async with asyncio.timeout(ATTEMPT_SECONDS):  # any system may lose a request that comes just now
                    if await peer.propose(connection, project):
                        return
            except Unavailable, TimeoutError:
                await asyncio.sleep(POLL_SECONDS)
            finally:
                connection.close()

    await asyncio.gather(*map(change, projects))
    return time.perf_counter() - died
