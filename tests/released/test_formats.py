"""The sample of each stored format opens in this build, replays, is activated, and takes a step."""

import re
import tarfile
from pathlib import Path

import pytest

from chaos.live import LiveCluster, find_free_base_port
from cluster.config import packaged_chart
from swoosh.client import Accepted
from tests.helpers.common.archives import unpack
from tests.helpers.node.terminal import typed
from tests.released.samples import move

HERE = Path(__file__).parent
SAMPLES = sorted(path for kind in ("sample", "board", "council") for path in HERE.glob(f"{kind}-*.tar.xz"))


async def assert_replays(cluster, node):
    done = await typed("verify", cluster.get_node_directory(node), "--replay")
    assert done.exit_code == 0 and "replay of" in done.stdout, done.output


def test_each_format_has_a_sample():
    manual = (HERE.parents[1] / "docs" / "reference" / "stored-formats.md").read_text()
    formats = set(re.findall(r"^\| (\d+) \|", manual, re.MULTILINE))
    assert formats == {re.search(r"\d+", path.name)[0] for path in SAMPLES}


@pytest.mark.system
@pytest.mark.parametrize("sample", SAMPLES, ids=lambda path: path.name)
async def test_a_stored_cluster_replays_is_activated_and_takes_a_step(sample, tmp_path):
    with tarfile.open(sample) as archive:
        unpack(archive, tmp_path)
    home = tmp_path / "cluster"
    move(home, find_free_base_port(len(list(home.glob("node-*")))))
    cluster = LiveCluster(home)
    admin, proposer = ("person", "person") if sample.name.startswith("board") else ("admin", "proposer")
    await assert_replays(cluster, "node-1")
    try:
        cluster.start()
        await cluster.wait_until_ready()
        async with cluster.open_client(admin) as client:
            assert (await client.get("/projects", counts="true"))["projects"], "each has a status"
            if (await client.health())["chart_hash"] != packaged_chart().hash:
                activated = await typed("upgrade", "activate", "--wait", *cluster.build_client_options(admin))
                assert activated.exit_code == 0, activated.output
        async with cluster.open_client(proposer) as client:
            created = await client.propose("PROJECT_CREATED", project="upgraded", inputs={"brief": "Go on."})
            assert isinstance(created, Accepted), created
        await cluster.wait_for_equal_states()
        async with cluster.open_client() as client:
            assert (await client.health())["chart_hash"] == packaged_chart().hash
        assert cluster.stop("node-1") == 0
    finally:
        cluster.close()
    await assert_replays(cluster, "node-1")
