"""Open pages as a node sees them: the requests that cluster/http/static sends, without a browser.

They run in a process of their own, so that the program that makes the load does not read them too. Of five pages, one
shows a project's board, one its statechart, and three the cluster.
"""

import asyncio
import multiprocessing
import re
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from multiprocessing.synchronize import Event

import uvloop

from chaos.bench.connection import Connection

VIEW_SECONDS = 5.0
"""How often a page reads again what changes all the time."""
GAP_SECONDS, POLL_SECONDS = 0.4, 3.0
"""The shortest and the longest time between two reads of a board. Within them, it is read after each step."""
START_SECONDS = 30.0
HEADERS = "Cache-Control: max-age=1\r\n"
LOCAL = "consistency=local&max_staleness=1000000000&min_index={index}"
BOARD = f"/view/board?project={{project}}&limit=8&more=needs:100,DROPPED:0&{LOCAL}"


@dataclass(frozen=True)
class View:
    """What a view asks. ``watched`` is the query of its event stream, and ``paths`` are read every few seconds."""

    watched: str
    paths: Sequence[str]
    has_board: bool = False


_CLUSTER = View(
    "project=*&newest=10",
    (
        f"/projects?after=&limit=50&{LOCAL}",
        f"/projects?limit=1&counts=true&{LOCAL}",
        "/rejections?limit=6&everywhere=true",
    ),
)
_STATECHART = View(
    "project={project}&newest=1",
    (
        "/members",
        f"/view/board?project={{project}}&limit=0&more=needs:100&{LOCAL}",
        f"/next-steps?project={{project}}&{LOCAL}",
        f"/state?project={{project}}&{LOCAL}&projection=Meta,Lifecycle,Council,Pause,Recovery,Policy",
        f"/tasks?project={{project}}&{LOCAL}&limit=280&each=40",
        f"/windows?project={{project}}&{LOCAL}",
        f"/wal?project={{project}}&{LOCAL}&limit=8",
        "/rejections?project={project}&limit=50&everywhere=true",
    ),
)
VIEWS = (View("project={project}", ("/members",), has_board=True), _STATECHART, _CLUSTER, _CLUSTER, _CLUSTER)
_INDEX = re.compile(rb"\nid: (\d+)\.")


@asynccontextmanager
async def opened(address: str, projects: Sequence[str], pages: int) -> AsyncIterator[None]:
    """So many pages, opened evenly over the time in which each reads everything once."""
    context = multiprocessing.get_context("spawn")
    ready = context.Event()
    process = context.Process(target=_open_pages, args=(address, projects, pages, ready), daemon=True)
    process.start()
    try:
        if not await asyncio.to_thread(ready.wait, START_SECONDS):
            raise RuntimeError("the pages did not open")
        yield
        if process.exitcode is not None:
            raise RuntimeError("a page failed; the trace is above")
    finally:
        process.terminate()
        await asyncio.to_thread(process.join)


def _open_pages(address: str, projects: Sequence[str], pages: int, ready: Event) -> None:
    async def run() -> None:
        async with asyncio.TaskGroup() as group:
            for number in range(pages):
                group.create_task(_run_page(address, VIEWS[number % len(VIEWS)], projects[number % len(projects)]))
                await asyncio.sleep(VIEW_SECONDS / pages)
            ready.set()

    uvloop.run(run())


async def _run_page(address: str, view: View, project: str) -> None:
    """One page: its event stream, and what it reads besides."""
    stream = await Stream.open(address, view.watched.format(project=project))

    async def read(connection: Connection, path: str) -> None:
        headers = "" if path.startswith("/view/") else HEADERS
        answer = await connection.ask("GET", path.format(project=project, index=stream.index), headers=headers)
        if answer.status != 200:
            raise RuntimeError(f"{path}: {answer}")

    async def follow_board(connection: Connection) -> None:
        while True:
            stream.changed.clear()
            await asyncio.gather(read(connection, BOARD), asyncio.sleep(GAP_SECONDS))
            with suppress(TimeoutError):
                await asyncio.wait_for(stream.changed.wait(), POLL_SECONDS)

    async with asyncio.TaskGroup() as group:
        if view.has_board:
            group.create_task(follow_board(await Connection.open(address)))
        connection = await Connection.open(address)
        while True:
            for path in view.paths:
                await read(connection, path)
            await asyncio.sleep(VIEW_SECONDS)


class Stream(asyncio.Protocol):
    """The event stream of a page. ``index`` is the newest log entry in it; each entry sets ``changed``."""

    def __init__(self) -> None:
        self.index = 0
        self.changed = asyncio.Event()

    @classmethod
    async def open(cls, address: str, query: str) -> Stream:
        """Connect, and ask for the events that the query names."""
        host, _, port = address.rpartition(":")
        transport, stream = await asyncio.get_running_loop().create_connection(cls, host, int(port))
        path = f"/watch?{query}&{LOCAL.format(index=0)}"
        transport.write(f"GET {path} HTTP/1.1\r\nHost: {address}\r\n\r\n".encode())
        return stream

    def data_received(self, data: bytes) -> None:
        if indexes := _INDEX.findall(data):
            self.index = max(self.index, *map(int, indexes))
            self.changed.set()
