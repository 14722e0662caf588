"""What runs agents or moves branches stops with one message while a statechart before the last release's is active."""

import asyncio
import subprocess

import pytest

from cluster.agents.active_statechart import StatechartTooOld, require_supported_statechart
from cluster.agents.mcp.session import join_project
from cluster.chaos.programs import SWOOSH_COMMAND
from cluster.common.refusals import OLD_STATECHART_MESSAGE
from cluster.common.versions import LAST_RELEASE_STATECHART
from cluster.config import packaged_chart
from cluster.local_cluster.home import ClusterMembershipFile, find_repository_home
from cluster.runtime.clock import SystemClock
from swoosh.client import Client, Key
from tests.cli.conftest import key_file
from tests.helpers.common.gits import Repository
from tests.helpers.core.charts import released_chart
from tests.helpers.node.terminal import listening
from tests.helpers.node.unreplicated_node import UnreplicatedNode


@pytest.fixture
async def old_node(tmp_path, monkeypatch):
    """A node under such a statechart, whose project has the repository in the working directory."""
    monkeypatch.setattr("tests.helpers.node.unreplicated_node.CHART", released_chart(LAST_RELEASE_STATECHART - 1))
    node = UnreplicatedNode()
    repository = Repository(tmp_path / "atlas")
    repository.commit({"README.md": "# Atlas\n"})
    monkeypatch.chdir(repository.path)
    async with listening(node) as url:
        home = await find_repository_home(repository.path)
        key = Key.load(key_file(tmp_path, "operator"))
        home.store_cluster_membership(ClusterMembershipFile((url,), "default"), key)
        yield node


@pytest.mark.slow
@pytest.mark.parametrize("words", [("up",), ("agent", "--", "true"), ("target", "reset", "main", "--yes")])
async def test_a_command_stops_before_it_changes_anything(old_node, words):
    before = old_node.machine.position.index
    done = await asyncio.to_thread(subprocess.run, [*SWOOSH_COMMAND, *words], capture_output=True, text=True)
    assert done.returncode == 1 and done.stderr.count(OLD_STATECHART_MESSAGE) == 1, done.stderr
    assert old_node.machine.position.index == before


async def test_an_agent_cannot_join_through_mcp(old_node, tmp_path):
    with pytest.raises(StatechartTooOld):
        async with join_project(tmp_path / "atlas", "claude", SystemClock()):
            pass


async def test_the_statechart_of_the_last_release_is_supported(monkeypatch, tmp_path):
    charts = {int(each.version): each for each in (packaged_chart(), *packaged_chart().others)}
    monkeypatch.setattr("tests.helpers.node.unreplicated_node.CHART", charts[LAST_RELEASE_STATECHART])
    async with (
        listening(UnreplicatedNode()) as url,
        Client([url], key=Key.load(key_file(tmp_path, "operator"))) as client,
    ):
        assert await require_supported_statechart(client) is None
