"""Each measurement of `make bench NAME=agents` still runs on real programs, and counts what it says."""

import pytest

from chaos.bench import agents_measurements as measure
from chaos.bench.agents_measurements import Pace
from chaos.bench.agents_project import SERIAL

pytestmark = pytest.mark.extended


async def test_the_check_runs_of_a_bisection_are_counted(tmp_path):
    # No queue can do with fewer: the bad task fails twice, and the good one passes.
    assert await measure.check_runs(tmp_path, 2, bad=[1]) >= 3


async def test_the_runs_of_agents_that_share_a_changelog_are_counted(tmp_path):
    found = await measure.changelog_conflicts(tmp_path, tasks=2, agents=2, work_seconds=0)
    assert found.stuck == 0
    assert found.agent_runs >= 2


async def test_each_round_gives_a_cost_for_both_boards(tmp_path):
    costs = await measure.cost_by_board(tmp_path, 30, 60, rounds=1, merges=1)
    assert len(costs.ratios) == 1


async def test_each_round_gives_a_cost_for_both_pools(tmp_path):
    costs = await measure.cost_by_agents(tmp_path, 1, 2, rounds=1, tasks=2, chained=True)
    assert len(costs.ratios) == 1


async def test_the_serial_queue_checks_each_waiting_task_alone(tmp_path):
    assert await measure.check_runs(tmp_path, 3, bad=[], swoosh=SERIAL) == 3


async def test_throughput_counts_the_tasks_after_the_first_move_of_the_target(tmp_path):
    found = await measure.throughput(tmp_path, 2, Pace(work_seconds=0.1, check_seconds=0, seconds=0), SERIAL)
    assert found.merged >= 1


async def test_a_council_runs_one_agent_for_each_attempt_and_one_for_its_review(tmp_path):
    assert (await measure.duration(tmp_path, 3, 0, 0, "--council")).agent_runs == 8, "one task is rejected once"
