"""The workloads of ``make bench``: what each caller repeats, and how many callers there are."""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace
from enum import Enum, auto
from functools import partial
from typing import NamedTuple

from chaos.bench.connection import connected
from chaos.bench.load import Request
from chaos.bench.peer import Project, Sender

BATCH = 64


class Kind(Enum):
    """What a caller repeats."""

    OWN = auto()
    SHARED = auto()
    BOARD = auto()
    BATCH = auto()
    READ = auto()


class Route(Enum):
    """Says how requests reach SWOOSH. Other systems are always called directly."""

    LEADER = auto()
    HAPROXY = auto()
    ANY_NODE = auto()


class Workload(NamedTuple):
    """A number of concurrent callers, each on a connection of its own."""

    title: str
    kind: Kind
    callers: int
    route: Route = Route.LEADER


ONE_CALLER = Workload("own project, 1 caller", Kind.OWN, 1)
OWN_PROJECTS = Workload("own projects, 32 callers", Kind.OWN, 32)
MANY_CALLERS = Workload("own projects, 128 callers", Kind.OWN, 128)
AGENTS = Workload("20 agents on one project", Kind.BOARD, 20)
BALANCED_AGENTS = AGENTS._replace(title="20 agents through HAProxy", route=Route.HAPROXY)
SPREAD_AGENTS = AGENTS._replace(title="20 agents through HAProxy to any node", route=Route.ANY_NODE)
READS = Workload("linearizable reads, 32 callers", Kind.READ, 32)
WORKLOADS = (
    ONE_CALLER,
    OWN_PROJECTS,
    MANY_CALLERS,
    Workload("one project, 32 callers", Kind.SHARED, 32),
    AGENTS,
    Workload(f"{BATCH} proposals a request, 2 callers", Kind.BATCH, 2),
    READS,
)
PROJECTS = max(each.callers * (BATCH if each.kind is Kind.BATCH else 1) for each in WORKLOADS)
"""How many projects the largest workload needs."""


@asynccontextmanager
async def callers(
    sender: Sender, address: str | Sequence[str], workload: Workload, projects: Sequence[Project]
) -> AsyncIterator[list[Request]]:
    """Connect the callers of a workload, and give the request that each repeats. Agents get a new project.

    With several addresses, the callers are spread over them.
    """
    addresses = [address] if isinstance(address, str) else address
    async with connected(addresses, workload.callers, kind=sender.connection_type) as connections:
        match workload.kind:
            case Kind.OWN:
                yield [partial(sender.propose, *each) for each in zip(connections, projects, strict=False)]
            case Kind.SHARED:
                yield [partial(sender.compete, connection, replace(projects[0])) for connection in connections]
            case Kind.BOARD:
                [board] = await sender.create(connections[0], 1)
                yield [partial(sender.work, connection, board, agent) for agent, connection in enumerate(connections)]
            case Kind.BATCH:
                parts = [projects[start : start + BATCH] for start in range(0, len(projects), BATCH)]
                yield [partial(sender.propose_all, *each) for each in zip(connections, parts, strict=False)]
            case Kind.READ:
                yield [partial(sender.read, *each) for each in zip(connections, projects, strict=False)]
