"""Starts new servers for one workload, and warms them up with it.

No workload runs on servers that another has used, because it would pay for what that one has left behind. For example,
etcd can stay at half its speed after large transactions.
"""

from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import ExitStack, asynccontextmanager, closing
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

from chaos.bench.balancer import Balancer
from chaos.bench.connection import connected
from chaos.bench.load import Request, measure_until_answered
from chaos.bench.nodes import Nodes
from chaos.bench.peer import Peer, Project
from chaos.bench.workloads import PROJECTS, Route, Workload, callers

WARM_UP_SECONDS = 2.0

System = Callable[[Path], Peer]
"""Starts the servers, which keep their files in the given directory."""


@dataclass(frozen=True, slots=True)
class WarmServers:
    """Holds the servers of one system for one workload. Without a ``balancer``, they are called at their leader."""

    peer: Peer
    workload: Workload
    projects: Sequence[Project]
    balancer: Balancer | None

    @asynccontextmanager
    async def connect_callers(self) -> AsyncIterator[list[Request]]:
        """Connect the workload's callers, and give the request that each repeats."""
        if self.balancer is None:
            address = await self.peer.leader()
        else:
            address = self.balancer.any_node_address if self.workload.route is Route.ANY_NODE else self.balancer.address
        async with callers(self.peer, address, self.workload, self.projects) as requests:
            yield requests


@asynccontextmanager
async def start_warm_servers(
    systems: Mapping[str, System], workload: Workload, directory: Path
) -> AsyncIterator[dict[str, WarmServers]]:
    """Run new servers of each system during the block. Their files are below ``directory``, and removed afterwards."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(TemporaryDirectory(dir=directory)))
        peers = {name: stack.enter_context(closing(start(folder / name))) for name, start in systems.items()}
        started = {}
        for name, peer in peers.items():
            async with connected([await peer.leader()], 1, kind=peer.connection_type) as (connection,):
                projects = await peer.create(connection, PROJECTS)
            balancer = None
            if workload.route is not Route.LEADER and isinstance(peer, Nodes):
                balancer = stack.enter_context(closing(peer.start_haproxy()))
            started[name] = WarmServers(peer, workload, projects, balancer)
        for servers in started.values():
            async with servers.connect_callers() as requests:
                await measure_until_answered(requests, servers.peer.pids, WARM_UP_SECONDS)
        yield started
