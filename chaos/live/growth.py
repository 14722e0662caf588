"""Measures what a long history costs.

With ``--generated``, one node gets its history while it is stopped (generator.py). Otherwise callers send it to all
nodes, in signed batches. On the way the run pauses and measures what operators and callers notice. By design, the
history stays on disk permanently. Memory, the time to start and the time of a transition must not grow with it.
"""

import asyncio
import os
import shutil
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack
from itertools import cycle, islice
from pathlib import Path
from typing import Any

import msgspec

from chaos.bench.load import cpu
from chaos.live.generator import generate_history, name_of
from chaos.live.sizes import resident_bytes, size_of
from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.programs import ExpectationFailed, run_swoosh_checked
from cluster.cli.operations import snapshot
from cluster.storage.history import History
from swoosh.client import Client
from swoosh.client.answers import Accepted
from swoosh.client.client import Draft
from swoosh.client.retry import Policy

BATCH = 256
PROJECTS = 64
AT_A_TIME = 8
MEASUREMENTS = 10
SETTLED_SECONDS = 3_600.0
PATIENCE = Policy(budget=SETTLED_SECONDS, attempt=SETTLED_SECONDS)
TIMES = 200
MIB = 1 << 20


class Measurement(msgspec.Struct, frozen=True):
    """The cluster after so many transitions.

    Attributes:
        took_s: seconds spent on adding them.
        memory_mib: by node.
        disk_mib: of one node; ``history_mib`` of it for earlier states.
        restart_s: from the start of a node until it serves.
        start_cpu_s: processor time until then. The other costs are processor time too, of all nodes and callers
            together, because other programs hardly change it.
        transition_cpu_ms: one transition among many.
        backup_cpu_s: to write the newest snapshot to a file, whose size is ``backup_mib``.
        restore_cpu_s: to make a cluster of one node from it.
        look_back_cpu_s: ``GET /state?at=``, for the middle of what is kept.
    """

    transitions: int
    took_s: float
    memory_mib: dict[str, int]
    disk_mib: int
    history_mib: int
    restart_s: float
    start_cpu_s: float
    transition_cpu_ms: float
    backup_cpu_s: float
    backup_mib: int
    restore_cpu_s: float
    look_back_cpu_s: float


class Result(msgspec.Struct, frozen=True):
    """Holds all measurements of a run. The reader must judge whether they grow."""

    nodes: int
    measurements: list[Measurement]


Add = Callable[[int], Awaitable[None]]
"""Adds the given number of transitions."""


async def measure_growth(nodes: int, transitions: int, projects: int | None, directory: Path) -> Result:
    """Take a new cluster to this many transitions, and measure it on the way. With ``projects``, they are generated."""
    cluster = LiveCluster.create_on_free_ports(directory / "cluster", nodes=1 if projects else nodes)
    for variables in cluster.environment.values():
        variables["SWOOSH_PROJECTS_PER_SIGNER"] = "0"  # one key creates all projects
    cluster.start()
    try:
        await cluster.wait_until_ready()
        async with AsyncExitStack() as stack:
            add = _make_offline_adder(cluster, projects) if projects else await _make_online_adder(cluster, stack)
            few = transitions * 3 // 10 if projects else transitions // MEASUREMENTS
            steps = [few, transitions - few] if projects else [few] * MEASUREMENTS
            return Result(len(cluster.nodes), await _grow_and_measure(cluster, add, steps))
    finally:
        cluster.close()


async def _grow_and_measure(cluster: LiveCluster, add: Add, steps: Sequence[int]) -> list[Measurement]:
    found = list[Measurement]()
    busy = 0.0
    for transitions in steps:
        began = time.monotonic()
        await add(transitions)
        busy += time.monotonic() - began
        before = found[-1].transitions if found else 0
        found.append(await _measure_cluster(cluster, before + transitions, busy))
        print(found[-1], flush=True)
    return found


def _make_offline_adder(cluster: LiveCluster, projects: int) -> Add:
    [node] = cluster.nodes

    async def add(transitions: int) -> None:
        cluster.stop(node)
        await asyncio.to_thread(
            generate_history, cluster.get_node_directory(node), cluster.load_key("operator"), transitions, projects
        )
        cluster.start(node)
        await cluster.wait_until_ready(timeout=SETTLED_SECONDS)
        await wait_until_booted(cluster, name_of(projects - 1))

    return add


async def wait_until_booted(cluster: LiveCluster, last: str) -> None:
    """Wait until the leader has booted every new project, in the order of their names.

    That would distort the figures.
    """
    async with cluster.open_client() as client:

        async def has_booted() -> bool:
            held = await client.state(last, projection=["Lifecycle"])
            return held is not None and held.projection["Lifecycle"]["Phase"] != "BOOT"

        await cluster.wait_for("every project to boot", has_booted, SETTLED_SECONDS)


async def _make_online_adder(cluster: LiveCluster, stack: AsyncExitStack) -> Add:
    clients = [
        await stack.enter_async_context(Client(cluster.endpoints, key=cluster.load_key("operator"), policy=PATIENCE))
        for _ in range(AT_A_TIME)
    ]
    turns = cycle([Writer(clients[number % AT_A_TIME], name_of(number)) for number in range(PROJECTS)])

    async def add(transitions: int) -> None:
        sent = 0
        while sent < transitions:
            sent += sum(await asyncio.gather(*(writer.send_batch() for writer in islice(turns, AT_A_TIME))))

    return add


class Writer:
    """Creates one project, then pauses and resumes it, in batches."""

    def __init__(self, client: Client, project: str) -> None:
        self._client = client
        self._project = project
        self._steps = _generate_steps()

    async def send_batch(self) -> int:
        """Send one batch, and return its size.

        Raises:
            ExpectationFailed: a proposal was not accepted.
        """
        drafts = [Draft(transition, inputs, self._project) for transition, inputs in islice(self._steps, BATCH)]
        outcomes = await self._client.batch(drafts)
        for outcome in outcomes:
            if not isinstance(outcome, Accepted):
                raise ExpectationFailed(f"{self._project}: {outcome}")
        return len(outcomes)


def _generate_steps() -> Iterator[tuple[str, Mapping[str, Any]]]:
    yield "PROJECT_CREATED", {"brief": "it grows"}
    while True:
        yield "CONTROL_PAUSED", {"reason": "it grows"}
        yield "CONTROL_RESUMED", {"reason": "it grows"}


async def _measure_cluster(cluster: LiveCluster, transitions: int, took: float) -> Measurement:
    found = await cluster.wait_for_equal_states(timeout=SETTLED_SECONDS)
    last_index = next(iter(found.reports.values()))["log"]["last_index"]
    memory = {node: resident_bytes(pid) // MIB for node, pid in zip(cluster.running, cluster.pids, strict=True)}
    last = cluster.running[-1]
    cluster.stop(last)
    began = time.monotonic()
    cluster.start(last)
    await cluster.wait_until_ready(timeout=SETTLED_SECONDS)
    serves = time.monotonic() - began
    started = cpu([cluster.pid(last)]).servers
    await _wait_for_checked_snapshot(cluster, last, last_index)
    backup = cluster.directory.parent / f"{transitions}.tar.gz"
    return Measurement(
        transitions=transitions,
        took_s=round(took, 1),
        memory_mib=memory,
        disk_mib=size_of(cluster.get_node_directory(last)) // MIB,
        history_mib=size_of(cluster.get_node_directory(last) / "history") // MIB,
        restart_s=round(serves, 2),
        start_cpu_s=round(started, 2),
        transition_cpu_ms=round(await _measure_transition(cluster) * 1_000, 2),
        backup_cpu_s=round(await _measure_backup(cluster, last, backup), 2),
        backup_mib=size_of(backup) // MIB,
        restore_cpu_s=round(await _measure_restore(cluster, backup), 2),
        look_back_cpu_s=round(await _look_back(cluster, last), 2),
    )


async def _wait_for_checked_snapshot(cluster: LiveCluster, node: str, since: int) -> None:
    """Wait until the node has taken a snapshot after this entry, and replayed it. That would distort the figures."""
    async with Client(cluster.nodes[node], policy=PATIENCE) as client:

        async def is_checked() -> bool:
            taken = max((each["lastAppliedIndex"] for each in (await client.get("/snapshots"))["snapshots"]), default=0)
            kept = History(cluster.get_node_directory(node) / "history").list_parts()[-1].end_position.index
            return since <= taken <= kept and not _list_child_processes(cluster.pid(node))

        await cluster.wait_for("the first snapshot to be checked", is_checked, SETTLED_SECONDS)


async def _measure_transition(cluster: LiveCluster) -> float:
    """Return the processor seconds of one of many transitions that are sent together. Each creates a project."""
    async with cluster.open_client("proposer") as client:

        async def create(project: str) -> None:
            outcome = await client.propose("PROJECT_CREATED", inputs={"brief": "b"}, project=project)
            if not isinstance(outcome, Accepted):
                raise ExpectationFailed(f"{outcome}")

        before = _read_cpu_seconds()
        await asyncio.gather(*(create(f"t-{time.time_ns()}-{number}") for number in range(TIMES)))
        return (_read_cpu_seconds() - before) / TIMES


async def _measure_backup(cluster: LiveCluster, node: str, file: Path) -> float:
    """Return the processor seconds that it takes to send and write a backup."""
    async with Client(cluster.nodes[node], key=cluster.load_key("admin"), policy=PATIENCE) as client:
        order = await client.signed_order("backup", node)
        before = _read_cpu_seconds()
        await snapshot.download_backup(cluster.nodes[node] + "/admin/backup", node, order, file)
    return _read_cpu_seconds() - before


async def _measure_restore(cluster: LiveCluster, backup: Path) -> float:
    before = _read_cpu_seconds()
    target = backup.with_suffix(".restored")
    options = ("--from-snapshot", str(backup), "--nodes", "1")
    await asyncio.to_thread(run_swoosh_checked, "init", target, *options, timeout=SETTLED_SECONDS)
    shutil.rmtree(target)
    return _read_cpu_seconds() - before


async def _look_back(cluster: LiveCluster, node: str) -> float:
    parts = History(cluster.get_node_directory(node) / "history").list_parts()
    middle = (parts[0].begin.index + parts[-1].end_position.index) // 2
    async with Client(cluster.nodes[node], policy=PATIENCE) as client:
        before = _read_cpu_seconds()
        await client.get("/state", project=name_of(1), at=str(middle))
    return _read_cpu_seconds() - before


def _read_cpu_seconds() -> float:
    """Return the processor seconds of this process, and of all processes that it has started."""
    return cpu([os.getpid()]).servers


def _list_child_processes(pid: int) -> str:
    return Path(f"/proc/{pid}/task/{pid}/children").read_text()
