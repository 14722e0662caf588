"""Real nodes of the last release get today's version one by one, go back, and get it again, under the chaos callers.

The chaos run's checker finds nothing lost, and every call is answered. The last release runs with today's packages.
"""

import asyncio
import json
import re

import pytest

from chaos.live import swoosh
from chaos.live.run import run_fault_plan
from chaos.live.tools import LAST_RELEASE, unpack_version
from cluster.chaos.plan import FaultKind, FaultStep, FaultTarget, Plan
from cluster.chaos.programs import UnsupportedOnMachine
from cluster.common.versions import LAST_RELEASE_STATECHART, LAST_RELEASE_VERSION
from cluster.config import packaged_chart
from cluster.runtime.children import PACKAGE_ROOT
from cluster.runtime.version import VERSION
from tests.helpers.core.charts import released_chart

pytestmark = [pytest.mark.extended, pytest.mark.timeout(900)]

RESTART = FaultStep(do=FaultKind.STOP, to=FaultTarget.IN_TURN, hold=0.0)
PLAN = Plan(why="Nobody notices an upgrade.", steps=(RESTART,), callers=4, crowd=1, pause=0.05, answered=True)


@pytest.fixture
def release(tmp_path):
    try:
        return unpack_version(LAST_RELEASE, tmp_path / "release")
    except UnsupportedOnMachine as reason:
        pytest.skip(str(reason))


async def restart(nemesis, node, version):
    nemesis.cluster.versions[node] = version
    await nemesis.run_step_once(RESTART, sorted(nemesis.cluster.nodes).index(node))


async def list_reported(cluster, field):
    return [(await cluster.fetch_status_report(node))[field] for node in sorted(cluster.nodes)]


async def upgrade(cluster, step):
    options = cluster.build_client_options("admin" if step == "activate" else "")
    return await asyncio.to_thread(swoosh, "upgrade", step, *options, "-o", "json")


async def assert_replays(cluster, node, version):
    done = await asyncio.to_thread(swoosh, "verify", cluster.get_node_directory(node), "--replay", version=version)
    assert done.returncode == 0, done.stdout + done.stderr


async def test_nothing_is_lost_in_an_upgrade_with_a_rollback(release, tmp_path):
    old_chart = released_chart(LAST_RELEASE_STATECHART).hash
    clusters = []

    async def drive(nemesis, _journal):
        cluster = nemesis.cluster
        clusters.append(cluster)
        *others, last = nodes = sorted(cluster.nodes)
        assert await list_reported(cluster, "version") == [LAST_RELEASE_VERSION] * 3
        for version, number in (PACKAGE_ROOT, VERSION), (release, LAST_RELEASE_VERSION):
            for node in nodes:
                await restart(nemesis, node, version)
            assert await list_reported(cluster, "version") == [number] * 3
            assert await list_reported(cluster, "chart_hash") == [old_chart] * 3

        # The last release replays what today's nodes have written.
        assert await asyncio.to_thread(cluster.stop, last) == 0
        await assert_replays(cluster, last, release)
        cluster.start(last)
        await cluster.wait_until_ready()

        for node in others:
            await restart(nemesis, node, PACKAGE_ROOT)
        refused = await upgrade(cluster, "activate")
        assert refused.returncode == 1 and last in refused.stdout, refused.stdout + refused.stderr
        await restart(nemesis, last, PACKAGE_ROOT)
        check = await upgrade(cluster, "check")
        assert check.returncode == 0, check.stdout + check.stderr
        assert json.loads(check.stdout)["supported_by"] == nodes
        activated = await upgrade(cluster, "activate")
        assert activated.returncode == 0, activated.stdout + activated.stderr
        await restart(nemesis, last, PACKAGE_ROOT)
        assert await list_reported(cluster, "chart_hash") == [packaged_chart().hash] * 3

    directory = tmp_path / "run"
    directory.mkdir()
    result = await run_fault_plan(
        PLAN, directory, seed=0, proxies=True, drive=drive, version=release, running_version=release
    )
    assert result.thin == []
    # The checker knows only the callers' requests, so it must find the activation, and nothing else.
    assert len(result.wrong) == 1, result.wrong
    assert re.fullmatch(r"@cluster: nobody asked for it: \S+, CHART_ACTIVATED at seq 1", result.wrong[0])
    print(f"{len(result.steps)} acknowledged steps in {len(result.faults)} restarts")
    await assert_replays(clusters[0], "node-2", PACKAGE_ROOT)
