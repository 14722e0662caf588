"""Computes a project's status: whether it is on hold or degraded, what it waits for, who must act, and which command a
person can run.

The list of projects, the health report, the page and the commands all show this same status. It is derived from the
committed state and the time, and no statechart rule reads it.
"""

import shlex
from collections.abc import Iterator
from typing import Any

import msgspec

import swoosh.all_rules  # noqa: F401  (registers every guard, effect and input the chart names)
from swoosh import budgets, retry_hints
from swoosh.board_council import BoardCouncil
from swoosh.catalog import Context, SharedRegistry, find_inputs_type, run_guard
from swoosh.chart import Chart
from swoosh.council_description import build_board_council
from swoosh.council_review import CouncilReview
from swoosh.proposal import CLUSTER
from swoosh.regions.license import is_license_active
from swoosh.settings import PLAN_FROM_BRIEF, REVIEW_OPTIONAL, tidal_schedule
from swoosh.state import BoardTask, MergeQueue, ProjectRegions, Task
from swoosh.status.board_waits import (
    BUDGET_STEP,
    build_board_conditions,
    count_task_waits,
    describe_board_waits,
    is_counted,
)
from swoosh.status.council_waits import CouncilWaitReasonFinder
from swoosh.status.obstacles import describe_obstacle, list_obstacles, remove_misleading_remedies
from swoosh.status.outside_waits import (
    build_asset_wait_reason,
    find_absent_majority,
    find_missing_health,
    is_key_revoked,
)
from swoosh.status.wait_reasons import (
    UNUSED_PROJECT_WAIT_TEXT,
    ProjectCondition,
    ProjectStatus,
    ResponsibleParty,
    SuggestedCommand,
    WaitReason,
    format_propose_command,
    format_shortened_name_list,
    format_task_count,
)


def get_project_condition(regions: ProjectRegions) -> ProjectCondition:
    """Return the condition of a project, without the work of finding what it waits for."""
    if regions.lifecycle.phase == "TERMINATED":
        return ProjectCondition.ERASED if regions.retention.erasure else ProjectCondition.CLOSED
    holds = (regions.policy.phase, regions.pause.phase, regions.license.phase, regions.recovery.phase)
    if any(phase in ("QUARANTINED", "PAUSED", "EXPIRED", "RECOVERY") for phase in holds):
        return ProjectCondition.HELD
    is_degraded = regions.license.phase == "GRACE" or regions.environment.phase == "DEGRADED"
    return ProjectCondition.DEGRADED if is_degraded else ProjectCondition.RUNNING


def compute_project_status(
    chart: Chart, project_id: str, regions: ProjectRegions, registry: SharedRegistry, now_ms: int
) -> ProjectStatus:
    """Return the status of a project at ``now_ms``."""
    condition = get_project_condition(regions)
    if condition in (ProjectCondition.CLOSED, ProjectCondition.ERASED):
        return ProjectStatus(condition)
    waits = _ProjectWaitReasonFinder(chart, project_id, regions, registry, now_ms)
    return ProjectStatus(condition, tuple(map(waits.replace_wait_if_window_never_opens, waits.iter_wait_reasons())))


def can_status_change_without_step(regions: ProjectRegions) -> bool:
    """Return whether the time, a fact or a change of the cluster can change what a project waits for."""
    if regions.lifecycle.phase == "TERMINATED":
        return False
    has_work = regions.tasks.queue or regions.tasks.unfinished_count or regions.council.board or _has_council(regions)
    is_impaired = regions.recovery.phase == "RECOVERY" or regions.environment.phase == "DEGRADED"
    return bool(has_work) or is_impaired or regions.lifecycle.phase == "BOOT"


def _has_council(regions: ProjectRegions) -> bool:
    return bool(regions.council.phase != "PLAN_ROLES" or regions.meta.formation or regions.meta.planned_roles)


def does_task_affect_status(regions: ProjectRegions, task: Task | BoardTask) -> bool:
    """Return whether ``compute_project_status`` must meet this task when it iterates over the project's tasks."""
    return isinstance(task, Task) or (not task.is_finished if regions.council.board else is_counted(task))


class _ProjectWaitReasonFinder:
    """Finds everything that one open project waits for."""

    def __init__(
        self, chart: Chart, project_id: str, regions: ProjectRegions, registry: SharedRegistry, now_ms: int
    ) -> None:
        self._chart = chart
        self._id = project_id
        self._regions = regions
        self._registry = registry
        self._now_ms = now_ms

    def iter_wait_reasons(self) -> Iterator[WaitReason]:
        """Yield everything that the project waits for.

        If the project is on hold, yield the reasons for the hold. Otherwise yield the next steps of its council and its
        board.
        """
        regions = self._regions
        if holds := list(self._iter_hold_wait_reasons()):
            yield from holds
            return
        if regions.license.phase == "GRACE":
            yield self._build_license_wait_reason("a new license, before the grace period ends", "LICENSE_RENEWED")
        if regions.tasks.rules.paused:
            resume = SuggestedCommand("To resume them", self._format_command("resume"))
            yield WaitReason("the end of its agents' pause", ResponsibleParty.OPERATOR, "AGENTS_RESUMED", (resume,))
        if budgets.day_spent(regions.tasks.rules, regions.tasks.usage, self._now_ms) and regions.tasks.unfinished_count:
            see = SuggestedCommand("To see it", self._format_command("budget"))
            yield WaitReason("a higher daily budget, or the next day", ResponsibleParty.OPERATOR, BUDGET_STEP, (see,))
        queue = regions.tasks.queue or MergeQueue()
        for each in list_obstacles(queue, self._now_ms):
            purpose = "On that machine" if queue.runners else "To do so"
            remedies = (SuggestedCommand(purpose, each.command),) if each.command else ()
            party = "runner" if queue.runners else "helper or `swoosh up`"
            what = f"its {party}. {describe_obstacle(each).removesuffix('.')}"
            yield WaitReason(what, ResponsibleParty.OPERATOR, None, remedies)
        yield from remove_misleading_remedies(self._iter_work_wait_reasons(), queue, self._now_ms)

    def _iter_work_wait_reasons(self) -> Iterator[WaitReason]:
        regions = self._regions
        yield from self._iter_degraded_environment_wait_reasons()
        if on_board := build_board_council(regions, self._registry, self._now_ms):
            yield from self._list_board_council_wait_reasons(on_board)
            return
        has_council = _has_council(regions)
        if has_council:
            yield from self._iter_life_cycle_wait_reasons()
        if regions.tasks.unfinished_count:
            conditions = build_board_conditions(regions, None, self._now_ms)
            yield from describe_board_waits(self._id, count_task_waits(regions.tasks.entries, conditions))
        if not has_council and not regions.tasks.entries:
            add = SuggestedCommand("To add a task", self._format_command("task", "add", "Say what should be done"))
            council = SuggestedCommand("To elect a council instead", "swoosh transitions COUNCIL_PROFILES_LOADED")
            remedies = (add,) if regions.tasks.queue and regions.tasks.queue.runners else (add, council)
            yield WaitReason(UNUSED_PROJECT_WAIT_TEXT, ResponsibleParty.OPERATOR, "TASKS_ADDED", remedies)

    def replace_wait_if_window_never_opens(self, awaited: WaitReason) -> WaitReason:
        """Replace the wait ``awaited`` if the time window of its transition never opens.

        That happens if the setting ``tidal_schedule`` leaves the window out. The project then waits for an admin to set
        a new schedule. Otherwise return ``awaited`` unchanged.
        """
        transition = self._chart.project.transitions.get(awaited.step or "")
        if transition is None or transition.window is None or self._registry.setting("window_source") != "tidal":
            return awaited
        schedule = self._registry.setting("tidal_schedule")
        if any(phase["class"] == transition.window for phase in schedule["phases"]):
            return awaited
        usual = self._format_propose_command(
            "SETTING_SET", CLUSTER, name="tidal_schedule", value=tidal_schedule(schedule["period_ms"])
        )
        what = f"a tidal schedule that opens the {transition.window} window"
        return WaitReason(what, ResponsibleParty.ADMIN, None, (SuggestedCommand("To set the usual one", usual),))

    # --- holds --------------------------------------------------------------------------------------------------------

    def _iter_hold_wait_reasons(self) -> Iterator[WaitReason]:
        regions = self._regions
        if regions.policy.phase == "QUARANTINED":
            show = SuggestedCommand("To see the findings", self._format_command("quarantine", "show"))
            release = SuggestedCommand(
                "To release it", self._format_command("quarantine", "release", "--reason", "checked")
            )
            what = f"the release of its quarantine ({regions.policy.rationale})"
            yield WaitReason(what, ResponsibleParty.POLICY_SIGNER, "POLICY_QUARANTINE_RELEASED", (show, release))
        if regions.pause.phase == "PAUSED":
            resume = SuggestedCommand("To resume it", self._format_propose_command("CONTROL_RESUMED", reason="go on"))
            yield WaitReason(
                f"the end of its pause ({regions.pause.reason})",
                ResponsibleParty.OPERATOR,
                "CONTROL_RESUMED",
                (resume,),
            )
        if regions.license.phase == "EXPIRED":
            yield self._build_license_wait_reason(
                "a new license, since the last one was denied or has expired", "LICENSE_RENEWED"
            )
        if regions.lifecycle.phase == "BOOT":
            yield self._build_boot_wait_reason()
        if regions.recovery.phase == "RECOVERY":
            yield (
                self._build_election_wait_reason()
                if regions.council.phase == "ELECT"
                else self._build_recovery_wait_reason()
            )

    def _build_recovery_wait_reason(self) -> WaitReason:
        step = "CONTROL_RECOVERED"
        absence = find_absent_majority(self._id, self._regions.council, self._registry, self._now_ms, step)
        return absence or WaitReason("the end of its recovery", ResponsibleParty.LEADER, step)

    def _build_boot_wait_reason(self) -> WaitReason:
        step = "BOOT_CONFIGURED" if self._regions.boot.phase == "UNINITIALIZED" else "BOOT_LICENSE_GRANTED"
        fact = self._registry.get_newest_fact("license", self._registry.cluster_id)
        if not is_license_active(fact, self._now_ms):
            return self._build_license_wait_reason("a license", step)
        return WaitReason("its license check", ResponsibleParty.LEADER, step)

    def _build_license_wait_reason(self, what: str, step: str) -> WaitReason:
        look = SuggestedCommand("To see what is missing, read the leader's providers in", "swoosh health -o json")
        return WaitReason(what, ResponsibleParty.ADMIN, step, (look,))

    # --- ingestion, council and environment ---------------------------------------------------------------------------

    def _iter_life_cycle_wait_reasons(self) -> Iterator[WaitReason]:
        regions = self._regions
        if regions.execution.plan is not None:
            yield from self._iter_council_wait_reasons(wants_tools=False)
            yield from self._iter_running_plan_wait_reasons()
            return
        preparations = [
            *self._iter_ingestion_wait_reasons(),
            *self._iter_council_wait_reasons(),
            *self._iter_environment_wait_reasons(),
        ]
        yield from preparations
        if preparations or regions.environment.phase == "DEGRADED":
            return
        if regions.lifecycle.phase == "PROJECT_LIFECYCLE":
            if absence := find_absent_majority(self._id, regions.council, self._registry, self._now_ms, None):
                yield absence
            yield self._describe_wait_for_helper("the start of its first cycle", "EXECUTION_BEGUN")
        else:
            what = "a new plan" if regions.cycle > 1 else "a plan"
            purpose = (
                "The helper plans the unchecked items of BRIEF.md, so commit a change to them. If none runs, start one"
            )
            remedies = [self._suggest_helper(purpose, "EXECUTION_PLAN_LOCKED")]
            if regions.cycle == 1 and self._registry.setting("council_plan") != PLAN_FROM_BRIEF:
                setting = self._format_propose_command(
                    "SETTING_SET", CLUSTER, name="council_plan", value=PLAN_FROM_BRIEF
                )
                remedies.append(
                    SuggestedCommand("Without that file, an admin lets it plan the project's brief", setting)
                )
            yield WaitReason(what, ResponsibleParty.HELPER, "EXECUTION_PLAN_LOCKED", tuple(remedies))

    def _iter_ingestion_wait_reasons(self) -> Iterator[WaitReason]:
        ingestion = self._regions.ingestion
        steps = {
            "DISCOVER": "INGESTION_SOURCES_RESOLVED",
            "FETCH": "INGESTION_FETCHED",
            "VALIDATE": "INGESTION_VALIDATED",
            "INDEX": "INGESTION_INDEXED",
        }
        if ingestion.phase == "READY":
            return
        # For a council on the board, the helper names the newest commit by itself.
        has_source = self._regions.meta.repository or ingestion.source_set or self._regions.council.board
        if ingestion.phase == "DISCOVER" and not has_source:
            step = steps["DISCOVER"]
            name = SuggestedCommand(
                "To name one", self._format_propose_command(step, sources=["https://git.example/repository.git"])
            )
            yield WaitReason("a repository to ingest", ResponsibleParty.OPERATOR, step, (name,))
            return
        if ingestion.phase == "VALIDATE" and (
            reasons := self._predict_guard_refusals(steps["VALIDATE"], {"outcomes": {"scan": "ok"}})
        ):
            fail = self._format_propose_command("INGESTION_FAILED", reason="the scanner has a finding")
            remedy = SuggestedCommand("To discard this content", fail)
            yield WaitReason(f"other content ({reasons[0]})", ResponsibleParty.OPERATOR, "INGESTION_FAILED", (remedy,))
            return
        failure = f" (the last attempt failed: {ingestion.last_error})" if ingestion.last_error else ""
        yield self._describe_wait_for_helper(f"its content to be ingested{failure}", steps[ingestion.phase])

    def _iter_council_wait_reasons(self, *, wants_tools: bool = True) -> Iterator[WaitReason]:
        council = self._regions.council
        ingestion = self._regions.ingestion
        has_tools = council.phase == "READY" and council.basis == ingestion.content_hash
        if council.phase == "PLAN_ROLES":
            step = "COUNCIL_PROFILES_LOADED"
            if self._regions.meta.formation:
                yield WaitReason("the election of its council to begin", ResponsibleParty.LEADER, step)
            else:
                inputs = SuggestedCommand("To see the inputs", f"swoosh transitions {step}")
                yield WaitReason("the roles and electors of its council", ResponsibleParty.OPERATOR, step, (inputs,))
        elif council.phase == "ELECT":
            yield self._build_election_wait_reason()
        elif wants_tools and ingestion.phase == "READY" and not has_tools:
            yield self._build_tools_wait_reason()

    def _build_tools_wait_reason(self) -> WaitReason:
        step = "COUNCIL_TOOLING_SYNCED"
        pins = self._regions.council.tool_pins
        inputs = {"content_hash": self._regions.ingestion.content_hash, "pins": pins}
        if not (reasons := self._predict_guard_refusals(step, inputs)):
            return self._describe_wait_for_helper("the council's tools to be checked", step)
        if pins:
            return WaitReason(f"its pinned tools ({reasons[0]})", ResponsibleParty.OPERATOR, step)
        none = SuggestedCommand("To say that it uses none", self._format_propose_command(step, **inputs))
        return WaitReason(
            "the pins of its tools, since the cluster knows tool servers", ResponsibleParty.OPERATOR, step, (none,)
        )

    def _build_election_wait_reason(self) -> WaitReason:
        council = self._regions.council
        claimed = {
            role for role, claim in council.claims.items() if not is_key_revoked(self._registry, claim.principal)
        }
        electors = sum(not is_key_revoked(self._registry, each) for each in council.electorate)
        if electors < council.threshold and not council.formation:
            step = "COUNCIL_PROFILES_LOADED"
            inputs = SuggestedCommand("To see the inputs", f"swoosh transitions {step}")
            return WaitReason("other electors, since too many were revoked", ResponsibleParty.OPERATOR, step, (inputs,))
        if open_roles := [role for role in council.planned_roles if role not in claimed]:
            return WaitReason(
                f"claims to its open roles: {format_shortened_name_list(open_roles)}",
                ResponsibleParty.AGENTS,
                "COUNCIL_ROLE_CLAIMED",
            )
        what = f"the votes of {council.threshold} of its {len(council.electorate)} electors"
        vote = () if council.formation else (SuggestedCommand("To vote", self._format_command("council", "vote")),)
        return WaitReason(what, ResponsibleParty.ELECTORS, "COUNCIL_QUORUM_CERT", vote)

    def _iter_environment_wait_reasons(self) -> Iterator[WaitReason]:
        environment = self._regions.environment
        ingestion = self._regions.ingestion
        is_current = environment.phase == "READY" and environment.basis == ingestion.content_hash
        if environment.phase == "PROVISION":
            yield build_asset_wait_reason(self._id, environment)
        elif is_current or environment.phase == "DEGRADED" or ingestion.phase != "READY":
            return
        elif health := self._find_missing_health():
            yield health
        elif environment.assets:
            yield WaitReason("its environment to be put into service", ResponsibleParty.LEADER, "ENVIRONMENT_HEALTHY")
        elif self._predict_guard_refusals("ENVIRONMENT_HEALTHY", {"content_hash": ingestion.content_hash}):
            none = SuggestedCommand(
                "To say that it needs none", self._format_command("worker", "provision", "--no-assets")
            )
            cause = (
                f"they were removed ({environment.health})"
                if environment.allocation
                else "the cluster has a provisioner"
            )
            what = f"its assets to be allocated, since {cause}"
            some = SuggestedCommand(
                "To create them", self._format_command("worker", "provision", "--asset", "NAME:KIND:UNITS")
            )
            yield WaitReason(what, ResponsibleParty.OPERATOR, "ENVIRONMENT_CAPACITY_ALLOCATED", (none, some))
        else:
            what = "its environment to be prepared"
            if environment.allocation:
                what += " without the assets that it had"
            yield self._describe_wait_for_helper(what, "ENVIRONMENT_HEALTHY")

    def _find_missing_health(self) -> WaitReason | None:
        environment = self._regions.environment
        is_plan_running = self._regions.execution.plan is not None
        return find_missing_health(self._id, environment, self._registry, self._now_ms, is_plan_running=is_plan_running)

    def _iter_degraded_environment_wait_reasons(self) -> Iterator[WaitReason]:
        environment = self._regions.environment
        step = "ENVIRONMENT_HEALTHY"
        if environment.phase != "DEGRADED":
            return
        if any(asset.state != "CONFIRMED" for asset in environment.assets.values()):
            yield build_asset_wait_reason(
                self._id, environment, is_plan_running=self._regions.execution.plan is not None
            )
        elif health := self._find_missing_health():
            yield health
        elif not self._regions.ingestion.content_hash:
            return  # an environment is healthy for some content, so the ingestion comes first
        elif environment.withdrawn_by:
            command = self._format_propose_command(step, content_hash=self._regions.ingestion.content_hash)
            what = "its environment to be put back into service"
            yield WaitReason(what, ResponsibleParty.OPERATOR, step, (SuggestedCommand("To put it back", command),))
        else:
            yield WaitReason("its environment to be put back into service", ResponsibleParty.LEADER, step)

    def _list_board_council_wait_reasons(self, council: BoardCouncil) -> list[WaitReason]:
        """Return what a council that works on the task board is waiting for.

        Waits for its tools and environment are included only after its trial run has passed.
        """
        board = self._regions.tasks
        preparations = list(self._iter_ingestion_wait_reasons())
        if not council.has_election_begun:
            preparations += self._iter_council_wait_reasons()
        elif council.is_elected and council.has_passed_trial_run(board.rules):
            preparations += [*self._iter_council_wait_reasons(), *self._iter_environment_wait_reasons()]
        conditions = build_board_conditions(self._regions, council, self._now_ms)
        finder = CouncilWaitReasonFinder(self._id, conditions, dict(board.iter_unfinished_tasks()))
        waits = finder.list_wait_reasons(preparations)
        is_degraded = self._regions.environment.phase == "DEGRADED"
        cannot_begin = ("EXECUTION_BEGUN", "CYCLE_PLAN_LOCKED") if is_degraded else ()
        return [*finder.iter_stop_reasons(), *(each for each in waits if each.step not in cannot_begin)]

    # --- the cycle ----------------------------------------------------------------------------------------------------

    def _iter_running_plan_wait_reasons(self) -> Iterator[WaitReason]:
        regions = self._regions
        plan = self._regions.execution.plan
        assert plan is not None
        pinned = (plan.content_hash, plan.member_set_hash, plan.environment_hash)
        present = (
            regions.ingestion.content_hash,
            regions.council.member_set_hash,
            regions.environment.environment_hash,
        )
        if pinned != present:
            drop = SuggestedCommand(
                "To drop it", self._format_propose_command("EXECUTION_PLAN_CHANGED", reason="its basis has changed")
            )
            parts = zip(("content", "council", "environment"), pinned, present, strict=True)
            changed = " and ".join(name for name, before, now in parts if before != now)
            what = f"its plan to be dropped, after a change of its {changed}"
            yield WaitReason(what, ResponsibleParty.OPERATOR, "EXECUTION_PLAN_CHANGED", (drop,))
        elif regions.execution.phase == "WORK":
            yield from self._iter_work_phase_wait_reasons()
        elif regions.execution.phase == "REVIEW":
            yield self._build_review_phase_wait_reason()
        else:
            yield self._build_reverb_phase_wait_reason()

    def _iter_work_phase_wait_reasons(self) -> Iterator[WaitReason]:
        tasks = self._regions.execution.tasks
        unclaimed = tasks.count(_is_open)
        claimed = tasks.count(_is_claimed)
        listing = (SuggestedCommand("To see them", self._format_command("tasks")),)
        if unclaimed:
            step = "EXECUTION_TASK_CLAIMED"
            yield WaitReason(
                f"claims to {format_task_count(unclaimed)}",
                ResponsibleParty.MEMBERS,
                step,
                listing,
                self._compute_ms_until_window_opens(step),
            )
        if claimed:
            yield WaitReason(
                f"the results of {format_task_count(claimed)}",
                ResponsibleParty.MEMBERS,
                "EXECUTION_TASK_COMPLETED",
                listing,
            )
        if not unclaimed and not claimed:
            yield self._describe_wait_for_helper("its review to begin", "EXECUTION_REVIEW_OPENED")

    def _build_review_phase_wait_reason(self) -> WaitReason:
        review = CouncilReview(self._id, self._regions, self._registry)
        tasks = [task for _, task in self._regions.execution.tasks.entries()]
        undecided = [task for task in tasks if not review.is_approved(task)]
        if not undecided:
            return self._describe_wait_for_helper("its reviewed work to be accepted", "EXECUTION_APPROVED")
        if rejected := sum(map(review.is_rejected, undecided)):
            return self._describe_wait_for_helper(
                f"the reopening of {format_task_count(rejected, 'rejected')}", "EXECUTION_REVIEW_REJECTED"
            )
        step = "EXECUTION_APPROVAL_RECORDED"
        has_begun = any(not verdict.by_operator for task in tasks for verdict in task.verdicts.values())
        remedies = [SuggestedCommand("To judge them yourself", self._format_command("review"))]
        if not review.is_optional:
            setting = self._format_propose_command("SETTING_SET", CLUSTER, name="council_review", value=REVIEW_OPTIONAL)
            remedies.append(SuggestedCommand("If the agents never review, an admin makes reviews optional", setting))
        members_can_decide = has_begun and any(review.has_reviewers_left(task) for task in undecided)
        what = f"verdicts on {format_task_count(len(undecided))}" + (
            "" if has_begun else ", which no member has begun to review"
        )
        who = ResponsibleParty.MEMBERS if members_can_decide else ResponsibleParty.OPERATOR
        return WaitReason(what, who, step, tuple(remedies), self._compute_ms_until_window_opens(step))

    def _build_reverb_phase_wait_reason(self) -> WaitReason:
        execution = self._regions.execution
        assert execution.plan is not None
        this_cycle = (execution.plan.plan_hash, execution.active_window_id)
        if all((each.plan_hash, each.window_id) != this_cycle for each in execution.submissions):
            return self._describe_wait_for_helper("its results to be submitted", "EXECUTION_SUBMITTED")
        return self._describe_wait_for_helper("the end of its cycle", "EXECUTION_NEXT_WINDOW")

    # --- shared -------------------------------------------------------------------------------------------------------

    def _describe_wait_for_helper(self, what: str, step: str) -> WaitReason:
        """Describe that the project is waiting for `swoosh helper` or a worker to propose the transition ``step``.

        They do so as soon as the transition's time window is open.
        """
        if opens_in_ms := self._compute_ms_until_window_opens(step):
            return WaitReason(what, ResponsibleParty.CLOCK, step, (), opens_in_ms)
        return WaitReason(
            what, ResponsibleParty.HELPER, step, (self._suggest_helper("If no helper runs, start one", step),)
        )

    def _suggest_helper(self, purpose: str, step: str) -> SuggestedCommand:
        if self._regions.meta.repository or self._regions.council.board:
            return SuggestedCommand(purpose, "swoosh helper")
        purpose = "The helper needs a repository, so propose this step yourself. To see its inputs"
        return SuggestedCommand(purpose, f"swoosh transitions {step}")

    def _predict_guard_refusals(self, step: str, inputs: dict[str, Any]) -> list[str]:
        """Predict why the guards of the transition ``step`` would refuse these inputs, and return the reasons.

        Assume that the proposer is not an operator.
        """
        transition = self._chart.project.transitions[step]
        try:
            typed_inputs = msgspec.convert(inputs, find_inputs_type(self._chart, transition))
        except msgspec.ValidationError as error:  # an older statechart may take other inputs
            return [str(error)]
        context = Context(
            project=self._id,
            regions=self._regions,
            registry=self._registry,
            transition=transition,
            chart_hash=self._chart.hash,
            chart_version=int(self._chart.version),
            inputs=typed_inputs,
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
        outcomes = (run_guard(name, context) for name in transition.guards)
        return [reason for outcome in outcomes if not outcome.ok for reason in outcome.reasons]

    def _compute_ms_until_window_opens(self, step: str) -> int | None:
        window = self._chart.project.transitions[step].window
        active = self._regions.execution.active_window_id
        return (
            (retry_hints.compute_ms_until_window_opens(window, active, self._registry, self._now_ms) or None)
            if window
            else None
        )

    def _format_command(self, *words: str) -> str:
        return shlex.join(("swoosh", *words, "--project", self._id))

    def _format_propose_command(self, step: str, project: str | None = None, /, **inputs: Any) -> str:
        return format_propose_command(step, project or self._id, inputs)


def _is_open(task: Task | BoardTask) -> bool:
    return task.state == "OPEN"


def _is_claimed(task: Task | BoardTask) -> bool:
    return task.state == "CLAIMED"
