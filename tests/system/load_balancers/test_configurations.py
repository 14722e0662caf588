"""What every shipped configuration of a load balancer must do, with stand-ins for the nodes."""

import asyncio
import os
import shutil
import time
from contextlib import AsyncExitStack, suppress

import aiohttp
import pytest
import yaml
from aiohttp import web
from yarl import URL

from chaos.live.load_balancers import LOAD_BALANCERS, TRAEFIK_OPTIONS
from chaos.live.outside import DEPLOY
from cluster.chaos.programs import BackgroundProgram, find_free_port
from cluster.http.connections import serve_app_on_port
from swoosh.client.transport import build_single_attempt_middleware
from tests.helpers.common.web import served
from tests.helpers.needs import needs

NOT_APPLIED = {"success": False, "code": "NO_LEADER", "admitted": False}
SLOW_SECONDS = 14
"""This is longer than any load balancer waits for a node without a WHOOSH."""


class StandInNodes:
    """Three nodes that answer probes, and describe every other request."""

    def __init__(self):
        self.is_ready = True
        self.has_whoosh = False
        self.writes = 0
        self.claims = 0
        self.read = asyncio.Event()
        self.running = [AsyncExitStack() for _ in range(3)]

    async def start(self):
        urls = []
        for stack in self.running:
            app = web.Application(client_max_size=2**23)
            app.router.add_route("*", "/{path:.*}", self.respond)
            port = await stack.enter_async_context(serve_app_on_port(app, "127.0.0.1", 0, shutdown_seconds=0.1))
            urls.append(f"http://127.0.0.1:{port}")
        return urls

    async def respond(self, request):
        body = await request.read()
        match request.path.replace("//api/", "/api/"):
            case "/health/ready" | "/leader":
                return web.Response(status=200 if self.is_ready else 503)
            case "/health/standalone":
                return web.Response(status=404 if self.has_whoosh else 200 if self.is_ready else 503)
            case "/api/v1/tasks/7/claim":  # the node that gets the first try dies
                self.claims += 1
                if self.claims == 1:
                    request.transport.abort()
            case "/api/v1/projects":
                self.claims += 1
                await asyncio.sleep(SLOW_SECONDS)
            case "/transition":  # the node that gets the first try dies, and the others have no leader
                self.writes += 1
                if self.writes == 1:
                    request.transport.abort()
                return web.json_response(NOT_APPLIED, status=503)
            case "/metrics":
                return web.Response(status=503)
            case "/watch":
                stream = web.StreamResponse(headers={"Content-Type": "text/event-stream"})
                await stream.prepare(request)
                await stream.write(b"data: first\n\n")
                await self.read.wait()
                return stream
            case "/api/v1/teams/atlas/activity":
                await (socket := web.WebSocketResponse()).prepare(request)
                await socket.send_str("first")
                await socket.receive()
                return socket
        seen = {name: request.headers.getall(name, []) for name in ("X-Request-Start", "X-Forwarded-For", "Cookie")}
        return web.json_response({"path": request.raw_path, "host": request.host, "bytes": len(body), **seen})


@pytest.fixture
def has_whoosh():
    return False


@pytest.fixture
async def nodes(has_whoosh):
    made = StandInNodes()
    made.has_whoosh = has_whoosh
    yield made
    made.read.set()
    for stack in made.running:
        await stack.aclose()


@pytest.fixture(params=[pytest.param(name, marks=needs(name)) for name in (*LOAD_BALANCERS, "haproxy3")])
def name(request, tmp_path, monkeypatch):
    if request.param == "haproxy3":
        (tmp_path / "haproxy").symlink_to(shutil.which("haproxy3"))
        monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    return request.param.removesuffix("3")


@pytest.fixture
async def http(name, nodes, tmp_path):
    balancer = LOAD_BALANCERS[name](tmp_path, await nodes.start())
    try:
        await asyncio.to_thread(balancer.start)
        async with aiohttp.ClientSession(balancer.url) as session:
            await wait_until_served(session)
            yield session
    finally:
        await asyncio.to_thread(balancer.close)


async def wait_until_served(http, **options):
    async with asyncio.timeout(30):
        while True:
            with suppress(aiohttp.ClientError):
                async with http.get("/state", **options) as answer:
                    if answer.status == 200:
                        return
            await asyncio.sleep(0.05)


async def test_a_request_arrives_unchanged_with_the_callers_address_and_its_time(name, http):
    path = "/transitions/goal%3A1%2Fx?project=a%26b"
    headers = {"Cookie": "sso=" + "a" * 31_000, "X-Request-Start": "t=1", "Host": "swoosh.test:8800"}
    sent = time.time()
    async with http.post(URL(path, encoded=True), data=bytes(1_040_000), headers=headers) as answer:
        seen = await answer.json()
    assert (seen["path"], seen["host"], seen["bytes"]) == (path, headers["Host"], 1_040_000)
    assert seen["Cookie"] == [headers["Cookie"]] and seen["X-Forwarded-For"] == ["127.0.0.1"]
    if name == "traefik":
        assert seen["X-Request-Start"] == []
    else:
        [start] = seen["X-Request-Start"]
        seconds = float(start.removeprefix("t=")) / (1 if name == "nginx" else 1_000)
        assert sent - 1 <= seconds <= time.time() + 1


async def test_not_applied_is_said_only_of_a_first_try(nodes, http):
    async with http.post("/transition", data=b"{}") as answer:
        assert answer.status >= 502 and "NO_LEADER" not in await answer.text()
    nodes.writes = 1
    async with http.post("/transition", data=b"{}") as answer:
        assert await answer.json() == NOT_APPLIED
    assert nodes.writes == 2


async def claim_at_dying_node(nodes, http, method="POST", base=""):
    """Return whether the claim has succeeded, and how often the nodes have got it."""
    nodes.claims = 0
    options = {"data": b"{}", "headers": {"Idempotency-Key": "k"}, "middlewares": [build_single_attempt_middleware()]}
    try:
        async with http.request(method, URL.build(path=f"{base}/api/v1/tasks/7/claim"), **options) as answer:
            return answer.ok, nodes.claims
    except aiohttp.ServerDisconnectedError:  # HAProxy passes the end of a reused connection on
        return False, nodes.claims


@pytest.mark.parametrize("has_whoosh", [True])
async def test_a_write_that_may_have_reached_whoosh_is_not_repeated(nodes, http):
    for method, base in (("POST", ""), ("PUT", ""), ("POST", "/")):
        assert await claim_at_dying_node(nodes, http, method, base) == (False, 1)


@pytest.mark.parametrize(
    "name", [pytest.param(each, marks=needs(each)) for each in ("haproxy", "haproxy3", "nginx")], indirect=True
)
async def test_without_whoosh_a_write_on_its_routes_is_repeated(nodes, http):
    async with asyncio.timeout(30):
        while await claim_at_dying_node(nodes, http) != (True, 2):  # until the probes have found that out
            await asyncio.sleep(0.05)


@pytest.mark.extended
@pytest.mark.parametrize("has_whoosh", [True, False])
async def test_a_slow_response_is_awaited_only_from_whoosh(nodes, http, has_whoosh):
    await asyncio.sleep(2)  # several rounds of probes
    async with http.post(URL.build(path="//api/v1/projects"), data=b"{}") as answer:
        assert (answer.status == 200) == has_whoosh
    assert nodes.claims == 1 or not has_whoosh


@pytest.mark.parametrize(
    ("has_whoosh", "path"), [(False, "/state"), (False, "/api/v1/teams?a=%2F"), (True, "/api/v1/teams?a=%2F")]
)
async def test_a_write_for_a_dead_node_reaches_another_with_its_body(nodes, http, path):
    await nodes.running[0].aclose()
    for _ in range(6):
        async with http.post(URL(path, encoded=True), data=bytes(20_000)) as answer:
            seen = await answer.json()
            assert (answer.status, seen["bytes"], seen["path"]) == (200, 20_000, path)


@pytest.mark.parametrize("has_whoosh", [True, False])
async def test_a_node_can_say_what_is_wrong_while_none_is_ready(nodes, http):
    nodes.is_ready = False
    end = time.monotonic() + 2  # several rounds of probes
    while time.monotonic() < end:
        for path in ("/state", "/api/v1/teams"):
            async with http.post(path, data=b"{}") as answer:
                assert (await answer.json())["bytes"] == 2
        await asyncio.sleep(0.1)


async def test_failed_scrapes_of_a_dead_node_do_not_take_the_others_out(http):
    for _ in range(4):
        async with http.get("/metrics?node=node-3") as answer:
            assert answer.status == 503
    async with http.get("/state") as answer:
        assert answer.status == 200


async def test_events_arrive_at_once(nodes, http):
    async with http.get("/watch") as stream:
        assert await stream.content.readline() == b"data: first\n"
        nodes.read.set()
    async with http.ws_connect("/api/v1/teams/atlas/activity") as socket:
        assert await socket.receive_str() == "first"


@needs("traefik")
async def test_traefik_finds_the_cluster_by_its_labels_under_swarm(nodes, tmp_path):
    settings = yaml.safe_load((DEPLOY / "traefik/swarm.yaml").read_text())
    labels = settings["overrides"]["balancer"]["deploy"]["labels"]
    node = URL((await nodes.start())[0])
    labels["traefik.http.services.swoosh.loadbalancer.server.port"] = str(node.port)
    network = {"Name": settings["network"], "Id": "net", "Scope": "swarm", "Driver": "overlay"}
    spec = {"Name": "swoosh_swoosh", "Labels": labels, "Mode": {"Global": {}}, "EndpointSpec": {"Mode": "dnsrr"}}
    attachment = {"Network": {"ID": "net", "Spec": {"Name": network["Name"]}}, "Addresses": [f"{node.host}/8"]}
    documents = {
        "version": {"Version": "28.0.0", "ApiVersion": "1.48"},
        "networks": [network],
        "services": [{"ID": "service", "Spec": spec}],
        "tasks": [{"ID": "task", "Status": {"State": "running"}, "NetworksAttachments": [attachment]}],
    }

    async def answer_as_docker(request):
        return web.json_response(documents.get(request.path.rpartition("/")[2], {}), headers={"Api-Version": "1.48"})

    docker = web.Application()
    docker.router.add_get("/{path:.*}", answer_as_docker)
    port = find_free_port()
    async with served(docker) as url, aiohttp.ClientSession(f"http://127.0.0.1:{port}") as http:
        options = (
            f"--entryPoints.web.address=127.0.0.1:{port}",
            f"--providers.swarm.endpoint={url.replace('http:', 'tcp:')}",
            "--providers.swarm.exposedByDefault=false",
        )
        traefik = BackgroundProgram(tmp_path / "traefik.log", "traefik", *TRAEFIK_OPTIONS, *options, ports=[port])
        try:
            await asyncio.to_thread(traefik.start)
            await wait_until_served(http, headers={"Host": "swoosh.example"})
        finally:
            await asyncio.to_thread(traefik.close)
