"""Decides what `swoosh up` does at its start, given the user's options, the rights of their key, and the board's rules.

A rule of the board is sent only if it changes. So a start without options needs no rights, and undoes nothing that a
colleague has set meanwhile.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import Any

from msgspec import UNSET, structs

from cluster.agents.policy.plans.goals import NewGoal
from cluster.agents.policy.rules import BoardRuleOptions
from swoosh.state import Budget, TaskRules


class ProjectRights(StrEnum):
    """Lists the levels of rights that a user's key can have in a project. An invitation grants one of these levels."""

    COLLEAGUE = "colleague"
    AGENTS = "agents"

    @property
    def may_merge(self) -> bool:
        """Return whether these rights let `swoosh up` do more than run agents: store rules and tasks, merge work,
        and serve councils.
        """
        return self is ProjectRights.COLLEAGUE

    @property
    def text(self) -> str:
        """This is a phrase that lists what a key with these rights may do, such as "run agents"."""
        return "run agents, add tasks, review, steer, merge and change the rules" if self.may_merge else "run agents"


class RunMode(StrEnum):
    """Says how a run of `swoosh up` relates to the terminal."""

    FOREGROUND = "foreground"
    DETACHED = "detached"
    SERVICE_SETUP = "service_setup"
    """The run ends after its questions and its trial run, and a service goes on from there."""
    SERVICE = "service"
    """A supervisor has started the run. It asks nothing, and its start changes no rule."""


@dataclass(frozen=True, slots=True)
class StartupBoardOptions:
    """Holds the options of `swoosh up` that change the board.

    ``forge`` is True for --forge, False for --no-forge, and None if neither is given. ``council`` represents --council
    in the same way.
    """

    rules: BoardRuleOptions = field(default_factory=BoardRuleOptions)
    forge: bool | None = None
    has_plans: bool = False
    goal: NewGoal | None = None
    council: bool | None = None


@dataclass(frozen=True, slots=True)
class StartupDecision:
    """Says what one run of `swoosh up` does.

    Attributes:
        options: These are the user's options that take effect.
        merges: The run starts the merger, syncs the plans and serves councils.
        tries_rules: The setup command and the check run once before the agents start.
        finds_check: The run detects the repository's usual test command, if the board has no check.
        ignores_options: The user has given options that their key may not use.
    """

    rights: ProjectRights
    options: StartupBoardOptions
    merges: bool
    tries_rules: bool
    finds_check: bool
    ignores_options: bool = False


def decide_startup(
    options: StartupBoardOptions, rights: ProjectRights, *, has_agents: bool, only_plans: bool, wants_no_check: bool
) -> StartupDecision:
    """Decide what a run of `swoosh up` does at its start.

    ``only_plans`` is true for `swoosh plan`. ``wants_no_check`` is true if the user has passed ``--check ''`` in an
    earlier run.
    """
    finds_check = options.rules.check is None and not wants_no_check
    start = StartupDecision(rights, options, not only_plans, has_agents and not only_plans, finds_check)
    if rights.may_merge:
        return start
    none = StartupBoardOptions()
    return replace(start, options=none, merges=False, finds_check=False, ignores_options=options != none)


@dataclass(frozen=True, slots=True)
class SetCoreRulesStep:
    """Describes the step that sets the board's base branch, target branch, check, approvals and tries.

    The statechart accepts these five rules only together.
    """

    rules: TaskRules


@dataclass(frozen=True, slots=True)
class ChangeWorkspaceRulesStep:
    """Describes the step that changes the board's setup command, protected paths or cache folders, through
    ``Board.change_rules``.
    """

    setup: str | None = None
    protected: tuple[str, ...] | None = None
    caches: tuple[str, ...] | None = None


@dataclass(frozen=True, slots=True)
class SetBudgetsStep:
    """Describes the step that sets the budgets per task and per day, through ``Board.set_budgets``."""

    task: Budget | None = None
    day: Budget | None = None


@dataclass(frozen=True, slots=True)
class LimitFollowUpsStep:
    """Describes the step that sets the board's limit on follow-up tasks, through ``Board.limit_follow_ups``."""

    most: int | None


RuleStep = SetCoreRulesStep | ChangeWorkspaceRulesStep | SetBudgetsStep | LimitFollowUpsStep


def build_rule_update_steps(
    rights: ProjectRights, before: TaskRules, wanted: TaskRules, now: TaskRules
) -> list[RuleStep]:
    """Build the steps that store the ``wanted`` rules on the board.

    ``before`` holds the rules from which ``wanted`` was derived, and ``now`` holds the board's current rules. The two
    may differ, because the trial run in between can take minutes. Steps that an older statechart would refuse come
    first, so that a refused start changes nothing.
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
        steps.append(ChangeWorkspaceRulesStep(**given))
    if budgets := {name: changed[name] or Budget() for name in ("task_budget", "day_budget") if name in changed}:
        steps.append(SetBudgetsStep(budgets.get("task_budget"), budgets.get("day_budget")))
    if "follow_ups" in changed:
        steps.append(LimitFollowUpsStep(None if wanted.follow_ups is UNSET else wanted.follow_ups))
    if changed.keys() & {"base", "target", "check", "approvals", "tries"}:
        steps.append(SetCoreRulesStep(structs.replace(now, **changed)))
    return steps
