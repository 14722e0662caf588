"""Which node the shipped HAProxy chooses, and what becomes of a request whose node falls ill."""

import asyncio
import subprocess
from contextlib import AsyncExitStack

import aiohttp
import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from chaos.live.outside import Haproxy
from tests.helpers.needs import needs

pytestmark = [needs("haproxy"), pytest.mark.usefixtures("each_haproxy")]


class StandInNode:
    """Answers probes as a node does, and every other request with its name."""

    def __init__(self, name):
        self.name = name
        self.cluster = "ours"
        self.is_leader = name == "a"
        self.is_ready = True
        self.holds_requests = self.is_frozen = False
        self.holding = asyncio.Event()
        self.released = asyncio.Event()

    async def respond(self, request):
        if self.is_frozen or (self.holds_requests and request.path == "/held"):
            self.holding.set()
            await self.released.wait()
        if request.path == "/health/live":
            return web.Response(headers={"X-Swoosh-Cluster": self.cluster})
        if request.path not in ("/health/ready", "/leader"):
            return web.Response(text=self.name)
        if request.headers.get("X-Swoosh-Cluster") not in (None, "", self.cluster):
            return web.Response(status=503, text="belongs to another cluster\n")
        return web.Response(status=200 if self.is_ready and (self.is_leader or request.path != "/leader") else 503)


@pytest.fixture
def nodes():
    return [StandInNode(name) for name in "abc"]


@pytest.fixture
async def balancer(nodes, start, tmp_path):
    async with AsyncExitStack() as stack:
        servers = [await stack.enter_async_context(RawTestServer(node.respond)) for node in nodes]
        for each in servers:  # once this is answered, the server has also accepted the last probes
            stack.push_async_callback(ask, "GET", each.make_url("/health/live"))
        stack.callback(nodes[0].released.set)
        haproxy = Haproxy.of_nodes(tmp_path, [str(each.make_url("")) for each in servers])
        # A probe that arrived while a server shuts down would leave its connection open.
        stack.push_async_callback(asyncio.to_thread, haproxy.close)
        yield await asyncio.to_thread(start, haproxy)


async def ask(method, url, headers=None):
    async with aiohttp.request(method, url, headers=headers) as response:
        return await response.text()


async def wait_until_served_by(names, method, url, headers=None):
    async with asyncio.timeout(30):
        while {await ask(method, url, headers) for _ in range(6)} != set(names):
            await asyncio.sleep(0.05)


async def hold_write_at(leader, balancer):
    await wait_until_served_by(leader.name, "POST", balancer.url)
    leader.holds_requests = True
    write = asyncio.ensure_future(ask("POST", f"{balancer.url}/held"))
    await leader.holding.wait()
    return write


async def test_writes_follow_the_leader_and_reads_are_spread(nodes, balancer):
    nodes[0].is_leader = False
    await wait_until_served_by("abc", "POST", balancer.url)
    nodes[2].is_leader = True
    await wait_until_served_by("c", "POST", balancer.url)
    await wait_until_served_by("abc", "GET", balancer.url)
    await wait_until_served_by("c", "GET", balancer.leader_url)


async def test_a_node_that_is_not_ready_finishes_its_requests_and_gets_no_more(nodes, balancer):
    write = await hold_write_at(nodes[0], balancer)
    nodes[0].is_ready = False
    await wait_until_served_by("bc", "POST", balancer.url)
    nodes[0].released.set()
    assert await write == "a"
    nodes[0].is_ready = True
    await wait_until_served_by("abc", "GET", balancer.url)


async def test_a_request_for_one_node_reaches_it_even_if_it_is_not_ready(nodes, balancer):
    nodes[1].is_ready = False
    await wait_until_served_by("ac", "GET", balancer.url)
    for url in (balancer.url, balancer.leader_url):
        await wait_until_served_by("b", "POST", url, {"X-Swoosh-To-Node": "node-2"})
    await wait_until_served_by("abc", "GET", balancer.url, {"X-Swoosh-To-Node": "unlisted"})


async def test_a_request_at_a_frozen_node_ends_before_its_timeout(nodes, balancer):
    write = await hold_write_at(nodes[0], balancer)
    nodes[0].is_frozen = True
    try:
        assert await asyncio.wait_for(write, 11) in ("b", "c")
    except aiohttp.ServerDisconnectedError:
        assert b"version 2.6." not in await asyncio.to_thread(subprocess.check_output, ["haproxy", "-v"])


async def test_the_leader_of_another_cluster_gets_no_requests(nodes, balancer):
    nodes[0].cluster = "other"
    nodes[1].is_leader = True
    await wait_until_served_by("b", "POST", balancer.url)
    await wait_until_served_by("bc", "GET", balancer.url)
    assert "belongs to another cluster" in balancer.read_log()
    for node in nodes:
        node.cluster = "restored"
    await wait_until_served_by("a", "POST", balancer.url)
