"""`swoosh plan-capacity` plans with the figures of the manual."""

import json
import re
from pathlib import Path
from typing import Any

import pytest

from cluster.cli.operations import capacity
from swoosh.project_cache import estimate_memory_bytes
from tests.helpers.core.removal import remove_finished
from tests.helpers.node.stored_solo import StoredSolo
from tests.helpers.node.terminal import swoosh

FIGURES = (Path(__file__).resolve().parents[3] / "docs" / "figures.md").read_text()


@pytest.mark.parametrize(
    ("pattern", "planned"),
    [
        (r"^\| own projects, 128 callers +\| SWOOSH +\| +([\d,]+) \|", capacity.MEASURED_TRANSITIONS_PER_SECOND),
        (r"^\| one project, 32 callers +\| SWOOSH +\| +([\d,]+) \|", capacity.MEASURED_PROJECT_TRANSITIONS_PER_SECOND),
        (r"^\| disk of a node \| .*?(\d+) KiB per transition", capacity.TRANSITION_DISK_KIB),
        (r"^\| a record in the archive \| ([\d,]+) bytes", capacity.ARCHIVED_TRANSITION_BYTES),
        (r"^\| the row of a removed task \| ([\d,]+) bytes", capacity.REMOVED_TASK_DISK_BYTES),
        (r"^\| memory of a project in use, with 20 tasks \| (\d+) KiB", capacity.PROJECT_MEMORY_KIB),
        (r"^\| memory of a removed task \| ([\d,]+) bytes", capacity.REMOVED_TASK_MEMORY_BYTES),
        (r"^\| MB of memory of the active runner \| (\d+) ", capacity.RUNNER_MEMORY_MB),
    ],
)
def test_the_figures_are_those_of_the_manual(pattern: str, planned: int) -> None:
    """New measurements go into docs/figures.md and cluster/cli/operations/capacity.py."""
    [figure] = re.findall(pattern, FIGURES, re.MULTILINE)
    assert int(figure.replace(",", "")) == planned


def test_the_memory_of_a_project_is_as_planned():
    solo = StoredSolo().open_board(20)
    kib = solo.measure_memory_bytes() / 1024
    print(f"a project with 20 tasks takes {kib:.0f} KiB")
    assert kib == pytest.approx(capacity.PROJECT_MEMORY_KIB, rel=0.1)
    counted_kib = estimate_memory_bytes(solo.store.project(solo.project)) / 1024
    assert counted_kib == pytest.approx(capacity.PROJECT_CACHE_KIB, rel=0.1)


@pytest.mark.slow
def test_the_memory_of_a_removed_task_is_as_planned():
    solo = StoredSolo().open_board(100)
    for n in range(100):
        work = {"task": f"t{n}", "commit": f"{n:a>40}"}
        solo.must("TASK_CLAIMED", {"task": work["task"], "agent": "ada", "lease_ms": 60_000}, signer="alice")
        solo.must("TASK_DONE", work, signer="alice")
        solo.must("TASK_JUDGED", work | {"verdict": "approve"}, signer="op")
        solo.must("TASK_MERGED", work | {"merged": f"{n:b>40}"}, signer="pam")
    assert len(remove_finished(solo)) == 100
    size = (solo.measure_memory_bytes() - StoredSolo().open_board(0).measure_memory_bytes()) / 100
    print(f"a removed task takes {size:,.0f} bytes")
    assert size == pytest.approx(capacity.REMOVED_TASK_MEMORY_BYTES, rel=0.1)


def plan(*options: str) -> dict[str, Any]:
    done = swoosh("plan-capacity", "-o", "json", *options)
    assert done.exit_code == 0, done.output
    return dict(json.loads(done.output))


def test_more_than_one_cluster_carries_needs_several() -> None:
    small = plan("--measured", "800", "--agents", "4000", "--every", "10")
    assert small["one_cluster"]["transitions_per_s"] == 400 and small["one_cluster"]["agents"] == 4000
    assert small["clusters"] == 1
    assert plan("--measured", "800", "--agents", "4001", "--every", "10")["clusters"] == 2
    full = small["one_cluster"]["projects"]
    assert [plan("--projects", str(full + more))["clusters"] for more in (0, 1)] == [1, 2]


def test_it_says_what_no_cluster_can_do() -> None:
    crowded = swoosh("plan-capacity", "--projects", "1", "--agents", "2000", "--every", "1")
    assert "Divide the work into more projects." in crowded.output
    assert plan("--memory", "0.5")["clusters"] == 0


def test_a_retention_period_bounds_the_disk() -> None:
    load = ("--agents", "1000", "--every", "86.4")  # a million steps a day
    assert plan(*load)["retention"] is None
    assert "696.2 GiB a year" in swoosh("plan-capacity", *load).output
    month, day = (plan(*load, "--retention-days", days, "--steps-per-task", "365")["retention"] for days in ("30", "1"))
    millions = {name: gib * (1 << 30) / 1e6 for name, gib in month.items()}
    assert millions == pytest.approx(
        {
            "disk_gib": (30 + 25 / 24) * capacity.TRANSITION_DISK_KIB * 1024,
            "removed_tasks_disk_gib_per_year": capacity.REMOVED_TASK_DISK_BYTES,
            "removed_tasks_memory_gib_per_year": capacity.REMOVED_TASK_MEMORY_BYTES,
            "archive_gib_per_year": 365 * capacity.ARCHIVED_TRANSITION_BYTES,
        },
        rel=1e-4,
    )
    assert day == pytest.approx(month | {"disk_gib": month["disk_gib"] * 1.2 / (30 + 25 / 24)}, rel=1e-4)


@pytest.mark.parametrize("days", ["0", "-1", "nan", "inf"])
def test_a_period_must_be_a_positive_number(days: str) -> None:
    assert swoosh("plan-capacity", "--retention-days", days).exit_code == 2


def test_the_example_of_the_manual_is_what_the_command_says() -> None:
    page = (Path(__file__).resolve().parents[3] / "docs" / "operations.md").read_text()
    [(words, shown)] = re.findall(r"```sh\nswoosh (plan-capacity [^\n]*)\n```\n\n```text\n(.*?)```", page, re.DOTALL)
    assert swoosh(*words.split()).output.split() == shown.split()
