"""A recorded log replays to the recorded bytes, in this build and in every later one.

If this fails, the build computes something else than the nodes that wrote the log: it could not take over their state.
Give the change a new version of chart or reducer, and record a new log beside the old one.
"""

import json
from pathlib import Path

import pytest

from chaos.workload.solo import Solo
from cluster.config import packaged_chart
from swoosh import wal
from swoosh.outcome import Accepted
from tests.replay.record import exported

RECORDED = sorted(path for path in Path(__file__).parent.iterdir() if (path / "expected.json").exists())


def replayed(version: Path) -> Solo:
    expected = json.loads((version / "expected.json").read_text(encoding="utf-8"))
    chart = packaged_chart().find_by_hash(expected["chart_hash"])
    assert chart is not None, "a released chart is gone or changed; swoosh/charts keeps them all as they were"
    solo = Solo(chart)
    for line in (version / "entries.jsonl").read_text(encoding="utf-8").splitlines():
        recorded = json.loads(line)
        solo.feed(recorded["index"], recorded["term"], bytes.fromhex(recorded["data"]))
    return solo


@pytest.mark.parametrize("version", RECORDED, ids=lambda path: path.name)
def test_the_recorded_log_comes_to_the_recorded_bytes(version: Path) -> None:
    expected = json.loads((version / "expected.json").read_text(encoding="utf-8"))
    solo = replayed(version)
    assert exported(solo) == (version / "wal.jsonl").read_bytes()
    assert solo.chart.hash == expected["chart_hash"]
    assert {name: solo.head(name) for name in solo.machine.project_ids()} == expected["heads"]
    assert solo.machine.cluster_hash == expected["cluster_hash"]


@pytest.mark.slow
@pytest.mark.parametrize("version", RECORDED, ids=lambda path: path.name)
def test_a_recorded_cluster_goes_on_under_the_present_chart(version: Path) -> None:
    solo = replayed(version)
    build = packaged_chart()
    solo.machine.build = build
    if solo.chart.hash != build.hash:
        inputs = {"chart_hash": build.hash, "version": build.version, "supported_by": ["n1", "n2", "n3"]}
        assert isinstance(solo.propose("CHART_ACTIVATED", inputs, key="upgrade"), Accepted)
    assert solo.chart.hash == build.hash
    step = solo.propose("CONTROL_PAUSED", {"reason": "audit"}, project="atlas", key="after")
    assert isinstance(step, Accepted), step


@pytest.mark.parametrize("version", RECORDED, ids=lambda path: path.name)
def test_the_recorded_records_are_chains(version: Path) -> None:
    chains: dict[str, list[bytes]] = {}
    for line in (version / "wal.jsonl").read_bytes().splitlines():
        chains.setdefault(wal.decode_wal_record(line).project, []).append(line)
    assert {"@cluster", "atlas", "lyra"} <= set(chains)
    for chain in chains.values():
        wal.check_record_chain(chain)


def test_something_is_recorded() -> None:
    assert RECORDED
