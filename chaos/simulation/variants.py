"""Lists the variants of the simulation, each with its plans, its way to run them, and its planted bugs."""

from collections.abc import Callable, Mapping
from typing import NamedTuple

from msgspec.structs import replace

from chaos.simulation import mutants, plan, run
from chaos.simulation.agents import council_bugs, council_checks, council_plan, council_run, forge_run
from chaos.simulation.agents import mutants as agent_mutants
from chaos.simulation.agents import plan as agent_plan
from chaos.simulation.agents.checks import HANDED_OVER
from chaos.simulation.agents.forge_checks import KEPT_COMMITS, REBUILT_REQUEST, STACKED
from chaos.simulation.agents.history_checks import ANSWERED, REBUILT, TAKEN
from chaos.simulation.agents.merge_checks import BATCH, BISECTION
from chaos.simulation.agents.people import OLD_ANSWER, OLD_RETRY, OLD_RETRY_OF_MERGED
from chaos.simulation.agents.planning_checks import CORRECTED, PLAN_ADDED, STOPPED_BY_SYNC
from chaos.simulation.agents.restriction_checks import HELD_AGAIN, STOPPED_BY_HOLD, UNTRUSTED
from chaos.simulation.agents.steering_checks import RESUMED, STOPPED_BY_BUDGET
from chaos.simulation.bootstraps import mutants as bootstrap_mutants
from chaos.simulation.bootstraps import plan as bootstrap_plan
from chaos.simulation.bootstraps import run as bootstrap_run
from chaos.simulation.checks import CRASH, Checks
from chaos.simulation.members import mutants as member_mutants
from chaos.simulation.members import plan as member_plan
from chaos.simulation.members import run as member_run
from chaos.simulation.migration import bugs as migration_bugs
from chaos.simulation.migration import plan as migration_plan
from chaos.simulation.migration import run as migration_run
from chaos.simulation.operations import mutants as operation_mutants
from chaos.simulation.operations import plan as operation_plan
from chaos.simulation.operations import run as operation_run
from chaos.simulation.patching import crashes, note_crash, substitute
from chaos.simulation.plan import Plan
from chaos.simulation.retention import checks as retention_checks
from chaos.simulation.retention import mutants as retention_mutants
from chaos.simulation.retention.old_requests import REFUSED_AS_OLD
from chaos.simulation.run import Result
from chaos.simulation.whoosh import bugs as whoosh_bugs
from chaos.simulation.whoosh import plan as whoosh_plan
from chaos.simulation.whoosh import run as whoosh_run
from swoosh import machine
from swoosh.errors import InvariantBroken
from swoosh.proposal import NormalizedProposal


class SimulationVariant(NamedTuple):
    """Describes one variant. ``flag`` selects it on the command line, and ``prefix`` begins its files' names in out/.

    A series of seeds proves nothing unless each of the ``expected`` events has occurred in at least one of them.
    """

    flag: str
    prefix: str
    generate_plan: Callable[[int, int], plan.Plan]
    run_plan: Callable[[plan.Plan], run.Result]
    mutants: Mapping[str, mutants.Mutant]
    expected: tuple[str, ...] = ()


_EXPECTED_OF_NODES = (*retention_checks.EXPECTED, REFUSED_AS_OLD)
NODES = SimulationVariant(
    "", "", plan.generate_plan, run.run_plan, mutants.MUTANTS | retention_mutants.MUTANTS, _EXPECTED_OF_NODES
)
_EXPECTED_OF_AGENTS = (
    *(BATCH, BISECTION, STOPPED_BY_BUDGET, RESUMED, HANDED_OVER, STOPPED_BY_SYNC, PLAN_ADDED, CORRECTED),
    *(REBUILT, TAKEN, ANSWERED),
    *(STACKED, REBUILT_REQUEST, KEPT_COMMITS),
    *(HELD_AGAIN, STOPPED_BY_HOLD, UNTRUSTED),
    *(OLD_ANSWER, OLD_RETRY, OLD_RETRY_OF_MERGED),
)
AGENTS = SimulationVariant(
    "--agents", "agent-", agent_plan.generate_plan, forge_run.run_plan, agent_mutants.MUTANTS, _EXPECTED_OF_AGENTS
)
COUNCILS = SimulationVariant(
    "--councils",
    "council-",
    council_plan.generate_plan,
    council_run.run_plan,
    council_bugs.MUTANTS,
    council_checks.EXPECTED,
)
MEMBERS = SimulationVariant(
    "--members", "member-", member_plan.generate_plan, member_run.run_plan, member_mutants.MUTANTS, member_run.EXPECTED
)
OPERATIONS = SimulationVariant(
    "--operations",
    "operation-",
    operation_plan.generate_plan,
    operation_run.run_plan,
    operation_mutants.MUTANTS,
    operation_run.EXPECTED,
)
BOOTSTRAPS = SimulationVariant(
    "--bootstraps",
    "bootstrap-",
    bootstrap_plan.generate_plan,
    bootstrap_run.run_plan,
    bootstrap_mutants.MUTANTS,
    bootstrap_run.EXPECTED,
)
WHOOSH = SimulationVariant(
    "--whoosh", "whoosh-", whoosh_plan.generate_plan, whoosh_run.run_plan, whoosh_bugs.MUTANTS, whoosh_run.EXPECTED
)
MIGRATION = SimulationVariant(
    "--migration",
    "migration-",
    migration_plan.generate_plan,
    migration_run.run_plan,
    migration_bugs.MUTANTS,
    migration_run.EXPECTED,
)
FLAGGED_VARIANTS = (AGENTS, BOOTSTRAPS, COUNCILS, MEMBERS, MIGRATION, OPERATIONS, WHOOSH)
ALL_MUTANTS = {name: mutant for each in (NODES, *FLAGGED_VARIANTS) for name, mutant in each.mutants.items()}
_broken_invariants: list[str] = []
"""Holds the violations that the reducer's own checker has found in this run. To a client, they look like crashes."""


def plant_by_name(name: str) -> None:
    """Plant the bug with this name, of any variant. It stays until this process ends."""
    _watch_for_crashes()
    ALL_MUTANTS[name].plant()


def run_with_planted_bug(run: Callable[[Plan], Result], plan: Plan) -> Result:
    """Run a plan. If anything crashes, report that instead of the violation that it has led to."""
    crashes.clear()
    _broken_invariants.clear()
    result = run(plan)
    if _broken_invariants:
        return replace(result, kind="invariant", violation=_broken_invariants[0])
    return replace(result, kind=CRASH, violation=crashes[0]) if crashes else result


def _watch_for_crashes() -> None:
    """Also note exceptions in the reducer and in simulated nodes, such as those after a patch's outdated result."""
    build_refusal = machine._build_internal_refusal
    report_violation = Checks.report_violation

    def note_and_refuse(sent: NormalizedProposal, error: Exception) -> object:
        if isinstance(error, InvariantBroken) and not crashes:
            _broken_invariants.append(str(error))
        else:
            note_crash(error)
        return build_refusal(sent, error)

    def note_and_report(checks: Checks, kind: str, text: str) -> None:
        if kind == CRASH and checks.violation is None:
            crashes.append(text)
        report_violation(checks, kind, text)

    substitute(machine, "_build_internal_refusal", note_and_refuse)
    substitute(Checks, "report_violation", note_and_report)
