"""Serves WHOOSH's routes for councils: opportunities, role claims and status. A council has the id of its project.

An opportunity is a request to form a council. If its project does not exist yet, it creates the project with the
requested roles. For an existing project, it opens an election. Either way the cluster forms the council: the leader
asks agents to claim roles, and the cluster's members vote (cluster/node/automatic_votes.py). The response to a claim
holds the profile of the claimed role.
"""

from collections.abc import Iterable, Iterator, Mapping
from functools import partial
from itertools import product
from typing import Any, NamedTuple

from aiohttp import web

from cluster.common import derived_ids, lenient
from cluster.http import responses
from cluster.http.authorisation import requires
from cluster.http.request import NODE_APP_KEY, get_request_deadline
from cluster.http.whoosh import adapter, agents, descriptions, reading, report_views
from cluster.http.whoosh.adapter import (
    AlreadyDoneDecision,
    IdempotencyGeneration,
    RequestDecision,
    TransitionIntent,
    WhooshRequest,
)
from cluster.http.whoosh.lateness import ClaimOfRole, RequestForCouncil
from cluster.http.whoosh.redaction import TextRedactor
from cluster.http.whoosh.results import ReportedContent
from cluster.node.automatic_votes import build_council_inputs, build_formation_inputs
from cluster.node.node import Node
from cluster.providers.role_profiles import RoleProfile, resolve_role_profile, sort_brief_owner_first
from cluster.providers.whoosh_settings import WhooshSettings, format_council_address, get_project_name
from cluster.security.permissions import Permission
from swoosh import limits
from swoosh.errors import Malformed
from swoosh.hlc import format_timestamp
from swoosh.member_submissions import list_waiting_submissions
from swoosh.outcome import Code, Refused
from swoosh.regions.council import list_claimable_roles
from swoosh.reports import StepReport
from swoosh.settings import TASKS_ON_BOARD
from swoosh.state import (
    Council,
    CouncilRoleDescription,
    Formation,
    MemberSubmission,
    MetaRegion,
    Project,
    ProjectOutline,
    ProjectRegions,
    SlurpSubmission,
    as_project,
)

LOAD_SECONDS = 5.0
LOOK_SECONDS = 0.05
GENERATIONS_SEARCHED_MAX = 8
"""A late claim's first result is looked for in so many elections, and so many releases in each."""
_ROLE_LIST_FIELDS = ("core_roles", "roles", "planned_roles")
_NAME_FIELDS = ("project_name", "name")
_BRIEF_FIELDS = ("project_brief", "brief", "description")
_REPOSITORY_FIELDS = ("repository", "repository_url", "repo_url")
_OTHER_PURPOSE_WARNING = "the project keeps its brief and repository; its council shows yours as `requested`"
_ROLE_FILE_LEFT_OUT_WARNING = "the role file adds nothing to the roles' descriptions, because they would not fit"


class CouncilRequest(NamedTuple):
    """Describes a council to form: its purpose, its roles, and the deadline until which agents are asked to claim roles
    (milliseconds since 1970).

    `expired` holds a reason for refusal if that deadline has passed, so that no agent would be asked. `warnings` name
    the values that are not stored as they were sent.
    """

    brief: str
    repository: str
    roles: tuple[str, ...]
    formation: Formation
    expired: str = ""
    warnings: tuple[str, ...] = ()


@requires(Permission.WHOOSH_ROLE, "developer", "service")
async def post_council_formation_request(request: web.Request) -> web.Response:
    """Handle a request to form a council: propose PROJECT_CREATED for a new project, or COUNCIL_PROFILES_LOADED for
    an existing project.
    """
    call = await adapter.read_whoosh_request(request)
    node = request.app[NODE_APP_KEY]
    fields = call.document
    project_id = derived_ids.derive_project_id(
        lenient.get_first_text_field(fields, "council_id", "project_id", "project_name", "name")
    )
    parse = partial(parse_council_with_descriptions, node, project_id, fields)
    wanted = await adapter.compute_from_body(node, call.body, parse)
    return await adapter.propose_and_respond(
        request, call, project_id, lambda project: _decide_election_opening(node, project, wanted, fields)
    )


def parse_council_with_descriptions(node: Node, project_id: str, said: Mapping[str, Any]) -> CouncilRequest:
    """Parse the requested council from a body, including the project's name and the descriptions of its roles.

    Raises:
        Malformed: `parse_council_request` refuses the body, or a value cannot be kept.
    """
    wanted = parse_council_request(node.config.whoosh, node.signer.now_ms, said)
    objects = (
        *lenient.get_object_list_field(said, "core_roles", "roles"),
        *lenient.get_object_list_field(said, "optional_roles"),
    )
    listed = [(role, each) for each in objects if (role := _read_role_name(each))]
    name = lenient.get_first_text_field(said, *_NAME_FIELDS)
    name = "" if name == project_id else name
    if not node.chart.keeps_reports:  # nodes of 0.14.0 may still serve, which leave out what does not fit
        roles = {role: descriptions.parse_role_description(role, each) for role, each in listed}
        return add_name_and_role_descriptions(node, wanted, name, roles)
    check_council_request_types(said)
    scanner = node.secret_check.scanner
    redactor = TextRedactor(scanner)
    name = redactor.protect_text("project_name", name)
    descriptions.require_length("project_name", name)
    roles = descriptions.parse_whole_descriptions(listed, redactor)
    wanted = add_name_and_role_descriptions(node, wanted, name, roles)
    if not descriptions.has_all_values(wanted.formation, roles.values()):  # the role file's values took their room
        formation, _ = descriptions.add_storable_descriptions(wanted.formation, name, tuple(roles.values()), scanner)
        wanted = wanted._replace(formation=formation, warnings=(_ROLE_FILE_LEFT_OUT_WARNING,))
    return wanted._replace(warnings=(*redactor.warnings, *wanted.warnings))


def check_council_request_types(said: Mapping[str, Any]) -> None:
    """Raise ``Malformed`` if a value of a request for a council would be left out because of its form."""
    for names in (_NAME_FIELDS, _BRIEF_FIELDS, _REPOSITORY_FIELDS, ("formation_deadline",)):
        lenient.check_text_field(said, *names)
    for field in (next(filter(said.get, _ROLE_LIST_FIELDS), ""), "optional_roles"):
        roles = said.get(field) or []
        for role in roles if isinstance(roles, list) else [roles]:
            if not isinstance(role, str) and not (isinstance(role, dict) and _read_role_name(role)):
                raise Malformed(f"{field}: expected each role as a name, or as an object with a role_name")


def add_name_and_role_descriptions(
    node: Node, wanted: CouncilRequest, name: str, roles: Mapping[str, CouncilRoleDescription]
) -> CouncilRequest:
    """Return the council request ``wanted`` with the project's ``name`` and the descriptions in ``roles`` added.

    Leave out values that cannot be stored.

    If councils work on the task board, their members can read only the log. So the descriptions are then completed from
    the node's role file, and the role that owns the brief is put first.
    """
    if node.machine.registry.setting("council_tasks") == TASKS_ON_BOARD:
        profiles = node.config.whoosh.profiles
        named = (*wanted.roles, *wanted.formation.optional_roles)
        roles = {
            role: descriptions.fill_description_from_profile(roles.get(role, CouncilRoleDescription(role)), profiles)
            for role in named
        }
        required = sort_brief_owner_first(profiles.get(role, RoleProfile(role)) for role in wanted.roles)
        wanted = wanted._replace(roles=tuple(each.role_name for each in required))
    scanner = node.secret_check.scanner
    formation, warnings = descriptions.add_storable_descriptions(wanted.formation, name, tuple(roles.values()), scanner)
    return wanted._replace(formation=formation, warnings=warnings)


def parse_council_request(whoosh: WhooshSettings, now_ms: int, said: Mapping[str, Any]) -> CouncilRequest:
    """Parse the requested council from a body. If it names no roles, use the configured core roles.

    Raises:
        Malformed: There are no roles to fill, or a name is not valid.
    """
    listed = lenient.get_object_list_field(said, "core_roles", "roles")
    named = dict.fromkeys(
        [name for each in listed if (name := _read_role_name(each))]
        + list(lenient.get_text_list_field(said, *_ROLE_LIST_FIELDS, max_count=limits.ROLES_MAX))
    )
    optional = {
        name for each in lenient.get_object_list_field(said, "optional_roles") if (name := _read_role_name(each))
    }
    optional |= set(lenient.get_text_list_field(said, "optional_roles", max_count=limits.ROLES_MAX))
    optional |= {
        name for each in listed if lenient.is_field_false(each, "required") and (name := _read_role_name(each))
    }
    if not named and (unread := next((each for each in _ROLE_LIST_FIELDS if said.get(each)), None)):
        raise Malformed(f"{unread}: expected roles with a role_name, got {str(said[unread])[:80]}")
    roles = tuple(name for name in named if name not in optional) or _get_configured_core_roles(whoosh)
    until_ms = lenient.parse_time_field_ms(said, "formation_deadline")
    if not until_ms:
        until_ms = now_ms + whoosh.formation_seconds * 1000
    expired = (
        ""
        if until_ms > now_ms
        else f"formation_deadline: {format_timestamp(until_ms)} is over, so no agent would be asked"
    )
    brief = lenient.get_first_text_field(said, *_BRIEF_FIELDS, max_chars=limits.BRIEF_CHARS_MAX)
    name = lenient.get_first_text_field(said, *_NAME_FIELDS)
    where = lenient.get_first_text_field(said, *_REPOSITORY_FIELDS, max_chars=limits.ADDRESS_CHARS_MAX)
    return CouncilRequest(brief or name, where, roles, Formation(tuple(sorted(optional)), until_ms), expired)


def _get_configured_core_roles(whoosh: WhooshSettings) -> tuple[str, ...]:
    core = tuple(name for name, profile in whoosh.profiles.items() if profile.core)
    if not core:
        reason = "the request names no core_roles, and this node's role file (whoosh.roles) has no core role"
        raise Malformed(reason)
    return core


def _read_role_name(role: Mapping[str, Any]) -> str:
    name = lenient.get_first_text_field(role, "role_name", "name", "role", max_chars=limits.NAME_CHARS_MAX)
    if name and not lenient.is_valid_name(name):
        raise Malformed(f"role_name: expected printable ASCII characters without spaces, got {name[:80]!r}")
    return name


def _decide_election_opening(
    node: Node, project: Project, wanted: CouncilRequest, said: Mapping[str, Any]
) -> TransitionIntent | web.Response:
    """Return the transition that opens an election for the requested council.

    Return a 409 response if the project has electors of its own.

    As long as the council's roles come from the same request, that request opens no further election.
    """
    regions = as_project(project.regions)
    election = regions.council.election
    generation = (election + 1,)
    repeats = tuple((each,) for each in _list_elections_of_present_roles(regions.council, wanted))
    if regions.meta.phase == "ABSENT":
        return build_project_creation_intent(project.id, wanted, generation, repeats)
    if regions.council.electorate and regions.council.formation is None:
        do = "somebody with a key signs COUNCIL_PROFILES_LOADED, which names the electors"
        return responses.build_conflict_response(
            f"{project.id} has electors of its own, and the nodes would replace them", help=do
        )
    purpose = _report_other_purpose(node, regions.meta, wanted, said)
    inputs = build_council_inputs(node.machine.registry, wanted.roles, wanted.formation) | purpose.report_input
    says = _build_council_response_fields(project.id, wanted._replace(warnings=(*wanted.warnings, *purpose.warnings)))
    asked = _select_idempotency_key_values(project.id, wanted)
    return TransitionIntent(
        "COUNCIL_PROFILES_LOADED",
        inputs,
        generation,
        repeats,
        says,
        asked=asked,
        refusal=_find_expired_refusal(project.id, "COUNCIL_PROFILES_LOADED", wanted),
        ordered_as=RequestForCouncil(regions.council, adapter.read_record_time_ms(node, project.id, 1)),
        copies=[(each,) for each in _list_recent_elections(regions.council)],
    )


def _report_other_purpose(
    node: Node, meta: MetaRegion, wanted: CouncilRequest, said: Mapping[str, Any]
) -> ReportedContent:
    """Return a report with the request's brief and repository, if those are not the ones of the existing project.

    An election changes neither, so they are only kept for readers.
    """
    brief = lenient.get_first_text_field(said, *_BRIEF_FIELDS)
    is_same = brief in ("", meta.brief) and wanted.repository in ("", meta.repository)
    if is_same or not node.chart.keeps_reports:  # 0.14.0 drops them
        return ReportedContent("")
    redactor = TextRedactor(node.secret_check.scanner)
    repository = redactor.protect_text("repository", wanted.repository)
    report = StepReport(redactor.protect_text("project_brief", brief), details={"repository": repository})
    return ReportedContent("", warnings=(_OTHER_PURPOSE_WARNING, *redactor.warnings), report=report)


def _list_elections_of_present_roles(council: Council, wanted: CouncilRequest) -> Iterable[int]:
    """Return the elections that may have been opened by the request from which the council's roles come."""
    if council.request:
        return (council.request.election,)
    optional = council.formation.optional_roles if council.formation else ()
    has_same_roles = (council.planned_roles, optional) == (wanted.roles, wanted.formation.optional_roles)
    return _list_recent_elections(council) if has_same_roles else (council.election,)


def _list_recent_elections(council: Council) -> range:
    return range(council.election, max(0, council.election - adapter.EPOCHS_SEARCHED_MAX), -1)


def _find_expired_refusal(project_id: str, transition: str, wanted: CouncilRequest) -> web.Response | None:
    if not wanted.expired:
        return None
    return responses.build_outcome_response(Refused(Code.MALFORMED, (wanted.expired,), project_id, transition))


def build_project_creation_intent(
    project_id: str,
    wanted: CouncilRequest,
    generation: IdempotencyGeneration = (),
    repeats: tuple[IdempotencyGeneration, ...] = (),
) -> TransitionIntent:
    """Build the PROJECT_CREATED transition for a new project whose council the cluster forms."""
    says = _build_council_response_fields(project_id, wanted)
    asked = _select_idempotency_key_values(project_id, wanted)
    inputs = {**asked, "formation": build_formation_inputs(wanted.formation)}
    refusal = _find_expired_refusal(project_id, "PROJECT_CREATED", wanted)
    return TransitionIntent(
        "PROJECT_CREATED", inputs, generation, repeats, says, created=True, asked=asked, refusal=refusal
    )


def _select_idempotency_key_values(project_id: str, wanted: CouncilRequest) -> dict[str, Any]:
    """Return the values of a council request that go into its idempotency key.

    They are the same whether or not the project already exists.
    """
    roles = list(wanted.roles)
    return {"brief": wanted.brief or project_id, "repository": wanted.repository, "planned_roles": roles}


def _build_council_response_fields(project_id: str, wanted: CouncilRequest) -> dict[str, Any]:
    return {
        "council_id": project_id,
        "project_id": project_id,
        "status": "forming",
        "formation_deadline": format_timestamp(wanted.formation.until_ms),
        "ucxl_address": format_council_address(project_id),
        **({"warnings": list(wanted.warnings)} if wanted.warnings else {}),
    }


# --- claims -----------------------------------------------------------------------------------------------------------


@requires(Permission.WHOOSH_ROLE, "agent")
async def post_role_claim(request: web.Request) -> web.Response:
    """Handle an agent's claim of a council role by proposing COUNCIL_ROLE_CLAIMED.

    Respond with 201 the first time, 200 if the same agent repeats the claim, 409 if the role is taken, and 404 if the
    role is unknown.
    """
    call = await adapter.read_agent_request(request)
    role = lenient.get_first_text_field(call.document, "role_name", "role", max_chars=limits.NAME_CHARS_MAX)
    if not role:
        raise Malformed("role_name: name the role to claim")
    node = request.app[NODE_APP_KEY]
    if node.chart.keeps_reports:  # 0.14.0 leaves such a value out
        agents.check_endpoint_field(node, call)
    project_id = derived_ids.derive_project_id(request.match_info["id"])
    if (failed := await agents.record_agent_activity(request, call)) is not None:
        return failed
    await _wait_for_council_roles(request, project_id, role)
    return await adapter.propose_and_respond(
        request, call, project_id, lambda project: _decide_role_claim(node, project, call, role)
    )


async def _wait_for_council_roles(request: web.Request, project_id: str, role: str) -> None:
    """Wait briefly until a new council offers ``role``, because agents may claim a role as soon as the project is
    created.
    """
    node = request.app[NODE_APP_KEY]
    until = min(get_request_deadline(request), node.clock.monotonic() + LOAD_SECONDS)
    if await node.reader.read("linearizable", until) is None:
        while node.clock.monotonic() < until and _is_role_planned_but_not_loaded(
            node.machine.read_outline(project_id), role
        ):
            await node.clock.sleep(LOOK_SECONDS)


def _is_role_planned_but_not_loaded(project: ProjectOutline | None, role: str) -> bool:
    """Return whether ``role`` is planned for the project's council, but cannot be claimed yet because the council's
    roles are not loaded.
    """
    regions = None if project is None else project.regions
    if not isinstance(regions, ProjectRegions) or regions.lifecycle.phase == "TERMINATED":
        return False
    meta = regions.meta
    council = regions.council
    optional = () if meta.formation is None else meta.formation.optional_roles
    return (
        council.phase == "PLAN_ROLES"
        and role in (*meta.planned_roles, *optional)
        and role not in list_claimable_roles(council)
    )


def _decide_role_claim(node: Node, project: Project, call: WhooshRequest, role: str) -> RequestDecision:
    regions = project.regions
    if not isinstance(regions, ProjectRegions) or regions.meta.phase == "ABSENT":
        return responses.build_refusal_response(Code.NOT_FOUND, f"there is no council {project.id}")
    council = regions.council
    known = role in (*list_claimable_roles(council), *(member.role for member in council.members))
    if not known and not _is_role_planned_but_not_loaded(project, role):
        return responses.build_final_404_response(
            f"council {project.id} has no role {role}; it has {_format_role_list(council)}"
        )
    says = _build_role_claim_response_fields(node, project.id, regions, role, call.agent_id)
    holder = _find_role_holder(council, role)
    generation = (council.election, council.releases.get(role, 0))
    if holder == call.principal:  # a member keeps its claim when another one is replaced in a new election
        generations = ((election, generation[1]) for election in range(council.election, 0, -1))
        return AlreadyDoneDecision(says, generations)
    vacated_ms = (council.vacated_ms or {}).get(role, 0)
    taken = f"role {role} of council {project.id} is taken by {reading.format_agent_name(holder)}"
    return TransitionIntent(
        "COUNCIL_ROLE_CLAIMED",
        {"role": role, "agent": call.agent_id, "vacated_ms": vacated_ms},
        generation,
        says=says,
        created=True,
        refusal=responses.build_conflict_response(taken) if holder else None,
        may_be_overtaken=True,
        ordered_as=ClaimOfRole(council, role),
        copies=_list_earlier_claim_generations(council) if vacated_ms else (),
        is_earlier_form=lambda record: f"Council.Claims.{role}" in (record.decided_on or ()),
    )


def _list_earlier_claim_generations(council: Council) -> Iterable[IdempotencyGeneration]:
    elections = _list_recent_elections(council)[:GENERATIONS_SEARCHED_MAX]
    return product(elections, reversed(range(GENERATIONS_SEARCHED_MAX)))


def _find_role_holder(council: Council, role: str) -> str:
    """Return the principal that claims or holds a role, or an empty string if the role is open."""
    seated = {member.role: member.principal for member in council.members}
    claim = council.claims.get(role)
    return seated.get(role, "") if claim is None else claim.principal


def _format_role_list(council: Council) -> str:
    return ", ".join(list_claimable_roles(council)) or "none yet: its profiles are not loaded"


def _build_role_claim_response_fields(
    node: Node, project_id: str, regions: ProjectRegions, role: str, agent: str
) -> dict[str, Any]:
    profile = resolve_role_profile(regions, role, node.config.whoosh.profiles)
    return {
        "council_id": project_id,
        "role_name": role,
        "agent_id": agent,
        "status": "accepted",
        "ucxl_address": format_council_address(project_id, agent, role),
        "role_profile": profile.claim_response_fields,
        "council_brief": None,
        "assigned_at": format_timestamp(node.signer.now_ms),
    }


# --- reads ------------------------------------------------------------------------------------------------------------


@reading.require_token_and_consistency
async def get_council(request: web.Request) -> web.Response:
    """Respond with the status of a council and its members."""
    return await reading.serve_project_view(request, _build_council_view_with_request, "council")


def _build_council_view_with_request(node: Node, project_id: str, regions: ProjectRegions) -> dict[str, Any]:
    """Describe a council, with the brief and the repository of its latest request if those are not the project's."""
    view = build_council_view(node, project_id, regions)
    latest = regions.council.request
    if latest and (report := report_views.read_report(node, project_id, latest.report)):
        view["requested"] = {"project_brief": report.text, "repository": report.details.get("repository", "")}
    return view


def build_council_view(node: Node, project_id: str, regions: ProjectRegions) -> dict[str, Any]:
    """Describe a council's status in WHOOSH's format."""
    council_region = regions.council
    wanted = regions.council.formation or regions.meta.formation
    optional = wanted.optional_roles if wanted is not None else ()
    profiles = node.config.whoosh.profiles
    return {
        "council_id": project_id,
        "project_id": project_id,
        "project_name": get_project_name(project_id, regions),
        "repository": regions.meta.repository,
        "project_brief": regions.meta.brief,
        "status": _derive_council_status(regions),
        "phase": council_region.phase,
        "election": council_region.election,
        "core_roles": [
            _build_role_row(regions, profiles, name)
            for name in council_region.planned_roles or regions.meta.planned_roles
        ],
        "optional_roles": [_build_role_row(regions, profiles, name, required=False) for name in optional],
        "members": [
            {"role_name": m.role, "agent_id": reading.format_agent_name(m.principal)} for m in council_region.members
        ],
        "member_set_hash": council_region.member_set_hash or None,
        "formation_deadline": format_timestamp(wanted.until_ms) if wanted is not None and wanted.until_ms else None,
        "ucxl_address": format_council_address(project_id),
    }


def _derive_council_status(regions: ProjectRegions) -> str:
    if regions.lifecycle.phase == "TERMINATED":
        return "closed"
    return {"PLAN_ROLES": "planned", "ELECT": "forming", "TOOLING_SYNC": "formed", "READY": "active"}[
        regions.council.phase
    ]


def _build_role_row(
    regions: ProjectRegions, profiles: Mapping[str, RoleProfile], name: str, *, required: bool = True
) -> dict[str, Any]:
    profile = resolve_role_profile(regions, name, profiles)
    holder = _find_role_holder(regions.council, name)
    seated = any(member.role == name for member in regions.council.members)
    if seated:
        status = "seated"
    elif holder:
        status = "claimed"
    else:
        status = "open"
    return {
        **profile.to_offer_fields(required=required),
        "status": status,
        "agent_id": reading.format_agent_name(holder) or None,
    }


@reading.require_token_and_consistency
async def get_council_artifacts(request: web.Request) -> web.Response:
    """Respond with a council's results, which are its submissions and the evidence of its completed tasks."""
    return await reading.serve_project_view(
        request, build_artifacts_view, "council", ("submissions", _read_submissions)
    )


def build_artifacts_view(_: Node, project_id: str, regions: ProjectRegions) -> dict[str, Any]:
    """List references to a council's results."""
    return {
        "council_id": project_id,
        "artifacts": [*_list_completed_task_references(regions), *_list_submitted_artifacts(regions)],
    }


def _read_submissions(node: Node, project_id: str, regions: ProjectRegions) -> Iterator[dict[str, Any]]:
    """Yield the members' submissions as they were sent: the latest that are delivered, and then those that wait."""
    submissions: list[SlurpSubmission | MemberSubmission] = [*regions.execution.submissions]
    submissions += list_waiting_submissions(regions.execution)
    for submission in submissions:
        status, text = (
            ("accepted", submission.result) if isinstance(submission, MemberSubmission) else ("submitted", "")
        )
        report = report_views.read_report(node, project_id, submission.report) or StepReport(text, submission.artifacts)
        yield {
            "agent_id": reading.format_agent_name(submission.submitter),
            "status": status,
            "result": report.text or None,
            **report_views.build_artifact_fields(report),
        }


def _list_completed_task_references(regions: ProjectRegions) -> Iterable[dict[str, Any]]:
    finished = sorted((each.cycle, name, each.task) for name, each in regions.results.entries.entries())
    planned = regions.execution.tasks.entries()
    running = sorted((regions.cycle, name, task) for name, task in planned if task.state == "DONE")
    for cycle, name, task in (*finished, *running):
        agent = reading.format_agent_name(task.owner)
        yield {"kind": "task", "task": name, "cycle": cycle, "reference": task.evidence, "agent_id": agent}


def _list_submitted_artifacts(regions: ProjectRegions) -> Iterable[dict[str, Any]]:
    for each in regions.execution.submissions:
        for reference in each.artifacts:
            agent = reading.format_agent_name(each.submitter)
            yield {"kind": "submission", "plan_hash": each.plan_hash, "reference": reference, "agent_id": agent}
