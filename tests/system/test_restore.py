"""A disaster, rehearsed with the commands of docs/recovery.md: two of three disks are gone, and callers go on."""

import json
import shutil
import tarfile
from pathlib import Path

import pytest

from chaos.live import LiveCluster
from chaos.live.disk import wipe_store
from swoosh.client import Accepted, Client, Key
from swoosh.restore import RESTORE_INDEX_GAP
from tests.helpers.common.archives import unpack
from tests.released.samples import SAMPLES
from tests.system.conftest import Found
from tests.system.rejoining import REJOIN, replaced

BEFORE, AFTER = range(12), range(12, 18)
SURVIVOR = "node-2"
LOST = ("node-1", "node-3")


async def create(client: Client, number: int) -> Accepted:
    """Create a project under a key that always belongs to it."""
    name = f"project-{number}"
    outcome = await client.propose("PROJECT_CREATED", inputs={"brief": "b"}, project=name, idem_key=f"create:{name}")
    assert isinstance(outcome, Accepted), outcome
    return outcome


async def goes_on(restored: LiveCluster, key: Key, known: dict[int, Accepted], upto: int) -> None:
    """A caller of the lost cluster repeats all it has sent: what is restored gives its old outcome, the rest happens
    now, and nothing happens twice. Earlier states are still there."""
    restored.start()
    await restored.wait_until_ready()
    async with Client(restored.endpoints, key=key) as client:
        for number, before in known.items():
            again = await create(client, number)
            assert again.duplicate == (before.index <= upto), (before, again)
            if again.duplicate:
                assert (again.index, again.decision) == (before.index, before.decision)
            assert len([record async for record in client.wal(f"project-{number}") if record["seq"] == 1]) == 1
        await create(client, len(known))
        first = known[0]
        shown = await client.get("/state", project="project-0", at=str(first.index))
        assert (shown["index"], shown["state_hash"]) == (first.index, first.state_post_hash)
    await restored.wait_for_equal_states()


def at_one_moment(cluster: LiveCluster, target: Path) -> Path:
    """A copy of a running node's directory as of one moment, as a snapshot of its file system is."""
    cluster.pause_node(SURVIVOR)
    try:
        return Path(shutil.copytree(cluster.get_node_directory(SURVIVOR), target))
    finally:
        cluster.resume_node(SURVIVOR)


@pytest.mark.extended
async def test_a_cluster_that_lost_two_disks_is_restored(cluster: LiveCluster, found: Found, tmp_path: Path) -> None:
    backups = tmp_path / "backups"
    key = cluster.load_key("proposer")
    backups.mkdir()
    known = {}
    async with cluster.open_client("proposer") as client:
        for number in BEFORE:
            known[number] = await create(client, number)
        done = cluster.run_cluster_command("snapshot", "save", backups, "--keep", 14, via=["node-1"])
        assert done.returncode == 0, done.stderr
        frozen = at_one_moment(cluster, tmp_path / "frozen")
        for number in AFTER:
            known[number] = await create(client, number)
    cluster.kill(*cluster.nodes)
    for node in LOST:
        shutil.rmtree(cluster.get_node_directory(node))

    [saved] = backups.iterdir()
    from_backup = found("--from-snapshot", str(saved))
    origin = json.loads((from_backup.directory / "cluster.json").read_text())["origin"]
    assert origin["cluster_id"] == cluster.cluster_id
    assert known[BEFORE[-1]].index <= origin["index"] < known[AFTER[0]].index
    await goes_on(from_backup, key, known, origin["index"])
    from_backup.close()

    then = json.loads((found("--from-store", str(frozen), nodes=1).directory / "cluster.json").read_text())["origin"]
    assert known[BEFORE[-1]].index <= then["index"] < known[AFTER[0]].index

    left = found("--from-store", str(cluster.get_node_directory(SURVIVOR)), nodes=1)
    await goes_on(left, key, known, known[AFTER[-1]].index)


@pytest.mark.extended
async def test_a_node_of_a_restored_cluster_can_be_replaced(found: Found, tmp_path: Path) -> None:
    """Its new store begins with the genesis, which does not hold the restored state, so it installs that of a peer."""
    with tarfile.open(SAMPLES[0].with_suffix(".tar.xz")) as archive:
        unpack(archive, tmp_path)
    restored = found("--from-store", str(tmp_path / "cluster" / "node-1"))
    restored.start("node-1", "node-3")
    await restored.wait_until_ready()
    wipe_store(restored.get_node_directory("node-2"))
    restored.start("node-2", options=REJOIN)

    async def installed() -> bool:
        report = (await restored.fetch_all_status_reports()).reports.get("node-2")
        return report is not None and report["consensus"]["last_applied"] > RESTORE_INDEX_GAP

    await restored.wait_for("node-2 to install a peer's state", installed)
    await replaced(restored, "node-2")
    async with restored.open_client(via=["node-2"]) as client:
        assert await client.state("atlas") is not None
    restored.kill("node-1")
    await restored.wait_until_ready()
    async with Client(restored.endpoints, key=Key.load(tmp_path / "cluster" / "keys" / "proposer.pem")) as client:
        await create(client, 1)
