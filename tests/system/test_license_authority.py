"""Real nodes with a license authority that denies and stalls. They need no help from an operator.

A token is valid for three seconds here. The tests wait for reports of the nodes, not for a fixed time.
"""

import json
import tomllib
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest

from chaos.live import LiveCluster
from chaos.live.scripted import PROJECT, ScriptedProject, boot
from cluster.standins.kaching import SEALED_SECRET_FILE_NAME
from swoosh.client import Refused
from tests.helpers.node.sealed import seal_for
from tests.system.conftest import Found, Start


@pytest.fixture
def authority(start: Start, tmp_path: Path) -> str:
    """A simulated license authority: the lines of a node's swoosh.toml that point to it."""
    program = start("simulate", "kaching", "--port", 0, "--license", "lic-of-the-test", tmp_path)
    program.wait_for_log_pattern('public_key = ".+"\n')
    order(program.read_log(), life_ms=3_000)
    return program.read_log()


def order(authority: str, **members: object) -> None:
    """Change its behaviour."""
    url = tomllib.loads(authority)["kaching"]["url"]
    urlopen(Request(f"{url}/control", json.dumps(members).encode(), method="PATCH"), timeout=10).close()


async def hears(cluster: LiveCluster, text: str) -> None:
    """Wait until the leader reports this about its license provider."""

    async def said() -> bool:
        reports = (await cluster.fetch_all_status_reports()).reports.values()
        return any(text in (report["providers"]["kaching"] or "") for report in reports if report["providers"])

    await cluster.wait_for(f"the leader to say {text!r}", said)


async def outbound(cluster: LiveCluster) -> set[str]:
    return {report["outbound"] for report in (await cluster.fetch_all_status_reports()).reports.values()}


@pytest.mark.extended
async def test_a_denial_blocks_projects_until_it_ends_and_a_silent_authority_does_not(
    found: Found, authority: str, tmp_path: Path
) -> None:
    cluster = found("--windows", "always_open")
    for node in cluster.nodes:
        seal_for(cluster.get_node_directory(node), SEALED_SECRET_FILE_NAME, (tmp_path / "kaching.secret").read_text())
        with (cluster.get_node_directory(node) / "swoosh.toml").open("a") as file:
            file.write(f"\n{authority}")
    cluster.start()
    project = ScriptedProject(cluster)
    await project.connect_to_followers()
    await boot(project)
    await project.propose_until_accepted(
        "proposer", "INGESTION_SOURCES_RESOLVED", {"sources": ["https://example.org/repository"]}
    )

    with pytest.raises(HTTPError, match="400") as refusal:
        order(authority, status="unheard of")
    refusal.value.close()
    order(authority, status="denied")
    await project.wait_for_phase("License", "EXPIRED")
    async with cluster.open_client("proposer") as client:
        refused = await client.propose("INGESTION_FAILED", inputs={"reason": "r"}, project=PROJECT)
    assert isinstance(refused, Refused) and refused.code == "PAUSED", refused
    assert await outbound(cluster) == {"license lic-of-the-test is denied"}
    await hears(cluster, "lic-of-the-test is denied, the authority says")
    cluster.kill(project.leader)
    await project.connect_to_followers()
    assert (await project.read_region("License"))["Phase"] == "EXPIRED"
    order(authority, status="active")
    await project.wait_for_phase("License", "ACTIVE")

    order(authority, outage="reset")
    await project.wait_for_phase("License", "GRACE")
    order(authority, outage="none", latency_ms=60_000)
    await project.propose_until_accepted("proposer", "INGESTION_FAILED", {"reason": "grace holds nobody up"})
    await hears(cluster, "TimeoutError")
    assert await outbound(cluster) == {"open"}
    await project.close()
