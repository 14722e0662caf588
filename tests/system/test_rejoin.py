"""A member whose disk was lost or restored to an earlier state returns, with the commands an operator uses."""

import pytest

from chaos.live import LiveCluster, swoosh
from chaos.live.disk import wipe_store
from tests.system.conftest import Found
from tests.system.rejoining import REJOIN, replaced, wait_for_new_store

VICTIM = "node-2"


async def test_a_new_store_with_other_settings_is_accepted_only_on_request(found: Found) -> None:
    cluster = found()
    home = cluster.get_node_directory(VICTIM)
    wipe_store(home)
    file = home / "swoosh.toml"
    file.write_text("projects_per_signer = 7\n" + file.read_text())
    cluster.start("node-1", "node-3")
    cluster.start(VICTIM, options=REJOIN)
    await wait_for_new_store(cluster, VICTIM)

    refused = cluster.run_cluster_command("member", "replace", VICTIM, "--yes")
    assert refused.returncode == 1 and "differs from the members in projects_per_signer" in refused.stderr
    assert "once all are ready, add --allow-difference projects_per_signer" in refused.stderr
    await replaced(cluster, VICTIM, "--allow-difference", "projects_per_signer")


@pytest.mark.extended
async def test_a_healthy_store_is_not_replaced_without_an_order(cluster: LiveCluster) -> None:
    cluster.stop(VICTIM)
    cluster.start(VICTIM, options=REJOIN)
    assert await cluster.wait_for_exit(VICTIM) == 1, "nobody is there to say yes"
    cluster.start(VICTIM)
    await cluster.wait_for_equal_states()
    done = cluster.run_cluster_command("member", "replace", VICTIM, "--yes")
    assert done.returncode == 1 and "serve --rejoin" in done.stderr


@pytest.mark.extended
async def test_the_first_store_of_a_node_is_made_once_and_only_before_the_cluster_starts(found: Found) -> None:
    made = found("--windows", "always_open")

    def init(node: str, where: str) -> str:
        done = swoosh(
            "init", "--genesis", made.directory / "genesis.json", "--node", node, made.get_node_directory(where)
        )
        return done.stderr if done.returncode else "made"

    for node in made.nodes:
        wipe_store(made.get_node_directory(node))
        assert init(node, node) == "made"
    assert init(VICTIM, VICTIM) != "made"
    assert "directory of node-1" in init(VICTIM, "node-1")
    made.start("node-1", "node-3")
    await made.wait_until_ready()
    wipe_store(made.get_node_directory(VICTIM))
    assert "the cluster has started" in init(VICTIM, VICTIM)
    assert not (made.get_node_directory(VICTIM) / "store").exists()
    made.start(VICTIM, options=REJOIN)
    await replaced(made, VICTIM)
