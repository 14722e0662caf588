"""Decides what `swoosh up` does at its start, given the user's options, the rights of their key, and the board's rules.

A rule is sent only if it changes. So a start without options needs no rights, and undoes nothing that a colleague has
set meanwhile.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import Any

from msgspec import UNSET, structs

from cluster.agents.policy.plans.goals import NewGoal
from cluster.agents.policy.rules import RuleOptions
from swoosh.state import Budget, TaskRules


class ProjectRights(StrEnum):
    """Says what a key may do in a project. These are the levels that an invitation offers."""

    COLLEAGUE = "colleague"
    AGENTS = "agents"

    @property
    def may_merge(self) -> bool:
        """Return whether `swoosh up` may also store rules and tasks, merge and serve councils, besides running
        agents.
        """
        return self is ProjectRights.COLLEAGUE

    @property
    def text(self) -> str:
        """This phrase lists the key's permissions, and is written to follow the word "may"."""
        return "run agents, add tasks, review, steer, merge and change the rules" if self.may_merge else "run agents"


@dataclass(frozen=True, slots=True)
class BoardOptions:
    """Holds the options that change the board.

    ``forge`` is True for --forge, False for --no-forge, and None for neither.

    ``council`` is the same for --council.
    """

    rules: RuleOptions = field(default_factory=RuleOptions)
    forge: bool | None = None
    has_plans: bool = False
    goal: NewGoal | None = None
    council: bool | None = None


@dataclass(frozen=True, slots=True)
class StartupDecision:
    """Says what one run of `swoosh up` does.

    Attributes:
        options: These are the options that apply.
        merges: The run starts the merger, syncs the plans and serves councils.
        tries_rules: Setup and check run once before the agents start.
        finds_check: The run then detects the repository's usual check, if the board has none.
        ignores_options: The user has given options that the key may not use.
    """

    rights: ProjectRights
    options: BoardOptions
    merges: bool
    tries_rules: bool
    finds_check: bool
    ignores_options: bool = False


def decide_startup(
    options: BoardOptions, rights: ProjectRights, *, has_agents: bool, only_plans: bool, wants_no_check: bool
) -> StartupDecision:
    """Decide what a run does.

    ``only_plans`` is true for `swoosh plan`, and ``wants_no_check`` after an earlier ``--check ''``.
    """
    finds_check = options.rules.check is None and not wants_no_check
    start = StartupDecision(rights, options, not only_plans, has_agents and not only_plans, finds_check)
    if rights.may_merge:
        return start
    none = BoardOptions()
    return replace(start, options=none, merges=False, finds_check=False, ignores_options=options != none)


@dataclass(frozen=True, slots=True)
class ConfigureRulesStep:
    """Sets base, target, check, approvals and tries. The statechart takes these only together."""

    rules: TaskRules


@dataclass(frozen=True, slots=True)
class ChangeRulesStep:
    """Holds the arguments of ``Board.change_rules``."""

    setup: str | None = None
    protected: tuple[str, ...] | None = None
    caches: tuple[str, ...] | None = None


@dataclass(frozen=True, slots=True)
class SetBudgetsStep:
    """Holds the arguments of ``Board.set_budgets``."""

    task: Budget | None = None
    day: Budget | None = None


@dataclass(frozen=True, slots=True)
class LimitFollowUpsStep:
    """Holds the argument of ``Board.limit_follow_ups``."""

    most: int | None


RuleStep = ConfigureRulesStep | ChangeRulesStep | SetBudgetsStep | LimitFollowUpsStep


def build_rule_steps(rights: ProjectRights, before: TaskRules, wanted: TaskRules, now: TaskRules) -> list[RuleStep]:
    """Build the steps that store the ``wanted`` rules, which were derived from those that the board had ``before``.

    A trial run may take minutes, so the board may have other rules ``now``. Steps that an older statechart would refuse
    come first, so that a refused start changes nothing.
    """
    if not rights.may_merge:
        return []
    changed = {
        name: value
        for name, value in structs.asdict(wanted).items()
        if value not in (getattr(before, name), getattr(now, name))
    }
    steps: list[RuleStep] = []
    removed = {"setup": "", "protected": (), "caches": ()}
    given: dict[str, Any] = {name: changed[name] or empty for name, empty in removed.items() if name in changed}
    if given:
        steps.append(ChangeRulesStep(**given))
    if budgets := {name: changed[name] or Budget() for name in ("task_budget", "day_budget") if name in changed}:
        steps.append(SetBudgetsStep(budgets.get("task_budget"), budgets.get("day_budget")))
    if "follow_ups" in changed:
        steps.append(LimitFollowUpsStep(None if wanted.follow_ups is UNSET else wanted.follow_ups))
    if changed.keys() & {"base", "target", "check", "approvals", "tries"}:
        steps.append(ConfigureRulesStep(structs.replace(now, **changed)))
    return steps
