"""The longest result passes through three real nodes: forwarding, a snapshot, a backup, and an erasure."""

import json

import aiohttp
import pytest

from chaos.live import swoosh
from tests.helpers.common.planted import PLANTED, files_with_it
from tests.system.conftest import create

SHORT_LOG = {"SWOOSH_LOG_KEEP_ENTRIES": "20"}
OPEN_ROUTES = '[whoosh]\nanonymous = ["admin"]'
TASK = "tasks/atlas.issue-1"
RESULT = {
    "result": "🗺" * (65_536 - len(PLANTED)) + PLANTED,
    "artifacts": [f"ucxl://atlas/{number}/{'x' * 1_900}" for number in range(100)],
}


async def call(url, route, **fields):
    method, body = ("POST", json.dumps(fields)) if fields else ("GET", None)
    headers = {"Content-Type": "application/json"}
    async with aiohttp.request(method, f"{url}/api/v1/{route}", data=body, headers=headers) as response:
        assert response.ok, await response.text()
        return await response.json()


async def assert_reads_back(url):
    shown = await call(url, TASK)
    assert {name: shown[name] for name in RESULT} == RESULT


@pytest.mark.extended
async def test_a_long_result_is_forwarded_installed_restored_and_erased(found, tmp_path):
    cluster = found("--windows", "always_open")
    cluster.append_config_section(OPEN_ROUTES)
    cluster.start(environment=SHORT_LOG)
    leader = await cluster.wait_until_ready()
    away, follower = (node for node in cluster.nodes if node != leader)
    cluster.kill(away)
    url = cluster.nodes[follower]
    await call(url, "projects", project_id="atlas", core_roles=["lead"])
    await call(url, "tasks/ingest", project_id="atlas", issue={"number": 1, "title": "Draw the map"})
    await call(url, f"{TASK}/claim", agent_id="ada")
    index = (await call(url, f"{TASK}/complete", agent_id="ada", **RESULT))["index"]
    await create(cluster, *(f"a-{number}" for number in range(60)))

    async def is_cut():
        return (
            min([(await cluster.fetch_status_report(node))["log"]["first_index"] for node in cluster.running]) > index
        )

    await cluster.wait_for("the result to leave the logs", is_cut, 90.0)
    cluster.start(away, environment=SHORT_LOG)
    await cluster.wait_until_ready()
    await cluster.wait_for_equal_states()
    await assert_reads_back(cluster.nodes[away])

    backup = tmp_path / "backup.tar.gz"
    for done in (cluster.run_cluster_command("snapshot", "save", backup), swoosh("verify", backup)):
        assert done.returncode == 0, done.stdout + done.stderr
    restored = found("--from-snapshot", str(backup), nodes=1)
    restored.append_config_section(OPEN_ROUTES)
    restored.start()
    await restored.wait_until_ready()
    await assert_reads_back(restored.endpoints[0])

    homes = [cluster.get_node_directory(node) for node in cluster.nodes]
    assert all(map(files_with_it, homes))
    closed = cluster.run_cluster_command("close-project", "atlas", "--reason", "It is over.", "--yes", key="operator")
    assert closed.returncode == 0, closed.stderr
    cluster.run_cluster_command("erase", "atlas", "--yes")
    await cluster.wait_for("the erasure", lambda: cluster.run_cluster_command("erase", "atlas", key="").returncode == 0)
    assert list(map(files_with_it, homes)) == [[], [], []]
