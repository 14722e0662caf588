"""Runs a soak's background clients: agents with a board, callers of WHOOSH, people with open pages, and watchers.

They go on whatever happens. Steps on the board go into the history, so none may be lost. All clients record when they
were served, because a run proves nothing about clients that had nothing to do, or were always refused.
"""

import asyncio
import itertools
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from enum import StrEnum
from functools import partial
from pathlib import Path
from typing import Any

import aiohttp
import msgspec

from chaos.live import legacy
from cluster.chaos.checker.history import Attempt
from cluster.chaos.checker.recording import HistoryJournal
from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.traffic import SHARED_PROJECT_NAME, extract_history_fields
from swoosh.client import Accepted, Client, ClientError, Outcome
from swoosh.client.tasks import Board, FinishedCheck
from swoosh.proposal import inputs_hash

FILE = "served.json"
UNSERVED_SECONDS_MAX = 600.0
"""This is longer than any series of faults keeps a client from being served."""
BOARD = "board"
TASKS = 50
"""A board keeps its finished tasks. So this many tasks are redone again and again; new ones would increase the load."""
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
"""With this configuration, callers of WHOOSH need no tokens."""
ENVIRONMENT = {"SWOOSH_PROJECTS_PER_SIGNER": "0"}
"""Those callers count as one signer, which would have used up its projects within two hours."""


class ClientKind(StrEnum):
    """Names the kinds of background clients."""

    AGENTS = "agents"
    PAGES = "open pages"
    WATCHERS = "watchers"
    WHOOSH = "callers of WHOOSH"


ServedTimes = dict[ClientKind, list[float]]
"""Holds the times at which each kind of client was served, in monotonic seconds."""


async def run_background_clients(cluster: LiveCluster, journal: HistoryJournal, directory: Path) -> None:
    """Use the cluster until cancelled, and then write down who was served when."""
    served = _create_served_times()
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(_create_board_and_supply_tasks(cluster, journal))
            for name in AGENTS:
                group.create_task(
                    _repeat_until_cancelled(partial(_work_as_agent, cluster, journal, name, served[ClientKind.AGENTS]))
                )
            for node in cluster.nodes:
                group.create_task(
                    _repeat_until_cancelled(partial(_poll_as_open_page, cluster, node, served[ClientKind.PAGES]))
                )
                group.create_task(
                    _repeat_until_cancelled(partial(_watch_project, cluster, node, served[ClientKind.WATCHERS]))
                )
            group.create_task(_repeat_until_cancelled(partial(_call_whoosh, cluster, served[ClientKind.WHOOSH])))
    finally:
        (directory / FILE).write_bytes(msgspec.json.encode(served))


def _create_served_times() -> ServedTimes:
    return {who: [] for who in ClientKind}


def read_served_times(directory: Path) -> ServedTimes:
    """Return who was served when. The result is empty if the run ended before the background clients started."""
    file = directory / FILE
    return msgspec.json.decode(file.read_bytes(), type=ServedTimes) if file.exists() else {}


def find_unserved_clients(served: ServedTimes, start: float, end: float) -> Iterator[str]:
    """Describe each kind of client that was never served, or not for a long time."""
    for who, moments in served.items():
        seconds, since = max((late - early, early) for early, late in itertools.pairwise([start, *moments, end]))
        if not moments or seconds > UNSERVED_SECONDS_MAX:
            yield f"{who} were not served for {seconds:.0f} s, from second {since - start:.0f} on"


async def _repeat_until_cancelled(visit: Callable[[], Awaitable[None]]) -> None:
    while True:
        with suppress(ClientError, aiohttp.ClientError, TimeoutError, OSError):
            await visit()
        await asyncio.sleep(VISIT_SECONDS)


class RecordedBoard(Board):
    """Records each step on the soak's board in the history, as if it had been sent to ``node``."""

    def __init__(self, client: Client, journal: HistoryJournal, node: str) -> None:
        super().__init__(client, BOARD)
        self._journal = journal
        self._node = node

    async def create(self) -> None:
        """Create the board's project, and retry until that is accepted."""
        while not isinstance(await self._propose_step("PROJECT_CREATED", BOARD, brief="soak"), Accepted):
            await asyncio.sleep(VISIT_SECONDS)

    async def _propose_step(self, transition: str, idem_key: str | None, **inputs: Any) -> Outcome:
        start = time.monotonic()
        outcome = await super()._propose_step(transition, idem_key, **inputs)
        asked = (BOARD, outcome.idem_key, transition, inputs_hash(inputs), self._node, start)
        self._journal.record_event(Attempt(*asked, time.monotonic(), **extract_history_fields(outcome)))
        return outcome


async def _create_board_and_supply_tasks(cluster: LiveCluster, journal: HistoryJournal) -> None:
    """Create the board, and keep its agents busy."""
    async with cluster.open_client("operator") as client:
        board = RecordedBoard(client, journal, next(iter(cluster.nodes)))
        await board.create()
        await _repeat_until_cancelled(partial(_merge_and_add_tasks, board))


async def _merge_and_add_tasks(board: Board) -> None:
    """Record a check of the accepted work, report it as merged, and open one more task."""
    seen, queue = await board.read_with_queue()
    if batch := {task: seen.tasks[task].commit for task in seen.in_state("ACCEPTED")}:
        tip = max(batch.values())
        await board.start_check("batch", list(batch), seconds=ANSWER_SECONDS)
        await board.finish_check(FinishedCheck("batch", tip, "passed", "", "", batch))
        await board.target_moved("swoosh/merged", tip, previous=queue.commit)
        for task, commit in batch.items():
            await board.merged(task, commit, tip)
    if len(seen.tasks) < TASKS:
        await board.add([{"id": f"task-{len(seen.tasks)}", "title": "Write a page"}])
    elif finished := seen.in_state("MERGED", "STUCK"):
        await board.reopen(finished[0], "once more")


async def _work_as_agent(cluster: LiveCluster, journal: HistoryJournal, name: str, served: list[float]) -> None:
    """Claim a task, do it, and judge the work of others."""
    async with cluster.open_client(name) as client:
        board = RecordedBoard(client, journal, next(iter(cluster.nodes)))
        while True:
            seen = await board.read()
            for task in seen.in_state("DONE"):
                await board.judge(task, seen.tasks[task].commit, "approve")
            for task in seen.ready[:1]:
                if isinstance(await board.claim(task, agent=name, seconds=30), Accepted):
                    await asyncio.sleep(WORK_SECONDS)
                    done = await board.done(task, commit=f"{time.time_ns():040x}", branch=f"work/{task}")
                    if isinstance(done, Accepted):
                        served.append(time.monotonic())
            await asyncio.sleep(WORK_SECONDS)


async def _poll_as_open_page(cluster: LiveCluster, node: str, served: list[float]) -> None:
    """Read what an open page reads."""
    async with aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(ANSWER_SECONDS)) as session:
        for path in itertools.cycle(PAGES):
            async with session.get(cluster.nodes[node] + path.format(project=SHARED_PROJECT_NAME)) as answer:
                await _read_response(answer, served)
            await asyncio.sleep(VISIT_SECONDS)


async def _watch_project(cluster: LiveCluster, node: str, served: list[float]) -> None:
    """Follow a project through one node."""
    async with cluster.open_client(via=[node]) as client:
        async for _ in client.watch(SHARED_PROJECT_NAME):
            served.append(time.monotonic())


async def _call_whoosh(cluster: LiveCluster, served: list[float]) -> None:
    """Ask for a new project now and then, as WHOOSH's callers do."""
    async with aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(ANSWER_SECONDS)) as session:
        for node in itertools.cycle(cluster.nodes.values()):
            ask = legacy.build_project_request("whoosh", time.time_ns())
            async with session.post(node + ask.path, data=ask.body, headers=ask.headers) as answer:
                await _read_response(answer, served)
            await asyncio.sleep(WHOOSH_SECONDS)


async def _read_response(answer: aiohttp.ClientResponse, served: list[float]) -> None:
    await answer.read()
    if answer.ok:
        served.append(time.monotonic())
