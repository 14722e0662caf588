"""What a request costs on each path into a cluster: with the SDK's headers, through HAProxy, through a follower, with
a read token, and on WHOOSH's routes. Each is compared with a baseline in alternating turns (ratios.py)."""

from __future__ import annotations

import secrets
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager, closing
from functools import partial
from pathlib import Path

from chaos.bench.connection import connected
from chaos.bench.load import Request
from chaos.bench.nodes import Nodes
from chaos.bench.ratios import Comparison, Load, Ratio, compare
from chaos.bench.requests import BARE
from chaos.bench.whoosh_requests import WhooshRequests
from chaos.bench.workloads import AGENTS, ONE_CALLER, OWN_PROJECTS, READS, Kind, Workload, callers
from chaos.live.programs import lacks

MAIN_WORKLOADS = (ONE_CALLER, OWN_PROJECTS, AGENTS, READS)
PROJECTS = max(each.callers for each in MAIN_WORKLOADS)


async def sdk_against_bare(pairs: int, directory: Path) -> dict[str, Ratio]:
    """The SDK's requests against the same ones without its headers, by the title of the workload."""
    with closing(Nodes(directory)) as nodes:
        leader, projects = await nodes.leader(), await nodes.projects(PROJECTS)
        sdk, bare = (partial(callers, sender, leader) for sender in (nodes, nodes.with_headers(BARE)))
        comparisons = [
            Comparison(each.title, partial(sdk, each, projects), partial(bare, each, projects))
            for each in MAIN_WORKLOADS
        ]
        return await compare(comparisons, pairs)


async def paths_against_leader(pairs: int, directory: Path) -> dict[str, Ratio]:
    """Each other path against the SDK's requests to the leader, by the title of its row."""
    token = secrets.token_urlsafe()
    with ExitStack() as stack:
        nodes = stack.enter_context(closing(Nodes(directory / "open", whoosh_token=token, trusts_proxy=True)))
        # A read token applies to a whole cluster, so this path needs a second one.
        with_token = stack.enter_context(closing(Nodes(directory / "with-token", read_token=token)))
        leader, projects = await nodes.leader(), await nodes.projects(PROJECTS)
        addresses = {"a follower": next(address for address in nodes.addresses if address != leader)}
        if reason := lacks("haproxy"):
            print(f"HAProxy is not measured: {reason}", flush=True)
        else:
            balancer = stack.enter_context(closing(nodes.start_haproxy()))
            addresses["HAProxy to any node"] = balancer.url.removeprefix("http://")
            addresses["HAProxy to the leader"] = balancer.leader_url.removeprefix("http://")

        def through(address: str, workload: Workload) -> Load:
            return partial(callers, nodes, address, workload, projects)

        comparisons = [
            Comparison(f"{name}: {workload.title}", through(address, workload), through(leader, workload))
            for name, address in addresses.items()
            for workload in (OWN_PROJECTS, READS)
        ]
        reads = partial(callers, with_token, await with_token.leader(), READS, await with_token.projects(PROJECTS))
        comparisons.append(Comparison(f"a read token: {READS.title}", reads, through(leader, READS)))
        comparisons += [
            Comparison(
                f"WHOOSH's task routes: {each.title}", partial(_whoosh, nodes, token, each), through(leader, each)
            )
            for each in (AGENTS, READS)
        ]
        return await compare(comparisons, pairs)


@asynccontextmanager
async def _whoosh(nodes: Nodes, token: str, workload: Workload) -> AsyncIterator[list[Request]]:
    """Callers of WHOOSH's routes on a new board. They work on tasks, or all read one task."""
    async with connected([await nodes.leader()], workload.callers) as connections:
        [board] = await nodes.create(connections[0], 1)
        requests = WhooshRequests(token, board)
        await requests.work(connections[0], 0)
        if workload.kind is Kind.READ:
            yield [partial(requests.read, connection) for connection in connections]
        else:
            yield [partial(requests.work, connection, agent) for agent, connection in enumerate(connections)]
