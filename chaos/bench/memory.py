"""Does a leader's memory follow the work in hand, or all projects that ever were?

One real node gets projects of 100 finished tasks through its API. Half of them are then closed, and the others stay
idle. It has a retention period that has not ended for any. It is measured with a tenth of the projects, and with all.
"""

import asyncio
from pathlib import Path

import aiohttp
import msgspec
import psutil

from chaos.live.generator import name_of
from chaos.live.growth import MIB, PATIENCE, SETTLED_SECONDS, wait_until_booted
from chaos.live.sizes import resident_bytes
from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.programs import ExpectationFailed
from cluster.chaos.result import RunVerdict
from cluster.node.automatic_proposals import PROJECTS_PER_SWEEP, SWEEP_INTERVAL_SECONDS
from swoosh.client import Client
from swoosh.client.answers import Accepted
from swoosh.client.client import Draft
from swoosh.proposal import CLUSTER
from swoosh.settings import DAY_MS

TASKS = [{"id": f"task-{n}", "title": f"Task {n}", "text": "Describe what has to be done. " * 10} for n in range(100)]
POLLED_PATHS = ("/api/v1/tasks?status=open", "/api/v1/tasks", "/api/v1/projects", "/api/v1/topology", "/metrics")
RATIO_MAX = 1.3
WALKERS = 16


class Measurement(msgspec.Struct, frozen=True):
    """The node's resident memory with so many projects.

    Attributes:
        written_mib: right after the last project was written, with full caches and write buffers.
        polled_mib: after a restart, a poll of WHOOSH's lists and a sweep.
        first_poll_cpu_s: the node's CPU time during that poll, which builds the indexes.
        loads: how many projects were loaded until then, apart from ``@cluster``.
        walked_mib: after callers have then read every board.
    """

    projects: int
    written_mib: int
    polled_mib: int
    first_poll_cpu_s: float
    loads: int
    walked_mib: int


class Result(msgspec.Struct, frozen=True):
    """Both measurements, and the ratio of their ``polled_mib``."""

    few: Measurement
    many: Measurement
    ratio: float
    ending: RunVerdict


async def run_benchmark(projects: int, directory: Path) -> Result:
    """Measure a node with a tenth of so many projects, and with all."""
    cluster = LiveCluster.create_on_free_ports(directory / "cluster", nodes=1)
    cluster.append_config_section('[whoosh]\nrate_per_minute = 0\nanonymous = ["agent"]\n')
    for variables in cluster.environment.values():
        variables["SWOOSH_PROJECTS_PER_SIGNER"] = "0"  # one key creates all projects
    cluster.start()
    try:
        await cluster.wait_until_ready()
        async with cluster.open_client("admin") as admin:
            await _take_steps(admin, [Draft("CLUSTER_RETENTION_SET", {"period_ms": 365 * DAY_MS}, CLUSTER)])
        await _add_projects(cluster, range(projects // 10))
        few = await _measure_memory(cluster, projects // 10)
        await _add_projects(cluster, range(projects // 10, projects))
        many = await _measure_memory(cluster, projects)
    finally:
        cluster.close()
    ratio = round(many.polled_mib / few.polled_mib, 2)
    return Result(few, many, ratio, RunVerdict.HELD if ratio <= RATIO_MAX else RunVerdict.VIOLATED)


async def _add_projects(cluster: LiveCluster, numbers: range) -> None:
    async with Client(cluster.endpoints, key=cluster.load_key("operator"), policy=PATIENCE) as client:
        for number in numbers:
            await _take_steps(client, [Draft("PROJECT_CREATED", {"brief": "Old work."}, name_of(number))])
        for number in numbers:
            name = name_of(number)
            await wait_until_booted(cluster, name)
            drafts = [Draft("TASKS_ADDED", {"tasks": TASKS}, name)]
            drafts += [Draft("TASK_DROPPED", {"task": task["id"], "reason": "not needed"}, name) for task in TASKS]
            drafts += [Draft("PROJECT_CLOSED", {"reason": "done"}, name)] if number % 2 else []
            await _take_steps(client, drafts)


async def _take_steps(client: Client, drafts: list[Draft]) -> None:
    for outcome in await client.batch(drafts):
        if not isinstance(outcome, Accepted):
            raise ExpectationFailed(f"a step was not accepted: {outcome}")


async def _measure_memory(cluster: LiveCluster, projects: int) -> Measurement:
    [node] = cluster.nodes
    written = resident_bytes(cluster.pid(node))
    for _ in range(2):  # the first start recovers RocksDB's write-ahead log, which takes memory too
        cluster.stop(node)
        cluster.start(node)
        await cluster.wait_until_ready(timeout=SETTLED_SECONDS)
    async with aiohttp.ClientSession(cluster.endpoints[0], raise_for_status=True) as http:

        async def read(path: str) -> str:
            async with http.get(path) as response:
                return await response.text()

        async def walk(first: int) -> None:
            for number in range(first, projects, WALKERS):
                await read(f"/board/excerpt?each=1&project={name_of(number)}")

        process = psutil.Process(cluster.pid(node))
        began = sum(process.cpu_times()[:2])
        for path in POLLED_PATHS:
            await read(path)
        poll_seconds = round(sum(process.cpu_times()[:2]) - began, 1)
        if (listed := msgspec.json.decode(await read("/api/v1/tasks"))["total"]) != projects * len(TASKS):
            raise ExpectationFailed(f"{projects} projects list {listed} tasks")
        await asyncio.sleep(3 * SWEEP_INTERVAL_SECONDS * (1 + projects / PROJECTS_PER_SWEEP))
        polled = resident_bytes(cluster.pid(node))
        loads = float((await read("/metrics")).partition("\nswoosh_project_loads_total ")[2].split()[0])
        await asyncio.gather(*map(walk, range(WALKERS)))
    walked = resident_bytes(cluster.pid(node))
    measurement = Measurement(projects, written // MIB, polled // MIB, poll_seconds, int(loads) - 1, walked // MIB)
    print(measurement, flush=True)
    return measurement
