"""Tests the simulator: its runs are repeatable, it finds planted bugs, and it shrinks plans."""

import subprocess
import sys
from pathlib import Path

import msgspec
import pytest

from chaos.simulation import board
from chaos.simulation import plan as plans
from chaos.simulation import shrink as shrinking
from chaos.simulation.keyed_random import KeyedRandom
from chaos.simulation.patching import wrap_rule
from chaos.simulation.plan import HttpFaultRates, Plan, Step
from chaos.simulation.retention.checks import ERASED_TEXTS, REMOVED_RECORDS
from chaos.simulation.run import Result, run_plan
from chaos.simulation.variants import NODES
from chaos.workload.solo import Solo, the_chart
from chaos.workload.steer import drive
from swoosh import wal
from swoosh.outcome import Accepted
from swoosh.state import MergeQueue
from tests.simulation.command import simulate, trace_of

ROOT = Path(__file__).parents[2]
PLANS = sorted((Path(__file__).parent / "plans").glob("*.yaml"))


@pytest.mark.extended
@pytest.mark.parametrize("seed", [1, pytest.param(7, marks=pytest.mark.extended)])
def test_a_seed_gives_the_same_run_with_another_hash_seed(seed: int) -> None:
    first, second = (simulate("again", str(seed), hash_seed=each) for each in ("1", "2"))
    assert first.returncode == second.returncode == 0, first.stdout + first.stderr
    assert trace_of(first.stdout) == trace_of(second.stdout)


@pytest.mark.parametrize(("seed", "nodes"), [(45, 3), pytest.param(73, 5, marks=pytest.mark.extended)])
@pytest.mark.system
def test_a_run_with_faults_acknowledges_removes_and_erases_and_breaks_no_promise(seed: int, nodes: int) -> None:
    result = run_plan(plans.generate_plan(seed, nodes))
    assert result.violation is None, f"seed {seed}: {result.violation}"
    assert {REMOVED_RECORDS, ERASED_TEXTS} <= result.counts.keys()
    assert result.acknowledged >= 20
    assert sum(result.faults.values()) >= 5


@pytest.mark.system
@pytest.mark.parametrize("path", PLANS, ids=lambda path: path.stem)
def test_earlier_failures_stay_fixed(path: Path) -> None:
    result = run_plan(plans.load_plan(path))
    assert result.violation is None, "\n".join([*result.events, f"{path.name}: {result.violation}"])


@pytest.mark.extended
@pytest.mark.parametrize(
    "mutant", ["skip-the-barrier", "forget-keys", "take-old-bytes", "skip-the-cleanup-on-one-node"]
)
def test_a_planted_bug_is_found(mutant: str) -> None:
    done = simulate("mutants", mutant, "--seeds", "10", "--jobs", "1")
    assert done.returncode == 0, done.stdout + done.stderr
    assert "seed" in done.stdout


@pytest.mark.extended
def test_a_planted_bug_is_found_by_its_directed_test() -> None:
    done = simulate("mutants", "believe-an-earlier-connection", "--seeds", "0", "--jobs", "1")
    assert done.returncode == 0, done.stdout + done.stderr


# --- plans ------------------------------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize(
    "seed", [pytest.param(each, marks=pytest.mark.extended if each % 4 else ()) for each in range(20)]
)
def test_a_plan_is_the_same_when_drawn_again_or_read_back(seed: int, tmp_path: Path) -> None:
    plan = plans.generate_plan(seed)
    assert plan == plans.generate_plan(seed)
    path = tmp_path / "plan.yaml"
    path.write_text(plans.dump_plan(plan))
    assert plans.load_plan(path) == plan


def test_a_draw_does_not_depend_on_other_draws() -> None:
    rng = KeyedRandom(3)
    before = rng.draw_fraction("message", "n0", "n1", 7)
    rng.draw_fraction("message", "n0", "n1", 6)
    assert (
        rng.draw_fraction("message", "n0", "n1", 7) == before != KeyedRandom(4).draw_fraction("message", "n0", "n1", 7)
    )


# --- shrinking --------------------------------------------------------------------------------------------------------


def told(plan: Plan, kind: str | None) -> Result:
    return msgspec.structs.replace(_NOTHING, seed=plan.seed, kind=kind, violation=kind)


_NOTHING = Result(0, 3, None, None, 0.0, 0.0, 0, 0, 0, {}, {}, "")


def test_a_plan_shrinks_to_the_steps_that_matter() -> None:
    """Two of sixty steps, far apart, break the promise together. Only these two are left."""

    def pretend(plan: Plan) -> Result:
        there = {step.to for step in plan.steps}
        return told(plan, "divergence" if {"n17", "n48"} <= there else "liveness" if "n17" in there else None)

    steps = tuple(Step(float(number), "crash", f"n{number}") for number in range(60))
    smallest, result = shrinking.shrink_plan(
        Plan(1, http=HttpFaultRates(0.1, 0.1, 0.1), steps=steps), "divergence", run=pretend
    )
    assert [step.to for step in smallest.steps] == ["n17", "n48"]
    assert smallest.http == HttpFaultRates()
    assert result.kind == "divergence"


@pytest.mark.system
def test_each_planted_bug_replaces_code_that_still_exists():
    script = "from chaos.simulation import variants\nfor name in variants.ALL_MUTANTS: variants.plant_by_name(name)"
    subprocess.run([sys.executable, "-c", script], check=True)


def test_no_bug_can_be_planted_in_a_retired_rule():
    with pytest.raises(LookupError, match="does not use finish_task_with_evidence;"):
        wrap_rule("finish_task_with_evidence", lambda original: original)


def test_each_planted_bug_names_a_test_that_exists() -> None:
    for name, mutant in NODES.mutants.items():
        file, _, test = mutant.directed_test.partition("::")
        assert not file or f"def {test}" in (ROOT / file).read_text(), name


# --- boards -----------------------------------------------------------------------------------------------------------


def test_the_steps_on_a_board_are_accepted_and_a_board_that_lags_behind_them_is_noticed() -> None:
    solo = Solo(the_chart())
    drive(solo, lambda regions: regions.lifecycle.phase == "PROJECT_LIFECYCLE")
    for task, passes, resets in ("failing", False, False), ("reset", True, True), ("merged", True, False):
        before = solo.regions().tasks
        for transition, inputs in board.generate_task_steps(
            task, before.queue or MergeQueue(), passes=passes, resets=resets
        ):
            assert isinstance(solo.propose(transition, inputs, signer="op"), Accepted), transition
    records = [wal.decode_wal_record(data) for data in solo.source.records[solo.project]]
    assert list(board.find_board_errors(solo.regions().tasks, records)) == []
    assert len(list(board.find_board_errors(before, records))) == 3, (
        "a check, the target's commit and a merge are missing"
    )
