"""What `swoosh up` does at its start, given the user's options, the rights of their key, and the board's rules.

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


class Rights(StrEnum):
    """What a key may do in a project. These are the levels that an invitation offers."""

    COLLEAGUE = "colleague"
    AGENTS = "agents"

    @property
    def may_merge(self) -> bool:
        """Whether `swoosh up` also stores rules and tasks, merges and serves councils, besides running agents."""
        return self is Rights.COLLEAGUE

    @property
    def text(self) -> str:
        """What the key may do, to follow "may"."""
        return "run agents, add tasks, review, steer, merge and change the rules" if self.may_merge else "run agents"


@dataclass(frozen=True, slots=True)
class BoardOptions:
    """The options that change the board. ``forge`` is True for --forge, False for --no-forge, and None for neither."""

    rules: RuleOptions = field(default_factory=RuleOptions)
    forge: bool | None = None
    has_plans: bool = False
    goal: NewGoal | None = None


@dataclass(frozen=True, slots=True)
class Start:
    """What one run does.

    Attributes:
        options: those that apply.
        merges: whether it runs the merger, follows the plans and serves councils.
        tries_rules: whether setup and check run once before the agents start.
        finds_check: whether it then looks for the repository's usual check, if the board has none.
        ignores_options: whether the user has given some that the key may not use.
    """

    rights: Rights
    options: BoardOptions
    merges: bool
    tries_rules: bool
    finds_check: bool
    ignores_options: bool = False


def decide(options: BoardOptions, rights: Rights, *, has_agents: bool, only_plans: bool, wants_no_check: bool) -> Start:
    """What a run does. It ``only_plans`` for `swoosh plan`. ``wants_no_check`` remembers an earlier ``--check ''``."""
    finds_check = options.rules.check is None and not wants_no_check
    start = Start(rights, options, not only_plans, has_agents and not only_plans, finds_check)
    if rights.may_merge:
        return start
    none = BoardOptions()
    return replace(start, options=none, merges=False, finds_check=False, ignores_options=options != none)


@dataclass(frozen=True, slots=True)
class Configure:
    """Sets base, target, check, approvals and tries. The statechart takes these only together."""

    rules: TaskRules


@dataclass(frozen=True, slots=True)
class ChangeRules:
    """The arguments of ``Board.change_rules``."""

    setup: str | None = None
    protected: tuple[str, ...] | None = None
    caches: tuple[str, ...] | None = None


@dataclass(frozen=True, slots=True)
class SetBudgets:
    """The arguments of ``Board.set_budgets``."""

    task: Budget | None = None
    day: Budget | None = None


@dataclass(frozen=True, slots=True)
class LimitFollowUps:
    """The argument of ``Board.limit_follow_ups``."""

    most: int | None


RuleStep = Configure | ChangeRules | SetBudgets | LimitFollowUps


def rule_steps(rights: Rights, before: TaskRules, wanted: TaskRules, now: TaskRules) -> list[RuleStep]:
    """The steps that store the ``wanted`` rules, which were derived from those that the board had ``before``.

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
        steps.append(ChangeRules(**given))
    if budgets := {name: changed[name] or Budget() for name in ("task_budget", "day_budget") if name in changed}:
        steps.append(SetBudgets(budgets.get("task_budget"), budgets.get("day_budget")))
    if "follow_ups" in changed:
        steps.append(LimitFollowUps(None if wanted.follow_ups is UNSET else wanted.follow_ups))
    if changed.keys() & {"base", "target", "check", "approvals", "tries"}:
        steps.append(Configure(structs.replace(now, **changed)))
    return steps
