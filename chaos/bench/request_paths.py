"""What a request costs on each path into a cluster: with the SDK's headers, through HAProxy, through a follower, with
a read token, and on WHOOSH's routes. Each is compared with a baseline in alternating turns (ratios.py)."""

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
from chaos.live.tools import explain_missing_program
from chaos.whoosh_traffic.issues import format_repository_url

WHOOSH = "WHOOSH's task routes"
MAIN_WORKLOADS = (ONE_CALLER, OWN_PROJECTS, AGENTS, READS)
PROJECTS = max(each.callers for each in MAIN_WORKLOADS)


async def sdk_against_bare(pairs: int, directory: Path) -> dict[str, Ratio]:
    """Return the comparisons of the SDK's requests with bare ones, by the title of the workload."""
    found: dict[str, Ratio] = {}
    for number, workload in enumerate(MAIN_WORKLOADS):
        with closing(Nodes(directory / str(number))) as nodes:
            leader, projects = await nodes.leader(), await nodes.projects(PROJECTS)
            sdk, bare = (partial(callers, each, leader, workload, projects) for each in (nodes, nodes.with_form(BARE)))
            found |= await compare([Comparison(workload.title, sdk, bare)], pairs)
    return found


async def paths_against_leader(pairs: int, directory: Path) -> dict[str, Ratio]:
    """Each other path against the SDK's requests to the leader, by the title of its row."""
    if reason := explain_missing_program("haproxy"):
        print(f"HAProxy is not measured: {reason}", flush=True)
    found: dict[str, Ratio] = {}
    for number, workload in enumerate((OWN_PROJECTS, AGENTS, READS)):
        found |= await _compare_paths(workload, pairs, directory / str(number))
    return found


async def _compare_paths(workload: Workload, pairs: int, directory: Path) -> dict[str, Ratio]:
    """Measure the paths of one workload, on new clusters."""
    token = secrets.token_urlsafe()
    with ExitStack() as stack:
        # A setting may slow down all requests of a cluster, so the baseline has a cluster with the defaults.
        default = stack.enter_context(closing(Nodes(directory / "default")))
        proxied = stack.enter_context(closing(Nodes(directory / "proxied", whoosh_token=token, trusts_proxy=True)))

        async def through(nodes: Nodes, address: str) -> Load:
            return partial(callers, nodes, address, workload, await nodes.projects(PROJECTS))

        leader = await default.leader()
        await proxied.leader()
        loads = {"a follower": await through(default, next(each for each in default.addresses if each != leader))}
        if not explain_missing_program("haproxy"):
            balancer = stack.enter_context(closing(proxied.start_haproxy()))
            loads["HAProxy"] = await through(proxied, balancer.address)
            loads["HAProxy to any node"] = await through(proxied, balancer.any_node_address)
        if workload is READS:
            with_token = stack.enter_context(closing(Nodes(directory / "with-token", read_token=token)))
            loads["a read token"] = await through(with_token, await with_token.leader())
        if workload in (AGENTS, READS):
            loads[WHOOSH] = partial(_open_whoosh_callers, proxied, token, workload)
        baseline = await through(default, leader)
        comparisons = [Comparison(f"{name}: {workload.title}", load, baseline) for name, load in loads.items()]
        return await compare(comparisons, pairs)


@asynccontextmanager
async def _open_whoosh_callers(nodes: Nodes, token: str, workload: Workload) -> AsyncIterator[list[Request]]:
    """Callers of WHOOSH's routes on a new board. They work on tasks, or all read one task."""
    async with connected([await nodes.leader()], workload.callers) as connections:
        [board] = await nodes.create(connections[0], 1, format_repository_url)
        requests = WhooshRequests(token, board)
        task_id = await requests.ingest(connections[0])
        if workload.kind is Kind.READ:
            yield [partial(requests.read, connection, task_id) for connection in connections]
        else:
            yield [partial(requests.work, connection, agent) for agent, connection in enumerate(connections)]
