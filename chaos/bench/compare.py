"""``make bench``: throughput, latency and processor time of three SWOOSH nodes, beside Restate and etcd.

All are measured in one run, in turns, with the same callers on the same machine. Ratios of one run can be compared with
those of another; the other figures are those of the machine. The table is printed as docs/benchmarks.md has it, and
added as a line to ``out/bench.jsonl``.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, closing
from dataclasses import replace
from enum import Enum, auto
from functools import partial
from pathlib import Path
from statistics import median
from typing import NamedTuple

from chaos.bench import etcd, restate
from chaos.bench.connection import Connection, connected
from chaos.bench.load import Figures, Request, Unavailable, cpu, measure
from chaos.bench.nodes import Nodes
from chaos.bench.peer import Peer, Project
from chaos.live.programs import lacks
from chaos.output import append

BATCH = 64
BUSY_CORES = 0.2
LOOK_SECONDS = 0.02
ATTEMPT_SECONDS = 0.5
IDLE_SECONDS = 5.0
FAILOVER_PROJECTS = 16
SWOOSH = "SWOOSH"

System = Callable[[Path], Peer]
"""Starts the servers, which keep their files in the given directory."""


class Kind(Enum):
    """What a caller repeats."""

    OWN = auto()
    SHARED = auto()
    BOARD = auto()
    BATCH = auto()
    READ = auto()


class Workload(NamedTuple):
    """So many callers at once, each on a connection of its own."""

    title: str
    kind: Kind
    callers: int
    projects: int = 1
    """Of each caller."""


WORKLOADS = (
    Workload("own project, 1 caller", Kind.OWN, 1),
    Workload("own projects, 32 callers", Kind.OWN, 32),
    Workload("own projects, 128 callers", Kind.OWN, 128),
    Workload("one project, 32 callers", Kind.SHARED, 32),
    Workload("one project, 20 agents that claim, report and judge", Kind.BOARD, 20),
    Workload(f"{BATCH} proposals a request, 2 callers", Kind.BATCH, 2, BATCH),
    Workload("linearizable reads, 32 callers", Kind.READ, 32),
)


async def conduct(rounds: int, seconds: float, directory: Path) -> None:
    """Measure what is installed, and print the table."""
    systems: dict[str, System] = {SWOOSH: Nodes}
    for name, reason, system in (("Restate", restate.missing(), restate.Restate), ("etcd", lacks("etcd"), etcd.Etcd)):
        if reason:
            print(f"{name} is not measured: {reason}", flush=True)
        else:
            systems[name] = system
    found = await run(systems, rounds, seconds, directory)
    append("bench", {"rounds": rounds, "seconds": seconds, **found._asdict()})
    print("\n".join(["", *table(found)]))


class Found(NamedTuple):
    """What a run measured of each system.

    Attributes:
        figures: medians by workload and system.
        idle: milliseconds of processor time that its servers use in a second in which nobody asks them.
        failovers: seconds from the death of a leader until every project goes on.
    """

    figures: Mapping[str, Mapping[str, Figures]]
    idle: Mapping[str, float]
    failovers: Mapping[str, float]


async def run(systems: Mapping[str, System], rounds: int, seconds: float, directory: Path) -> Found:
    """Measure every workload in every round, on one system after the other, and the failover of each at the end."""
    with ExitStack() as stack:
        peers = {name: stack.enter_context(closing(start(directory / name))) for name, start in systems.items()}
        projects = {name: await created(peer) for name, peer in peers.items()}
        idle = await at_rest(peers)
        found: dict[str, dict[str, list[Figures]]] = {work.title: {name: [] for name in peers} for work in WORKLOADS}
        for _ in range(rounds):
            for workload in WORKLOADS:
                for name, peer in peers.items():
                    figures = await one(peer, workload, projects[name], seconds)
                    print(f"{name}, {workload.title}: {_number(figures.rate)} a second", flush=True)
                    found[workload.title][name].append(figures)
        failovers = {name: await failover(peer, projects[name][:FAILOVER_PROJECTS]) for name, peer in peers.items()}
    middle = {title: {name: medians(runs) for name, runs in row.items()} for title, row in found.items()}
    return Found(middle, idle, failovers)


async def at_rest(peers: Mapping[str, Peer]) -> dict[str, float]:
    """Milliseconds of processor time a second, measured of all at once."""
    before = {name: cpu(peer.pids).servers for name, peer in peers.items()}
    await asyncio.sleep(IDLE_SECONDS)
    return {name: (cpu(peer.pids).servers - before[name]) / IDLE_SECONDS * 1_000 for name, peer in peers.items()}


async def created(peer: Peer) -> list[Project]:
    """As many projects as the largest workload needs."""
    async with connected([await peer.leader()], 1) as (connection,):
        return await peer.create(connection, max(work.callers * work.projects for work in WORKLOADS))


async def one(peer: Peer, workload: Workload, projects: Sequence[Project], seconds: float) -> Figures:
    """One measurement."""
    async with connected([await peer.leader()], workload.callers) as connections:
        return await measure(requests(peer, workload.kind, connections, projects), peer.pids, seconds)


async def failover(peer: Peer, projects: Sequence[Project]) -> float:
    """Seconds from the death of a leader until another server has accepted a change of each project."""
    survivor, died = await peer.kill_leader(), time.perf_counter()

    async def change(project: Project) -> None:
        while True:
            connection = await Connection.open(survivor)
            try:
                async with asyncio.timeout(ATTEMPT_SECONDS):  # any system may lose a request that comes just now
                    if await peer.propose(connection, project):
                        return
            except (Unavailable, TimeoutError):
                await asyncio.sleep(LOOK_SECONDS)
            finally:
                connection.close()

    await asyncio.gather(*map(change, projects))
    return time.perf_counter() - died


def requests(peer: Peer, kind: Kind, connections: Sequence[Connection], projects: Sequence[Project]) -> list[Request]:
    """What each caller repeats."""
    match kind:
        case Kind.OWN:
            return [partial(peer.propose, *each) for each in zip(connections, projects, strict=False)]
        case Kind.SHARED:
            return [partial(peer.compete, connection, replace(projects[0])) for connection in connections]
        case Kind.BOARD:
            return [partial(peer.work, connection, projects[0], agent) for agent, connection in enumerate(connections)]
        case Kind.BATCH:
            parts = [projects[start : start + BATCH] for start in range(0, len(projects), BATCH)]
            return [partial(peer.propose_all, *each) for each in zip(connections, parts, strict=False)]
        case Kind.READ:
            return [partial(peer.read, *each) for each in zip(connections, projects, strict=False)]


def medians(runs: Sequence[Figures]) -> Figures:
    """The median of each figure."""
    return Figures(*(median(getattr(run, name) for run in runs) for name in Figures.__struct_fields__))


def table(found: Found) -> list[str]:
    """The lines of a Markdown table, what is no workload, and what may have disturbed the run."""
    rows = [
        ["", "", "a second", "median ms", "99 % ms", "CPU µs each", "SWOOSH makes"],
        ["---", "---", "--:", "--:", "--:", "--:", "--:"],
    ]
    for title, systems in found.figures.items():
        for name, figures in systems.items():
            ratio = f"{systems[SWOOSH].rate / figures.rate:.2f}x" if name != SWOOSH and figures.rate else ""
            values = map(_number, (figures.rate, figures.p50_ms, figures.p99_ms, figures.cpu_us))
            rows.append([title if name == SWOOSH else "", name, *values, ratio])
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    lines = []
    for row in rows:
        cells = (
            f"{cell:{'<' if n < 2 else '>'}{width}}" for n, (cell, width) in enumerate(zip(row, widths, strict=True))
        )
        lines.append(f"| {' | '.join(cells)} |")
    lines += [
        "",
        f"Idle, the servers use {_each(found.idle)} ms of processor time a second.",
        f"After a leader is killed, every project goes on within {_each(found.failovers)} s.",
    ]
    others = max(figures.others for systems in found.figures.values() for figures in systems.values())
    if others > BUSY_CORES:
        lines.append(f"Other programs used up to {others:.1f} cores: measure again on an idle machine.")
    return lines


def _each(values: Mapping[str, float]) -> str:
    return ", ".join(f"{_number(value)} ({name})" for name, value in values.items())


def _number(value: float) -> str:
    if math.isnan(value):
        return "-"
    return f"{value:,.0f}" if value >= 100 else f"{value:.1f}"
