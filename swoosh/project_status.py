"""Says whether a project is held or degraded, what it waits for, from whom, and what a person can type.

Lists, health, the page and the commands all show this one answer. It is derived from the committed state and the time,
and no rule reads it.
"""

from __future__ import annotations

import shlex
from collections.abc import Callable, Iterator, Sequence
from enum import StrEnum
from typing import Any

import msgspec

from swoosh import canonical, retry_hints
from swoosh.catalog import INPUTS, Context, Registry, judge
from swoosh.chart import Chart
from swoosh.council_review import CouncilReview
from swoosh.proposal import CLUSTER
from swoosh.regions.license import is_active
from swoosh.settings import REVIEW_OPTIONAL, tidal_schedule
from swoosh.state import BoardTask, ProjectRegions, Task

_NAMED_MAX = 4


class Condition(StrEnum):
    """Whether a project can go on. A degraded one can, and a held one takes no work until the hold is lifted."""

    RUNNING = "running"
    DEGRADED = "degraded"
    HELD = "held"
    CLOSED = "closed"
    ERASED = "erased"


class Party(StrEnum):
    """Who must act next."""

    OPERATOR = "operator"
    ADMIN = "admin"
    POLICY_SIGNER = "policy signer"
    AGENTS = "agents"
    MEMBERS = "members"
    ELECTORS = "electors"
    HELPER = "helper"
    LEADER = "leader"
    EFFECT_RECEIVER = "effect receiver"
    CLOCK = "clock"


_PEOPLE = (Party.OPERATOR, Party.ADMIN, Party.POLICY_SIGNER)


class Remedy(msgspec.Struct, frozen=True):
    """A command for a person, and what it is for."""

    purpose: str
    command: str


class Awaited(msgspec.Struct, frozen=True):
    """One thing that a project waits for. ``what`` completes the sentence "It waits for …".

    ``step`` is the transition that ends the wait, if there is a single one. ``opens_in_ms`` is set while the window of
    that step is closed.
    """

    what: str
    who: Party
    step: str | None = None
    remedies: tuple[Remedy, ...] = ()
    opens_in_ms: int | None = None

    @property
    def needs_person(self) -> bool:
        """Whether nothing happens until a person acts."""
        return self.who in _PEOPLE


class ProjectStatus(msgspec.Struct, frozen=True):
    """The condition of a project, and what it waits for, beginning with any holds."""

    condition: Condition
    waiting_for: tuple[Awaited, ...] = ()

    @property
    def needs_person(self) -> bool:
        """Whether a person has to act."""
        return any(each.needs_person for each in self.waiting_for)


def condition_of(regions: ProjectRegions) -> Condition:
    """Return the condition of a project, without the work of finding what it waits for."""
    if regions.lifecycle.phase == "TERMINATED":
        return Condition.ERASED if regions.retention.erasure else Condition.CLOSED
    holds = (regions.policy.phase, regions.pause.phase, regions.license.phase, regions.recovery.phase)
    if any(phase in ("QUARANTINED", "PAUSED", "EXPIRED", "RECOVERY") for phase in holds):
        return Condition.HELD
    is_degraded = regions.license.phase == "GRACE" or regions.environment.phase == "DEGRADED"
    return Condition.DEGRADED if is_degraded else Condition.RUNNING


def status_of(chart: Chart, project_id: str, regions: ProjectRegions, registry: Registry, now_ms: int) -> ProjectStatus:
    """Return the status of a project at ``now_ms``."""
    condition = condition_of(regions)
    if condition in (Condition.CLOSED, Condition.ERASED):
        return ProjectStatus(condition)
    waits = _Waits(chart, project_id, regions, registry, now_ms)
    return ProjectStatus(condition, tuple(map(waits.unless_never_open, waits.all())))


class _Waits:
    """Finds what one open project waits for."""

    def __init__(self, chart: Chart, project_id: str, regions: ProjectRegions, registry: Registry, now_ms: int) -> None:
        self._chart, self._id, self._regions, self._registry, self._now_ms = (
            chart,
            project_id,
            regions,
            registry,
            now_ms,
        )

    def all(self) -> Iterator[Awaited]:
        """Yield the holds if there are any, and otherwise the next steps of the council and the board."""
        regions = self._regions
        if holds := list(self._holds()):
            yield from holds
            if regions.council.phase == "ELECT" and regions.recovery.phase == "RECOVERY":
                yield from self._council()
            return
        if regions.license.phase == "GRACE":
            yield self._license("a new license, before the grace period ends", "LICENSE_RENEWED")
        if regions.tasks.rules.paused:
            resume = Remedy("To resume them", self._command("resume"))
            yield Awaited("the end of its agents' pause", Party.OPERATOR, "AGENTS_RESUMED", (resume,))
        yield from self._degraded_environment()
        has_council = regions.council.phase != "PLAN_ROLES" or regions.meta.formation or regions.meta.planned_roles
        if has_council:
            yield from self._life_cycle()
        yield from self._board()
        if not has_council and not regions.tasks.entries:
            add = Remedy("To add a task", self._command("task", "add", "Say what should be done"))
            council = Remedy("To elect a council instead", "swoosh transitions COUNCIL_PROFILES_LOADED")
            yield Awaited("tasks, or a council", Party.OPERATOR, "TASKS_ADDED", (add, council))

    def unless_never_open(self, awaited: Awaited) -> Awaited:
        """Replace the wait for a step whose window the tidal schedule never opens with that for another schedule."""
        transition = self._chart.project.transitions.get(awaited.step or "")
        if transition is None or transition.window is None or self._registry.setting("window_source") != "tidal":
            return awaited
        schedule = self._registry.setting("tidal_schedule")
        if any(phase["class"] == transition.window for phase in schedule["phases"]):
            return awaited
        usual = self._propose(
            "SETTING_SET", CLUSTER, name="tidal_schedule", value=tidal_schedule(schedule["period_ms"])
        )
        what = f"a tidal schedule that opens the {transition.window} window"
        return Awaited(what, Party.ADMIN, None, (Remedy("To set the usual one", usual),))

    # --- holds --------------------------------------------------------------------------------------------------------

    def _holds(self) -> Iterator[Awaited]:
        regions = self._regions
        if regions.policy.phase == "QUARANTINED":
            show = Remedy("To see the findings", self._command("quarantine", "show"))
            release = Remedy("To release it", self._command("quarantine", "release", "--reason", "checked"))
            what = f"the release of its quarantine ({regions.policy.rationale})"
            yield Awaited(what, Party.POLICY_SIGNER, "POLICY_QUARANTINE_RELEASED", (show, release))
        if regions.pause.phase == "PAUSED":
            resume = Remedy("To resume it", self._propose("CONTROL_RESUMED", reason="go on"))
            yield Awaited(
                f"the end of its pause ({regions.pause.reason})", Party.OPERATOR, "CONTROL_RESUMED", (resume,)
            )
        if regions.license.phase == "EXPIRED":
            yield self._license("a new license, since the last one was denied or has expired", "LICENSE_RENEWED")
        if regions.lifecycle.phase == "BOOT":
            yield self._boot()
        if regions.recovery.phase == "RECOVERY":
            yield Awaited("a majority of its council to be present again", Party.MEMBERS, "CONTROL_RECOVERED")

    def _boot(self) -> Awaited:
        step = "BOOT_CONFIGURED" if self._regions.boot.phase == "UNINITIALIZED" else "BOOT_LICENSE_GRANTED"
        fact = self._registry.fact("license", self._registry.cluster_id)
        if not is_active(fact, self._now_ms):
            return self._license("a license", step)
        return Awaited("its license check", Party.LEADER, step)

    def _license(self, what: str, step: str) -> Awaited:
        look = Remedy("To see what is missing, read the leader's providers in", "swoosh health -o json")
        return Awaited(what, Party.ADMIN, step, (look,))

    # --- ingestion, council and environment ---------------------------------------------------------------------------

    def _life_cycle(self) -> Iterator[Awaited]:
        regions = self._regions
        if regions.execution.plan is not None:
            yield from self._council(wants_tools=False)
            yield from self._running_plan()
            return
        preparations = [*self._ingestion(), *self._council(), *self._environment()]
        yield from preparations
        if preparations or regions.environment.phase == "DEGRADED":
            return
        if regions.lifecycle.phase == "PROJECT_LIFECYCLE":
            yield self._helpers_step("the start of its first cycle", "EXECUTION_BEGUN")
        else:
            what = "a new plan" if regions.cycle > 1 else "a plan"
            purpose = (
                "The helper plans the unchecked items of BRIEF.md, so commit a change to them. If none runs, start one"
            )
            yield Awaited(what, Party.HELPER, "EXECUTION_PLAN_LOCKED", (Remedy(purpose, "swoosh helper"),))

    def _ingestion(self) -> Iterator[Awaited]:
        ingestion = self._regions.ingestion
        steps = {
            "DISCOVER": "INGESTION_SOURCES_RESOLVED",
            "FETCH": "INGESTION_FETCHED",
            "VALIDATE": "INGESTION_VALIDATED",
            "INDEX": "INGESTION_INDEXED",
        }
        if ingestion.phase == "READY":
            return
        if ingestion.phase == "DISCOVER" and not (self._regions.meta.repository or ingestion.source_set):
            step = steps["DISCOVER"]
            name = Remedy("To name one", self._propose(step, sources=["https://git.example/repository.git"]))
            yield Awaited("a repository to ingest", Party.OPERATOR, step, (name,))
            return
        failure = f" (the last try failed: {ingestion.last_error})" if ingestion.last_error else ""
        yield self._helpers_step(f"its content to be ingested{failure}", steps[ingestion.phase])

    def _council(self, *, wants_tools: bool = True) -> Iterator[Awaited]:
        council, ingestion = self._regions.council, self._regions.ingestion
        has_tools = council.phase == "READY" and council.basis == ingestion.content_hash
        if council.phase == "PLAN_ROLES":
            step = "COUNCIL_PROFILES_LOADED"
            if self._regions.meta.formation:
                yield Awaited("the election of its council to begin", Party.LEADER, step)
            else:
                inputs = Remedy("To see the inputs", f"swoosh transitions {step}")
                yield Awaited("the roles and electors of its council", Party.OPERATOR, step, (inputs,))
        elif council.phase == "ELECT":
            yield self._election()
        elif wants_tools and ingestion.phase == "READY" and not has_tools:
            yield self._tools()

    def _tools(self) -> Awaited:
        step, pins = "COUNCIL_TOOLING_SYNCED", self._regions.council.tool_pins
        inputs = {"content_hash": self._regions.ingestion.content_hash, "pins": pins}
        if not (reasons := self._helpers_refusal(step, inputs)):
            return self._helpers_step("the council's tools to be checked", step)
        if pins:
            return Awaited(f"its pinned tools ({reasons[0]})", Party.OPERATOR, step)
        none = Remedy("To say that it uses none", self._propose(step, **inputs))
        return Awaited("the pins of its tools, since the cluster knows tool servers", Party.OPERATOR, step, (none,))

    def _election(self) -> Awaited:
        council = self._regions.council
        if open_roles := [role for role in council.planned_roles if role not in council.claims]:
            return Awaited(f"claims to its open roles: {_listed(open_roles)}", Party.AGENTS, "COUNCIL_ROLE_CLAIMED")
        what = f"the votes of {council.threshold} of its {len(council.electorate)} electors"
        vote = () if council.formation else (Remedy("To vote", self._command("council", "vote")),)
        return Awaited(what, Party.ELECTORS, "COUNCIL_QUORUM_CERT", vote)

    def _environment(self) -> Iterator[Awaited]:
        environment, ingestion = self._regions.environment, self._regions.ingestion
        is_current = environment.phase == "READY" and environment.basis == ingestion.content_hash
        if environment.phase == "PROVISION":
            yield Awaited("its assets to be created or removed", Party.EFFECT_RECEIVER, "ENVIRONMENT_PROVISIONED")
        elif is_current or environment.phase == "DEGRADED" or ingestion.phase != "READY":
            return
        elif environment.assets:
            yield Awaited("a report that its environment is healthy", Party.EFFECT_RECEIVER, "ENVIRONMENT_HEALTHY")
        elif self._helpers_refusal("ENVIRONMENT_HEALTHY", {"content_hash": ingestion.content_hash}):
            none = Remedy("To say that it needs none", self._command("worker", "provision", "--no-assets"))
            what = "its assets to be allocated, since the cluster has an effect receiver"
            yield Awaited(what, Party.OPERATOR, "ENVIRONMENT_CAPACITY_ALLOCATED", (none,))
        else:
            yield self._helpers_step("its environment to be prepared", "ENVIRONMENT_HEALTHY")

    def _degraded_environment(self) -> Iterator[Awaited]:
        environment, step = self._regions.environment, "ENVIRONMENT_HEALTHY"
        if environment.phase != "DEGRADED":
            return
        if environment.withdrawn_by:
            command = self._propose(step, content_hash=self._regions.ingestion.content_hash)
            what = "its environment to be put back into service"
            yield Awaited(what, Party.OPERATOR, step, (Remedy("To put it back", command),))
        else:
            who = Party.EFFECT_RECEIVER if environment.assets else Party.HELPER
            yield Awaited("its degraded environment to be healthy again", who, step)

    # --- the cycle ----------------------------------------------------------------------------------------------------

    def _running_plan(self) -> Iterator[Awaited]:
        regions, plan = self._regions, self._regions.execution.plan
        assert plan is not None
        pinned = (plan.content_hash, plan.member_set_hash, plan.environment_hash)
        present = (
            regions.ingestion.content_hash,
            regions.council.member_set_hash,
            regions.environment.environment_hash,
        )
        if pinned != present:
            drop = Remedy("To drop it", self._propose("EXECUTION_PLAN_CHANGED", reason="its basis has changed"))
            what = "its plan to be dropped, since the council, content or environment has changed"
            yield Awaited(what, Party.OPERATOR, "EXECUTION_PLAN_CHANGED", (drop,))
        elif regions.execution.phase == "WORK":
            yield from self._work()
        elif regions.execution.phase == "REVIEW":
            yield self._review()
        else:
            yield self._reverb()

    def _work(self) -> Iterator[Awaited]:
        tasks = self._regions.execution.tasks
        unclaimed, claimed = tasks.count(_is_open), tasks.count(_is_claimed)
        listing = (Remedy("To see them", self._command("tasks")),)
        if unclaimed:
            step = "EXECUTION_TASK_CLAIMED"
            yield Awaited(f"claims to {_tasks(unclaimed)}", Party.MEMBERS, step, listing, self._opens_in_ms(step))
        if claimed:
            yield Awaited(f"the results of {_tasks(claimed)}", Party.MEMBERS, "EXECUTION_TASK_COMPLETED", listing)
        if not unclaimed and not claimed:
            yield self._helpers_step("its review to begin", "EXECUTION_REVIEW_OPENED")

    def _review(self) -> Awaited:
        review = CouncilReview(self._id, self._regions, self._registry)
        tasks = [task for _, task in self._regions.execution.tasks.entries()]
        undecided = [task for task in tasks if not review.is_approved(task)]
        if not undecided:
            return self._helpers_step("its reviewed work to be accepted", "EXECUTION_APPROVED")
        if rejected := sum(map(review.is_rejected, undecided)):
            return self._helpers_step(f"the reopening of {_tasks(rejected, 'rejected')}", "EXECUTION_REVIEW_REJECTED")
        step = "EXECUTION_APPROVAL_RECORDED"
        has_begun = any(not verdict.by_operator for task in tasks for verdict in task.verdicts.values())
        remedies = [Remedy("To judge them yourself", self._command("review"))]
        if not review.is_optional:
            setting = self._propose("SETTING_SET", CLUSTER, name="council_review", value=REVIEW_OPTIONAL)
            remedies.append(Remedy("If the agents never review, an admin makes reviews optional", setting))
        if not self._chart.lets_operators_review:
            remedies.insert(0, Remedy("First, an admin activates the new statechart", "swoosh upgrade activate"))
        members_can_decide = has_begun and any(review.has_reviewers_left(task) for task in undecided)
        what = f"verdicts on {_tasks(len(undecided))}" + ("" if has_begun else ", which no member has begun to review")
        who = Party.MEMBERS if members_can_decide else Party.OPERATOR
        return Awaited(what, who, step, tuple(remedies), self._opens_in_ms(step))

    def _reverb(self) -> Awaited:
        execution = self._regions.execution
        assert execution.plan is not None
        this_cycle = (execution.plan.plan_hash, execution.active_window_id)
        if all((each.plan_hash, each.window_id) != this_cycle for each in execution.submissions):
            return self._helpers_step("its results to be submitted", "EXECUTION_SUBMITTED")
        return self._helpers_step("the end of its cycle", "EXECUTION_NEXT_WINDOW")

    # --- the board ----------------------------------------------------------------------------------------------------

    def _board(self) -> Iterator[Awaited]:
        board = self._regions.tasks
        if not board.unfinished_count:
            return
        listing = (Remedy("To see them", self._command("tasks")),)
        if count := board.entries.count(_needs_decision):
            decide = Remedy("To go through them", self._command("review"))
            yield Awaited(f"a decision about {_tasks(count)}", Party.OPERATOR, None, (decide,))
        for test, what, who, step in _BOARD_WAITS:
            if count := board.entries.count(test):
                yield Awaited(what.format(_tasks(count)), who, step, listing)

    # --- shared -------------------------------------------------------------------------------------------------------

    def _helpers_step(self, what: str, step: str) -> Awaited:
        """Describe a step that the helper or a worker takes as soon as its window is open."""
        if opens_in_ms := self._opens_in_ms(step):
            return Awaited(what, Party.CLOCK, step, (), opens_in_ms)
        return Awaited(what, Party.HELPER, step, (Remedy("If no helper runs, start one", "swoosh helper"),))

    def _helpers_refusal(self, step: str, inputs: dict[str, Any]) -> list[str]:
        """Return the reasons for which the guards of a step would refuse these inputs from anybody but an operator."""
        transition = self._chart.project.transitions[step]
        context = Context(
            project=self._id,
            regions=self._regions,
            registry=self._registry,
            transition=transition,
            chart_hash=self._chart.hash,
            chart_version=int(self._chart.version),
            inputs=msgspec.convert(inputs, INPUTS[transition.inputs]),
            signer="",
            principal="",
            hlc=self._regions.hlc_last.hlc,
            window_id="",
            evidence=(),
            log_index=0,
            stamp_us=self._now_ms * 1000,
            voters=(),
            trusting=False,
        )
        outcomes = (judge(name, context) for name in transition.guards)
        return [reason for outcome in outcomes if not outcome.ok for reason in outcome.reasons]

    def _opens_in_ms(self, step: str) -> int | None:
        window, active = self._chart.project.transitions[step].window, self._regions.execution.active_window_id
        return (retry_hints.until_open_ms(window, active, self._registry, self._now_ms) or None) if window else None

    def _command(self, *words: str) -> str:
        return shlex.join(("swoosh", *words, "--project", self._id))

    def _propose(self, step: str, project: str | None = None, /, **inputs: Any) -> str:
        return shlex.join(
            ("swoosh", "propose", step, "--project", project or self._id, "--inputs", canonical.encode(inputs).decode())
        )


def _tasks(count: int, adjective: str = "") -> str:
    return " ".join(filter(None, (str(count), adjective, "task" if count == 1 else "tasks")))


def _listed(names: Sequence[str]) -> str:
    more = len(names) - _NAMED_MAX
    return ", ".join(names[:_NAMED_MAX]) + (f" and {more} more" if more > 0 else "")


def _is_open(task: Task | BoardTask) -> bool:
    return task.state == "OPEN"


def _is_claimed(task: Task | BoardTask) -> bool:
    return task.state == "CLAIMED"


def _needs_decision(task: BoardTask) -> bool:
    """Whether a task is stuck, has a question, or has a submission or a plan that only a person may approve."""
    is_held = task.state == "DONE" and bool(task.holds or task.goal)
    return task.state == "STUCK" or is_held or task.open_request is not None


def _awaits_verdict(task: BoardTask) -> bool:
    return task.state == "DONE" and not task.is_completed_by_caller and not _needs_decision(task)


def _awaits_merge(task: BoardTask) -> bool:
    return task.state == "ACCEPTED" and not task.is_finished and not task.is_delivered


def _awaits_forge(task: BoardTask) -> bool:
    return task.state == "ACCEPTED" and task.is_delivered


_BOARD_WAITS: tuple[tuple[Callable[[BoardTask], bool], str, Party, str], ...] = (
    (_is_open, "claims to {} on its board", Party.AGENTS, "TASK_CLAIMED"),
    (_is_claimed, "the results of {} on its board", Party.AGENTS, "TASK_DONE"),
    (_awaits_verdict, "verdicts on {} on its board", Party.AGENTS, "TASK_JUDGED"),
    (_awaits_merge, "the merge of {}", Party.HELPER, "TASK_MERGED"),
    (_awaits_forge, "the pull requests of {} to be merged at the forge", Party.OPERATOR, "TASK_MERGED"),
)
