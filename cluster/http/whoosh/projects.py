"""WHOOSH's routes for projects: create one, list them, read one."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

import msgspec
from aiohttp import web

from cluster.http import responses
from cluster.http.request import NODE
from cluster.http.state import sliced
from cluster.http.whoosh import adapter, councils, reading
from cluster.http.whoosh.adapter import Intent
from cluster.http.whoosh.councils import Opportunity
from cluster.node.node import Node
from cluster.providers import lenient
from cluster.providers.whoosh_settings import project_name
from swoosh.hlc import HLC, time_text
from swoosh.state import Project, ProjectRegions


async def post_project(request: web.Request) -> web.Response:
    """PROJECT_CREATED, with the roles in the request or this node's core roles. 409 if the id is taken."""
    call = await adapter.read(request, "developer", "service")
    said, node = call.document, request.app[NODE]
    project_id = lenient.derive_project_id(lenient.get_text(said, "project_id", "id", "name", "project_name"))
    wanted = councils.requested(node, project_id, said)
    return await adapter.propose(request, call, project_id, lambda project: new(project, wanted))


def new(project: Project, wanted: Opportunity) -> Intent:
    """The transition for a new project. If the project exists already, a repeated request gets its first answer, and
    any other a refusal.
    """
    intent = councils.created(project.id, wanted)
    name = wanted.formation.project_name or project.id
    return intent._replace(says={"id": project.id, "name": name, "repository": wanted.repository, **intent.says})


@reading.reader
async def get_projects(request: web.Request) -> web.Response:
    """Every project, paged."""
    node, index = request.app[NODE], await reading.projects(request)
    names, counts = reading.page(request, index.ids)
    shown = [(name, index.regions(name)) for name in names]
    return responses.record(sliced(node.clock, _listed(node, shown, counts)))


def _listed(node: Node, shown: Iterable[tuple[str, ProjectRegions]], counts: Mapping[str, int]) -> Iterator[bytes]:
    """The list in pieces, since briefs may be long."""
    yield msgspec.json.encode(counts)[:-1] + b',"projects":['
    for position, (name, regions) in enumerate(shown):
        yield b"," * (position > 0) + msgspec.json.encode(
            view(node, name, regions) | reading.status(node, name, regions)
        )
    yield b"]}"


@reading.reader
async def get_project(request: web.Request) -> web.Response:
    """One project."""
    return await reading.of_project(request, view, "project")


def view(_: Node, project_id: str, regions: ProjectRegions) -> dict[str, Any]:
    """A project in WHOOSH's format."""
    meta = regions.meta
    return {
        "id": project_id,
        "name": project_name(project_id, regions),
        "council_id": project_id,
        "team_id": project_id,
        "brief": meta.brief,
        "repository": meta.repository,
        "status": regions.lifecycle.phase.lower(),
        "phase": regions.execution.phase.lower(),
        "quarantined": regions.policy.phase == "QUARANTINED",
        "created_at": time_text(HLC.parse(meta.created_hlc).ms),
    }
