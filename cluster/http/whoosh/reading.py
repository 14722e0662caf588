"""Helps WHOOSH's read routes to find a project, to paginate, and to name agents."""

from collections.abc import Callable, Iterable, Sequence
from functools import wraps
from typing import Any

from aiohttp import web

from cluster.common import derived_ids
from cluster.http import responses
from cluster.http.authorisation import requires
from cluster.http.project_status import STATUS_READER, build_project_status_fields
from cluster.http.request import (
    NODE_APP_KEY,
    Handler,
    get_request_context,
    parse_int_parameter,
    wait_for_requested_consistency,
)
from cluster.http.state import build_list_response
from cluster.node.indexes import ProjectIndex
from cluster.node.node import Node
from cluster.providers.whoosh_settings import WHOOSH_PRINCIPAL_PREFIX
from cluster.security.permissions import Permission
from swoosh.errors import Malformed
from swoosh.hlc import format_timestamp
from swoosh.outcome import Code
from swoosh.state import Project, ProjectOutline, ProjectRegions

READER_ROLES = ("developer", "service", "agent")
PAGE = 50
PAGE_MAX = 500
PROJECT_INDEX = web.AppKey("project_index", ProjectIndex)

ProjectViewBuilder = Callable[[Node, str, ProjectRegions], dict[str, Any]]
RowsBuilder = Callable[[Node, str, ProjectRegions], Iterable[dict[str, Any]]]


def require_token_and_consistency(handler: Handler) -> Handler:
    """Decorate a read route so that it requires a reader's role, and waits for the consistency that the query asks
    for.
    """

    @requires(Permission.WHOOSH_ROLE, *READER_ROLES)
    @wraps(handler)
    async def read(request: web.Request) -> web.StreamResponse:
        await wait_for_requested_consistency(request)
        return await handler(request)

    return read


async def serve_project_view(
    request: web.Request, view: ProjectViewBuilder, what: str, long_list: tuple[str, RowsBuilder] | None = None
) -> web.Response:
    """Respond with the project that the path names, in the format that `view` builds.

    `what` is the noun, such as "council", that a 404 response uses for the missing object. `long_list` names a
    further field, whose rows are built while they are sent.
    """
    node = request.app[NODE_APP_KEY]
    named = request.match_info["id"]
    project = await find_visible_project(node, named)
    if project is None:
        return responses.build_refusal_response(Code.NOT_FOUND, f"there is no {what} {named[:80]}")
    get_request_context(request).project = project.id
    assert isinstance(project.regions, ProjectRegions)
    await request.app[STATUS_READER].count_ahead(project)
    shown = view(node, project.id, project.regions) | build_project_status(node, project.id, project.regions)
    shown["state_hash"] = project.state_hash
    if long_list is None:
        return responses.build_ok_response(shown)
    name, build_rows = long_list
    return build_list_response(node, shown, name, build_rows(node, project.id, project.regions))


def build_project_status(node: Node, project_id: str, regions: ProjectRegions) -> dict[str, Any]:
    """Return the fields that say what a project waits for. For an erased project, add who erased it and when."""
    fields = build_project_status_fields(node, project_id, regions)
    if found := regions.retention.erasure:
        identity = node.machine.registry.cluster.identities.entries.get(found.by)
        fields["erased"] = {
            "by": found.by,
            "name": identity.name if identity else "",
            "at": format_timestamp(found.at_ms),
        }
    return fields


async def find_visible_project(node: Node, named: str) -> Project | None:
    """Return the project with the id ``named``, or None if that project does not exist or is not visible to
    WHOOSH's callers.
    """
    try:
        project = await node.projects.load(derived_ids.derive_project_id(named))
    except Malformed:
        return None
    return project if project is not None and isinstance(project.regions, ProjectRegions) else None


async def refresh_project_index(request: web.Request) -> ProjectIndex:
    """Bring the index of all created projects up to date, and return it."""
    await request.app[PROJECT_INDEX].reindex_changed_projects()
    return request.app[PROJECT_INDEX]


async def read_outline_after_pause(node: Node, project_id: str) -> ProjectOutline | None:
    """Read one of many outlines. If it comes from the store, let other requests go first."""
    if node.machine.needs_loading(project_id):
        await node.clock.sleep(0)
    return node.machine.read_outline(project_id)


def paginate_rows[Row](request: web.Request, rows: Sequence[Row]) -> tuple[Sequence[Row], dict[str, int]]:
    """Return the rows that `limit` and `offset` select, and the counts for the response.

    Raises:
        Malformed: `limit` or `offset` is not a number.
    """
    limit, offset = parse_limit_and_offset(request)
    return rows[offset : offset + limit], {"total": len(rows), "limit": limit, "offset": offset}


def parse_limit_and_offset(request: web.Request) -> tuple[int, int]:
    """Return the query parameters `limit` and `offset`. Raise Malformed if one is not a number."""
    return max(1, parse_int_parameter(request, "limit", PAGE, PAGE_MAX)), parse_int_parameter(request, "offset", 0)


def format_agent_name(principal: str) -> str:
    """Return an agent's name for WHOOSH's callers, which is the agent's WHOOSH id, or else its public signing key."""
    return principal.removeprefix(WHOOSH_PRINCIPAL_PREFIX)
