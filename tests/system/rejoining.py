"""Lets a node with a new store rejoin a real cluster."""

from chaos.live import LiveCluster

REJOIN = ("--rejoin",)


async def wait_for_new_store(cluster: LiveCluster, node: str) -> None:
    """Wait until the others report that the new store of a node waits."""

    async def waits() -> bool:
        reports = (await cluster.fetch_all_status_reports()).reports.values()
        peers = [peer for report in reports for peer in report["consensus"]["peers"]]
        return any(peer["id"] == node and peer["rejoining"] for peer in peers)

    await cluster.wait_for(f"{node} to wait with a new store", waits)


async def replaced(cluster: LiveCluster, node: str, *options: str) -> None:
    """Accept the new store of a node once the others report that it waits."""
    await wait_for_new_store(cluster, node)
    done = cluster.run_cluster_command("member", "replace", node, "--yes", *options)
    assert done.returncode == 0, done.stderr
    await cluster.wait_for_equal_states()
