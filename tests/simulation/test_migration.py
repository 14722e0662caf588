"""The simulation of a migration from WHOOSH, and the checker that it shares with `swoosh chaos --migration`."""

import pytest

from chaos.simulation import plan as plans
from chaos.simulation.migration import plan as migration_plan
from chaos.simulation.migration.run import FOUND, run_plan
from cluster.chaos.migration import checker
from cluster.chaos.migration.callers import SentWrite
from cluster.chaos.migration.site import Freeze
from tests.simulation.command import simulate, trace_of

CLAIM = SentWrite("ada", "1", "POST claim", 1_000, None, is_duplicate=False)
RELEASE = SentWrite("ada", "2", "POST release", 4_000, 4_010, is_duplicate=False)


@pytest.mark.system
@pytest.mark.timeout(600)
def test_a_migration_under_faults_does_no_harm_and_finds_only_the_planted_differences():
    result = run_plan(migration_plan.generate_plan(0))
    assert result.violation is None, "\n".join([*result.events, f"seed 0: {result.violation}"])
    assert result.counts[FOUND] == 10


@pytest.mark.extended
def test_a_seed_gives_the_same_run_with_another_hash_seed():
    first, second = (simulate("--migration", "again", "1", hash_seed=each) for each in ("1", "2"))
    assert first.returncode == second.returncode == 0, first.stdout + first.stderr
    assert trace_of(first.stdout) == trace_of(second.stdout)


def test_a_plan_is_the_same_when_it_is_read_back(tmp_path):
    path = tmp_path / "plan.yaml"
    path.write_text(plans.dump_plan(migration_plan.generate_plan(1)))
    assert plans.load_plan(path) == migration_plan.generate_plan(1)


@pytest.mark.parametrize(
    ("first", "arrivals_ms", "freezes", "kinds"),
    [
        (CLAIM, [1_005], [], []),
        (CLAIM, [], [], []),
        (CLAIM, [1_005, 1_010], [], [checker.SENT_TWICE]),
        (CLAIM, [7_000], [Freeze(900, 7_000)], [checker.SENT_LATE]),
        (CLAIM, [7_000], [Freeze(1_001, 7_000)], []),
        (CLAIM._replace(caller="bob"), [7_000], [], []),
        (CLAIM._replace(is_duplicate=True), [1_005], [], [checker.DUPLICATE_SENT]),
    ],
)
def test_the_checker_judges_what_arrives_at_whoosh(first, arrivals_ms, freezes, kinds):
    arrivals = [("2", 4_005), *(("1", each) for each in arrivals_ms)]
    assert [each.kind for each in checker.check_arrivals([first, RELEASE], arrivals, freezes)] == kinds
