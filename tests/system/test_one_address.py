"""Operators reach every node through one address, behind a balancer that changes the node with each connection."""

import asyncio
import json
import subprocess
import sys
import tarfile
from contextlib import asynccontextmanager

import aiohttp
import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from chaos.live.connection_balancer import ConnectionBalancer
from cluster.chaos.programs import find_free_base_port, find_free_port
from tests.system.conftest import create

pytestmark = pytest.mark.timeout(400)


def commands_at(cluster, url):
    async def run(*words, signed=False, code=0):
        key = ["--key", cluster.keys / "admin.pem"] if signed else []
        done = await asyncio.to_thread(cluster.swoosh, *words, *key, "--endpoint", url, "--output", "json")
        assert done.returncode == code, done.stdout + done.stderr
        return json.loads(done.stdout or "null")

    return run


@asynccontextmanager
async def behind_service(cluster):
    async with ConnectionBalancer(cluster.nodes).run() as service:
        yield service, commands_at(cluster, service.url)


async def test_commands_reach_each_node_and_name_one_that_is_down(cluster, tmp_path):
    nodes = sorted(cluster.nodes)
    async with behind_service(cluster) as (service, run):
        assert (await run("upgrade", "check"))["supported_by"] == nodes
        await run("snapshot", "save", tmp_path / "backup.snap", signed=True)
        assert cluster.swoosh("snapshot", "inspect", tmp_path / "backup.snap").returncode == 0
        assert [each["node"] for each in await run("snapshot", "list")] == nodes
        await run("debug", "bundle", "--out", tmp_path / "bundle")
        with tarfile.open(tmp_path / "bundle") as bundle:
            reports = [json.load(bundle.extractfile(name)) for name in bundle.getnames() if name.endswith("/health")]
        assert sorted(each["node"] for each in reports) == nodes

        service.withheld = {leader := await cluster.wait_until_ready()}
        assert (await run("leader", "transfer", signed=True))["from"] == leader
        await asyncio.to_thread(cluster.stop, leader)
        await cluster.wait_until_ready()
        status = await run("status")
        assert (status["verdict"], len(status["nodes"]), status["agree"]["nodes"]) == ("degraded", 2, 3)
        assert f"cannot reach {leader}" in status["silent"][leader]

    cluster.kill(cluster.running[0])
    async with aiohttp.ClientSession(cluster.nodes[cluster.running[0]]) as session:

        async def is_let_go():
            async with session.get("/state") as response:
                return (response.status, response.headers.get("Connection")) == (503, "close")

        await cluster.wait_for("the last node to let its callers go", is_let_go)


async def test_a_backup_goes_on_if_its_orders_first_reach_a_node_that_is_cut_off(found, tmp_path):
    cluster = found(nodes=1)
    refused = []
    cluster.start()
    url = cluster.nodes[await cluster.wait_until_ready()]

    async def balance(request):
        if request.method == "POST" and request.path not in refused:
            refused.append(request.path)
            return web.json_response({"success": False, "code": "OUTCOME_UNKNOWN", "admitted": True}, status=503)
        body = await request.read()
        async with aiohttp.request(request.method, url + request.path_qs, headers=request.headers, data=body) as answer:
            return web.Response(status=answer.status, body=await answer.read(), content_type=answer.content_type)

    async with RawTestServer(balance) as balancer:
        await commands_at(cluster, balancer.make_url(""))("snapshot", "save", tmp_path / "backup.snap", signed=True)
    assert refused == ["/admin/snapshot", "/admin/backup", "/transition"] and (tmp_path / "backup.snap").exists()


def test_loading_aiohttp_does_not_count_against_a_nodes_time_to_respond():
    program = """
import asyncio, sys
from cluster.cli.operations import health_survey

async def get(*_, **__):
    sys.exit(0 if "aiohttp" in sys.modules else "the timeout runs, and aiohttp is not loaded")

health_survey.Client.get = get
asyncio.run(health_survey.fetch_health_of_endpoints(["https://127.0.0.1:1"], 1))
"""
    subprocess.run([sys.executable, "-c", program], check=True)


@pytest.mark.extended
async def test_a_key_is_enough_for_a_backup_and_an_erasure_with_restricted_reads(found, tmp_path):
    cluster = found("--windows", "always_open")
    cluster.start(environment={"SWOOSH_HTTP_READERS": "keys"})
    await cluster.wait_until_ready()
    await create(cluster, "atlas")
    async with behind_service(cluster) as (_, run):
        await run("snapshot", "save", tmp_path / "backup.snap", signed=True)
        await run("close-project", "atlas", "--reason", "done", "--yes", "--key", cluster.keys / "operator.pem")
        assert sorted((await run("erase", "atlas", "--yes", signed=True))["nodes"]) == sorted(cluster.nodes)


@pytest.mark.extended
async def test_members_change_although_no_node_is_reached_at_its_own_address(found):
    cluster = found()
    new = f"node-4=127.0.0.1:{find_free_base_port(1) + 1}"

    def start_hidden(node):
        cluster.register_node(node, f"http://{(address := f'127.0.0.1:{find_free_port()}')}")
        cluster.start(node, environment={"SWOOSH_HTTP_LISTEN": address})

    for node in list(cluster.nodes):
        start_hidden(node)
    await cluster.wait_until_ready()
    async with behind_service(cluster) as (_, run):
        change = ("member", "change", cluster.directory, "node-1", "node-2", new)
        await run(*change, "--wait", 0, code=75)
        assert "node-4 did not answer" in (await run("upgrade", "check", code=1))["obstacles"][0]
        start_hidden("node-4")
        assert list((await run(*change, "--wait", 120))["members"]) == ["node-1", "node-2", "node-4"]
    async with aiohttp.request(
        "GET", f"{cluster.nodes['node-4']}/health", headers={"X-Swoosh-To-Node": "node-3"}
    ) as left:
        assert (await left.json())["node"] == "node-3"


@pytest.mark.extended
async def test_nodes_are_reached_without_a_leader(found):
    cluster = found(nodes=5)
    cluster.start("node-1", "node-2")
    for node in cluster.running:
        await cluster.wait_for(node, lambda node=node: '"serving"' in cluster.get_log_path(node).read_text())
    health = await commands_at(cluster, cluster.nodes["node-1"])("health", code=2)
    assert (sorted(health["nodes"]), sorted(health["silent"])) == (["node-1", "node-2"], ["node-3", "node-4", "node-5"])
