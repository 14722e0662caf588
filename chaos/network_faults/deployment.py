"""Deploys three nodes by name, each in its own network namespace, with the shipped HAProxy and two name servers.

It works only within `run_isolated`. Callers, HAProxy and the name servers share the machine that is called `OUTSIDE`.
"""

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, closing, contextmanager
from pathlib import Path

from chaos.live.connection_balancer import ConnectionBalancer
from chaos.live.network import OUTSIDE, Namespaces
from chaos.live.outside import Haproxy
from chaos.network_faults.isolation import RESOLVER_FILE
from chaos.network_faults.name_server import NameServer
from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.programs import LOOPBACK, ExpectationFailed, run_swoosh_checked
from cluster.storage.kv import ColumnFamily, RocksKeyValue

NAMES = {f"node-{number}": f"node-{number}.swoosh.test" for number in (1, 2, 3)}
PORT = 8101
NODE_URLS = {node: f"http://{name}:{PORT}" for node, name in NAMES.items()}
BALANCER_NAME = "swoosh.test"


def _create_cluster(directory: Path, *names: str) -> LiveCluster:
    run_swoosh_checked("init", directory, "--windows", "always_open", *(f"--at={name}:{PORT}" for name in names))
    cluster = LiveCluster(directory)
    cluster.set_readers("anybody")
    return cluster


class Deployment:
    """Holds the parts that can be broken. ``cluster`` observes the nodes by address, whatever DNS says."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.network = Namespaces()
        self.records = {BALANCER_NAME: LOOPBACK}
        addresses = [self.network.host, self.network.add_outside_address()]
        self.name_servers = [NameServer(address, self.records) for address in addresses]
        RESOLVER_FILE.write_text("".join(f"nameserver {address}\n" for address in addresses))
        self.cluster = _create_cluster(directory / "cluster", *NAMES.values())
        for node in NAMES:
            self.cluster.commands[node] = self.network.add_machine(node)
            self.publish_address(node)
        self.balancer = Haproxy.of_nodes(directory, list(NODE_URLS.values()))
        self.balancer_url = self.balancer.url.replace(LOOPBACK, BALANCER_NAME)
        self.service = ConnectionBalancer(self.cluster.nodes)
        """This takes the place of HAProxy for some faults."""

    def publish_address(self, node: str, dns_delay_seconds: float = 0.0) -> None:
        """Let a node's name lead to its current address, now or after a delay."""
        address = self.network.hosts[node]
        if dns_delay_seconds:
            asyncio.get_running_loop().call_later(dns_delay_seconds, self.records.update, {NAMES[node]: address})
        else:
            self.records[NAMES[node]] = address
        self.cluster.nodes[node] = f"http://{address}:{PORT}"

    async def list_nodes_leader_first(self) -> list[str]:
        """Wait until all nodes are ready, and list them."""
        leader = await self.cluster.wait_until_ready()
        return sorted(NAMES, key=lambda node: node != leader)

    def restart_node(self, node: str) -> None:
        """Kill a node and start it again."""
        self.cluster.kill(node)
        self.cluster.start(node)

    def count_entry_bytes(self, node: str, after: int, last: int) -> int:
        """Add up the stored sizes of a node's log entries between two indexes."""
        with closing(RocksKeyValue.open_read_only(self.cluster.get_node_directory(node) / "store")) as store:
            sizes = [len(row) for key, row in store.iterate(ColumnFamily.LOG) if after < int.from_bytes(key) <= last]
        if len(sizes) != last - after:
            raise ExpectationFailed(f"{node} has only {len(sizes)} of the entries from {after + 1} to {last}")
        return sum(sizes)

    @asynccontextmanager
    async def run_other_cluster(self, name: str) -> AsyncIterator[str]:
        """Run a cluster of one node with this name on a new machine, and yield its address."""
        machine = f"other-{len(self.network.hosts)}"
        with closing(await asyncio.to_thread(_create_cluster, self.directory / machine, name)) as other:
            other.commands["node-1"] = self.network.add_machine(machine)
            other.nodes["node-1"] = f"http://{self.network.hosts[machine]}:{PORT}"
            other.start()
            await other.wait_until_ready()
            yield self.network.hosts[machine]

    @contextmanager
    def cut_off(self, node: str) -> Iterator[None]:
        """Drop the packets between a node and its peers."""
        with self.network.drop_packets(node, *(NAMES.keys() - {node})):
            yield

    @contextmanager
    def silence_node(self, node: str) -> Iterator[None]:
        """Drop all packets of a node, as if its machine had died."""
        with self.network.drop_packets(node, OUTSIDE, *(NAMES.keys() - {node})):
            yield

    @contextmanager
    def cut_off_from_callers(self, node: str) -> Iterator[None]:
        """Drop a node's packets, except those of its peers."""
        with self.network.drop_packets(node, OUTSIDE):
            yield

    @contextmanager
    def freeze_node(self, node: str) -> Iterator[None]:
        """Stop a node's process. Its machine still accepts connections and data."""
        self.cluster.pause_node(node)
        try:
            yield
        finally:
            self.cluster.resume_node(node)

    @contextmanager
    def silence_name_servers(self, count: int = 2) -> Iterator[None]:
        """Let the first ``count`` name servers ignore all queries."""
        for server in self.name_servers[:count]:
            server.is_silent = True
        try:
            yield
        finally:
            for server in self.name_servers:
                server.is_silent = False


@asynccontextmanager
async def deploy(directory: Path, config: str = "", *, uses_haproxy: bool = True) -> AsyncIterator[Deployment]:
    """Start everything, and wait until the nodes are ready. ``config`` is added to their configuration."""
    deployment = Deployment(directory)
    deployment.cluster.append_config_section(config)
    with closing(deployment.cluster), closing(deployment.balancer):
        deployment.cluster.start()
        await deployment.cluster.wait_until_ready()
        if uses_haproxy:
            deployment.balancer.start()
            yield deployment
        else:
            async with deployment.service.run():
                deployment.balancer_url = deployment.service.url
                yield deployment
