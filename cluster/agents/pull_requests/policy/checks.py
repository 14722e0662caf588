"""Which checks at a forge count, and whom the ones that have not passed are for: the agent or a person.

The checks that the base branch requires count. If it requires none, all count but jobs that are allowed to fail.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from cluster.agents.forges.policy.branch_rules import BranchRules
from cluster.agents.forges.policy.items import ForgeCheck, ForgeCheckState, MayFail

_RESULTS = (ForgeCheckState.PASSED, ForgeCheckState.FAILED)
_TROUBLES = (ForgeCheckState.FAILED, ForgeCheckState.STOPPED, ForgeCheckState.AWAITS_APPROVAL)


@dataclass(frozen=True, slots=True)
class Below:
    """The checks of what a request's work is built on.

    Attributes:
        base: those of the newest commits of the base branch, the newest first.
        dependencies: those of the open requests whose work it includes.
    """

    base: Sequence[Sequence[ForgeCheck]] = ()
    dependencies: Sequence[ForgeCheck] = ()

    def on_base(self, name: str) -> ForgeCheckState | None:
        """The newest result of a check there, or else pending if it runs. None if the base has no such check."""
        is_running = False
        for checks in self.base:
            states = {each.state for each in checks if each.name == name}
            if results := states.intersection(_RESULTS):
                return ForgeCheckState.FAILED if ForgeCheckState.FAILED in results else ForgeCheckState.PASSED
            is_running |= ForgeCheckState.PENDING in states
        return ForgeCheckState.PENDING if is_running else None

    def has_results(self, checks: Iterable[ForgeCheck]) -> bool:
        """Whether no older commit of the base needs to be read for these checks."""
        return all(self.on_base(each.name) in _RESULTS for each in checks)


@dataclass(frozen=True, slots=True)
class Standing:
    """The checks of a request that count and have not passed. Those of which it is too early to say are in no list.

    Attributes:
        failed: the work has broken them, so they are for the agent.
        failed_on_base: they fail on the base branch too.
        held_up: they were stopped, or wait for approval.
    """

    failed: tuple[ForgeCheck, ...] = ()
    failed_on_base: tuple[ForgeCheck, ...] = ()
    held_up: tuple[ForgeCheck, ...] = ()


def has_trouble(checks: Iterable[ForgeCheck]) -> bool:
    """Whether it matters which of these checks count."""
    return any(each.state in _TROUBLES for each in checks)


def counted_failures(checks: Sequence[ForgeCheck], rules: BranchRules) -> list[ForgeCheck]:
    """The failed checks that count."""
    return [each for each in checks if each.state is ForgeCheckState.FAILED and _counts(each, checks, rules)]


def standing(checks: Sequence[ForgeCheck], rules: BranchRules, below: Below) -> Standing:
    """How a commit with these checks stands. A failure that a dependency has too is left to that one's agent."""
    failed, failed_on_base = [], []
    unsettled = {
        each.name for each in below.dependencies if each.state in (ForgeCheckState.FAILED, ForgeCheckState.PENDING)
    }
    for each in counted_failures(checks, rules):
        on_base = below.on_base(each.name)
        if on_base is ForgeCheckState.FAILED:
            failed_on_base.append(each)
        elif on_base is not ForgeCheckState.PENDING and each.name not in unsettled:
            failed.append(each)
    held_up = (each for each in checks if _is_held_up(each, checks) and _counts(each, checks, rules))
    return Standing(tuple(failed), tuple(failed_on_base), tuple(held_up))


def _counts(check: ForgeCheck, checks: Sequence[ForgeCheck], rules: BranchRules) -> bool:
    if not rules.required_checks:
        return check.may_fail is MayFail.NO
    if check.is_workflow:  # its jobs have no names yet, so it counts if a required one is missing
        return not {each.name for each in checks}.issuperset(rules.required_checks)
    return rules.requires(check.name)


def _is_held_up(check: ForgeCheck, checks: Sequence[ForgeCheck]) -> bool:
    """A run is often cancelled in favour of a later one."""
    if check.state is ForgeCheckState.STOPPED:
        return not any(each.name == check.name and each.at_ms > check.at_ms for each in checks)
    return check.state is ForgeCheckState.AWAITS_APPROVAL
