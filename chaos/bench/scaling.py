"""How a rate changes with size: steps with more callers, and an agent's poll for work with more projects.

The large and the small size alternate in turns (ratios.py).
"""

import json
import secrets
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from functools import partial
from pathlib import Path

from chaos.bench.connection import connected
from chaos.bench.load import Request
from chaos.bench.nodes import CREATED_AT_ONCE, Nodes
from chaos.bench.ratios import Comparison, Ratio, compare
from chaos.bench.requests import bearer, body_of
from chaos.bench.whoosh_requests import GO_HEADERS, TASKS
from chaos.bench.workloads import MANY_CALLERS, OWN_PROJECTS, callers

CALLERS_TITLE = f"own projects: {MANY_CALLERS.callers} callers against {OWN_PROJECTS.callers}"
CALLERS_TURN_SECONDS = 1.0
"""With so many callers, a shorter turn would hold only one or two requests of each."""
PROJECTS = 10_000
POLLS_TITLE = f"a poll for work: {PROJECTS:,} projects against one"
PAGE = 50
"""The tasks in the answer to a poll."""


async def more_callers(pairs: int, directory: Path) -> dict[str, Ratio]:
    """Compare the SDK's steps from many callers with those from fewer, on one cluster."""
    with closing(Nodes(directory)) as nodes:
        leader = await nodes.leader()
        projects = await nodes.projects(MANY_CALLERS.callers)
        many, fewer = (partial(callers, nodes, leader, each, projects) for each in (MANY_CALLERS, OWN_PROJECTS))
        return await compare([Comparison(CALLERS_TITLE, many, fewer, CALLERS_TURN_SECONDS)], pairs)


async def more_projects(pairs: int, directory: Path) -> dict[str, Ratio]:
    """Polls of a cluster whose many projects have an open task each, against those of a cluster with one project. Both
    answer with a full page."""
    token = secrets.token_urlsafe()
    with (
        closing(Nodes(directory / "large", whoosh_token=token)) as large,
        closing(Nodes(directory / "small", whoosh_token=token)) as small,
    ):
        await _add_projects(large, projects=PROJECTS, tasks_each=1)
        await _add_projects(small, projects=1, tasks_each=PAGE)
        polls = (partial(_open_poller, large, token, PROJECTS), partial(_open_poller, small, token, PAGE))
        return await compare([Comparison(POLLS_TITLE, *polls)], pairs)


async def _add_projects(nodes: Nodes, *, projects: int, tasks_each: int) -> None:
    async with connected([await nodes.leader()], 1) as (connection,):
        for done in range(0, projects, CREATED_AT_ONCE):
            created = await nodes.create(connection, min(CREATED_AT_ONCE, projects - done))
            await nodes.add_tasks(connection, created, tasks_each)


@asynccontextmanager
async def _open_poller(nodes: Nodes, token: str, open_tasks: int) -> AsyncIterator[list[Request]]:
    """One agent that polls the leader, so the rate is the inverse of the time for a poll."""
    async with connected([await nodes.leader()], 1) as (connection,):
        ask = partial(connection.ask, "GET", f"{TASKS}?status=open", headers=GO_HEADERS + bearer(token))

        async def poll() -> int:
            body_of(await ask())
            return 1

        first = json.loads(body_of(await ask()))
        if (len(first["tasks"]), first["total"]) != (PAGE, open_tasks):
            raise RuntimeError(f"a poll lists {len(first['tasks'])} of {first['total']}, not {PAGE} of {open_tasks}")
        yield [poll]
