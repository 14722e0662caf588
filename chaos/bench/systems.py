"""Throughput, latency, processor time and failover of three SWOOSH nodes, beside Restate and etcd.

The systems take turns on the same machine, with the same callers. Ratios can be compared between runs; the other
figures depend on the machine.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, closing
from pathlib import Path
from statistics import median
from typing import NamedTuple

from chaos.bench import etcd, restate
from chaos.bench.connection import connected
from chaos.bench.load import Figures, Unavailable, cpu, measure
from chaos.bench.nodes import Nodes
from chaos.bench.peer import Peer, Project
from chaos.bench.workloads import PROJECTS, WORKLOADS, callers
from chaos.live.tools import lacks

POLL_SECONDS = 0.02
ATTEMPT_SECONDS = 0.5
IDLE_SECONDS = 5.0
FAILOVER_PROJECTS = 16
SWOOSH, RESTATE, ETCD = "SWOOSH", "Restate", "etcd"

System = Callable[[Path], Peer]
"""Starts the servers, which keep their files in the given directory."""


class Results(NamedTuple):
    """What a run measured of each system.

    Attributes:
        rounds: the figures of each round, by workload and system.
        idle: milliseconds of processor time a second that its servers use without requests.
        failovers: seconds from the kill of a leader until every project has accepted a change.
    """

    rounds: Mapping[str, Mapping[str, Sequence[Figures]]]
    idle: Mapping[str, float]
    failovers: Mapping[str, float]

    def ratios(self, workload: str, system: str) -> list[float]:
        """SWOOSH's rate divided by this system's, for each round in which that completed something."""
        rounds = self.rounds[workload]
        pairs = zip(rounds[SWOOSH], rounds.get(system, ()), strict=False)
        return [ours.rate / theirs.rate for ours, theirs in pairs if theirs.rate]


def installed() -> dict[str, System]:
    """The systems that can run on this machine. Prints what the others lack."""
    systems: dict[str, System] = {SWOOSH: Nodes}
    for name, reason, system in ((RESTATE, restate.missing(), restate.Restate), (ETCD, lacks("etcd"), etcd.Etcd)):
        if reason:
            print(f"{name} is not measured: {reason}", flush=True)
        else:
            systems[name] = system
    return systems


async def run(systems: Mapping[str, System], rounds: int, seconds: float, directory: Path) -> Results:
    """Measure every workload in every round, on one system after the other, and the failover of each at the end."""
    with ExitStack() as stack:
        peers = {name: stack.enter_context(closing(start(directory / name))) for name, start in systems.items()}
        projects = {name: await create_projects(peer) for name, peer in peers.items()}
        idle = await _idle_cpu(peers)
        found: dict[str, dict[str, list[Figures]]] = {work.title: {name: [] for name in peers} for work in WORKLOADS}
        for _ in range(rounds):
            for workload in WORKLOADS:
                for name, peer in peers.items():
                    async with callers(peer, await peer.leader(), workload, projects[name]) as requests:
                        figures = await measure(requests, peer.pids, seconds)
                    print(f"{name}, {workload.title}: {figures.rate:,.0f} a second", flush=True)
                    found[workload.title][name].append(figures)
        failovers = {name: await _failover(peer, projects[name][:FAILOVER_PROJECTS]) for name, peer in peers.items()}
    return Results(found, idle, failovers)


def medians(rounds: Sequence[Figures]) -> Figures:
    """The median of each figure. Refusals are added up instead, since a median would hide those of a single round."""
    middle = {name: median(getattr(each, name) for each in rounds) for name in Figures.__struct_fields__}
    return Figures(**middle | {"retried": sum(each.retried for each in rounds)})


async def create_projects(peer: Peer) -> list[Project]:
    """Create as many projects as the largest workload needs."""
    async with connected([await peer.leader()], 1, kind=peer.connection_type) as (connection,):
        return await peer.create(connection, PROJECTS)


async def _idle_cpu(peers: Mapping[str, Peer]) -> dict[str, float]:
    """Milliseconds of processor time a second, measured for all systems at once."""
    before = {name: cpu(peer.pids).servers for name, peer in peers.items()}
    await asyncio.sleep(IDLE_SECONDS)
    return {name: (cpu(peer.pids).servers - before[name]) / IDLE_SECONDS * 1_000 for name, peer in peers.items()}


async def _failover(peer: Peer, projects: Sequence[Project]) -> float:
    """Seconds from the kill of a leader until another server has accepted a change of each project."""
    survivor, died = await peer.kill_leader(), time.perf_counter()

    async def change(project: Project) -> None:
        while True:
            connection = await peer.connection_type.open(survivor)
            try:
                async with asyncio.timeout(ATTEMPT_SECONDS):  # any system may lose a request that comes just now
                    if await peer.propose(connection, project):
                        return
            except (Unavailable, TimeoutError):
                await asyncio.sleep(POLL_SECONDS)
            finally:
                connection.close()

    await asyncio.gather(*map(change, projects))
    return time.perf_counter() - died
