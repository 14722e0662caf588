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
from chaos.live.tools import lacks
from chaos.whoosh_traffic.issues import repository_of

WHOOSH = "WHOOSH's task routes"
MAIN_WORKLOADS = (ONE_CALLER, OWN_PROJECTS, AGENTS, READS)
PROJECTS = max(each.callers for each in MAIN_WORKLOADS)


async def sdk_against_bare(pairs: int, directory: Path) -> dict[str, Ratio]:
    """The SDK's requests against bare ones, by the title of the workload."""
    with closing(Nodes(directory)) as nodes:
        leader, projects = await nodes.leader(), await nodes.projects(PROJECTS)
        sdk, bare = (partial(callers, sender, leader) for sender in (nodes, nodes.with_form(BARE)))
        comparisons = [
            Comparison(each.title, partial(sdk, each, projects), partial(bare, each, projects))
            for each in MAIN_WORKLOADS
        ]
        return await compare(comparisons, pairs)


async def paths_against_leader(pairs: int, directory: Path) -> dict[str, Ratio]:
    """Each other path against the SDK's requests to the leader, by the title of its row."""
    token = secrets.token_urlsafe()
    with ExitStack() as stack:
        # A setting may slow down all requests of a cluster, so the baseline has a cluster with the defaults.
        default = stack.enter_context(closing(Nodes(directory / "default")))
        proxied = stack.enter_context(closing(Nodes(directory / "proxied", whoosh_token=token, trusts_proxy=True)))
        with_token = stack.enter_context(closing(Nodes(directory / "with-token", read_token=token)))
        leaders = {nodes: await nodes.leader() for nodes in (default, proxied, with_token)}
        projects = {nodes: await nodes.projects(PROJECTS) for nodes in leaders}
        paths = {"a follower": (default, next(each for each in default.addresses if each != leaders[default]))}
        if reason := lacks("haproxy"):
            print(f"HAProxy is not measured: {reason}", flush=True)
        else:
            balancer = stack.enter_context(closing(proxied.start_haproxy()))
            paths["HAProxy"] = (proxied, balancer.address)
            paths["HAProxy to any node"] = (proxied, balancer.any_node_address)

        def through(nodes: Nodes, address: str, workload: Workload) -> Load:
            return partial(callers, nodes, address, workload, projects[nodes])

        workloads = (OWN_PROJECTS, AGENTS, READS)
        loads = [(name, each, through(*path, each)) for name, path in paths.items() for each in workloads]
        loads.append(("a read token", READS, through(with_token, leaders[with_token], READS)))
        loads += [(WHOOSH, each, partial(_whoosh, proxied, token, each)) for each in (AGENTS, READS)]
        comparisons = [
            Comparison(f"{name}: {workload.title}", load, through(default, leaders[default], workload))
            for name, workload, load in loads
        ]
        return await compare(comparisons, pairs)


@asynccontextmanager
async def _whoosh(nodes: Nodes, token: str, workload: Workload) -> AsyncIterator[list[Request]]:
    """Callers of WHOOSH's routes on a new board. They work on tasks, or all read one task."""
    async with connected([await nodes.leader()], workload.callers) as connections:
        [board] = await nodes.create(connections[0], 1, repository_of)
        requests = WhooshRequests(token, board)
        task_id = await requests.ingest(connections[0])
        if workload.kind is Kind.READ:
            yield [partial(requests.read, connection, task_id) for connection in connections]
        else:
            yield [partial(requests.work, connection, agent) for agent, connection in enumerate(connections)]
