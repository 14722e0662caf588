"""For each fault of chaos/drills/table.py, no signal is missing, and none is false."""

import pytest

from chaos.drills.comparison import find_false_signals, find_missing_signals
from chaos.drills.run import run_drill
from chaos.drills.table import DRILLS
from tests.helpers.needs import needs

pytestmark = [needs("prometheus", "haproxy", "gcc"), pytest.mark.timeout(400)]

IN_CI = ("killed-follower",)


@pytest.mark.parametrize("name", IN_CI)
async def test_the_signals_are_those_of_the_fault(name, tmp_path):
    judge(name, await run_drill(DRILLS[name], tmp_path))


@pytest.mark.extended
@needs("chromium")
@pytest.mark.parametrize("name", DRILLS)
async def test_the_signals_and_the_page_of_each_node_are_true(name, tmp_path):
    judge(name, await run_drill(DRILLS[name], tmp_path, with_pages=True))


def judge(name, seen):
    expected = DRILLS[name].signals
    print(name, seen.faulty_nodes, seen.accepted, "accepted,", seen.failed, "failed:", *sorted(seen.alert_names))
    for event in seen.events:
        print(f"  {event.code}: {event.node} {event.text}")
    if wrong := [*find_missing_signals(expected, seen), *find_false_signals(expected, seen)]:
        pytest.fail("\n".join(wrong))
