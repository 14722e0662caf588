"""Three processes with short logs: a node that lacks removed entries gets a snapshot over the network."""

import json

import pytest

from chaos.live import LiveCluster, swoosh
from tests.system.conftest import Found, create

SHORT = {"SWOOSH_LOG_KEEP_ENTRIES": "20", "SWOOSH_INSTALL_MIB_PER_SECOND": "8"}
WRITTEN = 60


async def log_of(cluster: LiveCluster, node: str) -> tuple[int, int]:
    report = await cluster.fetch_status_report(node)
    return report["log"]["first_index"], report["log"]["last_index"]


async def left_behind(cluster: LiveCluster) -> str:
    """A follower that was down while the others removed the entries it lacks."""
    cluster.start(environment=SHORT)
    leader = await cluster.wait_until_ready()
    follower = next(node for node in cluster.nodes if node != leader)
    _, had = await log_of(cluster, follower)
    cluster.kill(follower)
    await create(cluster, *(f"a-{number}" for number in range(WRITTEN)))

    async def is_cut() -> bool:
        return min([(await log_of(cluster, node))[0] for node in cluster.running]) > had + 1

    await cluster.wait_for("the logs to be cut", is_cut, 90.0)
    return follower


@pytest.mark.extended
async def test_a_follower_behind_the_cut_installs_a_snapshot(found: Found) -> None:
    cluster = found("--windows", "always_open")
    follower = await left_behind(cluster)
    cluster.start(follower, environment=SHORT)
    await cluster.wait_until_ready()
    await cluster.wait_for_equal_states()
    assert '"event": "restart"' in cluster.get_log_path(follower).read_text()
    events = cluster.run_cluster_command("events").stdout
    assert "restarted itself: a snapshot is ready" in events
    assert "installed a peer's snapshot" in events
    home = cluster.directory / follower
    assert {path.name for path in home.glob("store*")} == {"store-1"}
    assert (home / "CURRENT_STORE").read_text() == "store-1"
    assert not (home / "install.ready").exists()
    await create(cluster, "b")
    await cluster.wait_for_equal_states()
    for node in cluster.nodes:
        assert cluster.stop(node) == 0
        done = swoosh("verify", cluster.get_node_directory(node))
        assert done.returncode == 0, done.stdout + done.stderr
    cluster.start(environment=SHORT)
    await cluster.wait_until_ready()
    await cluster.wait_for_equal_states()


@pytest.mark.extended
async def test_an_operator_takes_a_snapshot_and_sees_it(found: Found) -> None:
    cluster = found(nodes=1)
    cluster.start()
    await cluster.wait_until_ready()
    saved = cluster.run_cluster_command("snapshot", "save", "--timeout", 90, "-o", "json")
    assert saved.returncode == 0, saved.stderr
    kept = json.loads(saved.stdout)
    assert json.loads(cluster.run_cluster_command("snapshot", "list", "-o", "json", key="").stdout) == [kept]
    directory = cluster.get_node_directory(kept["node"]) / "snapshots"
    (on_disk,) = json.loads(swoosh("snapshot", "list", directory, "-o", "json").stdout)
    assert on_disk["snapshots"] == kept["snapshots"]
    assert swoosh("verify", directory / str(kept["snapshots"][-1]["lastAppliedIndex"])).returncode == 0
