"""A stored council opens in this build, and finishes the plan that it had locked before the upgrade."""

import tarfile
from pathlib import Path

import aiohttp
import pytest
from click.testing import CliRunner

from chaos.live import LiveCluster, find_free_base_port
from cluster.cli import main
from tests.helpers.common.archives import unpack
from tests.helpers.node.terminal import typed
from tests.released.council_maker import ARTIFACTS, LONG_TEXT, PROJECT, step
from tests.released.samples import move
from tests.released.whoosh_steps import REPOSITORY, call, hear, reject_first_result, serving_whoosh

HERE = Path(__file__).parent


def unpack_version(sample, folder):
    with tarfile.open(sample) as archive:
        unpack(archive, folder)
    return folder / "cluster"


def assert_verifies(home):
    done = CliRunner().invoke(main, ["verify", str(home / "node-1"), "--replay"])
    assert done.exit_code == 0 and "replay of" in done.stdout, done.output


@pytest.mark.parametrize("sample", sorted(HERE.glob("council-*.tar.xz")), ids=lambda path: path.name)
def test_a_stored_council_replays_to_its_state(sample, tmp_path):
    assert_verifies(unpack_version(sample, tmp_path))


@pytest.mark.system
async def test_a_plan_that_was_locked_before_the_upgrade_is_finished_after_it(tmp_path):
    home = unpack_version(HERE / "council-4.tar.xz", tmp_path)
    move(home, find_free_base_port(1))
    cluster = LiveCluster(home)
    try:
        cluster.start()
        await cluster.wait_until_ready()
        activated = await typed("upgrade", "activate", "--wait", *cluster.build_client_options("admin"))
        assert activated.exit_code == 0, activated.output
        result = {"task": "lexer", "evidence": "ucxl://lexer", "result": "A lexer."}
        await step(cluster, "agent-2", "EXECUTION_TASK_COMPLETED", result, window="second")
        await step(cluster, "proposer", "EXECUTION_REVIEW_OPENED", window="second")
        for reviewer, task in ("agent-2", "parser"), ("operator", "lexer"):
            verdict = {"verdict": "approve", "tasks": [task]}
            await step(cluster, reviewer, "EXECUTION_APPROVAL_RECORDED", verdict, window="second")
        await step(cluster, "proposer", "EXECUTION_APPROVED", window="second")
        await step(cluster, "proposer", "EXECUTION_NEXT_WINDOW", window="third")
        async with cluster.open_client("operator") as client:
            tasks = (await client.get("/council/tasks", project=PROJECT))["tasks"]
        assert cluster.stop("node-1") == 0
    finally:
        cluster.close()
    assert [(each["id"], each["cycle"], each["result"]) for each in tasks] == [
        ("lexer", 2, "A lexer."),
        ("parser", 2, "The second parser."),
    ]
    assert_verifies(home)


@pytest.mark.system
async def test_whooshs_callers_wait_for_the_activation_and_then_go_on(tmp_path):
    home = unpack_version(HERE / "council-9.tar.xz", tmp_path)
    move(home, find_free_base_port(1))
    cluster = LiveCluster(home)
    task = "tasks/draco.issue-12"
    try:
        with serving_whoosh(cluster):
            cluster.start()
            await cluster.wait_until_ready()
            project = {"project_id": "draco", "repository": REPOSITORY, "core_roles": ["lead"]}
            for route, body in ("projects", project), ("agents/register", {"agent_id": "ada"}):
                async with aiohttp.request("POST", f"{cluster.endpoints[0]}/api/v1/{route}", json=body) as response:
                    refusal = await response.json()
                assert (response.status, refusal["admitted"]) == (503, False)
                assert "swoosh upgrade activate" in refusal["error"]
            async with cluster.open_client("operator") as client:
                assert await client.state("draco") is None
                new_input = {"role": "lead", "agent": "ada", "vacated_ms": 0}
                refused = await client.propose("COUNCIL_ROLE_CLAIMED", inputs=new_input, project=PROJECT)
                assert "swoosh upgrade activate" in refused.help

            activated = await typed("upgrade", "activate", "--wait", *cluster.build_client_options("admin"))
            assert activated.exit_code == 0, activated.output
            issue = await reject_first_result(cluster, "draco")
            assert (await call(cluster, f"{task}/claim", "first claim", agent_id="ada"))["duplicate"]
            await call(cluster, f"{task}/claim", agent_id="ada")
            closed, reopened = issue.closed("mona"), issue.reopened("mona")
            await hear(cluster, reopened)
            assert (await hear(cluster, closed))["ignored"]
            assert not (await call(cluster, f"{task}/complete", agent_id="ada", result="right map"))["duplicate"]
            assert cluster.stop("node-1") == 0
    finally:
        cluster.close()
    assert_verifies(home)


@pytest.mark.system
async def test_stored_reports_read_back(tmp_path):
    home = unpack_version(HERE / "council-11.tar.xz", tmp_path)
    move(home, find_free_base_port(1))
    cluster = LiveCluster(home)
    try:
        with serving_whoosh(cluster):
            cluster.start()
            await cluster.wait_until_ready()
            async with cluster.open_client("operator") as client:
                tasks = [await client.get(f"/api/v1/tasks/fornax.{name}") for name in ("map", "issue-1")]
                delivered, waiting = (await client.get("/api/v1/councils/fornax/artifacts"))["submissions"]
                council = await client.get("/api/v1/councils/draco")
                state = await client.state("fornax")
    finally:
        cluster.close()
    assert "'Ingested'" in str(state.projection)
    assert [(each["result"], each["artifacts"]) for each in (*tasks, delivered)] == [(LONG_TEXT, ARTIFACTS)] * 3
    assert tasks[1]["reviews"][0]["reason"] == waiting["result"] == council["requested"]["project_brief"] == LONG_TEXT
