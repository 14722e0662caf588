"""``swoosh upgrade``: what it advises in each situation. tests/system/test_upgrade.py runs it on real nodes."""

from pathlib import Path
from typing import Any

import pytest
from click.testing import Result

from chaos.workload.solo import next_chart, the_chart
from cluster.cli.operations import upgrade
from cluster.cli.operations.health_survey import ClusterHealthSurvey
from cluster.cli.projects import propose
from cluster.config import packaged_chart
from cluster.runtime.version import VERSION
from swoosh.client import Key
from tests.helpers.node.terminal import swoosh

OLD, NEW = the_chart().hash, next_chart().hash
RELEASED = packaged_chart().list_all_charts()


def node(name: str, **changes: Any) -> dict[str, Any]:
    """The report of a node that lacks the new chart."""
    peers = [{"id": peer, "reachable": True} for peer in ("n1", "n2", "n3") if peer != name]
    consensus = {"leader": "n1", "quorum": True, "last_applied": 7, "log_ahead_ms": 0, "peers": peers}
    well = {"status": "healthy", "missing": [], "licensed": True, "degraded": False, "cluster_hash": "x"}
    well["charts"] = [OLD]
    return {"node": name, "version": VERSION, "chart_hash": OLD, "consensus": consensus, **well, **changes}


def upgraded(name: str, **changes: Any) -> dict[str, Any]:
    return node(name, **{"charts": [NEW, OLD], **changes})


def ahead(report: dict[str, Any]) -> dict[str, Any]:
    """The same report, from a node whose log is an hour ahead of its clock."""
    return {**report, "consensus": {**report["consensus"], "log_ahead_ms": 3_600_000}}


@pytest.fixture
def told(monkeypatch: pytest.MonkeyPatch) -> list[dict[str, Any]]:
    """What the nodes report, to the command of a version that has the new chart."""
    reports: list[dict[str, Any]] = []

    async def survey(connection: Any, **_options) -> ClusterHealthSurvey:
        return ClusterHealthSurvey({each["node"]: each for each in reports}, {})

    monkeypatch.setattr(upgrade, "fetch_health_of_members", survey)
    monkeypatch.setattr(upgrade, "packaged_chart", lambda: next_chart()._replace(others=RELEASED))
    return reports


def check() -> Result:
    return swoosh("upgrade", "check")


def test_the_nodes_are_upgraded_one_by_one_and_then_the_chart_is_activated(told: list[dict[str, Any]]) -> None:
    for reports, advice in (
        ([node("n1"), node("n2"), node("n3")], "install this version on n1 and restart it (3 of 3 lack it)"),
        ([upgraded("n1"), node("n2"), upgraded("n3")], "install this version on n2 and restart it (1 of 3 lack it)"),
        ([upgraded("n1"), upgraded("n2"), upgraded("n3", version="0")], "install this version on n3"),
        (
            [upgraded("n1"), upgraded("n2"), upgraded("n3")],
            f"`swoosh upgrade activate` switches the cluster to statechart {next_chart().version}",
        ),
        ([upgraded(name, chart_hash=NEW) for name in ("n1", "n2", "n3")], "nothing: every node has this version"),
    ):
        told[:] = reports
        done = check()
        assert (done.exit_code == 0 and f"Next: {advice}" in done.output) or advice in done.output, done.output


@pytest.mark.parametrize(
    ("reports", "obstacle"),
    [
        ([], "every node did not answer"),
        ([upgraded("n1"), upgraded("n2")], "n3 did not answer"),
        ([upgraded("n1"), upgraded("n2", missing=["no majority heard"]), node("n3")], "n2 is not ready: no majority"),
        ([upgraded("n1"), upgraded("n2", cluster_hash="y"), node("n3")], "the nodes disagree"),
        ([upgraded("n1"), upgraded("n2"), ahead(upgraded("n3"))], "n3: the log is 60 min ahead of the clock"),
        ([upgraded(name, chart_hash="sha256-" + "0" * 64) for name in ("n1", "n2", "n3")], "this version lacks it"),
    ],
)
def test_it_says_what_to_wait_for(told: list[dict[str, Any]], reports: list[dict[str, Any]], obstacle: str) -> None:
    told[:] = reports
    done = check()
    assert done.exit_code == 1
    assert "Wait: " in done.output and obstacle in done.output
    assert "Next: " not in done.output


def test_an_activation_can_wait_until_every_node_has_the_chart(
    told: list[dict[str, Any]], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """An operator can order it before the first node is upgraded."""
    stages = [[node("n1"), node("n2"), node("n3")], [upgraded("n1"), node("n2"), upgraded("n3")]]
    sent: list[dict[str, Any]] = []

    class Clock:
        async def sleep(self, seconds: float) -> None:
            told[:] = stages.pop(0) if stages else [upgraded("n1"), upgraded("n2"), upgraded("n3")]

    async def submit(_: Any, *, inputs: dict[str, Any], **about: Any) -> None:
        sent.append(inputs)

    monkeypatch.setattr(upgrade, "SystemClock", Clock)
    monkeypatch.setattr(propose, "submit_proposal", submit)
    monkeypatch.setattr(propose, "print_outcome_and_exit_on_failure", lambda connection, outcome: None)
    admin = tmp_path / "admin.pem"
    admin.write_bytes(Key.generate().pem())
    done = swoosh("upgrade", "activate", "--wait", "--key", admin)
    assert done.exit_code == 0, done.output
    assert [inputs["supported_by"] for inputs in sent] == [["n1", "n2", "n3"]]
    waits = [line for line in done.stderr.splitlines() if line.startswith("Wait: ")]
    assert len(waits) == 3 and waits[-1] == f"Wait: n2 lacks statechart {next_chart().version}"


def running(statechart: int, *versions: str) -> list[dict[str, Any]]:
    """The reports of the first nodes of three, with these releases and this active statechart."""
    active = next(chart for chart in RELEASED if chart.version == str(statechart))
    return [
        node(f"n{number}", version=version, chart_hash=active.hash, charts=[NEW] if version == VERSION else [])
        for number, version in enumerate(versions, 1)
    ]


@pytest.mark.parametrize("versions", [("0.14.0",) * 3, ("0.14.0", "0.14.1", "0.14.0")])
def test_the_last_release_must_activate_its_statechart_first(told: list[dict[str, Any]], versions) -> None:
    told[:] = running(11, *versions)
    done = check()
    assert done.exit_code == 1 and "Next: " not in done.output
    assert "Wait: activate first" in done.output
    assert "With the `swoosh` of 0.14.0, run `swoosh upgrade activate`" in done.output


@pytest.mark.parametrize(
    ("statechart", "versions", "advice"),
    [
        (12, ("0.14.0", "0.14.0", "0.14.0"), "Next: install this version on n1"),
        (11, ("0.13.0", "0.13.0", "0.13.0"), "Next: install this version on n1"),
        (11, ("0.14.0", "0.13.0", "0.14.0"), "Next: install this version on n1"),
        (11, (VERSION, "0.14.0", "0.14.0"), "Next: install this version on n2"),
        (11, ("0.14.0", "0.14.0"), "Wait: n3 did not answer"),
        (11, (VERSION, VERSION, VERSION), "; until then, requests may be refused"),
        (12, (VERSION, VERSION, VERSION), "; until then you can go back"),
    ],
)
def test_other_clusters_are_upgraded_first(told: list[dict[str, Any]], statechart, versions, advice) -> None:
    told[:] = running(statechart, *versions)
    output = check().output
    assert advice in output and "activate first" not in output


def test_a_node_that_is_being_added_counts_among_all_nodes(told: list[dict[str, Any]]) -> None:
    told[:] = [upgraded(name, member_change={"adding": ["n4"]}) for name in ("n1", "n2", "n3")]
    assert "n4 did not answer" in check().output


def test_status_names_an_older_statechart_once_all_nodes_have_a_newer_one() -> None:
    def warns(*reports: dict[str, Any]) -> bool:
        warnings = ClusterHealthSurvey({each["node"]: each for each in reports}, {}).iter_warnings()
        return any("swoosh upgrade activate" in each for each in warnings)

    assert warns(upgraded("n1"), upgraded("n2"))
    assert not warns(upgraded("n1"), node("n2")) and not warns(upgraded("n1", chart_hash=NEW))


@pytest.mark.slow
def test_a_restore_says_that_it_keeps_an_older_statechart(tmp_path: Path) -> None:
    backup = Path(__file__).parents[2] / "released" / "backup-1.tar.gz"
    done = swoosh("init", tmp_path / "c", "--nodes", "1", "--from-snapshot", backup)
    assert done.exit_code == 0 and "older statechart" in done.output and "swoosh upgrade activate" in done.output


@pytest.mark.parametrize(
    ("statechart", "version", "is_urgent"), [(11, VERSION, True), (12, VERSION, False), (11, "0.14.0", False)]
)
def test_status_says_if_requests_are_refused_until_the_activation(statechart, version, is_urgent) -> None:
    reports = {each["node"]: each | {"charts": [NEW]} for each in running(statechart, *[version] * 3)}
    [warning] = ClusterHealthSurvey(reports, {}).iter_warnings()
    assert "swoosh upgrade activate" in warning
    assert warning.startswith("Requests may be refused") is is_urgent
