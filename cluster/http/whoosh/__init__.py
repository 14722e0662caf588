"""Serves the API of WHOOSH, SWOOSH's predecessor, for callers that know nothing of transitions, keys and hashes.

Each supported request becomes a read, or at most one transition on behalf of its caller. Unsupported routes respond
with 501 (docs/whoosh.md). The module `adapter` has the code that all routes share. The other modules interpret the
requests, one module for each kind of object. Rules that the statechart's guards enforce must not be repeated here.
"""

import asyncio
import re
from collections.abc import Sequence
from weakref import WeakValueDictionary

from aiohttp import web

from cluster.agents.forges.webhooks import WEBHOOK_READERS
from cluster.http import health
from cluster.http.authorisation import requires
from cluster.http.whoosh import (
    agents,
    arrival,
    councils,
    ingest,
    projects,
    reading,
    stated_times,
    tasks,
    teams,
    unserved,
    webhooks,
)
from cluster.http.whoosh.ingested_issues import SOURCE_INDEX
from cluster.node.indexes import LazyProjectIndex, ProjectIndex
from cluster.node.node import Node
from cluster.node.source_index import TaskSourceIndex
from cluster.node.task_index import TaskStatusIndex
from cluster.node.task_waits import TaskWaits
from cluster.security.permissions import Permission


def set_up_indexes_and_locks(app: web.Application, node: Node) -> Sequence[LazyProjectIndex]:
    """Store in ``app`` the indexes and locks that WHOOSH's routes use, and have ``node`` keep the indexes up to
    date. Return the indexes over all projects.
    """
    app[reading.PROJECT_INDEX] = ProjectIndex(node.machine, node.clock)
    app[tasks.TASK_STATUS_INDEX] = TaskStatusIndex(node.machine, node.clock)
    indexes = (app[reading.PROJECT_INDEX], app[tasks.TASK_STATUS_INDEX])
    waits = app[tasks.TASK_WAITS] = TaskWaits(app[tasks.TASK_STATUS_INDEX], node.clock)
    app[webhooks.ISSUE_LOCKS] = WeakValueDictionary()
    app[webhooks.TEXT_FILTER_LOCK] = asyncio.Lock()
    app[ingest.SOURCE_LOCKS] = WeakValueDictionary()
    app[SOURCE_INDEX] = TaskSourceIndex()
    app[stated_times.SENDER_CLOCKS] = stated_times.SenderClocks()
    app[arrival.FREEZE_DETECTOR] = arrival.FreezeDetector(node.clock)
    app.cleanup_ctx.append(arrival.run_freeze_detector)
    node.on_applied += [*(each.on_applied for each in indexes), waits.on_applied]
    node.health.on_cannot_serve.append(waits.end_all)
    app.on_shutdown.append(_end_task_waits)
    return indexes


async def _end_task_waits(app: web.Application) -> None:
    app[tasks.TASK_WAITS].end_all()


def add_whoosh_routes(app: web.Application) -> None:
    """Add WHOOSH's routes to ``app``. An id may have braces, as an agent's name may; aiohttp's default refuses them."""
    for route in build_whoosh_routes():
        path = re.sub(r"\{(\w+)\}", r"{\1:[^/]+}", route.path)
        app.router.add_routes([web.RouteDef(route.method, path, route.handler, route.kwargs)])


def build_whoosh_routes() -> list[web.RouteDef]:
    """Return all routes of WHOOSH's API."""
    return [
        web.post("/api/v1/projects", projects.post_project),
        web.get("/api/v1/projects", projects.get_projects),
        web.get("/api/v1/projects/{id}", projects.get_project),
        web.post("/api/v1/opportunities/council", councils.post_council_formation_request),
        web.get("/api/v1/councils/{id}", councils.get_council),
        web.get("/api/v1/councils/{id}/artifacts", councils.get_council_artifacts),
        web.post("/api/v1/councils/{id}/claims", councils.post_role_claim),
        web.get("/api/v1/tasks", tasks.get_tasks),
        web.post("/api/v1/tasks/ingest", ingest.post_ingest),
        web.get("/api/v1/tasks/{id}", tasks.get_task),
        web.post("/api/v1/tasks/{id}/claim", tasks.post_task_claim),
        web.post("/api/v1/tasks/{id}/complete", tasks.post_task_completion),
        web.post("/api/v1/tasks/{id}/review", tasks.post_task_review),
        *(web.post(f"/webhooks/{forge}", webhooks.post_webhook) for forge in WEBHOOK_READERS),
        web.get("/api/v1/teams/{id}", teams.get_team),
        web.get("/api/v1/teams/{id}/activity", teams.stream_team_activity, allow_head=False),
        web.post("/api/v1/teams/{id}/submissions", teams.post_team_submission),
        web.post("/api/v1/agents/register", agents.post_agent_registration),
        web.post("/api/v1/agents/{id}/status", agents.post_agent_status),
        web.get("/api/v1/agents", agents.get_agents),
        web.get("/api/v1/bootstrap-peers", agents.get_bootstrap_peers),
        web.get("/api/v1/topology", agents.get_topology),
        web.get("/api/v1/assignments/{agent}", agents.get_agent_assignment),
        web.get("/api/v1/status", get_status),
        web.get("/admin/health/details", get_health_details),
        *unserved.build_not_implemented_routes(),
    ]


@requires(Permission.NONE)
async def get_status(request: web.Request) -> web.StreamResponse:
    """Respond as `/health` does, once the node has caught up with the log."""
    return await health.get_health(request)


@requires(Permission.WHOOSH_ROLE, "developer", "service")
async def get_health_details(request: web.Request) -> web.StreamResponse:
    """Respond as `/health` does, but only to callers with a token."""
    return await health.get_health(request)
