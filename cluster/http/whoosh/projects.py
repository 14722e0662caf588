"""Serves WHOOSH's routes that create, list and read projects."""

from functools import partial
from typing import Any

from aiohttp import web

from cluster.common import derived_ids, lenient
from cluster.http.authorisation import requires
from cluster.http.project_status import STATUS_READER
from cluster.http.request import NODE_APP_KEY
from cluster.http.state import build_list_response
from cluster.http.whoosh import adapter, arrival, councils, reading
from cluster.http.whoosh.adapter import TransitionIntent
from cluster.http.whoosh.councils import CouncilRequest
from cluster.node.node import Node
from cluster.providers.whoosh_settings import get_project_name
from cluster.security.permissions import Permission
from swoosh.hlc import HLC, format_timestamp
from swoosh.state import Project, ProjectRegions, as_project


@requires(Permission.WHOOSH_ROLE, "developer", "service")
async def post_project(request: web.Request) -> web.Response:
    """Propose PROJECT_CREATED, with the roles in the request or this node's core roles.

    Respond with 409 if the id is taken.
    """
    call = await adapter.read_whoosh_request(request)
    fields = call.document
    node = request.app[NODE_APP_KEY]
    project_id = derived_ids.derive_project_id(
        lenient.get_first_text_field(fields, "project_id", "id", "name", "project_name")
    )
    parse = partial(councils.parse_council_with_descriptions, node, project_id, fields)
    wanted = await adapter.compute_from_body(node, call.body, parse)
    if arrival.IMPORT_HEADER in request.headers:
        wanted = wanted._replace(expired="")
    return await adapter.propose_and_respond(
        request, call, project_id, lambda project: build_new_project_intent(project, wanted)
    )


def build_new_project_intent(project: Project, wanted: CouncilRequest) -> TransitionIntent:
    """Build the PROJECT_CREATED transition for a new project, with the response fields of WHOOSH's project routes.

    If the project already exists, a retry of the request that created it gets its first response, and any other request
    is refused.
    """
    intent = councils.build_project_creation_intent(project.id, wanted)
    name = wanted.formation.project_name or project.id
    return intent._replace(says={"id": project.id, "name": name, "repository": wanted.repository, **intent.says})


@reading.require_token_and_consistency
async def get_projects(request: web.Request) -> web.Response:
    """Respond with one page of the list of projects."""
    node = request.app[NODE_APP_KEY]
    index = await reading.refresh_project_index(request)
    names, counts = reading.paginate_rows(request, index.ids)
    shown = []
    for name in names:
        if node.machine.needs_loading(name):
            await node.clock.sleep(0)
        if (project := await request.app[STATUS_READER].read(name)) is not None:
            regions = as_project(project.regions)
            shown.append(build_project_view(node, name, regions) | reading.build_project_status(node, name, regions))
    return build_list_response(node, counts, "projects", shown)


@reading.require_token_and_consistency
async def get_project(request: web.Request) -> web.Response:
    """Respond with one project."""
    return await reading.serve_project_view(request, build_project_view, "project")


def build_project_view(_: Node, project_id: str, regions: ProjectRegions) -> dict[str, Any]:
    """Describe a project in WHOOSH's format."""
    meta = regions.meta
    return {
        "id": project_id,
        "name": get_project_name(project_id, regions),
        "council_id": project_id,
        "team_id": project_id,
        "brief": meta.brief,
        "repository": meta.repository,
        "status": regions.lifecycle.phase.lower(),
        "phase": regions.execution.phase.lower(),
        "quarantined": regions.policy.phase == "QUARANTINED",
        "created_at": format_timestamp(HLC.parse(meta.created_hlc).ms),
    }
