"""When a part may be switched to SWOOSH."""

from typing import Any

import msgspec
import pytest

from chaos.workload.solo import START_MS, Solo, the_chart
from cluster.from_whoosh import gate
from cluster.from_whoosh.record import ApiPartComparisonSummary, build_empty_summary

DAY_MS = 24 * 3600 * 1000
PLAN = {"number": 1, "clean_seconds": 7 * 24 * 3600, "events": 100, "period_seconds": 300, "stop": {}}
NOW_MS = START_MS + 8 * DAY_MS
GOOD = ApiPartComparisonSummary(compared=100, clean_since_ms=START_MS, last_event_ms=NOW_MS)


def planned(**changes: Any) -> Solo:
    solo = Solo(the_chart(), start_ms=START_MS)
    solo.propose("ROLLOUT_PLANNED", {**PLAN, **changes})
    return solo


def lacks(part: ApiPartComparisonSummary, solo: Solo | None = None, now_ms: int = NOW_MS) -> str:
    held = (solo or planned()).machine.registry.cluster.rollout
    return "; ".join(gate.list_obstacles_to_switching_part(held, part, now_ms))


def test_it_opens_after_seven_days_without_a_difference() -> None:
    assert lacks(GOOD) == ""


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"clean_since_ms": NOW_MS - 7 * DAY_MS + 60_000}, "no difference for"),
        ({"clean_since_ms": 0}, "no difference for"),
        ({"incomplete": True}, "the comparison has a gap"),
        ({"compared": 99}, "99 events compared, of 100"),
        ({"last_event_ms": NOW_MS - 601_000}, "no event from WHOOSH's callers for 10 min"),
        ({"last_event_ms": 0}, "no event from WHOOSH's callers yet"),
    ],
)
def test_each_thing_that_is_missing_keeps_it_closed(changes: dict[str, Any], reason: str) -> None:
    assert lacks(msgspec.structs.replace(GOOD, **changes)).startswith(reason)


def test_the_time_begins_with_the_plan() -> None:
    early = msgspec.structs.replace(GOOD, clean_since_ms=START_MS - 30 * DAY_MS, last_event_ms=START_MS + DAY_MS)
    assert lacks(early, now_ms=START_MS + DAY_MS).startswith("no difference for 24 h, of")


def test_without_a_plan_and_after_a_halt_it_stays_closed() -> None:
    assert "no plan is signed" in lacks(GOOD, Solo(the_chart()))
    solo = planned()
    solo.propose("ROLLOUT_HALTED", {"sign": "latency", "value": "9", "source": "p99_ms"})
    assert lacks(GOOD, solo) == "the rollout is halted: latency"


def test_only_a_switch_to_swoosh_meets_the_gate() -> None:
    solo = planned()

    def objected(inputs: dict[str, Any], *, batch: bool = False) -> bool:
        sent = solo.document("FLAG_SET", inputs)
        item = solo.batch([sent], "root") if batch else solo.item(sent)
        found = gate.find_objection_to_premature_switch(item, solo.machine, build_empty_summary(), NOW_MS)
        return (
            found is not None
            and found.guard == gate.SWITCH_GUARD_NAME
            and "council cannot be switched yet" in found.reason
        )

    assert objected({"name": "route.council", "value": "swoosh"})
    assert objected({"name": "route.council", "value": "swoosh", "expires_ms": 0})
    assert objected({"name": "route.council", "value": "swoosh"}, batch=True)
    assert not objected({"name": "route.council", "value": "legacy"})
    assert not objected({"name": "bypass", "value": "off"})
