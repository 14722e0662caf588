"""WHOOSH's routes for councils: opportunities, claims and status. A council has the id of its project.

An opportunity creates its project with the roles if it does not exist yet, and the leader does the rest; for a known
project it opens an election. Either way the cluster forms the council: the leader asks agents, the members vote
(cluster/node/automatic_votes.py). A claim is answered with the profile of its role.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

from aiohttp import web

from cluster.http import responses
from cluster.http.request import NODE, deadline
from cluster.http.whoosh import adapter, agents, descriptions, reading
from cluster.http.whoosh.adapter import AlreadyDone, Call, Decision, Generation, Intent
from cluster.node.automatic_votes import build_council_inputs, formation_inputs
from cluster.node.node import Node
from cluster.providers import lenient
from cluster.providers.role_profiles import RoleProfile, resolve_profile
from cluster.providers.whoosh_settings import WhooshSettings, council_address, project_name
from swoosh import limits
from swoosh.errors import Malformed
from swoosh.hlc import time_text
from swoosh.outcome import Code
from swoosh.regions.council import roles_of
from swoosh.state import Council, Formation, Project, ProjectRegions, as_project

LOAD_SECONDS, LOOK_SECONDS = 5.0, 0.05
_ROLES = ("core_roles", "roles", "planned_roles")


class Opportunity(NamedTuple):
    """A council to form: its purpose, its roles, and until when agents are asked (milliseconds since 1970). `late` says
    that this time is over, so that nobody would be asked. `warnings` name what the request said and is not kept.
    """

    brief: str
    repository: str
    roles: tuple[str, ...]
    formation: Formation
    late: str = ""
    warnings: tuple[str, ...] = ()


async def post_opportunity(request: web.Request) -> web.Response:
    """PROJECT_CREATED for a new project, COUNCIL_PROFILES_LOADED for a known one."""
    call = await adapter.read(request, "developer", "service")
    node, said = request.app[NODE], call.document
    project_id = lenient.derive_project_id(lenient.get_text(said, "council_id", "project_id", "project_name", "name"))
    wanted = requested(node, project_id, said)
    return await adapter.propose(request, call, project_id, lambda project: _intent(node, project, wanted))


def requested(node: Node, project_id: str, said: Mapping[str, Any]) -> Opportunity:
    """Read the requested council from a body, with the project's name and the descriptions of its roles.

    Raises:
        Malformed: as `opportunity` does.
    """
    wanted = opportunity(node.config.whoosh, node.signer.now_ms, said)
    listed = (*lenient.get_object_list(said, "core_roles", "roles"), *lenient.get_object_list(said, "optional_roles"))
    roles = {role: descriptions.of_role(role, each) for each in listed if (role := _role_name(each))}
    name, scanner = lenient.get_text(said, "project_name", "name"), node.secret_check.scanner
    formation, warnings = descriptions.storable(
        wanted.formation, "" if name == project_id else name, tuple(roles.values()), node.chart, scanner
    )
    return wanted._replace(formation=formation, warnings=warnings)


def opportunity(whoosh: WhooshSettings, now_ms: int, said: Mapping[str, Any]) -> Opportunity:
    """Read the requested council from a body. If it names no roles, the configured core roles are used.

    Raises:
        Malformed: there are no roles to fill, or a name is not valid.
    """
    listed = lenient.get_object_list(said, "core_roles", "roles")
    named = dict.fromkeys(
        [name for each in listed if (name := _role_name(each))]
        + list(lenient.get_text_list(said, *_ROLES, max_count=limits.ROLES_MAX))
    )
    optional = {name for each in lenient.get_object_list(said, "optional_roles") if (name := _role_name(each))}
    optional |= set(lenient.get_text_list(said, "optional_roles", max_count=limits.ROLES_MAX))
    optional |= {name for each in listed if lenient.is_false(each, "required") and (name := _role_name(each))}
    if not named and (unread := next((each for each in _ROLES if said.get(each)), None)):
        raise Malformed(f"{unread}: expected roles with a role_name, got {str(said[unread])[:80]}")
    roles = tuple(name for name in named if name not in optional) or _core(whoosh)
    until_ms = lenient.get_time_ms(said, "formation_deadline")
    if not until_ms:
        until_ms = now_ms + whoosh.formation_seconds * 1000
    late = "" if until_ms > now_ms else f"formation_deadline: {time_text(until_ms)} is over, so no agent would be asked"
    brief = lenient.get_text(said, "project_brief", "brief", "description", max_chars=limits.BRIEF_CHARS_MAX)
    name = lenient.get_text(said, "project_name", "name")
    where = lenient.get_text(said, "repository", "repository_url", "repo_url", max_chars=limits.ADDRESS_CHARS_MAX)
    return Opportunity(brief or name, where, roles, Formation(tuple(sorted(optional)), until_ms), late)


def _core(whoosh: WhooshSettings) -> tuple[str, ...]:
    core = tuple(name for name, profile in whoosh.profiles.items() if profile.core)
    if not core:
        reason = "the request names no core_roles, and this node's role file (whoosh.roles) has no core role"
        raise Malformed(reason)
    return core


def _role_name(role: Mapping[str, Any]) -> str:
    name = lenient.get_text(role, "role_name", "name", "role", max_chars=limits.NAME_CHARS_MAX)
    if name and not lenient.is_name(name):
        raise Malformed(f"role_name: expected printable ASCII characters without spaces, got {name[:80]!r}")
    return name


def _intent(node: Node, project: Project, wanted: Opportunity) -> Intent | web.Response:
    """The election that this request opens or has opened. After another election, the same request opens a new one."""
    regions = as_project(project.regions)
    election = regions.council.election
    generation, repeats = (election + 1,), ((election,),)
    if regions.meta.phase == "ABSENT":
        return created(project.id, wanted, generation, repeats)
    if regions.council.electorate and regions.council.formation is None:
        do = "somebody with a key signs COUNCIL_PROFILES_LOADED, which names the electors"
        return responses.conflict(f"{project.id} has electors of its own, and the nodes would replace them", help=do)
    inputs, says = (
        build_council_inputs(node.machine.registry, wanted.roles, wanted.formation),
        _said(project.id, wanted),
    )
    asked = _asked(project.id, wanted)
    return Intent("COUNCIL_PROFILES_LOADED", inputs, generation, repeats, says, asked=asked, late=wanted.late)


def created(
    project_id: str, wanted: Opportunity, generation: Generation = (), repeats: tuple[Generation, ...] = ()
) -> Intent:
    """The transition for a new project whose council the cluster forms."""
    says, asked = _said(project_id, wanted), _asked(project_id, wanted)
    inputs = {**asked, "formation": formation_inputs(wanted.formation)}
    return Intent("PROJECT_CREATED", inputs, generation, repeats, says, created=True, asked=asked, late=wanted.late)


def _asked(project_id: str, wanted: Opportunity) -> dict[str, Any]:
    """The request's content for its idempotency key. It does not depend on whether the project exists by now."""
    roles = list(wanted.roles)
    return {"brief": wanted.brief or project_id, "repository": wanted.repository, "planned_roles": roles}


def _said(project_id: str, wanted: Opportunity) -> dict[str, Any]:
    return {
        "council_id": project_id,
        "project_id": project_id,
        "status": "forming",
        "formation_deadline": time_text(wanted.formation.until_ms),
        "ucxl_address": council_address(project_id),
        **({"warnings": list(wanted.warnings)} if wanted.warnings else {}),
    }


# --- claims -----------------------------------------------------------------------------------------------------------


async def post_claim(request: web.Request) -> web.Response:
    """COUNCIL_ROLE_CLAIMED: 201 the first time, 200 if repeated by the same agent, 409 if taken, 404 if unknown."""
    call = await adapter.read_for_agent(request)
    role = lenient.get_text(call.document, "role_name", "role", max_chars=limits.NAME_CHARS_MAX)
    if not role:
        raise Malformed("role_name: name the role to claim")
    node, project_id = request.app[NODE], lenient.derive_project_id(request.match_info["id"])
    if (failed := await agents.note_request(request, call)) is not None:
        return failed
    await _roles_are_loaded(request, project_id, role)
    return await adapter.propose(request, call, project_id, lambda project: _claim(node, project, call, role))


async def _roles_are_loaded(request: web.Request, project_id: str, role: str) -> None:
    """Wait a moment for the roles of a new council: agents may claim one as soon as the project is created."""
    node = request.app[NODE]
    until = min(deadline(request), node.clock.monotonic() + LOAD_SECONDS)
    if await node.reader.read("linearizable", until) is None:
        while node.clock.monotonic() < until and _is_planned(node.machine.project(project_id), role):
            await node.clock.sleep(LOOK_SECONDS)


def _is_planned(project: Project | None, role: str) -> bool:
    """Whether a council will have a role that it does not have yet."""
    regions = None if project is None else project.regions
    if not isinstance(regions, ProjectRegions) or regions.lifecycle.phase == "TERMINATED":
        return False
    meta, council = regions.meta, regions.council
    optional = () if meta.formation is None else meta.formation.optional_roles
    return council.phase == "PLAN_ROLES" and role in (*meta.planned_roles, *optional) and role not in roles_of(council)


def _claim(node: Node, project: Project, call: Call, role: str) -> Decision:
    regions = project.regions
    if not isinstance(regions, ProjectRegions) or regions.meta.phase == "ABSENT":
        return responses.refuse(Code.NOT_FOUND, f"there is no council {project.id}")
    council = regions.council
    known = role in (*roles_of(council), *(member.role for member in council.members))
    if not known and not _is_planned(project, role):
        return responses.missing_part(f"council {project.id} has no role {role}; it has {_listed(council)}")
    says = _claimed(node, project.id, regions, role, call.agent)
    holder = _holder(council, role)
    generation = (council.election, council.releases.get(role, 0))
    if holder == call.principal:  # a member keeps its claim when another one is replaced in a new election
        return AlreadyDone(says, ((election, generation[1]) for election in range(council.election, 0, -1)))
    if holder:
        return responses.conflict(f"role {role} of council {project.id} is taken by {reading.agent(holder)}")
    inputs = {"role": role, "agent": call.agent}
    return Intent("COUNCIL_ROLE_CLAIMED", inputs, generation, says=says, created=True)


def _holder(council: Council, role: str) -> str:
    """The principal that claims a role or holds it; empty if the role is open."""
    seated = {member.role: member.principal for member in council.members}
    claim = council.claims.get(role)
    return seated.get(role, "") if claim is None else claim.principal


def _listed(council: Council) -> str:
    return ", ".join(roles_of(council)) or "none yet: its profiles are not loaded"


def _claimed(node: Node, project_id: str, regions: ProjectRegions, role: str, agent: str) -> dict[str, Any]:
    profile = resolve_profile(regions, role, node.config.whoosh.profiles)
    return {
        "council_id": project_id,
        "role_name": role,
        "agent_id": agent,
        "status": "accepted",
        "ucxl_address": council_address(project_id, agent, role),
        "role_profile": profile.claim_fields,
        "council_brief": None,
        "assigned_at": time_text(node.signer.now_ms),
    }


# --- reads ------------------------------------------------------------------------------------------------------------


@reading.reader
async def get_council(request: web.Request) -> web.Response:
    """The status of a council and its members."""
    return await reading.of_project(request, council, "council")


def council(node: Node, project_id: str, regions: ProjectRegions) -> dict[str, Any]:
    """A council's status in WHOOSH's format."""
    held, wanted = regions.council, regions.council.formation or regions.meta.formation
    optional = wanted.optional_roles if wanted is not None else ()
    profiles = node.config.whoosh.profiles
    return {
        "council_id": project_id,
        "project_id": project_id,
        "project_name": project_name(project_id, regions),
        "repository": regions.meta.repository,
        "project_brief": regions.meta.brief,
        "status": _status(regions),
        "phase": held.phase,
        "election": held.election,
        "core_roles": [_role(regions, profiles, name) for name in held.planned_roles or regions.meta.planned_roles],
        "optional_roles": [_role(regions, profiles, name, required=False) for name in optional],
        "members": [{"role_name": m.role, "agent_id": reading.agent(m.principal)} for m in held.members],
        "member_set_hash": held.member_set_hash or None,
        "formation_deadline": time_text(wanted.until_ms) if wanted is not None and wanted.until_ms else None,
        "ucxl_address": council_address(project_id),
    }


def _status(regions: ProjectRegions) -> str:
    if regions.lifecycle.phase == "TERMINATED":
        return "closed"
    return {"PLAN_ROLES": "planned", "ELECT": "forming", "TOOLING_SYNC": "formed", "READY": "active"}[
        regions.council.phase
    ]


def _role(
    regions: ProjectRegions, profiles: Mapping[str, RoleProfile], name: str, *, required: bool = True
) -> dict[str, Any]:
    profile, holder = resolve_profile(regions, name, profiles), _holder(regions.council, name)
    seated = any(member.role == name for member in regions.council.members)
    return {
        **profile.to_offer_fields(required=required),
        "status": "seated" if seated else "claimed" if holder else "open",
        "agent_id": reading.agent(holder) or None,
    }


@reading.reader
async def get_artifacts(request: web.Request) -> web.Response:
    """The results of a council: evidence of completed tasks, and submissions."""
    return await reading.of_project(request, artifacts, "council")


def artifacts(_: Node, project_id: str, regions: ProjectRegions) -> dict[str, Any]:
    """List references to the results; the results themselves are stored elsewhere."""
    return {"council_id": project_id, "artifacts": [*_evidence(regions), *_submitted(regions)]}


def _evidence(regions: ProjectRegions) -> Iterable[dict[str, Any]]:
    finished = sorted((each.cycle, name, each.task) for name, each in regions.results.entries.entries())
    running = ((regions.cycle, name, task) for name, task in regions.execution.tasks.items() if task.state == "DONE")
    for cycle, name, task in (*finished, *running):
        agent = reading.agent(task.owner)
        yield {"kind": "task", "task": name, "cycle": cycle, "reference": task.evidence, "agent_id": agent}


def _submitted(regions: ProjectRegions) -> Iterable[dict[str, Any]]:
    for each in regions.execution.submissions:
        for reference in each.artifacts:
            agent = reading.agent(each.submitter)
            yield {"kind": "submission", "plan_hash": each.plan_hash, "reference": reference, "agent_id": agent}
