"""Runs the cluster of both scenarios, three nodes behind a load balancer. It also kills leaders, and reads data."""

import asyncio
import secrets
import time
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager, closing
from dataclasses import dataclass, field
from pathlib import Path

import aiohttp

from chaos.live.load_balancers import LOAD_BALANCERS
from chaos.live.tools import require
from chaos.whoosh_traffic.api import Api, build_bearer_header
from chaos.whoosh_traffic.checks import Document, Failover
from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.programs import LOOPBACK, ExpectationFailed
from cluster.chaos.proxies import LinkProxies

HEALTH_CHECK_SECONDS = 1.0
"""With the shipped configuration, HAProxy notices within this time that a node is ready."""
POLL_SECONDS = 0.02
PAGE = 500
CONFIGURATION = '[whoosh]\ntokens = "tokens.age"\ngitea_secret = "gitea.age"\nrate_per_minute = 1000000'


class Stalled(Exception):
    """Work is unfinished, and the agents have stopped making progress."""


@dataclass(frozen=True)
class TrafficTarget:
    """Holds a running cluster, the address and a client of its load balancer, and its callers' secrets."""

    cluster: LiveCluster
    url: str
    api: Api
    service_token: str
    agent_token: str
    webhook_secret: str
    failovers: list[Failover] = field(default_factory=list)

    async def kill_and_restart_leader(self, leader: str) -> None:
        """Kill the leader at once, and start it again when the others have elected a new one."""
        start = time.monotonic()
        self.cluster.kill(leader)
        await self.cluster.wait_until_ready()
        self.failovers.append(Failover(start, time.monotonic() + HEALTH_CHECK_SECONDS))
        self.cluster.start(leader)

    async def read_document(self, path: str) -> Document:
        """Get a document.

        Raises:
            ExpectationFailed: the request was refused.
        """
        response = await self.api.call("read", path, build_bearer_header(self.service_token))
        if not response.ok:
            raise ExpectationFailed(f"GET {path} got {response.status}: {response.body}")
        return response.body

    async def read_all_tasks(self) -> list[Document]:
        """Read the tasks of all projects."""
        tasks: list[Document] = []
        while page := (await self.read_document(f"/api/v1/tasks?limit={PAGE}&offset={len(tasks)}"))["tasks"]:
            tasks += page
        return tasks

    async def read_log(self, project: str) -> AsyncIterator[Document]:
        """Read the records of a project's write-ahead log."""
        start = 1
        while start is not None:
            page = await self.read_document(f"/wal?project={project}&from={start}&limit={PAGE}")
            for record in page["records"]:
                yield record
            start = page["next"]


@asynccontextmanager
async def run_traffic_target(
    directory: Path, *options: str, whoosh: str = "", balancer: str = "haproxy", links: LinkProxies | None = None
) -> AsyncIterator[TrafficTarget]:
    """Create and start a cluster with these options of ``swoosh init``, and further lines for its ``[whoosh]`` section.

    ``balancer`` names the load balancer. With ``links``, the nodes reach each other through those proxies.

    Raises:
        UnsupportedOnMachine: the load balancer is not installed.
    """
    require(balancer)
    service_token, agent_token, webhook_secret = (secrets.token_hex(16) for _ in range(3))
    cluster = LiveCluster.create_on_free_ports(directory / "cluster", *options)
    cluster.write_encrypted_file_to_nodes("tokens.age", f"forge service {service_token}\nswarm agent {agent_token}")
    cluster.write_encrypted_file_to_nodes("gitea.age", webhook_secret)
    cluster.append_config_section(f"{CONFIGURATION}\n{whoosh}")
    for file in cluster.directory.glob("*/swoosh.toml"):
        file.write_text(file.read_text().replace("[http]\n", f'[http]\ntrusted_proxies = ["{LOOPBACK}"]\n'))
    async with AsyncExitStack() as stack:
        if links is not None:
            links.attach(cluster)
            stack.push_async_callback(links.close)
            await links.open()
        stack.enter_context(closing(cluster))
        program = stack.enter_context(closing(LOAD_BALANCERS[balancer](directory, cluster.endpoints)))
        cluster.start()
        await cluster.wait_until_ready()
        program.start()
        async with aiohttp.ClientSession(program.url, connector=aiohttp.TCPConnector(limit=0)) as session:
            await cluster.wait_for(f"{balancer} to reach a node", lambda: _is_ready(session))
            yield TrafficTarget(cluster, program.url, Api(session), service_token, agent_token, webhook_secret)


async def _is_ready(session: aiohttp.ClientSession) -> bool:
    async with session.get("/health/ready") as response:
        return response.ok


async def wait_until_reached(goal: int, count: Callable[[], int], stalled_seconds: float) -> None:
    """Wait until a count has reached the goal.

    Raises:
        Stalled: it has not grown for so many seconds.
    """
    seen = 0
    seen_at = time.monotonic()
    while (reached := count()) < goal:
        if reached > seen:
            seen = reached
            seen_at = time.monotonic()
        elif time.monotonic() - seen_at > stalled_seconds:
            raise Stalled
        await asyncio.sleep(POLL_SECONDS)
