"""Represents a mirrored WHOOSH request as a transition, and applies it to a shadow project.

WHOOSH has no phases, and nobody votes, ingests or provisions for a shadow project. So before each event, the project is
put in the phase that the event needs, with all agents present and all windows open. Apart from that, the statechart's
rules apply as usual. They decide whether SWOOSH would have accepted the request, and what the request would have
changed.
"""

from http import HTTPStatus
from typing import Any, NamedTuple

import msgspec
from msgspec.structs import replace

from cluster.from_whoosh.legacy import derive_task_name, normalize_issue_address
from cluster.from_whoosh.parts import WhooshPartName
from cluster.http.whoosh.tasks import CLAIM_LEASE_MS
from cluster.providers.whoosh_settings import WHOOSH_PRINCIPAL_PREFIX
from swoosh import state
from swoosh.catalog import SharedRegistry
from swoosh.chart import Chart
from swoosh.errors import InvariantBroken
from swoosh.facts import NewestFacts
from swoosh.hashing import digest
from swoosh.hlc import HLC
from swoosh.idempotency import LedgerEntry
from swoosh.merkle import MerkleMap
from swoosh.outcome import Accepted, Refused
from swoosh.proposal import NormalizedProposal, inputs_hash
from swoosh.reducer import Place, reduce
from swoosh.state import (
    BoardTask,
    BootRegion,
    ClusterMember,
    ClusterRegions,
    HlcLast,
    IdentitiesRegion,
    Identity,
    IssueDetails,
    LicenseRegion,
    LifecycleRegion,
    Member,
    MembersRegion,
    Plan,
    Project,
    ProjectRegions,
    SettingsRegion,
)

_ADDING_TRANSITIONS = ("PROJECT_CREATED", "COUNCIL_ROLE_CLAIMED", "INGESTION_SOURCES_RESOLVED", "EXECUTION_SUBMITTED")
_NODE = "shadow-node"
_WINDOW = "shadow"
_PLACEHOLDER_TASK_ID = "shadow-task"
"""Is the id that an event's task has temporarily while the event is applied to a shadow project, because WHOOSH's
task ids are not valid on a SWOOSH board.
"""
_SHADOW_REGISTRY = SharedRegistry(
    "shadow",
    NewestFacts(),
    ClusterRegions(
        identities=IdentitiesRegion(entries=MerkleMap({_NODE: Identity(_NODE, ("node", "elector"))})),
        settings=SettingsRegion(values={"window_source": "always_open"}),
        members=MembersRegion(nodes={_NODE: ClusterMember()}),
    ),
)


class MirroredEvent(msgspec.Struct, frozen=True):
    """Describes the transition that a mirrored request asks for.

    Nodes of different releases exchange events. So an event about an issue or a task names the transition of WHOOSH's
    part, ingestion or execution, and `apply_shadow_event` takes the corresponding step on the board.

    Attributes:
        principal: The request was made on behalf of this principal.
        project, task, repositories: Any one of these identifies the project.
        part: This part of WHOOSH makes such a change.
        at_ms: Gives the arrival time in milliseconds since 1970.
        request: Holds the method and path, for display.
        issue: Holds the labels and the priority of an issue.
        result: Holds the hash of a completed task's result text.
        failed: It is true if a task is returned because its agent has failed.
        number: Counts the events of the node's process.
        sent_ms, answered_ms: WHOOSH had the request between these uptimes of that node.
        status: Holds the status of WHOOSH's response, or 0 if that is not known.
        is_in_doubt: A fault has left it unknown whether WHOOSH has applied the request.
    """

    transition: str
    inputs: dict[str, Any]
    principal: str = WHOOSH_PRINCIPAL_PREFIX + "service"
    project: str = ""
    task: str = ""
    repositories: tuple[str, ...] = ()
    part: WhooshPartName = "council"
    at_ms: int = 0
    request: str = ""
    issue: IssueDetails | None = None
    result: str = ""
    failed: bool = False
    number: int = 0
    sent_ms: int = 0
    answered_ms: int = 0
    status: int = 0
    is_in_doubt: bool = False

    @property
    def was_accepted(self) -> bool:
        """Return whether WHOOSH is known to have accepted the request."""
        return HTTPStatus.OK <= self.status < HTTPStatus.MULTIPLE_CHOICES

    @property
    def was_refused(self) -> bool:
        """Return whether WHOOSH is known to have refused the request."""
        return HTTPStatus.BAD_REQUEST <= self.status < HTTPStatus.INTERNAL_SERVER_ERROR

    @property
    def issue_address(self) -> str:
        """Return the address of the issue that the event ingests, or an empty string."""
        return normalize_issue_address(next(iter(self.inputs.get("sources", ())), ""))

    @property
    def task_name(self) -> str:
        """Return the name of the event's task in a shadow project, or an empty string if the event has no task.

        Until WHOOSH lists a task for an issue, the task's name is derived from the issue's address.
        """
        return derive_task_name(self.task or self.issue_address)

    @property
    def only_adds(self) -> bool:
        """Return whether the event adds what no request removes, so that applying it again changes nothing."""
        return self.transition in _ADDING_TRANSITIONS

    @property
    def may_create_project(self) -> bool:
        """Return whether the event may create its project."""
        return self.transition in ("PROJECT_CREATED", "COUNCIL_PROFILES_LOADED")


class ShadowEventResult(NamedTuple):
    """Holds a shadow project's state after an event, and the reason why SWOOSH refused the event.

    ``refusal`` is empty if SWOOSH accepted the event.
    """

    regions: ProjectRegions
    refusal: str


def apply_shadow_event(chart: Chart, name: str, regions: ProjectRegions, event: MirroredEvent) -> ShadowEventResult:
    """Apply an event to a shadow project by the rules of the statechart."""
    transition = event.transition
    inputs = event.inputs
    if transition == "COUNCIL_PROFILES_LOADED" and regions.meta.phase == "ABSENT":
        transition = "PROJECT_CREATED"
    elif transition == "COUNCIL_PROFILES_LOADED":
        if (regions.meta.brief, regions.meta.planned_roles) == (inputs["brief"], tuple(inputs["planned_roles"])):
            return ShadowEventResult(regions, "")  # a repeated request opens no new election
        roles = {"roles": inputs["planned_roles"], "formation": inputs["formation"]}
        inputs = {**roles, "electorate": [_NODE], "threshold": 1}
    elif transition == "INGESTION_SOURCES_RESOLVED":
        if not event.issue_address or event.task_name in regions.tasks.entries:
            return ShadowEventResult(regions, "")
        transition = "TASKS_ADDED"
        inputs = {"tasks": [_build_tasks_added_entry(event)]}
    elif transition.startswith("EXECUTION_TASK_"):
        transition, inputs = _map_to_board_transition(regions, event)
    project = state.build_new_project(
        name, _set_required_phases(transition, _rename_task(regions, event.task_name, _PLACEHOLDER_TASK_ID))
    )
    proposal = NormalizedProposal(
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
        return ShadowEventResult(regions, str(error))
    if isinstance(outcome, Refused):
        refusal = "; ".join(outcome.reasons)
        return ShadowEventResult(regions, refusal.replace(f"task {_PLACEHOLDER_TASK_ID}", f"task {event.task_name}"))
    assert not isinstance(outcome, Accepted), "a shadow project remembers no keys"
    return ShadowEventResult(
        _rename_task(state.as_project(outcome.project.regions), _PLACEHOLDER_TASK_ID, event.task_name), ""
    )


def is_repeated_in(regions: ProjectRegions, event: MirroredEvent) -> bool:
    """Return whether a shadow project already has what ``event`` asks for.

    Both systems accept such a repeated request, but a shadow project refuses it, since it remembers no requests.
    """
    if event.transition == "COUNCIL_ROLE_CLAIMED":
        claim = regions.council.claims.get(event.inputs["role"])
        return claim is not None and claim.principal == event.principal
    if not event.transition.startswith("EXECUTION_TASK_"):
        return regions.meta.phase != "ABSENT"
    task = regions.tasks.entries.get(event.task_name)
    if task is None:
        return False
    return event.transition == "EXECUTION_TASK_RELEASED" if task.state == "OPEN" else task.owner == event.principal


def _rename_task(regions: ProjectRegions, old: str, new: str) -> ProjectRegions:
    entries = regions.tasks.entries
    return replace_board_tasks(regions, entries.without_key(old).set(new, entries[old])) if old in entries else regions


def replace_board_tasks(regions: ProjectRegions, entries: MerkleMap[BoardTask]) -> ProjectRegions:
    """Return a copy of the project state ``regions`` whose board has the tasks ``entries``."""
    return replace(regions, tasks=replace(regions.tasks, entries=entries))


def _build_tasks_added_entry(event: MirroredEvent) -> dict[str, Any]:
    """Build the `TASKS_ADDED` entry for the event's issue."""
    details = event.issue or IssueDetails(0)
    issue = {"labels": list(details.labels), "priority": details.priority}
    return {"id": _PLACEHOLDER_TASK_ID, "title": "issue", "source": event.issue_address, "issue": issue}


def _map_to_board_transition(regions: ProjectRegions, event: MirroredEvent) -> tuple[str, dict[str, Any]]:
    """Return the board's transition and inputs for an agent's request about a task."""
    if event.transition == "EXECUTION_TASK_CLAIMED":
        return "TASK_CLAIMED", {
            "task": _PLACEHOLDER_TASK_ID,
            "agent": event.principal.removeprefix(WHOOSH_PRINCIPAL_PREFIX),
            "lease_ms": CLAIM_LEASE_MS,
        }
    if event.transition == "EXECUTION_TASK_RELEASED":
        return "TASK_RETURNED", {"task": _PLACEHOLDER_TASK_ID, "reason": "given back", "failed": event.failed}
    task = regions.tasks.entries.get(event.task_name)
    is_late = task is not None and task.state == "OPEN"
    return "TASK_DONE_LATE" if is_late else "TASK_DONE", {
        **event.inputs,
        "task": _PLACEHOLDER_TASK_ID,
        "note": event.result,
    }


class _SingleProjectView:
    """Gives the reducer a view of a cluster that contains only one shadow project, and whose settings block no
    transition.
    """

    registry = _SHADOW_REGISTRY

    def __init__(self, project: Project) -> None:
        self._project = project

    def project(self, _: str) -> Project | None:
        return self._project

    def ledger(self, project_id: str, idem_key: str) -> LedgerEntry | None:
        return None


def _set_required_phases(transition: str, regions: ProjectRegions) -> ProjectRegions:
    """Return a copy of the project in the phases that the transition requires."""
    if regions.meta.phase == "ABSENT":
        return regions
    council = regions.council
    execution = regions.execution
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
        lifecycle=LifecycleRegion("EXECUTION"),
        boot=BootRegion("LICENSED", licensed=True),
        license=LicenseRegion("ACTIVE"),
        council=council,
        execution=replace(execution, phase="REVERB", plan=plan, active_window_id=_WINDOW),
        hlc_last=HlcLast(),
    )
