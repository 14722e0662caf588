"""Real nodes of an old release get a version with another statechart, one by one and under load.

No call fails, and all nodes agree. The old version runs with today's packages.
"""

from __future__ import annotations

import asyncio
import json
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest

from chaos.live import LiveCluster, swoosh
from chaos.live.run import run_plan_callers
from chaos.live.tools import unpack_version
from chaos.workload.solo import CHART, next_chart, next_text
from cluster.chaos.plan import Plan
from cluster.chaos.programs import UnsupportedOnMachine
from cluster.chaos.result import list_unanswered_calls
from swoosh.client import Accepted, Outcome, Refused
from tests.system.conftest import Found

CLIENTS = 4
OLD_RELEASE = "595a86e"


@pytest.fixture
def old(tmp_path: Path) -> Path:
    """The folder of an old release."""
    try:
        return unpack_version(OLD_RELEASE, tmp_path / "old")
    except UnsupportedOnMachine as reason:
        pytest.skip(str(reason))


@pytest.fixture
def new(tmp_path: Path) -> Path:
    """The folder of a later version: today's code with another statechart."""
    folder = tmp_path / "new"
    for package in ("cluster", "swoosh"):
        shutil.copytree(CHART.parent / package, folder / package)
    (folder / CHART.name).write_text(next_text(), encoding="utf-8")
    return folder


def install(cluster: LiveCluster, node: str, version: Path) -> None:
    cluster.versions[node] = version


async def replace(cluster: LiveCluster, node: str, version: Path) -> None:
    """Restart a node with another version."""
    assert await asyncio.to_thread(cluster.stop, node) == 0
    install(cluster, node, version)
    cluster.start(node)
    await cluster.wait_until_ready()


async def upgrade(cluster: LiveCluster, version: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    """`swoosh upgrade` of the later version."""
    words = (
        "upgrade",
        *arguments,
        *cluster.build_client_options("admin" if "activate" in arguments else ""),
        "-o",
        "json",
    )
    return await asyncio.to_thread(swoosh, *words, version=version)


async def pause_by_its_new_name(cluster: LiveCluster) -> Accepted | Refused:
    async with cluster.open_client("operator") as client:
        outcome = await client.propose("HOLD", inputs={"reason": "r"}, project="default")
    assert isinstance(outcome, Accepted | Refused)
    return outcome


async def share_a_project(cluster: LiveCluster, node: str) -> list[Outcome]:
    """Callers that ask one node for their turns at one project."""

    async def work(caller: int) -> list[Outcome]:
        async with cluster.open_client("policy", via=[node]) as client:
            return [await client.propose(**policy(f"{caller}.{step}"), on_stale="resubmit") for step in range(3)]

    def policy(version: str) -> dict[str, Any]:
        return {"transition": "POLICY_UPDATED", "inputs": {"policy_version": version, "policy": "x", "quarantines": []}}

    return [outcome for each in await asyncio.gather(*map(work, range(CLIENTS))) for outcome in each]


@pytest.mark.extended
async def test_nodes_get_another_statechart_one_by_one(found: Found, old: Path, new: Path, tmp_path: Path) -> None:
    cluster = found("--windows", "always_open", version=old)
    first, second, third = cluster.nodes
    for node in cluster.nodes:
        install(cluster, node, old)
    cluster.start()
    await cluster.wait_until_ready()
    callers = Plan(why="Nobody notices an upgrade.", steps=(), callers=CLIENTS, answered=True)
    async with run_plan_callers(cluster, tmp_path / "history.jsonl", callers) as journal:
        await replace(cluster, first, new)
        await replace(cluster, first, old)  # until the activation there is a way back
        await replace(cluster, first, new)
        assert await cluster.wait_until_ready() != first, "a leader of an old release knows no turns"
        assert {type(outcome) for outcome in await share_a_project(cluster, first)} == {Accepted}
        await replace(cluster, second, new)
        refused = await upgrade(cluster, new, "activate")
        assert refused.returncode == 1 and third in refused.stdout, refused.stdout
        await replace(cluster, third, new)
        check = await upgrade(cluster, new, "check")
        assert check.returncode == 0, check.stdout + check.stderr
        assert json.loads(check.stdout)["supported_by"] == [first, second, third]
        assert isinstance(await pause_by_its_new_name(cluster), Refused), "the old chart is in force"
        activated = await upgrade(cluster, new, "activate")
        assert activated.returncode == 0, activated.stdout + activated.stderr
        assert isinstance(await pause_by_its_new_name(cluster), Accepted)
    assert list_unanswered_calls(journal.events) == []
    agreed = await cluster.wait_for_equal_states()
    assert {report["chart_hash"] for report in agreed.reports.values()} == {next_chart().hash}
    assert [await asyncio.to_thread(cluster.stop, node) for node in cluster.nodes] == [0, 0, 0]
    verified = swoosh("verify", cluster.get_node_directory(second), "--replay", version=new)
    assert verified.returncode == 0, verified.stdout + verified.stderr
