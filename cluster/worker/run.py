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

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple

from cluster.agents.plans.brief import NoPlan, Plan, plan_of
from cluster.worker.common import LOOK_SECONDS, Done, GaveUp, Step, Wait, in_window, unless_held
from cluster.worker.corpus import Corpus, Missing
from swoosh import canonical
from swoosh import text as text_file
from swoosh.client import Client, State
from swoosh.client.tasks import HOLDS
from swoosh.client.transport import Clock
from swoosh.hashing import PREFIX
from swoosh.proposal import CLUSTER
from swoosh.settings import REVIEW_OPTIONAL

BRIEF_BYTES_MAX = 1 << 20


class Orders(NamedTuple):
    """An operator's settings for running a project.

    Attributes:
        pins: {tool: version} that the council works with, if it uses tools.
        brief: the Design Brief, a path within the ingested content.
        brief_file: a local file to use as the brief instead.
        approve: whether the worker approves accepted work, or leaves that to a person.
        terms: how long plan and claims last: ``plan_beats``, ``plan_ms``, ``claim_beats``, ``claim_ms``.
        follow: whether to wait for the next plan after a delivery.
    """

    pins: Mapping[str, str] = {}
    brief: str = "BRIEF.md"
    brief_file: Path | None = None
    approve: bool = True
    terms: Mapping[str, int] = {}
    follow: bool = False


class Run:
    """Decides what is due in the execution of one project."""

    regions: tuple[str, ...] = ("Ingestion", "Council", "Environment", "Execution", "Epoch", *HOLDS)

    def __init__(self, client: Client, project: str, corpus: Corpus, orders: Orders, clock: Clock) -> None:
        self._client, self._project = client, project
        self._corpus, self._orders, self._clock = corpus, orders, clock
        self._pins, self._pins_were_set = dict(orders.pins), not orders.pins
        self._locked: tuple[str, dict[str, str]] | None = None
        """The plan that was seen last, and what it stood on."""

    async def decide(self, seen: State | None) -> Step | Wait | Done:
        project = unless_held(seen)
        if isinstance(project, Wait):
            return project
        regions = project.projection
        self._note_what_others_decided(regions)
        if self._tools_are_due(regions):
            inputs = {"content_hash": regions["Ingestion"]["ContentHash"], "pins": self._pins}
            return Step("COUNCIL_TOOLING_SYNCED", inputs)
        if regions["Control"]["Recovering"]:
            return Wait("a majority of the council to be present again")
        match regions["Execution"]["Phase"]:
            case "IDLE" | "PLAN":
                return await self._plan(regions)
            case "WORK":
                return await self._work(regions)
            case "REVIEW":
                return await self._review(regions)
            case _:
                return await self._reverb(regions)

    def _note_what_others_decided(self, regions: dict[str, Any]) -> None:
        """Remember the plan, and take over pins that somebody set after this worker's own were in force."""
        pins, plan = regions["Council"]["ToolPins"], regions["Execution"]["Plan"]
        if pins == self._pins:
            self._pins_were_set = True
        elif pins and self._pins_were_set:
            self._pins = pins
        if plan is not None:
            self._locked = (plan["PlanHash"], _basis(plan))

    def _tools_are_due(self, regions: dict[str, Any]) -> bool:
        ingestion, council = regions["Ingestion"], regions["Council"]
        synced = council["Basis"] == ingestion["ContentHash"] and council["ToolPins"] == self._pins
        seated = council["Phase"] == "TOOLING_SYNC" or (council["Phase"] == "READY" and not synced)
        return bool(seated and ingestion["Phase"] == "READY")

    async def _plan(self, regions: dict[str, Any]) -> Step | Wait | Done:
        unready = _unready(regions)
        if unready:
            return Wait(f"{', '.join(unready)} to be ready for the same content")
        execution, stands_on = regions["Execution"], _agreement(regions)
        if regions["Lifecycle"]["Phase"] == "PROJECT_LIFECYCLE":
            return await self._in_window("plan", regions, Step("EXECUTION_BEGUN", stands_on))
        try:
            plan = self._plan_for(stands_on["content_hash"])
        except NoPlan as error:
            return self._rest(str(error))
        if plan.plan_hash in execution["History"]:
            return self._rest(f"plan {plan.plan_hash} was delivered")
        if self._locked == (plan.plan_hash, stands_on):
            return self._rest(
                f"an operator dropped plan {plan.plan_hash}; change the brief, or start this worker again"
            )
        lock = {**stands_on, **self._orders.terms, "plan_hash": plan.plan_hash, "tasks": plan.tasks}
        return await self._in_window("plan", regions, Step("EXECUTION_PLAN_LOCKED", lock))

    async def _work(self, regions: dict[str, Any]) -> Step | Wait:
        plan, tasks = regions["Execution"]["Plan"], regions["Execution"]["Tasks"]
        if _agreement(regions) != _basis(plan):
            return Wait("an operator to drop the plan, whose basis has changed (EXECUTION_PLAN_CHANGED)")
        undone = [task for task in tasks.values() if task["State"] != "DONE"]
        was_reviewed = any(task["Rejections"] for task in undone)  # again, members could only reject it
        if undone and (was_reviewed or not self._may_be_over(plan) or await self._is_review_optional()):
            return Wait(f"{len(undone)} of {len(tasks)} tasks to be done")
        return await self._in_window("review", regions, Step("EXECUTION_REVIEW_OPENED"))

    async def _review(self, regions: dict[str, Any]) -> Step | Wait:
        tasks = regions["Execution"]["Tasks"]
        tallies = {name: _tally(task) for name, task in tasks.items()}
        unjudged = [tasks[name] for name, (approves, rejects) in tallies.items() if not approves and not rejects]
        is_optional = bool(unjudged) and await self._is_review_optional()
        is_unfinished = is_optional and any(task["State"] != "DONE" for task in unjudged)
        if is_unfinished or any(rejects > approves for approves, rejects in tallies.values()):
            return await self._in_window("review", regions, Step("EXECUTION_REVIEW_REJECTED"))
        if unjudged and not is_optional:
            return Wait(f"{len(unjudged)} of {len(tallies)} tasks to be judged, by members or with `swoosh review`")
        if not self._orders.approve:
            return Wait("a person to approve the work (EXECUTION_APPROVED)")
        ties = (
            f"{name}: {approves} approves, {rejects} rejects; another member must judge it, one of them must change "
            "its verdict, or an operator decides with `swoosh review`"
            for name, (approves, rejects) in tallies.items()
            if approves and approves == rejects
        )
        return await self._in_window("reverb", regions, Step("EXECUTION_APPROVED", advice=next(ties, "")))

    async def _reverb(self, regions: dict[str, Any]) -> Step | Wait:
        execution = regions["Execution"]
        if not _is_submitted(execution):
            inputs = {"plan_hash": execution["Plan"]["PlanHash"], "artifacts": [self._deliver(execution)]}
            return await self._in_window("reverb", regions, Step("EXECUTION_SUBMITTED", inputs))
        current = (await self._client.windows(self._project)).window_id
        if current == execution["ActiveWindowID"]:
            return Wait("the next window", LOOK_SECONDS)
        return Step("EXECUTION_NEXT_WINDOW", window_id=current or _named(regions))

    # --- leaves -------------------------------------------------------------------------------------------------------

    async def _in_window(self, name: str, regions: dict[str, Any], due: Step) -> Step | Wait:
        return await in_window(self._client, self._project, name, due, chosen=_named(regions))

    async def _is_review_optional(self) -> bool:
        cluster = await self._client.state(CLUSTER, projection=["Settings"])
        settings = {} if cluster is None else cluster.projection["Settings"]["Values"]
        return bool(settings.get("council_review") == REVIEW_OPTIONAL)

    def _plan_for(self, content: str) -> Plan:
        orders = self._orders
        try:
            data = orders.brief_file.read_bytes() if orders.brief_file else self._corpus.find(content, orders.brief)
        except (OSError, Missing) as error:
            raise GaveUp(
                f"no brief: {error}. Add the file to the repository, with a line like `- [ ] Do this` for each task"
            ) from None
        if len(data) > BRIEF_BYTES_MAX:
            raise GaveUp(f"the brief has {len(data)} bytes; at most {BRIEF_BYTES_MAX} are read")
        try:
            return plan_of(text_file.decode(data))
        except ValueError as error:
            raise GaveUp(f"the brief: {error}") from None

    def _deliver(self, execution: dict[str, Any]) -> str:
        """Store the document to submit and return its hash. The same state gives the same bytes."""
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
        return PREFIX + self._corpus.keep(canonical.encode(delivery))

    def _may_be_over(self, plan: dict[str, Any]) -> bool:
        """Whether the plan's time may have run out. The guard decides, by the entry's time and beat."""
        deadline_ms = plan["DeadlineMs"]
        return bool(plan["DeadlineBeat"] or (deadline_ms and deadline_ms <= self._clock.wall_us() // 1000))

    def _rest(self, why: str) -> Wait | Done:
        return Wait(f"another plan: {why}") if self._orders.follow else Done(why)


_PINNED = {"content_hash": "ContentHash", "member_set_hash": "MemberSetHash", "environment_hash": "EnvironmentHash"}


def _basis(plan: dict[str, Any]) -> dict[str, str]:
    """The three hashes that a plan was locked on."""
    return {name: plan[served] for name, served in _PINNED.items()}


def _agreement(regions: dict[str, Any]) -> dict[str, str]:
    """The three hashes on which execution is based."""
    return {
        "content_hash": regions["Ingestion"]["ContentHash"],
        "member_set_hash": regions["Council"]["MemberSetHash"],
        "environment_hash": regions["Environment"]["EnvironmentHash"],
    }


def _unready(regions: dict[str, Any]) -> list[str]:
    """The regions that are not ready for the ingested content."""
    content = regions["Ingestion"]["ContentHash"]
    return [
        name.lower()
        for name in ("Ingestion", "Council", "Environment")
        if regions[name]["Phase"] != "READY" or regions[name].get("Basis", content) != content
    ]


def _tally(task: dict[str, Any]) -> tuple[int, int]:
    """Count the approvals and rejections, or only an operator's verdict. The guard decides which of them are valid."""
    verdicts = task["Verdicts"].values()
    words = [each["Verdict"] for each in [each for each in verdicts if each.get("ByOperator")] or verdicts]
    return words.count("approve"), words.count("reject")


def _is_submitted(execution: dict[str, Any]) -> bool:
    """Whether this plan was submitted in this window."""
    wanted = execution["Plan"]["PlanHash"], execution["ActiveWindowID"]
    return any((each["PlanHash"], each["WindowID"]) == wanted for each in execution["Submissions"])


def _named(regions: dict[str, Any]) -> str:
    """The window to name where callers choose one: the active window during a plan, a new one for the next plan."""
    execution = regions["Execution"]
    if execution["Phase"] in ("WORK", "REVIEW") or (execution["Phase"] == "REVERB" and not _is_submitted(execution)):
        return str(execution["ActiveWindowID"])
    return f"window-{regions['Epoch'].get('Execution', 0) + 1}"
