"""What a system offers to be measured: projects, and requests that advance or read them."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import Protocol

from chaos.bench.connection import Connection


@dataclass(slots=True)
class Project:
    """A project as one caller knows it. ``head`` is what the next proposal must name; each request updates it."""

    name: str
    head: str


class Sender(Protocol):
    """Sends the requests of one system. The methods from `propose` on return the number of completed operations."""

    connection_type: type[Connection]

    async def create(self, connection: Connection, count: int) -> list[Project]:
        """New projects."""

    async def propose(self, connection: Connection, project: Project) -> int:
        """One transition, durable on a majority; 0 where ``project.head`` was no longer current."""

    async def compete(self, connection: Connection, project: Project) -> int:
        """One transition of a project that others change as well, on whatever state it is in."""

    async def work(self, connection: Connection, project: Project, agent: int) -> int:
        """Take the next step of one of many agents of a project, which work on a task each."""

    async def propose_all(self, connection: Connection, projects: Sequence[Project]) -> int:
        """One transition of each project in one request."""

    async def read(self, connection: Connection, project: Project) -> int:
        """Read the state, with every write that was acknowledged before."""


class Peer(Sender, Protocol):
    """Three running servers of one system, and its requests: `Nodes`, `Restate` or `Etcd`."""

    @property
    def pids(self) -> Collection[int]:
        """Process ids of the servers."""

    def close(self) -> None:
        """End the servers."""

    async def leader(self) -> str:
        """Wait until all servers are ready; ``host:port`` of the one that leads."""

    async def kill_leader(self) -> str:
        """Kill the server that leads; ``host:port`` of another one."""
