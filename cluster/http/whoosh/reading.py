"""Shared code of WHOOSH's read routes: finding a project, paging, and names of agents."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import wraps
from typing import Any, TypeVar

from aiohttp import web

from cluster.http import responses
from cluster.http.access import authorise
from cluster.http.project_status import status_fields
from cluster.http.request import NODE, Handler, consistent, context_of, number
from cluster.node.indexes import ProjectIndex
from cluster.node.node import Node
from cluster.providers import lenient
from cluster.providers.whoosh_settings import PREFIX
from swoosh.errors import Malformed
from swoosh.hlc import time_text
from swoosh.outcome import Code
from swoosh.state import Project, ProjectRegions

READERS = ("developer", "service", "agent")
PAGE, PAGE_MAX = 50, 500
PROJECTS = web.AppKey("project_index", ProjectIndex)

Row = TypeVar("Row")
View = Callable[[Node, str, ProjectRegions], dict[str, Any]]


def reader(handler: Handler) -> Handler:
    """Decorate a read route: check the caller's token, and wait for the consistency that the query asks for."""

    @wraps(handler)
    async def read(request: web.Request) -> web.StreamResponse:
        authorise(request, *READERS)
        await consistent(request)
        return await handler(request)

    return read


async def of_project(request: web.Request, view: View, what: str) -> web.Response:
    """Answer with one project in the format of `view`. `what` names the kind of object in a 404."""
    node, named = request.app[NODE], request.match_info["id"]
    project = find(node, named)
    if project is None:
        return responses.refuse(Code.NOT_FOUND, f"there is no {what} {named[:80]}")
    context_of(request).project = project.id
    assert isinstance(project.regions, ProjectRegions)
    shown = view(node, project.id, project.regions) | status(node, project.id, project.regions)
    return responses.ok({**shown, "state_hash": project.state_hash})


def status(node: Node, project_id: str, regions: ProjectRegions) -> dict[str, Any]:
    """The fields that say what a project waits for, and for an erased one who erased it, and when."""
    fields = status_fields(node, project_id, regions)
    if found := regions.retention.erasure:
        identity = node.machine.registry.cluster.identities.entries.get(found.by)
        fields["erased"] = {"by": found.by, "name": identity.name if identity else "", "at": time_text(found.at_ms)}
    return fields


def find(node: Node, named: str) -> Project | None:
    """The project with this id; None if there is none that WHOOSH's callers can see."""
    try:
        project = node.machine.project(lenient.derive_project_id(named))
    except Malformed:
        return None
    return project if project is not None and isinstance(project.regions, ProjectRegions) else None


async def projects(request: web.Request) -> ProjectIndex:
    """The index of all projects that were created, up to date."""
    await request.app[PROJECTS].refresh()
    return request.app[PROJECTS]


def page(request: web.Request, rows: Sequence[Row]) -> tuple[Sequence[Row], dict[str, int]]:
    """The rows that `limit` and `offset` select, and the counts for the answer.

    Raises:
        Malformed: `limit` or `offset` is not a number.
    """
    limit, offset = max(1, number(request, "limit", PAGE, PAGE_MAX)), number(request, "offset", 0)
    return rows[offset : offset + limit], {"total": len(rows), "limit": limit, "offset": offset}


def agent(principal: str) -> str:
    """An agent's name for WHOOSH's callers: its WHOOSH id, or else its signing key."""
    return principal.removeprefix(PREFIX)
