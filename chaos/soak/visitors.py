"""Who else uses a cluster during a soak: agents with a board, callers of WHOOSH, people with open pages, watchers.

They go on whatever happens, and judge nothing: that is done with what the other callers write down.
"""

from __future__ import annotations

import asyncio
import itertools
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress

import aiohttp

from chaos.checker.history import Attempt
from chaos.checker.recording import Journal
from chaos.live import legacy
from chaos.live.cluster import LiveCluster
from chaos.live.traffic import SHARED, told
from swoosh.client import Accepted, ClientError
from swoosh.client.tasks import Board
from swoosh.proposal import inputs_hash

BOARD = "board"
AGENTS = ("agent-1", "agent-2", "agent-3")
WORK_SECONDS = 0.3
VISIT_SECONDS = 1.0
WHOOSH_SECONDS = 5.0
ANSWER_SECONDS = 10.0
PAGES = (
    "/next-steps?project={project}&consistency=local&max_staleness=60000",
    "/state?project={project}&consistency=local&max_staleness=60000",
    "/wal?project={project}&consistency=local&limit=8",
    "/rejections?limit=6&everywhere=true",
    "/projects?limit=50&consistency=local",
    "/api/v1/projects",
)
CONFIGURATION = '[whoosh]\nanonymous = ["developer", "service"]\nrate_per_minute = 0'
"""What nodes need so that callers of WHOOSH can do without tokens."""


async def visit(cluster: LiveCluster, journal: Journal) -> None:
    """Use the cluster until cancelled."""
    async with asyncio.TaskGroup() as group:
        group.create_task(_plan(cluster, journal))
        for name in AGENTS:
            group.create_task(_again(lambda name=name: _work(cluster, name)))  # type: ignore[misc]
        for node in cluster.nodes:
            group.create_task(_again(lambda node=node: _look(cluster, node)))  # type: ignore[misc]
            group.create_task(_again(lambda node=node: _watch(cluster, node)))  # type: ignore[misc]
        group.create_task(_again(lambda: _call_whoosh(cluster)))


async def _again(visit: Callable[[], Awaitable[None]]) -> None:
    while True:
        with suppress(ClientError, aiohttp.ClientError, TimeoutError, OSError):
            await visit()
        await asyncio.sleep(VISIT_SECONDS)


async def _plan(cluster: LiveCluster, journal: Journal) -> None:
    """Make the project, and put a task on its board now and then."""
    async with cluster.client("operator") as client:
        inputs, start = {"brief": "soak"}, time.monotonic()
        made = await client.propose("PROJECT_CREATED", inputs=inputs, project=BOARD, idem_key=BOARD)
        asked = (BOARD, BOARD, "PROJECT_CREATED", inputs_hash(inputs), next(iter(cluster.nodes)), start)
        journal.add(Attempt(*asked, time.monotonic(), **told(made)))
        board, numbers = Board(client, BOARD), itertools.count()

        async def add() -> None:
            known = (await board.read()).tasks
            for name in [name for name, task in known.items() if task.state == "ACCEPTED"]:
                await board.drop(name, "nobody merges here")
            if len(known) < 50:
                await board.add([{"id": f"task-{next(numbers)}-{time.time_ns()}", "title": "Write a page"}])

        await _again(add)


async def _work(cluster: LiveCluster, name: str) -> None:
    """Claim a task, do it, and judge the work of others."""
    async with cluster.client(name) as client:
        board = Board(client, BOARD)
        while True:
            seen = await board.read()
            for task in seen.in_state("DONE"):
                await board.judge(task, seen.tasks[task].commit, "approve")
            for task in seen.ready[:1]:
                if isinstance(await board.claim(task, agent=name, seconds=30), Accepted):
                    await asyncio.sleep(WORK_SECONDS)
                    await board.done(task, commit="0" * 40, branch=f"work/{task}")
            await asyncio.sleep(WORK_SECONDS)


async def _look(cluster: LiveCluster, node: str) -> None:
    """Read what an open page reads."""
    async with aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(ANSWER_SECONDS)) as session:
        for path in itertools.cycle(PAGES):
            async with session.get(cluster.nodes[node] + path.format(project=SHARED)) as answer:
                await answer.read()
            await asyncio.sleep(VISIT_SECONDS)


async def _watch(cluster: LiveCluster, node: str) -> None:
    """Follow a project through one node."""
    async with cluster.client(via=[node]) as client:
        async for _ in client.watch(SHARED):
            pass


async def _call_whoosh(cluster: LiveCluster) -> None:
    """Ask for a new project now and then, as WHOOSH's callers do."""
    async with aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(ANSWER_SECONDS)) as session:
        for node in itertools.cycle(cluster.nodes.values()):
            ask = legacy.project("whoosh", time.time_ns())
            async with session.post(node + ask.path, data=ask.body, headers=ask.headers) as answer:
                await answer.read()
            await asyncio.sleep(WHOOSH_SECONDS)
