"""`swoosh plan-capacity` plans with the figures of the manual."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

import pytest

from cluster.cli import capacity
from tests.helpers.terminal import swoosh

FIGURES = (Path(__file__).resolve().parents[2] / "docs" / "benchmarks.md").read_text()


@pytest.mark.parametrize(
    ("pattern", "planned"),
    [
        (r"^\| own projects, 128 callers +\| SWOOSH +\| +([\d,]+) \|", capacity.MEASURED_RATE),
        (r"^\| one project, 32 callers +\| SWOOSH +\| +([\d,]+) \|", capacity.MEASURED_PROJECT_RATE),
        (r"^\| disk of a node \| .*?(\d+) KiB per transition", capacity.TRANSITION_KIB),
    ],
)
def test_the_figures_are_those_of_the_manual(pattern: str, planned: int) -> None:
    """New measurements go into docs/benchmarks.md and cluster/cli/capacity.py."""
    [figure] = re.findall(pattern, FIGURES, re.MULTILINE)
    assert int(figure.replace(",", "")) == planned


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
