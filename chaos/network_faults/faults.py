"""Causes each fault and repairs it. A fault raises `ExpectationFailed` if the cluster does not react as it must.

No expectation is a tight time limit, so that they all hold on a busy machine too.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager, ExitStack, closing
from dataclasses import dataclass, field
from functools import partial
from urllib.parse import urlsplit

import aiohttp

from chaos.live.network import OUTSIDE
from chaos.network_faults.callers import BusyCallers, PlainCaller
from chaos.network_faults.deployment import NAMES, Deployment
from cluster.chaos.programs import ExpectationFailed
from swoosh.client import Board

LEADER = 0
FOLLOWER = 1
DIALLING_NODE, DIALLED_NODE = "node-3", "node-1"
"""When their link ends, the first of these nodes reconnects first, and so looks up the name of the second."""
DNS_DELAY_SECONDS = 30.0
BLIP_SECONDS = 3.0
SLOW_LINK_KBIT = 2_000
MISSED_CALLS = 3_000
"""These make about 2 MB of log entries."""
CAUGHT_UP_ENTRIES = 10


@dataclass
class Experiment:
    """Holds what a fault acts on. A fault lasts at least ``seconds``."""

    deployment: Deployment
    callers: BusyCallers
    seconds: float
    catch_up_ratios: list[float] = field(default_factory=list)
    sdk_return_seconds: list[float] = field(default_factory=list)
    plain_return_seconds: list[float] = field(default_factory=list)

    async def expect_writes(self, after_seconds: float) -> None:
        """Wait for that long, and then until a new write of every caller is accepted."""
        await asyncio.sleep(after_seconds)
        have_written = partial(self.callers.have_all_written_since, time.monotonic())
        await self.deployment.cluster.wait_for("a write of every caller", have_written)

    async def expect_status(self, *phrases: str) -> None:
        """Wait until ``swoosh status`` prints all these phrases."""
        cluster = self.deployment.cluster

        async def is_shown() -> bool:
            status = await asyncio.to_thread(cluster.swoosh, "status", *cluster.build_client_options())
            return all(phrase in status.stdout + status.stderr for phrase in phrases)

        await cluster.wait_for(f"swoosh status to print {phrases}", is_shown)

    async def expect_log(self, node: str, phrase: str) -> None:
        """Wait until a node has logged this phrase."""
        cluster = self.deployment.cluster
        text = phrase.encode()
        await cluster.wait_for(f"{node} to log {phrase!r}", lambda: text in cluster.get_log_path(node).read_bytes())


async def _lose_node(
    how: Callable[[Deployment, str], AbstractContextManager[None]], role: int, run: Experiment
) -> None:
    with how(run.deployment, (await run.deployment.list_nodes_leader_first())[role]):
        await run.expect_writes(run.seconds)


async def _lose_name_servers(count: int, run: Experiment) -> None:
    """Silence name servers. Halfway through, interrupt the network briefly, so that the nodes have to reconnect."""
    deployment = run.deployment
    leader, follower, _ = await deployment.list_nodes_leader_first()
    with deployment.silence_name_servers(count):
        await run.expect_writes(run.seconds / 2)
        with deployment.silence_node(leader), deployment.silence_node(follower):
            await asyncio.sleep(BLIP_SECONDS)
        await run.expect_writes(run.seconds / 2)
        await deployment.cluster.wait_until_ready()


async def _break_one_link(run: Experiment) -> None:
    _, *followers = await run.deployment.list_nodes_leader_first()
    with run.deployment.network.drop_packets(*followers):
        await run.expect_writes(run.seconds)
        await run.expect_status("fault tolerance: 0", "the link between {} and {} is broken".format(*followers))
    await run.expect_status("fault tolerance: 1")


async def _catch_up_slowly(run: Experiment) -> None:
    """Let a follower miss many writes, and return on a slow link.

    It may report that it is ready only once it can serve.
    """
    deployment = run.deployment
    cluster = run.deployment.cluster
    leader, follower, _ = await deployment.list_nodes_leader_first()

    async def fetch_applied_index(node: str) -> int:
        return int((await cluster.fetch_status_report(node))["consensus"]["last_applied"])

    async def is_ready() -> bool:
        async with aiohttp.request("GET", f"{cluster.nodes[follower]}/health/ready") as response:
            return response.ok

    async def has_caught_up() -> bool:
        return await fetch_applied_index(leader) <= await fetch_applied_index(follower) + CAUGHT_UP_ENTRIES

    with ExitStack() as slow_link:
        with deployment.cut_off(follower):
            enough = len(run.callers.calls) + MISSED_CALLS
            await cluster.wait_for("the writes to be missed", lambda: len(run.callers.calls) > enough, timeout=300)
            slow_link.enter_context(run.callers.slow_down())  # at full speed, they alone would fill the link
            first = await fetch_applied_index(follower)
            missed = await fetch_applied_index(leader)
            count_bytes = slow_link.enter_context(deployment.network.throttle_link_to(follower, SLOW_LINK_KBIT))
        await cluster.wait_for(f"{follower} to be ready", is_ready, timeout=180)
        ready_at = await fetch_applied_index(follower)
        await cluster.wait_for(f"{follower} to catch up", has_caught_up, timeout=180)
        last = await fetch_applied_index(follower)
        sent = count_bytes()
    run.catch_up_ratios.append(sent / await asyncio.to_thread(deployment.count_entry_bytes, leader, first, last))
    if ready_at < (first + missed) / 2:
        raise ExpectationFailed(f"{follower} was ready with {ready_at - first} of {missed - first} missed entries")


async def _read_with_http_1_0(run: Experiment) -> None:
    """Check that a response to HTTP/1.0 ends, although it is too large to be sent in one piece."""
    project = f"large-{len(run.callers.calls)}"
    async with run.deployment.cluster.open_client("operator") as client:
        await client.propose("PROJECT_CREATED", project=project, inputs={"brief": "a large state"})
        await client.ready(project)
        for first in range(0, 300, 30):
            tasks = [{"id": f"t{each}", "title": "Draw", "text": "maps " * 300} for each in range(first, first + 30)]
            await Board(client, project).add(tasks)
    balancer = urlsplit(run.deployment.balancer_url)
    reader, writer = await asyncio.open_connection(balancer.hostname, balancer.port)
    with closing(writer):
        writer.write(f"GET /state?project={project} HTTP/1.0\r\n\r\n".encode())
        received = await reader.read(1)
        try:
            received += await asyncio.wait_for(reader.read(), 10)  # after 12 s, HAProxy itself would end it
        except TimeoutError:
            raise ExpectationFailed("a large response to HTTP/1.0 did not end") from None
    if b'"t299"' not in received or not received.rstrip().endswith(b"}"):
        raise ExpectationFailed(f"a large response to HTTP/1.0 is incomplete: {received[:200]!r} … {received[-200:]!r}")


async def _move_node(run: Experiment) -> None:
    """Give the leader a new address. Then let callers reach only that node, to show that they or HAProxy found it."""
    deployment = run.deployment
    leader, *others = await deployment.list_nodes_leader_first()
    deployment.network.change_address(leader)
    deployment.publish_address(leader)
    await run.expect_writes(run.seconds)
    await run.expect_status("fault tolerance: 1")
    with deployment.network.drop_packets(OUTSIDE, *others):
        await run.expect_writes(run.seconds)


async def _start_without_dns(run: Experiment) -> None:
    """Restart a node while no name server answers. It must serve again, since its peers still know its address."""
    deployment = run.deployment
    with deployment.silence_name_servers():
        deployment.restart_node(DIALLING_NODE)
        await deployment.cluster.wait_until_ready()
        await run.expect_writes(run.seconds)


async def _remove_name(run: Experiment) -> None:
    """Remove a node's name from DNS. Restart its peer, which then knows no earlier address."""
    del run.deployment.records[NAMES[DIALLED_NODE]]
    run.deployment.restart_node(DIALLING_NODE)
    await run.expect_log(DIALLING_NODE, f"the DNS lookup of {NAMES[DIALLED_NODE]} failed")
    await run.expect_writes(run.seconds)
    run.deployment.publish_address(DIALLED_NODE)


async def _give_name_to_other_cluster(run: Experiment) -> None:
    """Kill a node, and let its name lead to the only node of another cluster, which is ready and a leader."""
    deployment = run.deployment
    async with deployment.run_other_cluster(NAMES[DIALLED_NODE]) as address:
        deployment.records[NAMES[DIALLED_NODE]] = address
        deployment.cluster.kill(DIALLED_NODE)
        try:
            await run.expect_log(DIALLING_NODE, f"is not {DIALLED_NODE}")
            await run.expect_writes(run.seconds)
        finally:
            deployment.publish_address(DIALLED_NODE)
            deployment.cluster.start(DIALLED_NODE)


async def _restart_with_new_addresses(run: Experiment) -> None:
    """Restart each node with a new address, as soon as the one before it is ready, as in a StatefulSet.

    So the first two find each other only through the last, which then finds nobody until DNS has caught up.
    """
    deployment = run.deployment
    cluster = run.deployment.cluster
    service = run.deployment.service

    def is_in_dns(node: str) -> bool:
        return deployment.records[NAMES[node]] == deployment.network.hosts[node]

    await cluster.wait_for("DNS to catch up", lambda: all(map(is_in_dns, NAMES)))
    for node in reversed(NAMES):
        service.withheld = {node}
        await asyncio.to_thread(cluster.stop, node)
        await asyncio.to_thread(deployment.network.change_address, node)
        deployment.publish_address(node, DNS_DELAY_SECONDS)
        service.ready.discard(node)
        service.withheld = set()
        cluster.start(node)
        await cluster.wait_for(f"{node} to be ready", partial(service.ready.__contains__, node), timeout=120)


async def _cut_off_with_callers(role: int, run: Experiment) -> None:
    """Cut a node off from its peers, while all callers have their connections to that node."""
    deployment = run.deployment
    cluster = run.deployment.cluster
    service = run.deployment.service
    node = (await deployment.list_nodes_leader_first())[role]
    plain = PlainCaller(service.url)
    service.withheld = NAMES.keys() - {node}
    service.close_connections()
    reading = asyncio.create_task(plain.run())
    try:
        await cluster.wait_for("a plain read", lambda: bool(plain.served_at))
        await run.expect_writes(0.5)
        service.withheld = set()
        with deployment.cut_off(node):
            await cluster.wait_for(f"the balancer to drop {node}", lambda: node not in service.ready)
            dropped_at = service.dropped_at[node]
            await run.expect_writes(run.seconds)
            await cluster.wait_for("a plain read at another node", lambda: plain.served_at[-1] > dropped_at)
    finally:
        reading.cancel()
        await asyncio.wait([reading])
    run.sdk_return_seconds.append(run.callers.find_time_all_had_written(dropped_at) - dropped_at)
    run.plain_return_seconds.append(min(each for each in plain.served_at if each > dropped_at) - dropped_at)


Fault = Callable[[Experiment], Awaitable[None]]
LOST_NODE_FAULTS: dict[str, Fault] = {
    "cut-off-leader": partial(_lose_node, Deployment.cut_off, LEADER),
    "cut-off-follower": partial(_lose_node, Deployment.cut_off, FOLLOWER),
    "silent-leader": partial(_lose_node, Deployment.silence_node, LEADER),
    "silent-follower": partial(_lose_node, Deployment.silence_node, FOLLOWER),
    "frozen-leader": partial(_lose_node, Deployment.freeze_node, LEADER),
    "frozen-follower": partial(_lose_node, Deployment.freeze_node, FOLLOWER),
    "leader-without-callers": partial(_lose_node, Deployment.cut_off_from_callers, LEADER),
}
"""Lists the faults to which the limits for pauses apply."""
ROLLING_RESTART = "service-rolling-restart"
SERVICE_FAULTS: dict[str, Fault] = {
    ROLLING_RESTART: _restart_with_new_addresses,
    "service-cut-off-leader": partial(_cut_off_with_callers, LEADER),
    "service-cut-off-follower": partial(_cut_off_with_callers, FOLLOWER),
}
"""Lists the faults whose callers are behind a balancer that only spreads connections."""
FAULTS: dict[str, Fault] = {
    **LOST_NODE_FAULTS,
    **SERVICE_FAULTS,
    "silent-name-server": partial(_lose_name_servers, 1),
    "no-dns": partial(_lose_name_servers, 2),
    "broken-link": _break_one_link,
    "slow-follower": _catch_up_slowly,
    "http-1.0": _read_with_http_1_0,
    "moved-node": _move_node,
    "start-without-dns": _start_without_dns,
    "unknown-name": _remove_name,
    "name-of-other-cluster": _give_name_to_other_cluster,
}
