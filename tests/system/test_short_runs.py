"""Short runs of `make beats`, `make power-cuts` and `make rehearsal`: real nodes, real faults, and a verdict."""

import asyncio
from pathlib import Path

import pytest

from chaos.live import LiveCluster, rehearsal
from chaos.live.beats import SCORE, check_windows
from chaos.live.run import prepare_cluster
from chaos.power import scenario as power
from cluster.chaos.plan import FaultKind, FaultStep, Plan
from cluster.chaos.programs import UnsupportedOnMachine
from cluster.chaos.result import RunVerdict
from tests.helpers.needs import needs

pytestmark = pytest.mark.extended


@needs("nats-server")
@pytest.mark.timeout(600)
async def test_real_nodes_keep_the_windows_of_a_real_broker(tmp_path: Path) -> None:
    """Slow enough for a busy machine: a turn of the loop before, between and after the two faults."""
    result = await check_windows(24, SCORE._replace(tempo_bpm=75.0, bar=2), tmp_path)
    assert result.ending is RunVerdict.HELD and result.beats >= 24, result
    assert result.accepted["reverb"] >= 6 and result.leaders >= 2


@needs("nats-server")
async def test_the_source_of_beats_ends_with_its_run(tmp_path: Path) -> None:
    """Otherwise the loop may end before its connection is closed."""
    before = asyncio.all_tasks()
    async with prepare_cluster(Plan(why="It has a broker.", steps=(FaultStep(do=FaultKind.STOP_BROKER),)), tmp_path):
        assert asyncio.all_tasks() > before
    assert asyncio.all_tasks() == before


@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    "kind", ["ext4", *(pytest.param(kind, marks=pytest.mark.extended) for kind in ("xfs", "btrfs"))]
)
async def test_what_was_acknowledged_survives_lost_power(tmp_path: Path, kind: str) -> None:
    """And a disk that lies about flushes is convicted."""
    cluster = LiveCluster.create_on_free_ports(tmp_path / "cluster", nodes=1)
    try:
        recording = await power.record_busy_node(cluster, tmp_path, kind, 14.0)
    except UnsupportedOnMachine as error:
        pytest.skip(str(error))
    assert await power.check_power_cuts(cluster, tmp_path, recording, 8, "1", lying=False) is RunVerdict.HELD
    assert await power.check_damaged_files(cluster, tmp_path, recording, 20, "1") is RunVerdict.HELD
    assert await power.check_power_cuts(cluster, tmp_path, recording, 4, "1", lying=True) is RunVerdict.VIOLATED


@pytest.mark.timeout(600)
async def test_whoosh_is_replaced_sent_back_and_replaced_again(tmp_path: Path) -> None:
    """Part by part, while callers work and leaders are killed; nobody notices and nothing differs."""
    result = await rehearsal.rehearse_replacement(tmp_path)
    assert result.violations == ()
    assert result.halted_s > 0
    assert result.golden > len(rehearsal.READS.splitlines()), "before the switch and after it"
    assert result.answered["execution"]["swoosh"] == 2, "SWOOSH answers the claim and the completion of its own task"
    assert result.stories > 2 and result.compared > 10
