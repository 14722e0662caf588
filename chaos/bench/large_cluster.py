"""Fills a cluster to the sizes at which no node may be blocked: many projects, a full board, agents and councils."""

import asyncio
import time
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager, suppress
from itertools import batched
from pathlib import Path
from typing import Any, NamedTuple

import aiohttp
from aiohttp import web
from aiohttp.test_utils import TestServer

from cluster import config
from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.programs import LOOPBACK
from cluster.cli.operations.node_events import load_event_history
from cluster.events.event import Event, EventKind
from cluster.events.history import EVENTS_MAX
from cluster.runtime.clock import SystemClock
from swoosh.client import Accepted, Board, Client, Draft

BOARD = "board"
WEBHOOK_SECRET = "only-for-this-benchmark"
ENVIRONMENT = {"SWOOSH_PROJECTS_PER_SIGNER": "0", "PYTHONDONTWRITEBYTECODE": ""}
CONFIGURATION = f"""\
[whoosh]
anonymous = ["admin"]
rate_per_minute = 0
agents = ["{LOOPBACK}:*"]
[issues]
gitea_secret = "gitea.age"
"""
_PROJECTS_PER_BATCH = 50
_TASKS_PER_STEP = 150
_REGISTERING_AT_ONCE = 25
_YEAR_MS = 365 * 86_400_000
_EVENT_GAP_MS = 20_000


class Sizes(NamedTuple):
    """Holds the sizes as a ``share`` of the full ones. The forming councils are among the projects."""

    share: float

    @property
    def projects(self) -> int:
        return round(10_000 * self.share)

    @property
    def tasks(self) -> int:
        """Leave room on the board for the tasks that a benchmark adds."""
        return round(9_900 * self.share)

    @property
    def agents(self) -> int:
        return round(1_000 * self.share)

    @property
    def councils(self) -> int:
        return round(1_000 * self.share)


def create_cluster(directory: Path, nodes: int) -> LiveCluster:
    """Create a cluster whose nodes serve WHOOSH's routes and Gitea's webhooks to anybody on this machine."""
    cluster = LiveCluster.create_on_free_ports(directory, "--windows", "always_open", nodes=nodes)
    cluster.write_encrypted_file_to_nodes("gitea.age", WEBHOOK_SECRET)
    cluster.append_config_section(CONFIGURATION)
    return cluster


async def is_ready(http: aiohttp.ClientSession) -> bool:
    """Return whether a load balancer would send requests to the node."""
    with suppress(aiohttp.ClientConnectionError):
        async with http.get("/health/ready") as response:
            return response.ok
    return False


def format_repository(project: str) -> str:
    return f"https://git.example/survey/{project}"


def write_events(cluster: LiveCluster, sizes: Sizes) -> None:
    """Fill the histories of nodes that do not run with elections, each after a freeze of the previous leader."""
    names = list(cluster.nodes)
    terms = round(EVENTS_MAX[EventKind.ELECTION] * sizes.share)
    for node in names:
        history = load_event_history(
            config.load_config(cluster.get_node_directory(node) / "swoosh.toml"), SystemClock()
        )
        for term in range(1, terms + 1):
            at_ms = history.now_ms - (terms + 2 - term) * _EVENT_GAP_MS
            previous = names[(term - 1) % len(names)]
            code = "frozen" if node == previous else "unreachable"
            history.add(
                Event(kind=EventKind.PROBLEM, code=code, node=previous, text=code, at_ms=at_ms, until_ms=at_ms + 3_000)
            )
            won: dict[str, Any] = {"node": names[term % len(names)], "at_ms": at_ms + 4_000, "term": term}
            history.add(Event(kind=EventKind.ELECTION, code="silent_leader", text="its leader was silent", **won))
        history.record_shutdown()


async def add_projects_and_tasks(client: Client, sizes: Sizes) -> None:
    """Fill the existing project ``BOARD``, and create the other projects."""
    for numbers in batched(range(sizes.tasks), _TASKS_PER_STEP, strict=False):
        require_accepted([await Board(client, BOARD).add(map(_describe_task, numbers))])
    await add_projects(client, sizes.projects, sizes.councils)


async def add_projects(client: Client, count: int, forming: int) -> None:
    """Create ``count`` projects, of which ``forming`` are forming a council."""
    formation = {"optional_roles": [], "until_ms": round(time.time() * 1_000) + _YEAR_MS}
    councils = (f"council-{number}" for number in range(forming))
    await create_projects(client, councils, {"planned_roles": ["lead", "backend"], "formation": formation})
    await create_projects(client, (f"project-{number}" for number in range(count - forming)), {})


def _describe_task(number: int) -> dict[str, Any]:
    after = [f"task-{number - 1}"] if number % 4 else []
    return {"id": f"task-{number}", "title": f"The importer fails if row {number} is empty", "after": after}


async def create_projects(client: Client, names: Iterable[str], inputs: dict[str, Any]) -> None:
    """Create projects, no faster than the leader boots them."""
    for batch in batched(names, _PROJECTS_PER_BATCH, strict=False):
        about = {name: {"brief": "Index the archive.", "repository": format_repository(name)} for name in batch}
        drafts = [Draft("PROJECT_CREATED", about[name] | inputs, name, decided_on="genesis") for name in batch]
        require_accepted(await client.batch(drafts))
        await client.ready(batch[-1])


def require_accepted(outcomes: Iterable[object]) -> None:
    for outcome in outcomes:
        if not isinstance(outcome, Accepted):
            raise RuntimeError(f"a step was not accepted: {outcome}")


@asynccontextmanager
async def registered_agents(http: aiohttp.ClientSession, count: int) -> AsyncIterator[None]:
    """Register agents, for all of which one server takes the leader's offers and claims no role.

    Afterwards the agents stay registered, but without the address of that server.
    """

    async def take_offer(request: web.Request) -> web.Response:
        await request.read()
        return web.Response()

    app = web.Application()
    app.router.add_route("*", "/{path:.*}", take_offer)
    async with TestServer(app, host=LOOPBACK) as server:
        await register_agents(http, count, {"endpoint": str(server.make_url("/"))})
        yield
        await register_agents(http, count, {"multiaddrs": [f"/ip4/{LOOPBACK}/tcp/1"]})


async def register_agents(http: aiohttp.ClientSession, count: int, fields: dict[str, Any]) -> None:
    async def register(number: int) -> None:
        agent = {"agent_id": f"agent-{number}", **fields}
        async with http.post("/api/v1/agents/register", json=agent, raise_for_status=True):
            pass

    for numbers in batched(range(count), _REGISTERING_AT_ONCE, strict=False):
        await asyncio.gather(*map(register, numbers))
