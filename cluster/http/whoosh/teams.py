"""WHOOSH's routes for teams: status, live activity and submissions. A team is another name for a project and its
council.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Any

from aiohttp import web

from cluster.http import responses, watch
from cluster.http.request import NODE
from cluster.http.whoosh import adapter, agents, councils, reading
from cluster.http.whoosh.adapter import Call, Intent
from cluster.node.node import Node
from cluster.providers import lenient
from swoosh import limits
from swoosh.errors import Malformed
from swoosh.hashing import digest
from swoosh.hlc import HLC, time_text
from swoosh.outcome import Code
from swoosh.state import Project, ProjectRegions

PING_SECONDS = 15.0
"""A reader has half of this time to answer a ping."""


@reading.reader
async def get_team(request: web.Request) -> web.Response:
    """A summary of a team."""
    return await reading.of_project(request, view, "team")


def view(node: Node, project_id: str, regions: ProjectRegions) -> dict[str, Any]:
    """A team in the format of the first table of WHOOSH's schema, as far as SWOOSH has the values."""
    held = councils.council(node, project_id, regions)
    meta, tasks, earlier = regions.meta, regions.execution.tasks, len(regions.results.entries)
    completed = earlier + sum(task.state == "DONE" for _, task in tasks.entries())
    return {
        "id": project_id,
        "team_name": project_id,
        "status": held["status"],
        "phase": _phase(regions),
        "task_title": meta.brief.partition("\n")[0],
        "task_description": meta.brief,
        "repository_url": meta.repository,
        "ucxl_address": held["ucxl_address"],
        "members": held["members"],
        "tasks": {"total": earlier + len(tasks), "completed": completed},
        "created_at": time_text(HLC.parse(meta.created_hlc).ms),
    }


def _phase(regions: ProjectRegions) -> str:
    return "planning" if regions.execution.phase in ("IDLE", "PLAN") else regions.execution.phase.lower()


# --- submissions ------------------------------------------------------------------------------------------------------


async def post_submission(request: web.Request) -> web.Response:
    """EXECUTION_SUBMITTED for the locked plan. The outbox then passes it on to SLURP."""
    call = await adapter.read_for_agent(request)
    made = artifacts(call.document)
    project_id = lenient.derive_project_id(request.match_info["id"])
    if (failed := await agents.note_request(request, call)) is not None:
        return failed
    return await adapter.propose(
        request, call, project_id, lambda project: _submitted(call, project, made), is_current=True
    )


def artifacts(said: Mapping[str, Any]) -> list[str]:
    """The hashes of the submitted artifacts. An artifact that is not given as a hash is replaced by the hash of its
    reference.

    Raises:
        Malformed: there are no artifacts, or too many.
    """
    listed = lenient.get_text_list(said, "artifacts")
    listed += tuple(
        found
        for each in lenient.get_object_list(said, "artifacts")
        if (found := lenient.get_text(each, "hash", "sha256", "cid", "ucxl_address", "address", "url"))
    )
    listed = listed or tuple(filter(None, [lenient.get_text(said, "hash", "cid", "ucxl_address")]))
    if not listed:
        raise Malformed("artifacts: list the results by hash or address, or give a ucxl_address")
    made = list(dict.fromkeys(map(lenient.artifact_hash, listed)))
    if len(made) > limits.EVIDENCE_MAX:
        raise Malformed(f"artifacts: {len(made)} are listed; at most {limits.EVIDENCE_MAX} can be kept")
    return made


def _submitted(call: Call, project: Project, made: list[str]) -> Intent | web.Response:
    regions = project.regions
    if not isinstance(regions, ProjectRegions) or regions.meta.phase == "ABSENT":
        return responses.refuse(Code.NOT_FOUND, f"there is no team {project.id}")
    if call.principal not in {member.principal for member in regions.council.members}:
        return responses.conflict(
            f"agent {call.agent} is not in team {project.id}; hand the results in for its own team"
        )
    plan = regions.execution.plan
    plan_hash = digest("legacy-plan", "none") if plan is None else plan.plan_hash
    says = {"team_id": project.id, "status": "submitted", "artifacts": made}
    generation, asked = (plan_hash, regions.execution.active_window_id), {"artifacts": made}
    return Intent("EXECUTION_SUBMITTED", {"plan_hash": plan_hash, **asked}, generation, says=says, asked=asked)


# --- activity ---------------------------------------------------------------------------------------------------------


@reading.reader
async def get_activity(request: web.Request) -> web.StreamResponse:
    """A WebSocket that sends a message for each transition of the project accepted from now on. Nothing is read from
    it.

    As with `/watch`, events are only notifications: a reader that missed some reads the team again.
    """
    node, watchers = request.app[NODE], request.app[watch.WATCHERS]
    project = reading.find(node, request.match_info["id"])
    if project is None:
        return responses.refuse(Code.NOT_FOUND, f"there is no team {request.match_info['id'][:80]}")
    socket = web.WebSocketResponse(heartbeat=PING_SECONDS, max_msg_size=4_096)
    if not socket.can_prepare(request):
        raise Malformed("activity is a WebSocket: ask for it with Upgrade: websocket, or use GET /watch")
    if watchers.refusal is not None:
        return responses.refuse(Code.OVERLOADED, watchers.refusal, admitted=False)
    with watch.watching(request, project.id) as watcher:
        await socket.prepare(request)
        listening = asyncio.ensure_future(_listen(socket, watcher))
        try:
            await _send(socket, node, watcher)
        finally:
            listening.cancel()
    return socket


async def _listen(socket: web.WebSocketResponse, watcher: watch.Watcher) -> None:
    """Answer pings, ignore messages, and wake the sender when the reader closes."""
    async for _ in socket:
        pass
    watcher.end()


async def _send(socket: web.WebSocketResponse, node: Node, watcher: watch.Watcher) -> None:
    while not socket.closed:
        events = await watcher.next(node.clock, watch.HEARTBEAT_SECONDS)
        if watcher.over or (not events and watch.is_cut_off(node)):
            await socket.close(code=1_001, message=b"resume elsewhere")
            return
        for event in events:
            await socket.send_str(event.data.decode())
