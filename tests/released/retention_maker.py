"""Makes the stored sample of a node that has removed records and tasks and erased a project, with its archive.

    .venv/bin/python -m tests.released.retention_maker tests/released

It writes `retention-FORMAT.tar.xz`. Make it anew whenever its statechart changes before the release, and never
afterwards.
"""

import asyncio
import sys
import tarfile
import tempfile
from pathlib import Path

from chaos.live import LiveCluster
from swoosh.client import Accepted
from swoosh.proposal import CLUSTER
from tests.helpers.system.retention_cluster import PROJECT, add_finished_tasks, removed, started
from tests.released.board_maker import FORMAT, without_logs
from tests.system.conftest import create


async def main(target: Path) -> None:
    with tempfile.TemporaryDirectory() as folder:
        cluster = LiveCluster.create_on_free_ports(Path(folder) / "cluster", nodes=1)
        (cluster.directory / "archive").mkdir()
        await started(cluster, "../archive")
        await create(cluster, PROJECT, "erased")
        assert (
            cluster.run_cluster_command(
                "close-project", "erased", "--reason", "over", "--yes", key="operator"
            ).returncode
            == 0
        )
        assert cluster.run_cluster_command("erase", "erased", "--yes").returncode == 0
        seq = await add_finished_tasks(cluster, "parser", "lexer")
        async with cluster.open_client("admin") as admin:
            steps = [
                await admin.propose("CLUSTER_RETENTION_SET", inputs={"period_ms": 86_400_000}, project=CLUSTER),
                await admin.propose(
                    "RETENTION_SET", inputs={"period_ms": 1_000, "allow_short": True, "archive": True}, project=PROJECT
                ),
            ]
        assert all(isinstance(step, Accepted) for step in steps), steps
        await removed(cluster, seq)
        assert cluster.stop("node-1") == 0
        with tarfile.open(target / f"retention-{FORMAT}.tar.xz", "w:xz") as archive:
            archive.add(cluster.directory, "cluster", filter=without_logs)


if __name__ == "__main__":
    asyncio.run(main(Path(sys.argv[1])))
