"""`GET /windows` shows what the guard would decide now, so that callers can avoid refusals."""

from typing import Any

from cluster.runtime.clock import SystemClock
from tests.helpers.node.unreplicated_node import UnreplicatedNode
from tests.http.conftest import Serve


class At(SystemClock):
    """A clock that never moves."""

    def __init__(self, ms: int) -> None:
        self._ms = ms

    def wall_us(self) -> int:
        return self._ms * 1000


async def seen(serve: Serve, wall_ms: int, settings: dict[str, Any]) -> dict[str, Any]:
    """The answer of a node with this time and these settings."""
    ask = await serve(UnreplicatedNode(clock=At(wall_ms), settings=settings))
    body: dict[str, Any] = (await ask.get("/windows")).body
    return body


async def test_a_tide_shows_the_open_classes_and_when_the_others_open(serve: Serve) -> None:
    body = await seen(serve, 7 * 60_000 + 10_000, {})
    assert (body["source"], body["window_id"]) == ("tidal", "tidal:7")
    classes = body["classes"]
    assert classes["plan"]["open"] and classes["plan"]["opens_in_ms"] == 0
    assert classes["plan"]["window_id"] == "tidal:7"
    assert not classes["review"]["open"] and classes["review"]["opens_in_ms"] == 30_000
    assert "review is closed in window tidal:7" in classes["review"]["reason"]
    assert not classes["reverb"]["open"] and classes["reverb"]["window_id"] is None


async def test_callers_choose_the_window_if_windows_are_always_open(serve: Serve) -> None:
    body = await seen(serve, 0, {"window_source": "always_open"})
    assert body["window_id"] is None
    plan = body["classes"]["plan"]
    assert plan["open"] and plan["window_id"] is None and plan["opens_in_ms"] == 0


async def test_without_a_beat_all_classes_are_closed_for_an_unknown_time(serve: Serve) -> None:
    body = await seen(serve, 0, {"window_source": "backbeat"})
    assert {name: each["open"] for name, each in body["classes"].items()} == dict.fromkeys(body["classes"], False)
    assert body["classes"]["work"]["opens_in_ms"] is None
    assert "no BACKBEAT frame" in body["classes"]["work"]["reason"]
