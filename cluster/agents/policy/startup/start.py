"""Decides what `swoosh up` does in one run, given its options, its mode, its key's rights and its role as a runner.

A rule of the board is sent only if it changes. So a start without options needs no rights, and undoes nothing that a
colleague has set meanwhile.
"""

from dataclasses import dataclass, field
from enum import Enum, StrEnum, auto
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

    @property
    def requires_installed_agents(self) -> bool:
        """Return whether a missing agent ends the run before anything else is looked at."""
        return self is not RunMode.SERVICE


class RunnerRole(Enum):
    """Says whether a clone has joined its project as a runner."""

    NONE = auto()
    FIRST = auto()
    """It is a runner of a project that no runner has served yet."""
    LATER = auto()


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
class PreflightDecision:
    """Says what a run checks before it reaches its cluster, and so before the rights of its key are known.

    Attributes:
        tries_tools_later: The run starts even if its sandbox, agents or setup do not work, so that it can report why.
        requires_token_file: A forge's token must be in a file, where a service can read it.
        waits_for_database_choice: A new shared database does not end the run, which waits and reports it instead.
    """

    tries_tools_later: bool
    requires_token_file: bool
    waits_for_database_choice: bool


def decide_preflight(mode: RunMode, *, has_joined_as_runner: bool) -> PreflightDecision:
    """Decide what a run of `swoosh up` checks before it creates anything."""
    return PreflightDecision(
        tries_tools_later=mode is RunMode.SERVICE and has_joined_as_runner,
        requires_token_file=mode is RunMode.SERVICE_SETUP,
        waits_for_database_choice=mode is RunMode.SERVICE,
    )


class Greeting(Enum):
    """Says what a run prints once its project is prepared."""

    READY_MESSAGE = auto()
    SERVICE_STARTED = auto()
    NOTHING = auto()


@dataclass(frozen=True, slots=True, kw_only=True)
class StartupDecision:
    """Says what one run of `swoosh up` does.

    Attributes:
        options: These are the user's options that take effect.
        ignores_options: The user has given options that their key may not use.
        manages_project: The run creates the project, sets its base branch and council, and accepts approved work.
        merges: The run starts the merger, syncs the plans and serves councils.
        serves_as_runner: The run works only while it has the runners' lease, and reports its problems to the cluster.
        requires_token_file: If the project uses a forge, the token must be in a file.
        waits_for_remote: If the remote is down, the run waits for it instead of failing.
        asks_day_budget: The run asks for a daily budget, or warns if the project has none.
        tries_rules: The setup command and the check run once, before the project's rules are stored.
        tries_tools_later: The runner tries its sandbox, agents, setup and check only once it can report a failure.
        finds_check: While the board has no check, the run looks for a test command in newly merged work.
        finds_check_at_start: The run looks for one before it is ready too, even if it has no agents.
        skips_earlier_merges: Work from before the start is searched for tests only once more work is to be merged.
        runs_components: The run goes on once the project is prepared, instead of leaving that to a service.
        cleans_periodically: The run removes old caches and attempts, since nobody watches it.
        restarts_as_service: A person starts this run again through its supervisor, and not with `swoosh up`.
    """

    rights: ProjectRights
    options: StartupBoardOptions
    ignores_options: bool
    manages_project: bool
    merges: bool
    serves_as_runner: bool
    requires_token_file: bool
    waits_for_remote: bool
    asks_day_budget: bool
    tries_rules: bool
    tries_tools_later: bool
    finds_check: bool
    finds_check_at_start: bool
    skips_earlier_merges: bool
    greeting: Greeting
    runs_components: bool
    cleans_periodically: bool
    restarts_as_service: bool


def decide_startup(
    options: StartupBoardOptions,
    rights: ProjectRights,
    mode: RunMode,
    role: RunnerRole,
    *,
    has_agents: bool,
    until_done: bool = False,
    only_plans: bool = False,
    wants_no_check: bool = False,
) -> StartupDecision:
    """Decide what a run of `swoosh up` does.

    ``only_plans`` is true for `swoosh plan`. ``wants_no_check`` is true if the user has passed ``--check ''`` in an
    earlier run.
    """
    has_joined_as_runner = role is not RunnerRole.NONE
    preflight = decide_preflight(mode, has_joined_as_runner=has_joined_as_runner)
    is_service = mode is RunMode.SERVICE
    is_service_setup = mode is RunMode.SERVICE_SETUP
    allowed_options = options if rights.may_merge else StartupBoardOptions()
    merges = rights.may_merge and not only_plans
    works_on_tasks = has_agents and not only_plans
    serves_as_runner = merges and has_joined_as_runner
    keeps_rules = is_service or (serves_as_runner and role is RunnerRole.LATER)
    finds_check = rights.may_merge and options.rules.check is None and not wants_no_check
    return StartupDecision(
        rights=rights,
        options=allowed_options,
        ignores_options=options != allowed_options,
        manages_project=rights.may_merge,
        merges=merges,
        serves_as_runner=serves_as_runner,
        requires_token_file=merges and preflight.requires_token_file,
        waits_for_remote=not (until_done or is_service_setup),
        asks_day_budget=serves_as_runner and not keeps_rules and options.rules.day_budget is None,
        tries_rules=works_on_tasks and not preflight.tries_tools_later,
        tries_tools_later=preflight.tries_tools_later,
        finds_check=finds_check,
        finds_check_at_start=finds_check and not keeps_rules,
        skips_earlier_merges=works_on_tasks and is_service,
        greeting=_choose_greeting(mode, only_plans=only_plans),
        runs_components=not is_service_setup,
        cleans_periodically=serves_as_runner or is_service,
        restarts_as_service=is_service,
    )


def _choose_greeting(mode: RunMode, *, only_plans: bool) -> Greeting:
    if mode is RunMode.SERVICE:
        return Greeting.SERVICE_STARTED
    return Greeting.NOTHING if only_plans else Greeting.READY_MESSAGE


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
    may differ, because the trial run in between can take minutes.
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
