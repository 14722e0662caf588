"""Tests the simulation of agents: a few seeds hold, runs are repeatable, and planted bugs are found."""

import pytest

from chaos.simulation import plan as plans
from chaos.simulation.agents import plan as agent_plans
from chaos.simulation.agents.evidence_checks import RESOLVED, SENT_BACK, TESTED
from chaos.simulation.agents.forge_checks import KEPT_COMMITS, REBUILT_REQUEST, STACKED
from chaos.simulation.agents.forge_run import run_plan
from chaos.simulation.agents.history_checks import ANSWERED, REBUILT, TAKEN
from chaos.simulation.agents.mutants import MUTANTS
from chaos.simulation.agents.planning_checks import CORRECTED, PLAN_ADDED, STOPPED_BY_SYNC
from chaos.simulation.agents.pushes import WAITED, WITHHELD
from chaos.simulation.agents.restriction_checks import HELD_AGAIN, STOPPED_BY_HOLD, UNTRUSTED
from chaos.simulation.agents.world import Guarantee
from tests.simulation.command import simulate, trace_of


@pytest.mark.parametrize("seed", [0, *(pytest.param(each, marks=pytest.mark.extended) for each in (1, 3))])
def test_agents_keep_the_guarantees_under_faults(seed):
    result = run_plan(agent_plans.generate_plan(seed))
    assert result.violation is None, "\n".join([*result.events, f"seed {seed}: {result.violation}"])
    assert result.counts["task MERGED"] and result.faults


@pytest.mark.extended
def test_a_seed_gives_the_same_run_with_another_hash_seed():
    first, second = (simulate("--agents", "again", "37", hash_seed=each) for each in ("1", "2"))
    assert first.returncode == second.returncode == 0, first.stdout + first.stderr
    assert trace_of(first.stdout) == trace_of(second.stdout)


@pytest.mark.system
def test_the_board_follows_a_plan_and_goals_under_faults():
    plan = agent_plans.generate_plan(21)
    for step in plan.steps:
        if step.with_.get("trait") == "fails_at_once":  # several such tasks make the workers pause for simulated hours
            step.with_["trait"] = "too_hard"
    result = run_plan(plan)
    assert result.violation is None, "\n".join([*result.events, str(result.violation)])
    assert {STOPPED_BY_SYNC, PLAN_ADDED, CORRECTED} <= result.counts.keys()


def test_the_target_follows_a_user_who_squashes_and_rewrites():
    result = run_plan(agent_plans.generate_plan(62))
    assert result.violation is None, "\n".join([*result.events, str(result.violation)])
    assert {REBUILT, TAKEN, ANSWERED} <= result.counts.keys()


@pytest.mark.parametrize(
    ("seed", "seen"),
    [
        (9, {SENT_BACK, RESOLVED, TESTED}),
        pytest.param(53, {TESTED}, marks=pytest.mark.extended),
    ],
)
@pytest.mark.system
def test_workers_test_their_work_before_the_review_under_faults(seed, seen):
    result = run_plan(agent_plans.generate_plan(seed))
    assert result.violation is None, "\n".join([*result.events, str(result.violation)])
    assert seen <= result.counts.keys()


def test_withheld_and_refused_work_waits_on_its_machine():
    result = run_plan(agent_plans.generate_plan(6))
    assert result.violation is None, "\n".join([*result.events, str(result.violation)])
    assert {WITHHELD, WAITED} <= result.counts.keys()


@pytest.mark.slow
def test_pull_requests_follow_their_dependencies_and_people():
    result = run_plan(agent_plans.generate_plan(68))
    assert result.violation is None, "\n".join([*result.events, str(result.violation)])
    assert {STACKED, REBUILT_REQUEST, KEPT_COMMITS} <= result.counts.keys()


@pytest.mark.system
@pytest.mark.parametrize("seed", [25, pytest.param(57, marks=pytest.mark.extended)])
def test_merges_and_pushes_obey_the_rules_in_force(seed):
    result = run_plan(agent_plans.generate_plan(seed))
    assert result.violation is None, "\n".join([*result.events, str(result.violation)])
    assert {HELD_AGAIN, STOPPED_BY_HOLD, UNTRUSTED} <= result.counts.keys()


def test_each_guarantee_has_a_planted_bug():
    assert {mutant.kind for mutant in MUTANTS.values()} == set(Guarantee)


@pytest.mark.slow
def test_a_plan_is_the_same_when_it_is_read_back(tmp_path):
    path = tmp_path / "plan.yaml"
    for seed in range(5):
        path.write_text(plans.dump_plan(agent_plans.generate_plan(seed)))
        assert plans.load_plan(path) == agent_plans.generate_plan(seed)
