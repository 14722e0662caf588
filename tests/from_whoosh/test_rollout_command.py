"""`swoosh rollout`: what it reads and what it refuses before it asks a node for anything."""

from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest
from click.testing import CliRunner, Result

from chaos.workload.solo import key_of, the_chart
from cluster.cli import main
from cluster.cli.common import queries
from cluster.config import packaged_chart
from cluster.from_whoosh.commands import rollout
from swoosh.client import Key

SHIPPED = Path(__file__).parents[2] / "deploy" / "rollout.yaml"


@pytest.fixture
def sent(monkeypatch: pytest.MonkeyPatch) -> list[tuple[str, dict[str, Any]]]:
    """The commands that reach the cluster, which runs the newest chart."""
    found: list[tuple[str, dict[str, Any]]] = []

    async def command(connection: Any, key: Any, transition: str, inputs: dict[str, Any]) -> None:
        found.append((transition, inputs))

    async def in_force(client: Any) -> Any:
        return the_chart()

    monkeypatch.setattr(rollout, "propose_cluster_wide_transition", command)
    monkeypatch.setattr(rollout, "_wait_for_all_nodes", AsyncMock())
    monkeypatch.setattr(queries, "fetch_active_chart", in_force)
    monkeypatch.setattr(rollout, "print_outcome_and_exit_on_failure", lambda connection, outcome: None)
    return found


def run(tmp_path: Path, *arguments: str) -> Result:
    key = tmp_path / "admin.pem"
    key.write_bytes(Key(key_of("root")).pem())
    return CliRunner().invoke(main, ["rollout", *arguments, "--key", str(key)])


def test_the_shipped_plan_asks_for_a_week_without_a_difference(tmp_path: Path, sent: list[Any]) -> None:
    done = run(tmp_path, "resume", str(SHIPPED))
    assert done.exit_code == 0, done.output
    [(transition, inputs)] = sent
    assert (transition, inputs["number"], inputs["clean_seconds"]) == ("ROLLOUT_PLANNED", 1, 7 * 24 * 3600)
    assert inputs["stop"]["difference"] == {"source": "differing_parts", "limit": 0}


@pytest.mark.parametrize(
    ("old", "new", "reason"),
    [
        ("p99_ms", "mood", "latency: there is no source 'mood'; the sources are differing_parts"),
        ("events: 1000", "events: many", "events: expected a whole number"),
        ("events:", "event:", "unknown key event;"),
    ],
)
def test_a_plan_with_a_mistake_is_refused_here(
    tmp_path: Path, sent: list[Any], old: str, new: str, reason: str
) -> None:
    plan = tmp_path / "rollout.yaml"
    plan.write_text(SHIPPED.read_text().replace(old, new, 1))
    done = run(tmp_path, "resume", str(plan))
    assert done.exit_code == 1 and reason in done.output and sent == []


def test_all_parts_are_switched_one_after_the_other(tmp_path: Path, sent: list[Any]) -> None:
    assert run(tmp_path, "switch", "all", "legacy").exit_code == 0
    assert [inputs["name"] for _, inputs in sent] == ["route.council", "route.ingestion", "route.execution"]


def test_a_cluster_on_the_first_chart_learns_how_to_get_the_next(
    tmp_path: Path, sent: list[Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    async def first(client: Any) -> Any:
        return next(chart for chart in packaged_chart().list_all_charts() if chart.version == "1")

    monkeypatch.setattr(queries, "fetch_active_chart", first)
    done = run(tmp_path, "resume", str(SHIPPED))
    assert done.exit_code == 1 and "swoosh upgrade activate" in done.output and sent == []
