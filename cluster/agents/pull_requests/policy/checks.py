"""Decides which checks at a forge count, and whether the agent or a person must deal with those that have not passed.

The checks that the base branch requires count. If it names none, or may require more than it names, all count except
jobs that are allowed to fail. A job that only sums up others is judged by those others.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from cluster.agents.forges.policy.branch_rules import BranchRules
from cluster.agents.forges.policy.items import ForgeCheck, ForgeCheckState, JobMayFail

_CONCLUSIVE_CHECK_STATES = (ForgeCheckState.PASSED, ForgeCheckState.FAILED)
_PROBLEM_CHECK_STATES = (ForgeCheckState.FAILED, ForgeCheckState.STOPPED, ForgeCheckState.AWAITS_APPROVAL)


@dataclass(frozen=True, slots=True)
class BaselineChecks:
    """Holds the CI checks of the commits that a pull request is built on.

    Attributes:
        base: It holds the checks of the base branch's newest commits, newest first.
        dependencies: It holds the checks of the open pull requests whose work this pull request includes.
    """

    base: Sequence[Sequence[ForgeCheck]] = ()
    dependencies: Sequence[ForgeCheck] = ()

    def get_check_state_on_base(self, name: str) -> ForgeCheckState | None:
        """Return the newest result of the CI check ``name`` on the base branch, or ``PENDING`` if the check is running
        and has no result yet.

        Return None if the base branch has no such check.
        """
        is_running = False
        for checks in self.base:
            states = {each.state for each in checks if each.name == name}
            if results := states.intersection(_CONCLUSIVE_CHECK_STATES):
                return ForgeCheckState.FAILED if ForgeCheckState.FAILED in results else ForgeCheckState.PASSED
            is_running |= ForgeCheckState.PENDING in states
        return ForgeCheckState.PENDING if is_running else None

    def has_base_results_for_checks(self, checks: Iterable[ForgeCheck]) -> bool:
        """Return whether the base branch has a result for each of these checks, so that no older commit must be
        read.
        """
        return all(self.get_check_state_on_base(each.name) in _CONCLUSIVE_CHECK_STATES for each in checks)


@dataclass(frozen=True, slots=True)
class UnpassedChecks:
    """Holds the checks of a pull request that count and have not passed.

    A check that cannot be classified yet is in no list.

    Attributes:
        failed: were broken by the work, so the agent must fix them.
        failed_on_base: fail on the base branch too.
        held_up: were stopped, or wait for approval. A person must look at them.
    """

    failed: tuple[ForgeCheck, ...] = ()
    failed_on_base: tuple[ForgeCheck, ...] = ()
    held_up: tuple[ForgeCheck, ...] = ()


def has_failed_or_stalled_checks(checks: Iterable[ForgeCheck]) -> bool:
    """Return whether any of these checks has failed, was stopped, or waits for approval."""
    return any(each.state in _PROBLEM_CHECK_STATES for each in checks)


def select_relevant_failed_checks(checks: Sequence[ForgeCheck], rules: BranchRules) -> list[ForgeCheck]:
    """Return the failed checks that count under the branch's ``rules``.

    A failed check may only sum up other jobs. It is then listed after those of them that have failed.
    """
    counted = (
        each
        for each in checks
        if each.state is ForgeCheckState.FAILED and _does_check_count_under_rules(each, checks, rules)
    )
    with_causes = (each for check in counted for each in (*_list_earlier_failed_jobs(check, checks), check))
    return list(dict.fromkeys(each for each in with_causes if each.state is ForgeCheckState.FAILED))


def classify_unpassed_checks(checks: Sequence[ForgeCheck], rules: BranchRules, below: BaselineChecks) -> UnpassedChecks:
    """Group the CI ``checks`` that a pull request has not passed by their cause.

    The cause is found by comparison with ``below``, the checks of the commits that the pull request is built on. Only
    the checks that count under ``rules`` are included. Leave out a check that also fails in a dependency's pull
    request, since that dependency's agent must fix it.
    """
    failed = []
    failed_on_base = []
    held_up = [
        each
        for each in checks
        if _is_check_stalled(each, checks) and _does_check_count_under_rules(each, checks, rules)
    ]
    unsettled = {
        each.name for each in below.dependencies if each.state in (ForgeCheckState.FAILED, ForgeCheckState.PENDING)
    }
    for each in select_relevant_failed_checks(checks, rules):
        on_base = below.get_check_state_on_base(each.name)
        causes = _list_earlier_failed_jobs(each, checks)
        if causes and all(cause.state is not ForgeCheckState.FAILED for cause in causes):
            held_up += (cause for cause in causes if cause not in held_up)
        elif on_base is ForgeCheckState.FAILED:
            failed_on_base.append(each)
        elif on_base is not ForgeCheckState.PENDING and each.name not in unsettled:
            failed.append(each)
    return UnpassedChecks(tuple(failed), tuple(failed_on_base), tuple(held_up))


def _list_earlier_failed_jobs(check: ForgeCheck, checks: Sequence[ForgeCheck]) -> list[ForgeCheck]:
    """List the jobs that had failed or were stopped before the failed job ``check`` began in the same run."""
    return [
        each
        for each in checks
        if check.may_depend_on(each)
        and each.may_fail is not JobMayFail.YES
        and each.state in (ForgeCheckState.FAILED, ForgeCheckState.STOPPED)
    ]


def _does_check_count_under_rules(check: ForgeCheck, checks: Sequence[ForgeCheck], rules: BranchRules) -> bool:
    if not rules.required_checks or rules.may_require_other_checks:
        return check.may_fail is JobMayFail.NO or rules.is_check_required(check.name)
    if check.is_workflow:  # its jobs have no names yet, so it counts if a required one is missing
        return not {each.name for each in checks}.issuperset(rules.required_checks)
    return rules.is_check_required(check.name)


def _is_check_stalled(check: ForgeCheck, checks: Sequence[ForgeCheck]) -> bool:
    """Return whether the CI ``check`` waits for approval, or was stopped and has no later run among ``checks``.

    A later run matters because CI often cancels a run in favour of a newer run.
    """
    if check.state is ForgeCheckState.STOPPED:
        return not any(each.name == check.name and each.at_ms > check.at_ms for each in checks)
    return check.state is ForgeCheckState.AWAITS_APPROVAL
