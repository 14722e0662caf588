"""A real Prometheus with the committed alerts reads three real nodes: every panel has data."""

import asyncio
import json
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from chaos.demo.dashboards import propose_for_ever
from chaos.live import LiveCluster
from chaos.live.outside import DEPLOY, Prometheus
from swoosh.client import Accepted, Board
from swoosh.state import Budget, Usage
from tests.helpers.needs import needs
from tests.system.conftest import Start

pytestmark = needs("prometheus")
DEADLINE = 60.0


def expressions() -> list[str]:
    """Every expression of the dashboards, for this cluster."""
    panels = [panel for file in (DEPLOY / "grafana").glob("*.json") for panel in json.loads(file.read_text())["panels"]]
    return [each["expr"].replace("$job", "swoosh") for panel in panels for each in panel["targets"]]


async def until(holds: Callable[[], Awaitable[bool]]) -> None:
    async with asyncio.timeout(DEADLINE):
        while not await holds():
            await asyncio.sleep(0.5)


async def use_a_board(cluster: LiveCluster) -> None:
    async with cluster.open_client("operator") as client:
        board = Board(client, "default")
        steps = [
            await board.add([{"id": "parser", "title": "Write the parser"}]),
            await board.set_budgets(day=Budget(1_000_000, 5_000_000)),
            await board.claim("parser", agent="ada", seconds=600),
            await board.renew("parser", seconds=600, usage=Usage(1_000, 100, 500, 20_000)),
        ]
    assert all(isinstance(step, Accepted) for step in steps), steps


@pytest.mark.extended
async def test_every_panel_has_data(cluster: LiveCluster, start: Start, tmp_path: Path) -> None:
    prometheus = start(Prometheus(tmp_path, cluster.nodes))
    empty = expressions()

    async def all_have_data() -> bool:
        nonlocal empty
        assert not traffic.done(), traffic
        answers = [(each, await prometheus.ask("query", query=each)) for each in empty]
        empty = [each for each, data in answers if not data or not data["result"]]
        return not empty

    await use_a_board(cluster)
    traffic = asyncio.create_task(propose_for_ever(cluster))
    try:
        await until(all_have_data)
    except TimeoutError:
        pytest.fail(f"no data for {empty}")
    finally:
        traffic.cancel()
