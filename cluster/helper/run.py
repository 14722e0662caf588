"""The execution worker: it moves a project through plan, work and review to a submission, then to the next plan (Brief
§4).

    tools      the council's pins, for the ingested content           COUNCIL_TOOLING_SYNCED
    begin      all three regions are ready for the same content       EXECUTION_BEGUN
    PLAN       the open items of the Design Brief become the plan     EXECUTION_PLAN_LOCKED
    WORK       agents work, until all is done or time runs out        EXECUTION_REVIEW_OPENED
    REVIEW     tasks are judged; rejected ones are opened again       EXECUTION_REVIEW_REJECTED, or _APPROVED
    REVERB     submit a document with every task and its evidence     EXECUTION_SUBMITTED
    after it   when the next window begins                            EXECUTION_NEXT_WINDOW

Agents claim, complete and judge tasks; the leader reports health and lost quorums. The worker does neither. If a step
is refused, it waits. It asks the cluster for the current window and waits for the one it needs. A plan that was
delivered, or that an operator dropped, is not started again: the worker then stops, or waits for a brief with other
tasks. It sets its pins once, and keeps those that somebody else sets afterwards. Without pins it keeps what is there.
"""

from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from cluster.agents.plans.brief import InvalidBriefPlan, Plan, parse_brief_plan
from cluster.helper.common import (
    POLL_INTERVAL_SECONDS,
    WorkerDone,
    WorkerGaveUp,
    WorkerStep,
    WorkerWait,
    attach_time_window_or_wait,
    get_state_or_wait_reason,
)
from cluster.helper.corpus import ContentMissing, Corpus, NoSuchDocument
from cluster.helper.planning import ExplainedPlan, is_plan_for_submissions, plan_member_submissions, plan_project_brief
from cluster.providers.whoosh_settings import was_council_formed_by_whoosh
from swoosh import canonical
from swoosh import text as text_file
from swoosh.client import Client, State
from swoosh.client.tasks import HOLD_REGIONS
from swoosh.client.transport import ClientClock
from swoosh.hashing import HASH_PREFIX
from swoosh.principal import WHOOSH_CALLER_PREFIX
from swoosh.proposal import CLUSTER
from swoosh.settings import PLAN_FROM_BRIEF, REVIEW_OPTIONAL
from swoosh.state import MemberSubmission, MetaRegion

MAX_BRIEF_BYTES = 1 << 20


class ExecutionSettings(NamedTuple):
    """Holds an operator's settings for the execution worker of a project.

    Attributes:
        pins: Maps each tool that the council works with to its version, if the council uses tools.
        brief: Names the Design Brief, as a path within the ingested content.
        brief_file: Names a local file to use as the brief instead.
        approve: Says whether the worker approves accepted work, or leaves that to a person.
        terms: Says how long a plan and a claim last, with the keys ``plan_beats``, ``plan_ms``, ``claim_beats`` and
            ``claim_ms``.
        follow: Says whether to wait for the next plan after a plan has been delivered.
    """

    pins: Mapping[str, str] = {}
    brief: str = "BRIEF.md"
    brief_file: Path | None = None
    approve: bool = True
    terms: Mapping[str, int] = {}
    follow: bool = False


class ExecutionWorker:
    """Decides which step is due in the execution of one project."""

    regions: tuple[str, ...] = ("Meta", "Ingestion", "Council", "Environment", "Execution", "Epoch", *HOLD_REGIONS)

    def __init__(
        self, client: Client, project: str, corpus: Corpus, orders: ExecutionSettings, clock: ClientClock
    ) -> None:
        self._client = client
        self._project = project
        self._corpus = corpus
        self._orders = orders
        self._clock = clock
        self._pins = dict(orders.pins)
        self._pins_were_set = not orders.pins
        self._locked: tuple[str, dict[str, str]] | None = None
        """The plan that was seen last, and what it stood on."""

    async def decide(self, seen: State | None) -> WorkerStep | WorkerWait | WorkerDone:
        project = get_state_or_wait_reason(seen)
        if isinstance(project, WorkerWait):
            return project
        regions = project.projection
        self._remember_plan_and_tool_pins(regions)
        if self._is_tooling_sync_due(regions):
            inputs = {"content_hash": regions["Ingestion"]["ContentHash"], "pins": self._pins}
            return WorkerStep("COUNCIL_TOOLING_SYNCED", inputs)
        if regions["Control"]["Recovering"]:
            return WorkerWait("a majority of the council to be present again")
        match regions["Execution"]["Phase"]:
            case "IDLE" | "PLAN":
                return await self._decide_step_in_plan_phase(regions)
            case "WORK":
                return await self._decide_step_in_work_phase(regions)
            case "REVIEW":
                return await self._decide_step_in_review_phase(regions)
            case _:
                return await self._decide_step_in_reverb_phase(regions)

    def _remember_plan_and_tool_pins(self, regions: dict[str, Any]) -> None:
        """Remember the project's locked plan, and the tool versions that the council has pinned.

        The worker first sets its own tool versions. If somebody else changes them after that, it adopts the new
        versions.
        """
        pins = regions["Council"]["ToolPins"]
        plan = regions["Execution"]["Plan"]
        if pins == self._pins:
            self._pins_were_set = True
        elif pins and self._pins_were_set:
            self._pins = pins
        if plan is not None and not is_plan_for_submissions(regions["Execution"]["Tasks"]):
            self._locked = (plan["PlanHash"], _get_plan_basis_hashes(plan))

    def _is_tooling_sync_due(self, regions: dict[str, Any]) -> bool:
        ingestion = regions["Ingestion"]
        council = regions["Council"]
        synced = council["Basis"] == ingestion["ContentHash"] and council["ToolPins"] == self._pins
        seated = council["Phase"] == "TOOLING_SYNC" or (council["Phase"] == "READY" and not synced)
        return bool(seated and ingestion["Phase"] == "READY")

    async def _decide_step_in_plan_phase(self, regions: dict[str, Any]) -> WorkerStep | WorkerWait | WorkerDone:
        unready = _list_unready_regions(regions)
        if unready:
            return WorkerWait(f"{', '.join(unready)} to be ready for the same content")
        execution = regions["Execution"]
        stands_on = _get_current_basis_hashes(regions)
        if regions["Lifecycle"]["Phase"] == "PROJECT_LIFECYCLE":
            return await self._attach_time_window_or_wait("plan", regions, WorkerStep("EXECUTION_BEGUN", stands_on))
        try:
            plan, origin = await self._make_next_plan(regions)
        except InvalidBriefPlan as error:
            waiting = msgspec.convert(execution.get("MemberSubmissions", ()), tuple[MemberSubmission, ...])
            if (for_results := plan_member_submissions(waiting)) is None:
                return self._wait_for_next_plan_or_finish(str(error))
            plan, origin = for_results
        lock = {**stands_on, **self._orders.terms, "plan_hash": plan.plan_hash, "tasks": plan.tasks}
        return await self._attach_time_window_or_wait(
            "plan", regions, WorkerStep("EXECUTION_PLAN_LOCKED", lock, note=origin)
        )

    async def _decide_step_in_work_phase(self, regions: dict[str, Any]) -> WorkerStep | WorkerWait:
        plan = regions["Execution"]["Plan"]
        tasks = regions["Execution"]["Tasks"]
        if _get_current_basis_hashes(regions) != _get_plan_basis_hashes(plan):
            return WorkerWait("an operator to drop the plan, whose basis has changed (EXECUTION_PLAN_CHANGED)")
        undone = [task for task in tasks.values() if task["State"] != "DONE"]
        was_reviewed = any(task["Rejections"] for task in undone)  # again, members could only reject it
        if undone and (was_reviewed or not self._may_deadline_have_passed(plan) or await self._is_review_optional()):
            return WorkerWait(f"{len(undone)} of {len(tasks)} tasks to be done")
        return await self._attach_time_window_or_wait("review", regions, WorkerStep("EXECUTION_REVIEW_OPENED"))

    async def _decide_step_in_review_phase(self, regions: dict[str, Any]) -> WorkerStep | WorkerWait:
        tasks = regions["Execution"]["Tasks"]
        tallies = {name: _count_approvals_and_rejections(task) for name, task in tasks.items()}
        unjudged = [tasks[name] for name, (approves, rejects) in tallies.items() if not approves and not rejects]
        is_optional = bool(unjudged) and await self._is_review_optional()
        is_unfinished = is_optional and any(task["State"] != "DONE" for task in unjudged)
        if is_unfinished or any(rejects > approves for approves, rejects in tallies.values()):
            return await self._attach_time_window_or_wait("review", regions, WorkerStep("EXECUTION_REVIEW_REJECTED"))
        if unjudged and not is_optional:
            return WorkerWait(
                f"{len(unjudged)} of {len(tallies)} tasks to be judged, by members or with `swoosh review`"
            )
        if not self._orders.approve:
            return WorkerWait("a person to approve the work (EXECUTION_APPROVED)")
        ties = (
            f"{name}: {approves} approves, {rejects} rejects; another member must judge it, one of them must change "
            "its verdict, or an operator decides with `swoosh review`"
            for name, (approves, rejects) in tallies.items()
            if approves and approves == rejects
        )
        return await self._attach_time_window_or_wait(
            "reverb", regions, WorkerStep("EXECUTION_APPROVED", advice=next(ties, ""))
        )

    async def _decide_step_in_reverb_phase(self, regions: dict[str, Any]) -> WorkerStep | WorkerWait:
        execution = regions["Execution"]
        if not _is_plan_submitted(execution):
            inputs = {"plan_hash": execution["Plan"]["PlanHash"], "artifacts": [self._store_submission(execution)]}
            return await self._attach_time_window_or_wait("reverb", regions, WorkerStep("EXECUTION_SUBMITTED", inputs))
        current = (await self._client.windows(self._project)).window_id
        if current == execution["ActiveWindowID"]:
            return WorkerWait("the next window", POLL_INTERVAL_SECONDS)
        return WorkerStep("EXECUTION_NEXT_WINDOW", window_id=current or _choose_window_id(regions))

    # --- leaves -------------------------------------------------------------------------------------------------------

    async def _attach_time_window_or_wait(
        self, name: str, regions: dict[str, Any], due: WorkerStep
    ) -> WorkerStep | WorkerWait:
        return await attach_time_window_or_wait(
            self._client, self._project, name, due, chosen=_choose_window_id(regions)
        )

    async def _is_review_optional(self) -> bool:
        return await self._has_setting("council_review", REVIEW_OPTIONAL)

    async def _has_setting(self, name: str, value: str) -> bool:
        cluster = await self._client.state(CLUSTER, projection=["Settings"])
        return cluster is not None and cluster.projection["Settings"]["Values"].get(name) == value

    async def _make_next_plan(self, regions: dict[str, Any]) -> ExplainedPlan:
        """Make a plan from the brief's file, or else from the project's brief if the cluster's setting allows that.

        Raises:
            InvalidBriefPlan: The brief has no work left, or its file is invalid.
            WorkerGaveUp: There is no brief to read.
        """
        try:
            plan = self._read_plan_from_brief(regions["Ingestion"]["ContentHash"])
            origin = "the brief's open items"
        except (OSError, ContentMissing) as error:
            if not (isinstance(error, NoSuchDocument) and await self._has_setting("council_plan", PLAN_FROM_BRIEF)):
                raise WorkerGaveUp(
                    f"no brief: {error}. Add the file to the repository, with a line like `- [ ] Do this` for each "
                    "task, or change the setting council_plan"
                ) from None
            meta = msgspec.convert(regions["Meta"], MetaRegion)
            if regions["Execution"]["History"] or was_council_formed_by_whoosh(meta):
                raise InvalidBriefPlan(
                    f"the council has had the project's brief; commit a {self._orders.brief} for more work"
                ) from None
            plan, origin = plan_project_brief(meta.brief, (each["Role"] for each in regions["Council"]["Members"]))
        if plan.plan_hash in regions["Execution"]["History"]:
            raise InvalidBriefPlan(f"plan {plan.plan_hash} was delivered")
        if self._locked == (plan.plan_hash, _get_current_basis_hashes(regions)):
            raise InvalidBriefPlan(
                f"an operator dropped plan {plan.plan_hash}; change the brief, or start this worker again"
            )
        return ExplainedPlan(plan, origin)

    def _read_plan_from_brief(self, content: str) -> Plan:
        file = self._orders.brief_file
        name = self._orders.brief
        data = file.read_bytes() if file else self._corpus.read_document_by_name(content, name)
        if len(data) > MAX_BRIEF_BYTES:
            raise WorkerGaveUp(f"the brief has {len(data)} bytes; at most {MAX_BRIEF_BYTES} are read")
        try:
            return parse_brief_plan(text_file.decode_text_file(data))
        except ValueError as error:
            raise WorkerGaveUp(f"the brief: {error}") from None

    def _store_submission(self, execution: dict[str, Any]) -> str:
        """Store the submission document, which lists the plan's tasks with their evidence, in the corpus, and
        return its hash. The same ``execution`` state always gives the same bytes.
        """
        tasks = {
            name: {"title": task["Title"], "owner": task["Owner"], "evidence": task["Evidence"]}
            for name, task in execution["Tasks"].items()
        }
        plan = execution["Plan"]
        delivery = {
            "project": self._project,
            "plan_hash": plan["PlanHash"],
            "content_hash": plan["ContentHash"],
            "window_id": execution["ActiveWindowID"],
            "tasks": tasks,
        }
        return HASH_PREFIX + self._corpus.store_document(canonical.encode(delivery))

    def _may_deadline_have_passed(self, plan: dict[str, Any]) -> bool:
        """Return whether the deadline of ``plan`` may have passed.

        This is only an estimate, because the statechart's guard decides by the time and beat of the log entry.
        """
        deadline_ms = plan["DeadlineMs"]
        return bool(plan["DeadlineBeat"] or (deadline_ms and deadline_ms <= self._clock.wall_us() // 1000))

    def _wait_for_next_plan_or_finish(self, why: str) -> WorkerWait | WorkerDone:
        return WorkerWait(f"another plan: {why}") if self._orders.follow else WorkerDone(why)


_PLAN_BASIS_FIELDS = {
    "content_hash": "ContentHash",
    "member_set_hash": "MemberSetHash",
    "environment_hash": "EnvironmentHash",
}


def _get_plan_basis_hashes(plan: dict[str, Any]) -> dict[str, str]:
    """Return the hashes that a plan recorded when it was locked: one each for the project's content, the council's
    members and the environment.
    """
    return {name: plan[served] for name, served in _PLAN_BASIS_FIELDS.items()}


def _get_current_basis_hashes(regions: dict[str, Any]) -> dict[str, str]:
    """Return the current hashes of the project's content, the council's members and the environment.

    A plan is based on these three hashes.
    """
    return {
        "content_hash": regions["Ingestion"]["ContentHash"],
        "member_set_hash": regions["Council"]["MemberSetHash"],
        "environment_hash": regions["Environment"]["EnvironmentHash"],
    }


def _list_unready_regions(regions: dict[str, Any]) -> list[str]:
    """List the regions that are not ready for the ingested content."""
    content = regions["Ingestion"]["ContentHash"]
    return [
        name.lower()
        for name in ("Ingestion", "Council", "Environment")
        if regions[name]["Phase"] != "READY" or regions[name].get("Basis", content) != content
    ]


def _count_approvals_and_rejections(task: dict[str, Any]) -> tuple[int, int]:
    """Return the numbers of approvals and of rejections of a council's task.

    If an operator has given a verdict, count only operators' verdicts.

    Whether a verdict is valid is not checked here, because the statechart's guard decides that.
    """
    verdicts = task["Verdicts"].values()
    words = [each["Verdict"] for each in [each for each in verdicts if each.get("ByOperator")] or verdicts]
    return words.count("approve"), words.count("reject")


def _is_plan_submitted(execution: dict[str, Any]) -> bool:
    """Return whether the current plan was submitted in the active window.

    A submission by one of WHOOSH's agents holds only that member's own result, and so does not count.
    """
    wanted = execution["Plan"]["PlanHash"], execution["ActiveWindowID"]
    return any(
        (each["PlanHash"], each["WindowID"]) == wanted
        for each in execution["Submissions"]
        if not each["Submitter"].startswith(WHOOSH_CALLER_PREFIX)
    )


def _choose_window_id(regions: dict[str, Any]) -> str:
    """Choose the id of a time window, for a cluster that lets callers choose their own windows.

    While a plan is running, choose the active window. For the next plan, choose a new window.
    """
    execution = regions["Execution"]
    if execution["Phase"] in ("WORK", "REVIEW") or (
        execution["Phase"] == "REVERB" and not _is_plan_submitted(execution)
    ):
        return str(execution["ActiveWindowID"])
    return f"window-{regions['Epoch'].get('Execution', 0) + 1}"
