"""A mirrored request of WHOOSH as the transition it stands for, and the shadow project that it is applied to.

WHOOSH knows no phases, and nobody votes, ingests or provisions for a shadow project. So each event finds its project in
the phase that it needs, with all agents present and windows open. All other rules are those of the statechart: they
decide whether SWOOSH would have accepted the request, and what it would have changed.
"""

from __future__ import annotations

from typing import Any, NamedTuple

import msgspec
from msgspec.structs import replace

from cluster.from_whoosh.legacy import issue_key, task_name
from cluster.from_whoosh.parts import PartName
from cluster.http.whoosh.tasks import LEASE_MS
from cluster.providers.whoosh_settings import PREFIX
from swoosh import state
from swoosh.catalog import Registry
from swoosh.chart import Chart
from swoosh.errors import InvariantBroken
from swoosh.facts import FactBoard
from swoosh.hashing import digest
from swoosh.hlc import HLC
from swoosh.idempotency import LedgerEntry
from swoosh.merkle import MerkleMap
from swoosh.outcome import Accepted, Refused
from swoosh.proposal import Normal, inputs_hash
from swoosh.reducer import Place, reduce
from swoosh.state import (
    BoardTask,
    Boot,
    ClusterMember,
    ClusterRegions,
    HlcLast,
    Identities,
    Identity,
    IssueDetails,
    License,
    Lifecycle,
    Member,
    Members,
    Plan,
    Project,
    ProjectRegions,
    Settings,
)

_NODE, _WINDOW = "shadow-node", "shadow"
_TASK = "shadow-task"
"""The id of an event's task while the event is judged. WHOOSH's ids are not valid on a board."""
_REGISTRY = Registry(
    "shadow",
    FactBoard(),
    ClusterRegions(
        identities=Identities(entries=MerkleMap({_NODE: Identity(_NODE, ("node", "elector"))})),
        settings=Settings(values={"window_source": "always_open"}),
        members=Members(nodes={_NODE: ClusterMember()}),
    ),
)


class Event(msgspec.Struct, frozen=True):
    """What a mirrored request asks for.

    Nodes of different releases exchange events. So an event about an issue or a task names the transition of WHOOSH's
    part, ingestion or execution, and `judge` takes the corresponding step on the board.

    Attributes:
        principal: for whom it was made.
        project, task, repositories: which project it concerns; one of them is enough.
        part: the part of WHOOSH that makes such a change.
        at_ms: when it arrived, in milliseconds since 1970.
        request: method and path, for people.
        issue: the labels and the priority of an issue.
        result: the hash of the text with which a task was completed.
        failed: whether a task is given back because its agent has failed.
    """

    transition: str
    inputs: dict[str, Any]
    principal: str = PREFIX + "service"
    project: str = ""
    task: str = ""
    repositories: tuple[str, ...] = ()
    part: PartName = "council"
    at_ms: int = 0
    request: str = ""
    issue: IssueDetails | None = None
    result: str = ""
    failed: bool = False

    @property
    def address(self) -> str:
        """The address of the issue that it brings, if any."""
        return issue_key(next(iter(self.inputs.get("sources", ())), ""))

    @property
    def task_name(self) -> str:
        """The name of its task in a shadow project, if any. An issue goes by its address until WHOOSH lists it."""
        return task_name(self.task or self.address)

    @property
    def creates(self) -> bool:
        """Whether it may create its project."""
        return self.transition in ("PROJECT_CREATED", "COUNCIL_PROFILES_LOADED")


class Judged(NamedTuple):
    """The project after an event, and why SWOOSH refused the event; empty if it did not."""

    regions: ProjectRegions
    refusal: str


def judge(chart: Chart, name: str, regions: ProjectRegions, event: Event) -> Judged:
    """Apply an event to a shadow project by the rules of the statechart."""
    transition, inputs = event.transition, event.inputs
    if transition == "COUNCIL_PROFILES_LOADED" and regions.meta.phase == "ABSENT":
        transition = "PROJECT_CREATED"
    elif transition == "COUNCIL_PROFILES_LOADED":
        if (regions.meta.brief, regions.meta.planned_roles) == (inputs["brief"], tuple(inputs["planned_roles"])):
            return Judged(regions, "")  # a repeated request opens no new election
        roles = {"roles": inputs["planned_roles"], "formation": inputs["formation"]}
        inputs = {**roles, "electorate": [_NODE], "threshold": 1}
    elif transition == "INGESTION_SOURCES_RESOLVED":
        if not event.address or event.task_name in regions.tasks.entries:
            return Judged(regions, "")
        transition, inputs = "TASKS_ADDED", {"tasks": [_addition(event)]}
    elif transition.startswith("EXECUTION_TASK_"):
        transition, inputs = _on_board(regions, event)
    project = state.new_project(name, _ready_for(transition, _renamed(regions, event.task_name, _TASK)))
    proposal = Normal(
        project=name,
        transition=transition,
        head=project.state_hash,
        inputs=inputs,
        inputs_hash=inputs_hash(inputs),
        signer=_NODE,
        principal=event.principal,
        idem_key="shadow",
        hlc=HLC(event.at_ms, 0),
        window_id=_WINDOW,
        evidence=(),
    )
    try:
        outcome = reduce(chart, _SingleProjectView(project), Place(1, 1, event.at_ms * 1000), proposal)
    except InvariantBroken as error:
        return Judged(regions, str(error))
    if isinstance(outcome, Refused):
        return Judged(regions, "; ".join(outcome.reasons))
    assert not isinstance(outcome, Accepted), "a shadow project remembers no keys"
    return Judged(_renamed(state.as_project(outcome.project.regions), _TASK, event.task_name), "")


def _renamed(regions: ProjectRegions, old: str, new: str) -> ProjectRegions:
    entries = regions.tasks.entries
    return with_board(regions, entries.without(old).set(new, entries[old])) if old in entries else regions


def with_board(regions: ProjectRegions, entries: MerkleMap[BoardTask]) -> ProjectRegions:
    """The project with these tasks on its board."""
    return replace(regions, tasks=replace(regions.tasks, entries=entries))


def _addition(event: Event) -> dict[str, Any]:
    """The task for an issue."""
    details = event.issue or IssueDetails(0)
    issue = {"labels": list(details.labels), "priority": details.priority}
    return {"id": _TASK, "title": "issue", "source": event.address, "issue": issue}


def _on_board(regions: ProjectRegions, event: Event) -> tuple[str, dict[str, Any]]:
    """The transition and inputs for an agent's request about a task."""
    if event.transition == "EXECUTION_TASK_CLAIMED":
        return "TASK_CLAIMED", {"task": _TASK, "agent": event.principal.removeprefix(PREFIX), "lease_ms": LEASE_MS}
    if event.transition == "EXECUTION_TASK_RELEASED":
        return "TASK_RETURNED", {"task": _TASK, "reason": "given back", "failed": event.failed}
    task = regions.tasks.entries.get(event.task_name)
    is_late = task is not None and task.state == "OPEN"
    return "TASK_DONE_LATE" if is_late else "TASK_DONE", {**event.inputs, "task": _TASK, "note": event.result}


class _SingleProjectView:
    """The view of the reducer: one project, and a cluster in which nothing stands in the way."""

    registry = _REGISTRY

    def __init__(self, project: Project) -> None:
        self._project = project

    def project(self, _: str) -> Project | None:
        return self._project

    def ledger(self, project_id: str, idem_key: str) -> LedgerEntry | None:
        return None


def _ready_for(transition: str, regions: ProjectRegions) -> ProjectRegions:
    """The project in the phases that a transition needs."""
    if regions.meta.phase == "ABSENT":
        return regions
    council, execution = regions.council, regions.execution
    council = replace(
        council,
        phase="PLAN_ROLES" if transition == "COUNCIL_PROFILES_LOADED" else "ELECT",
        planned_roles=regions.meta.planned_roles,
        formation=regions.meta.formation,
        members=tuple(Member(role, claim.agent, claim.principal) for role, claim in sorted(council.claims.items())),
    )
    plan = Plan(
        plan_hash=digest("legacy-plan", "none"),
        content_hash=regions.ingestion.content_hash,
        member_set_hash=council.member_set_hash,
        environment_hash=regions.environment.environment_hash,
        window_id=_WINDOW,
    )
    return replace(
        regions,
        lifecycle=Lifecycle("EXECUTION"),
        boot=Boot("LICENSED", licensed=True),
        license=License("ACTIVE"),
        council=council,
        execution=replace(execution, phase="REVERB", plan=plan, active_window_id=_WINDOW),
        hlc_last=HlcLast(),
    )
