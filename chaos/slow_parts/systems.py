"""Runs three nodes of SWOOSH or of etcd with default settings on the slow network, and writes to them."""

import asyncio
import base64
import itertools
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import aiohttp

from chaos.bench.servers import Servers
from chaos.live.outside import Haproxy
from chaos.member_changes import change_members
from chaos.slow_parts.network import HOSTS, build_command_prefix
from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.programs import run_swoosh_checked
from swoosh.client import Accepted, Client, Policy, Refused

PORT = 8080
ETCD_PEER_PORT = 8180
URLS = {host: f"http://{host}:{PORT}" for host in HOSTS}
NODES = {host: f"node-{number}" for number, host in enumerate(HOSTS, 1)}
FIRST_HOSTS = HOSTS[:3]
CALL_SECONDS = 10.0
ETCD_ATTEMPT_SECONDS = 4.0
GROWTH_SECONDS = 600
TASK_KB = 4

Write = Callable[[int], Awaitable[bool]]
"""Writes so many kilobytes, or a small value. It returns False after a refusal, and may raise ``TimeoutError``."""
_numbers = itertools.count()


def _list_urls_of_caller(number: int) -> list[str]:
    """Spread the callers over the nodes, so that a result does not depend on who leads."""
    return [URLS[FIRST_HOSTS[(number + step) % 3]] for step in range(3)]


class _ClusterOnHosts(LiveCluster):
    def register_node(self, node: str, url: str) -> None:
        super().register_node(node, url)
        self.commands[node] = build_command_prefix(next(host for host in HOSTS if NODES[host] == node))


class SwooshNodes:
    """Runs the release in the folder ``version``. Each caller uses the SDK, and adds tasks to a project of its own."""

    def __init__(self, directory: Path, version: Path, *, uses_haproxy: bool) -> None:
        run_swoosh_checked("init", directory, *(f"--at={host}:{PORT}" for host in FIRST_HOSTS), version=version)
        self._cluster = _ClusterOnHosts(directory)
        self._cluster.set_readers("anybody")
        self._cluster.versions = dict.fromkeys(NODES.values(), version)
        for host in FIRST_HOSTS:
            self._cluster.register_node(NODES[host], URLS[host])
        self._cluster.start()
        self._balancers = [Haproxy.of_nodes(directory, _list_urls_of_caller(0))] if uses_haproxy else []
        for balancer in self._balancers:
            balancer.start()

    def close(self) -> None:
        for balancer in self._balancers:
            balancer.close()
        self._cluster.close()

    def list_pids(self, host: str) -> list[int]:
        return [self._cluster.pid(node) for node in self._cluster.running if node == NODES[host]]

    async def wait_for_leader(self) -> str:
        leader = await self._cluster.wait_until_ready()
        return next(host for host in HOSTS if NODES[host] == leader)

    async def fetch_term(self, host: str) -> int:
        async with aiohttp.request("GET", f"{URLS[host]}/health") as response:
            return int((await response.json())["consensus"]["term"])

    async def fetch_diagnosis(self) -> list[str]:
        """Return what `swoosh status` says is slow."""
        done = await asyncio.to_thread(self._cluster.run_cluster_command, "status", key="")
        return [line for line in (done.stdout + done.stderr).splitlines() if " is slow" in line]

    async def grow_to_five_nodes(self) -> None:
        await change_members(self._cluster, {NODES[host]: URLS[host] for host in HOSTS}, GROWTH_SECONDS)

    @asynccontextmanager
    async def open_caller(self, number: int) -> AsyncIterator[Write]:
        urls = [each.url for each in self._balancers] or _list_urls_of_caller(number)
        project = f"p{number}"
        async with Client(urls, key=self._cluster.load_key("operator"), policy=Policy(budget=CALL_SECONDS)) as client:

            async def write(kb: int) -> bool:
                texts = ["word " * 200 * TASK_KB] * (kb // TASK_KB) or ["word " * 10]
                tasks = [{"id": f"t{next(_numbers)}", "title": "Measure", "text": text} for text in texts]
                outcome = await client.propose("TASKS_ADDED", project=project, inputs={"tasks": tasks})
                if not isinstance(outcome, Accepted | Refused):
                    raise TimeoutError
                return isinstance(outcome, Accepted)

            await client.propose("PROJECT_CREATED", project=project, inputs={"brief": "Measure slow machines."})
            await client.ready(project)
            yield write


class EtcdNodes(Servers):
    """Runs etcd. Each caller puts new keys through its JSON gateway, and tries the next member after an error."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        peers = {host: f"http://{host}:{ETCD_PEER_PORT}" for host in FIRST_HOSTS}
        members = ",".join(f"{host}={url}" for host, url in peers.items())
        for host, peer in peers.items():
            self.start(
                *(*build_command_prefix(host), "etcd", f"--name={host}", f"--data-dir={directory / host}"),
                *(
                    f"--initial-cluster={members}",
                    f"--listen-peer-urls={peer}",
                    f"--initial-advertise-peer-urls={peer}",
                ),
                *(f"--listen-client-urls={URLS[host]}", f"--advertise-client-urls={URLS[host]}"),
            )

    def list_pids(self, host: str) -> list[int]:
        return [pid for each, pid in zip(FIRST_HOSTS, self.pids, strict=True) if each == host]

    async def wait_for_leader(self) -> str:
        async def find_leader() -> str | None:
            return next(iter([host for host in FIRST_HOSTS if (await self._fetch_role_and_term(host))[0]]), None)

        return await self.until(find_leader)

    async def fetch_term(self, host: str) -> int:
        return (await self._fetch_role_and_term(host))[1]

    async def _fetch_role_and_term(self, host: str) -> tuple[bool, int]:
        async with aiohttp.request("POST", f"{URLS[host]}/v3/maintenance/status", json={}) as response:
            status = await response.json()
            return status.get("leader") == status["header"]["member_id"], int(status["raftTerm"])

    @asynccontextmanager
    async def open_caller(self, number: int) -> AsyncIterator[Write]:
        urls = _list_urls_of_caller(number)
        async with aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(ETCD_ATTEMPT_SECONDS)) as session:

            async def write(kb: int) -> bool:
                fields = {"key": b"%d" % next(_numbers), "value": bytes(1000 * kb or 600)}
                body = {name: base64.b64encode(value).decode() for name, value in fields.items()}
                while True:
                    with suppress(aiohttp.ClientError, TimeoutError):
                        async with session.post(f"{urls[0]}/v3/kv/put", json=body, raise_for_status=True):
                            return True
                    urls.append(urls.pop(0))
                    await asyncio.sleep(0.1)

            yield lambda kb: asyncio.wait_for(write(kb), CALL_SECONDS)


Nodes = SwooshNodes | EtcdNodes
