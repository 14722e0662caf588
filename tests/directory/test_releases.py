"""`apply` installs no older release by accident, and none that cannot open the stores."""

import os
import subprocess
import zipfile
from unittest.mock import AsyncMock

import pytest

from cluster.cli.operations import health_survey
from cluster.config import Misconfigured, packaged_chart
from cluster.directory import genesis, platform_creation, releases
from cluster.directory.opening import open_platform_directory
from cluster.directory.platforms.platform import Release
from cluster.directory.preparation import prepare_directory
from cluster.directory.releases import RunningNodes
from cluster.directory.revisions import allow_older_workstation, check_applied_revisions
from cluster.runtime.clock import SystemClock
from cluster.runtime.version import VERSION
from tests.deploy.directories import edit, make_directory
from tests.helpers.node.terminal import run_command

NEW = Release(VERSION, int(packaged_chart().version))
OLD = Release("0.13.0", NEW.statechart - 1)
CHARTS = {int(chart.version): chart for chart in packaged_chart().list_all_charts()}
SILENT = RunningNodes((), (), are_majority=False)


def running(release, active):
    return RunningNodes((release.version,) * 2, (CHARTS[active.statechart].hash,) * 2, are_majority=True)


@pytest.fixture
def directory(tmp_path, monkeypatch):
    """Its cluster has begun with the old release's statechart."""

    def build_genesis(keys, identities, options, _, *more):
        return genesis.build_genesis(keys, identities, options, CHARTS[OLD.statechart], *more)

    monkeypatch.setattr(platform_creation, "build_genesis", build_genesis)
    return open_platform_directory(make_directory(tmp_path / "my cluster", "systemd", ["a.example"]))


def test_going_back_needs_a_permission_a_majority_and_the_old_statechart(directory):
    def refuse(release, nodes, message):
        with pytest.raises(Misconfigured, match=message):
            releases.accept_release(directory, release, lambda: nodes)

    releases.accept_release(directory, OLD, lambda: SILENT)
    releases.accept_release(directory, NEW, lambda: running(OLD, OLD))
    refuse(OLD, running(NEW, OLD), "--allow-downgrade")
    for nodes, message in ((SILENT, "Most nodes do not answer"), (running(NEW, NEW), "could not open the stores")):
        with pytest.raises(Misconfigured, match=message):
            releases.allow_downgrade(directory, nodes)

    releases.allow_downgrade(directory, running(NEW, OLD))
    refuse(OLD, SILENT, "Most nodes do not answer")
    refuse(OLD, running(NEW, NEW), f"Statechart {NEW.statechart} is active")
    refuse(Release("0.12.0", OLD.statechart - 1), running(NEW, OLD), "0.12.0 cannot open the stores")
    releases.accept_release(directory, OLD, lambda: running(NEW, OLD))
    refuse(OLD, running(NEW, NEW), "could not open the stores")  # an unfinished apply is checked again
    releases.end_downgrade(directory)
    releases.accept_release(directory, NEW, lambda: running(OLD, OLD))
    refuse(OLD, running(NEW, OLD), "--allow-downgrade")


def answer(monkeypatch, statechart, *versions):
    """Let the first nodes of three answer, with these releases and this active statechart."""
    consensus = {"peers": [{"id": f"n{number}"} for number in range(3)]}
    reports = {
        f"n{number}": {"version": version, "chart_hash": CHARTS[statechart].hash, "consensus": consensus}
        for number, version in enumerate(versions)
    }
    survey = AsyncMock(return_value=health_survey.ClusterHealthSurvey(reports, {}))
    monkeypatch.setattr(health_survey, "fetch_health_at_any_address", survey)


def test_apply_waits_for_the_activation_of_the_last_release(directory, monkeypatch):
    answer(monkeypatch, 11, "0.14.0", "0.14.0", "0.14.0")
    for _ in range(2):
        refusal = run_command("prepare", directory.path, "--applied", "", code=1)
        assert "activate first" in refusal and "Nothing was applied" in refusal
    run_command("prepare", directory.path, "--installs", "0.14.1 12")


@pytest.mark.parametrize(
    ("statechart", "versions"),
    [
        (12, ["0.14.0"] * 3),
        (11, ["0.13.0"] * 3),
        (11, [VERSION, "0.14.0", "0.14.0"]),
        (11, ["0.14.0"] * 2),
        (11, []),
    ],
    ids=["activated", "older", "in the middle", "a node is down", "new"],
)
def test_apply_upgrades_any_other_cluster(directory, monkeypatch, statechart, versions):
    answer(monkeypatch, statechart, *versions)
    run_command("prepare", directory.path, "--applied", "")


@pytest.mark.parametrize("statechart", [11, 12])
def test_apply_ends_with_the_advice_to_activate_if_requests_wait_for_that(directory, monkeypatch, statechart):
    answer(monkeypatch, statechart, *[VERSION] * 3)
    assert ("swoosh upgrade activate" in run_command("prepare", directory.path, "--finished")) is (statechart == 11)


@pytest.mark.slow
def test_a_named_wheel_is_checked_too(directory):
    with zipfile.ZipFile(directory.path / "swoosh-0.12.0-py3-none-any.whl", "w") as wheel:
        wheel.writestr("swoosh/statechart.yaml", 'version: "10"')
    edit(directory.settings_path, "wheel: null", "wheel: swoosh-0.12.0-py3-none-any.whl")
    assert "0.12.0 cannot open the stores" in run_command("prepare", directory.path, "--applied", "", code=1)


@pytest.mark.slow
def test_an_older_workstation_knows_the_mark_only_until_the_next_revision(directory):
    def is_known_to_old_release(cluster):
        return f'"{cluster.release_mark}"' in (directory.path / "revisions.json").read_text()

    first = prepare_directory(directory, SystemClock()).cluster
    check_applied_revisions(directory, [first.revision, first.release_mark])
    assert not is_known_to_old_release(first)
    allow_older_workstation(directory)
    assert is_known_to_old_release(first)
    assert not is_known_to_old_release(prepare_directory(directory, SystemClock()).cluster)
    with pytest.raises(Misconfigured, match=r"needs SWOOSH 100\.0\.0 or newer"):
        check_applied_revisions(directory, [first.revision, "needs-swoosh-100.0.0-r1"])


@pytest.mark.slow
@pytest.mark.parametrize(("version", "is_refused"), [("0.9.0", True), ("0.13.0", True), ("0.100.0", False)])
def test_the_script_stops_before_an_older_release_touches_the_directory(directory, tmp_path, version, is_refused):
    (program := tmp_path / "swoosh").write_text(f'#!/bin/sh\necho swoosh, version {version}\n[ "$1" = --version ]\n')
    program.chmod(0o755)
    variables = {"PATH": f"{tmp_path}:{os.environ['PATH']}"}
    done = subprocess.run([directory.path / "apply"], env=variables, capture_output=True, text=True, check=False)
    assert (f"swoosh prepare '{directory.path}' --allow-downgrade" in done.stderr) == is_refused
    assert (done.stdout == "") == is_refused
