"""``make bench NAME=large``: three full nodes must keep their leader, and answer a small write nearly as if empty.

Callers work, five pages are open, each node is scraped, and a backup runs. The same load first meets an empty cluster.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextlib import closing
from functools import partial
from itertools import count, product
from pathlib import Path

import aiohttp

from chaos.bench import large_cluster
from chaos.bench.large_cluster import BOARD, Sizes
from chaos.bench.load import percentile
from chaos.bench.simulated_pages import opened
from chaos.output import append
from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.result import RunVerdict
from swoosh.client import Accepted, Client

PAGES = 5
WRITERS = 4
WRITE_PAUSE_SECONDS = 0.1
WORK_PAUSE_SECONDS = 0.5
READ_PAUSE_SECONDS = 5.0
SLOWDOWN_MAX = 3
EMPTY_SECONDS_MAX = 120
_POLLED_PATHS = ("/metrics", "/members/events")


async def run_benchmark(share: float, seconds: float, directory: Path) -> RunVerdict:
    """Run for ``seconds`` at ``share`` of the full sizes."""
    sizes = Sizes(share)
    with closing(large_cluster.create_cluster(directory / "cluster", nodes=3)) as cluster:
        large_cluster.write_events(cluster, sizes)
        cluster.start(environment=large_cluster.ENVIRONMENT)
        url = cluster.nodes[await cluster.wait_until_ready()]
        async with cluster.open_client("operator") as client, aiohttp.ClientSession(url) as http:
            writers = [f"writer-{number}" for number in range(WRITERS)]
            await large_cluster.create_projects(client, [BOARD, *writers], {})
            empty = await _run_load(cluster, client, writers, min(seconds, EMPTY_SECONDS_MAX), directory / "empty")
            print(f"Filling the cluster with {sizes.projects:,} projects.", flush=True)
            await large_cluster.add_projects_and_tasks(client, sizes)
            async with large_cluster.registered_agents(http, sizes.agents):
                term = await _read_term(cluster)
                full = await _run_load(cluster, client, writers, seconds, directory / "full")
                elections = await _read_term(cluster) - term
        logs = (cluster.get_log_path(node).read_text().splitlines() for node in cluster.nodes)
        blocks = [line for log in logs for line in log if '"event": "blocked"' in line]
    slowdown = percentile(full, 99) / percentile(empty, 99)
    append("large", {"share": share, "seconds": seconds, "elections": elections, "slowdown": slowdown})
    for name, waits in ("empty", empty), ("full", full):
        figures = (f"{1_000 * each:.0f}" for each in (percentile(waits, 50), percentile(waits, 99), waits[-1]))
        print(f"{name}: {len(waits):,} small writes; median, 99th percentile and longest: {', '.join(figures)} ms")
    print(f"{elections} elections; the 99th percentile is {slowdown:.1f} times as long (at most {SLOWDOWN_MAX}).")
    print("\n".join([f"The nodes have logged {len(blocks)} blocks, also while they were filled.", *blocks[-10:]]))
    return RunVerdict.VIOLATED if elections or slowdown > SLOWDOWN_MAX else RunVerdict.HELD


async def _read_term(cluster: LiveCluster) -> int:
    return max([int((await cluster.fetch_status_report(node))["consensus"]["term"]) for node in cluster.nodes])


async def _run_load(
    cluster: LiveCluster, client: Client, writers: list[str], seconds: float, backups: Path
) -> list[float]:
    """Return the sorted seconds that the small writes have taken."""
    leader = cluster.nodes[await cluster.wait_until_ready()]
    waits = list[float]()
    agents = count()

    async def repeat(work: Callable[[], Awaitable[None]], pause: float) -> None:
        while time.monotonic() < end:
            await work()
            await asyncio.sleep(pause)

    async def write(project: str) -> None:
        for transition in "CONTROL_PAUSED", "CONTROL_RESUMED":
            began = time.monotonic()
            outcome = await client.propose(
                transition, inputs={"reason": "a test"}, project=project, on_stale="resubmit"
            )
            waits.append(time.monotonic() - began)
            if not isinstance(outcome, Accepted):
                raise RuntimeError(f"a small write has failed: {outcome}")

    async def work_on_task() -> None:
        async with http.get(f"{leader}/api/v1/tasks?status=open&limit=5") as listed:
            tasks = (await listed.json())["tasks"] if listed.ok else []
        agent = {"agent_id": f"worker-{next(agents) % 10}", "result": "It is done."}
        for task, step in product(tasks[:1], ("claim", "complete")):
            async with http.post(f"{leader}/api/v1/tasks/{task['id']}/{step}", json=agent) as answer:
                await answer.read()

    async def poll() -> None:
        for url, path in product(cluster.endpoints, _POLLED_PATHS):
            async with http.get(url + path, raise_for_status=True) as answer:
                await answer.read()

    async def back_up() -> None:
        await asyncio.sleep(seconds / 4)
        backups.mkdir()
        done = await asyncio.to_thread(cluster.run_cluster_command, "snapshot", "save", backups)
        if done.returncode:
            raise RuntimeError(f"the backup has failed: {done.stderr}")

    pages = opened(leader.removeprefix("http://"), [BOARD], PAGES)
    async with aiohttp.ClientSession() as http, pages, asyncio.TaskGroup() as group:
        end = time.monotonic() + seconds
        for project in writers:
            group.create_task(repeat(partial(write, project), WRITE_PAUSE_SECONDS))
        group.create_task(repeat(work_on_task, WORK_PAUSE_SECONDS))
        group.create_task(repeat(poll, READ_PAUSE_SECONDS))
        group.create_task(back_up())
    return sorted(waits)
