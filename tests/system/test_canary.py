"""A secret sent to real nodes reaches none of their disks, and a person releases the project from quarantine."""

import json
from pathlib import Path
from typing import Any

import pytest

from chaos.live import LiveCluster
from cluster.storage.kv import ColumnFamily, RocksKeyValue
from swoosh.client import Accepted, Client, Refused
from tests.helpers.common.secrets import A20, CANARY

PROJECT = "canary"


def written(cluster: LiveCluster) -> list[tuple[Path, bytes]]:
    """Every file of the cluster: stores, snapshots, logs, configuration."""
    return [(path, path.read_bytes()) for path in cluster.directory.rglob("*") if path.is_file()]


def rows(cluster: LiveCluster) -> list[tuple[Path, bytes]]:
    """Every row of every store and snapshot, which in its file may be compressed."""
    found = []
    for mark in cluster.directory.rglob("CURRENT"):
        kv = RocksKeyValue.open(mark.parent)
        found += [(mark.parent, key + value) for family in ColumnFamily for key, value in kv.iterate(family)]
        kv.close()
    return found


def holding(kept: list[tuple[Path, bytes]], text: str) -> set[Path]:
    return {path for path, data in kept if text.encode() in data}


async def snapshots(client: Client) -> bool:
    return bool((await client.get("/snapshots"))["snapshots"])


async def refused(client: Client, transition: str, inputs: dict[str, Any]) -> Refused:
    """Repeat a stale proposal, because the steward boots the project at the same time."""
    outcome = await client.propose(transition, inputs=inputs, project=PROJECT, on_stale="resubmit")
    assert isinstance(outcome, Refused), outcome
    return outcome


@pytest.mark.extended
async def test_a_secret_reaches_no_disk_and_its_project_waits_for_a_person(
    cluster: LiveCluster, tmp_path: Path
) -> None:
    leader = await cluster.wait_until_ready()
    follower = next(node for node in cluster.running if node != leader)
    marker = "a perfectly harmless brief"
    async with cluster.open_client("proposer", via=[follower]) as client:
        created = await client.propose("PROJECT_CREATED", inputs={"brief": marker}, project=PROJECT)
        assert isinstance(created, Accepted), created
        found = await refused(client, "INGESTION_SOURCES_RESOLVED", {"sources": [f"https://x.example/?k={CANARY}"]})
        assert (found.code, found.quarantined) == ("QUARANTINED", True)
        assert [each["location"] for each in found.findings] == ["inputs.sources[0]"]
    await cluster.wait_for_equal_states()

    shown = cluster.run_cluster_command("quarantine", "show", "-o", "json", key="", via=[leader])
    assert [each["Rule"] for each in json.loads(shown.stdout)[PROJECT]["Findings"]] == ["openai-secret"], shown.stderr
    release = ("quarantine", "release", "--project", PROJECT, "--reason", "rotated", "--yes")
    assert "NOT_AUTHORISED" in cluster.run_cluster_command(*release, key="operator").stderr
    done = cluster.run_cluster_command(*release, key="policy")
    assert done.returncode == 0, done.stderr

    lenient = tmp_path / "policy.toml"
    lenient.write_text('version = "2"\n[[verdicts]]\nrule = "openai-secret"\nverdict = "redact"\n')
    async with cluster.open_client("proposer") as client:
        await refused(client, "INGESTION_SOURCES_RESOLVED", {"sources": [f"https://y.example/?k={CANARY}"]})
    done = cluster.run_cluster_command(
        "quarantine", "reassess", "--project", PROJECT, "--policy", lenient, key="policy"
    )
    assert done.returncode == 0, done.stderr
    async with cluster.open_client(via=[leader]) as client:
        state = await client.state(PROJECT)
        assert state is not None
        region = state.projection["Policy"]
    assert (region["Phase"], region["PolicyVersion"], region["Findings"]) == ("CLEAR", "2", [])

    content = tmp_path / "content"
    content.mkdir()
    (content / "a.env").write_text(f"api_key={A20}\n")
    scanned = cluster.run_cluster_command("scan", content, "--report", "sha256-" + "ab" * 32, key="provider")
    assert scanned.returncode == 1 and "recorded as sha256-" in scanned.stderr, scanned.stderr

    async with cluster.open_client(via=[leader]) as client:
        await cluster.wait_for("a snapshot", lambda: snapshots(client))
    for node in cluster.running:
        assert cluster.stop(node) == 0
    kept = [*written(cluster), *rows(cluster)]
    assert len(holding(kept, marker)) >= 3, "the search is good for something: it finds what each store does hold"
    assert not any(holding(kept, secret) for secret in (CANARY, CANARY[:20], A20))
    said = b"".join(data for path, data in kept if path.suffix == ".log")
    assert b"request refused by policy" in said and b"inputs.sources[0]" in said
