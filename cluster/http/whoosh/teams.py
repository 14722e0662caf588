"""Serves WHOOSH's routes for teams: status, live activity and submissions.

A team is another name for a project and its council.
"""

import asyncio
from collections.abc import Mapping
from functools import partial
from typing import Any

from aiohttp import web
from msgspec import UnsetType

from cluster.common import derived_ids, lenient
from cluster.http import responses, watch
from cluster.http.authorisation import requires
from cluster.http.request import NODE_APP_KEY
from cluster.http.whoosh import adapter, agents, councils, reading, results, results_until_12
from cluster.http.whoosh.adapter import (
    AlreadyDoneDecision,
    IdempotencyGeneration,
    RequestDecision,
    TransitionIntent,
    WhooshRequest,
)
from cluster.http.whoosh.outcomes import ReportedTaskOutcome, find_task_outcome
from cluster.http.whoosh.results import ReportedContent
from cluster.node.node import Node
from cluster.security.permissions import Permission
from swoosh import limits
from swoosh.errors import Malformed
from swoosh.hashing import digest
from swoosh.hlc import HLC, format_timestamp
from swoosh.member_submissions import list_held_roles, list_waiting_submissions
from swoosh.outcome import Code
from swoosh.state import Project, ProjectRegions, ReportReference

RECEIVED_TRANSITION = "EXECUTION_SUBMISSION_RECEIVED"
_ARTIFACT_FIELDS = ("artifacts", "hash", "cid", "ucxl_address", "evidence")
PING_INTERVAL_SECONDS = 15.0
"""The node pings a reader's WebSocket at this interval, and the reader has half of the interval to answer."""


@reading.require_token_and_consistency
async def get_team(request: web.Request) -> web.Response:
    """Respond with a summary of a team."""
    return await reading.serve_project_view(request, build_team_view, "team")


def build_team_view(node: Node, project_id: str, regions: ProjectRegions) -> dict[str, Any]:
    """Describe a team in the format of WHOOSH's database schema. Include the fields for which SWOOSH has values."""
    council_view = councils.build_council_view(node, project_id, regions)
    meta = regions.meta
    tasks = regions.execution.tasks
    earlier = len(regions.results.entries)
    completed = earlier + sum(task.state == "DONE" for _, task in tasks.entries())
    return {
        "id": project_id,
        "team_name": project_id,
        "status": council_view["status"],
        "phase": _derive_team_phase(regions),
        "task_title": meta.brief.partition("\n")[0],
        "task_description": meta.brief,
        "repository_url": meta.repository,
        "ucxl_address": council_view["ucxl_address"],
        "members": council_view["members"],
        "tasks": {"total": earlier + len(tasks), "completed": completed},
        "created_at": format_timestamp(HLC.parse(meta.created_hlc).ms),
    }


def _derive_team_phase(regions: ProjectRegions) -> str:
    return "planning" if regions.execution.phase in ("IDLE", "PLAN") else regions.execution.phase.lower()


# --- submissions ------------------------------------------------------------------------------------------------------


@requires(Permission.WHOOSH_ROLE, "agent")
async def post_team_submission(request: web.Request) -> web.Response:
    """Handle a member's submission of results, which the outbox finally passes on to the outside system SLURP.

    In REVERB, propose EXECUTION_SUBMITTED. At any other time, propose EXECUTION_SUBMISSION_RECEIVED to keep it.
    """
    call = await adapter.read_agent_request(request)
    node = request.app[NODE_APP_KEY]
    artifact_hashes = await adapter.compute_from_body(node, call.body, partial(parse_artifact_hashes, call.document))
    parse = partial(parse_submitted_result, node, call.document, artifact_hashes)
    result = await adapter.compute_from_body(node, call.body, parse)
    project_id = derived_ids.derive_project_id(request.match_info["id"])
    if (failed := await agents.record_agent_activity(request, call)) is not None:
        return failed
    decide = partial(_decide_team_submission, node, call, artifact_hashes, result)
    propose = partial(adapter.propose_and_respond, request, call, project_id)
    response = await propose(partial(decide, may_submit=True), is_current=True)
    if response.get(responses.REFUSAL_CODE_KEY) in (Code.WRONG_PHASE, Code.GUARD_REJECTED, Code.RECOVERING):
        return await propose(partial(decide, may_submit=False))  # REVERB has just ended, or its window is closed
    return response


def parse_artifact_hashes(said: Mapping[str, Any]) -> list[str]:
    """Return the hashes of the submitted artifacts.

    For an artifact that is not given as a hash, use the hash of its reference.

    Raises:
        Malformed: There are no artifacts, or too many.
    """
    listed = lenient.get_text_list_field(said, "artifacts")
    listed += tuple(
        found
        for each in lenient.get_object_list_field(said, "artifacts")
        if (found := lenient.get_first_text_field(each, "hash", "sha256", "cid", "ucxl_address", "address", "url"))
    )
    listed = listed or tuple(filter(None, [lenient.get_first_text_field(said, "hash", "cid", "ucxl_address")]))
    if not listed:
        raise Malformed("artifacts: list the results by hash or address, or give a ucxl_address")
    hashes = list(dict.fromkeys(map(derived_ids.derive_artifact_hash, listed)))
    _check_artifact_count(hashes, limits.ARTIFACTS_MAX)
    return hashes


def _check_artifact_count(hashes: list[str], most: int) -> None:
    if len(hashes) > most:
        raise Malformed(f"artifacts: {len(hashes)} are listed; at most {most} can be kept")


def parse_submitted_result(node: Node, said: Mapping[str, Any], hashes: list[str]) -> ReportedContent:
    """Parse a submission's text and artifacts. They need a report, because the state keeps only hashes for long."""
    scanner = node.secret_check.scanner
    if not node.chart.keeps_reports:  # nodes of 0.14.0 may still serve
        _check_artifact_count(hashes, limits.EVIDENCE_MAX)
        return results_until_12.parse_task_result(said, ReportedTaskOutcome.COMPLETED, scanner)
    if find_task_outcome(said, node.config.whoosh.result_meanings) is ReportedTaskOutcome.FAILED:
        raise Malformed(
            "this submission says that the work has failed; report that to POST /api/v1/tasks/{id}/complete"
        )
    return results.parse_task_result(
        said, ReportedTaskOutcome.COMPLETED, scanner, needs_report=True, artifact_fields=_ARTIFACT_FIELDS
    )


def _decide_team_submission(
    node: Node, call: WhooshRequest, made: list[str], result: ReportedContent, project: Project, *, may_submit: bool
) -> RequestDecision:
    regions = project.regions
    if not isinstance(regions, ProjectRegions) or regions.meta.phase == "ABSENT":
        return responses.build_refusal_response(Code.NOT_FOUND, f"there is no team {project.id}")
    execution = regions.execution
    plan = regions.execution.plan
    plan_hash = digest("legacy-plan", "none") if plan is None else plan.plan_hash
    says = {"team_id": project.id, "status": "submitted", "artifacts": made}
    warnings = adapter.build_warnings_field(result.warnings)
    kept = {**says, "status": "accepted", **warnings}
    if result.report:
        says |= warnings
    generation = (plan_hash, execution.active_window_id)
    asked = {"artifacts": made}
    earlier = [(each,) for each in adapter.list_recent_epochs(project, "Execution")]
    copies: list[IdempotencyGeneration] = [(each.plan_hash, each.window_id) for each in reversed(execution.submissions)]
    copies += earlier
    submit = TransitionIntent(
        "EXECUTION_SUBMITTED",
        {"plan_hash": plan_hash, **asked, **result.report_input},
        generation,
        says=says,
        asked=asked,
        copies=copies,
    )
    if not list_held_roles(regions.council, call.principal):
        reason = f"agent {call.agent_id} is not in team {project.id}; submit the results for its own team"
        return submit._replace(refusal=responses.build_conflict_response(reason))
    same = (call.principal, tuple(made))
    for each in execution.submissions:
        if (each.submitter, each.artifacts) == same and (
            plan is None or (each.plan_hash, each.window_id) == generation
        ):
            refusal = _find_changed_result_refusal(result, each.report)
            return AlreadyDoneDecision(says, [(each.plan_hash, each.window_id), *earlier], asked, refusal)
    for waiting in list_waiting_submissions(execution):
        if (waiting.submitter, waiting.artifacts) == same:
            return AlreadyDoneDecision(kept, earlier, asked, _find_changed_result_refusal(result, waiting.report))
    if may_submit and execution.phase == "REVERB":
        return submit
    inputs = {**asked, "evidence": result.evidence, "result": result.text, **result.report_input}
    epoch = regions.epoch.get("Execution", 0)
    return TransitionIntent(RECEIVED_TRANSITION, inputs, (epoch,), says=kept, asked=asked, copies=copies)


def _find_changed_result_refusal(result: ReportedContent, stored: ReportReference | UnsetType) -> web.Response | None:
    """Refuse a result whose artifacts were already submitted with the report ``stored``, if it says something new."""
    report = result.report
    if report is None or result.is_stored_as("", stored):
        return None
    if not report.text and not report.details and all(isinstance(each, str) for each in report.artifacts):
        return None
    return responses.build_conflict_response(
        "you have already submitted these artifacts, with another text",
        retryable=False,
        help="To submit a new result, list a new artifact.",
    )


# --- activity ---------------------------------------------------------------------------------------------------------


@reading.require_token_and_consistency
async def stream_team_activity(request: web.Request) -> web.StreamResponse:
    """Open a WebSocket that sends a message for each transition that the team's project accepts from now on.

    Incoming messages are ignored.

    As with `/watch`, the messages are only notifications. A reader that has missed messages should read the team's
    status again.
    """
    node = request.app[NODE_APP_KEY]
    watchers = request.app[watch.WATCHER_REGISTRY]
    project = await reading.find_visible_project(node, request.match_info["id"])
    if project is None:
        return responses.build_refusal_response(Code.NOT_FOUND, f"there is no team {request.match_info['id'][:80]}")
    socket = web.WebSocketResponse(heartbeat=PING_INTERVAL_SECONDS, max_msg_size=4_096)
    if not socket.can_prepare(request):
        raise Malformed("activity is a WebSocket: ask for it with Upgrade: websocket, or use GET /watch")
    if (reason := watchers.make_room_or_explain()) is not None:
        return responses.build_refusal_response(Code.OVERLOADED, reason, admitted=False)
    with watch.register_watcher(request, project.id) as watcher:
        del project  # the socket may stay open long after the project has left the cache
        await socket.prepare(request)
        listening = asyncio.ensure_future(_wait_for_socket_close(socket, watcher))
        try:
            await _stream_activity_events(socket, node, watcher)
        finally:
            listening.cancel()
    return socket


async def _wait_for_socket_close(socket: web.WebSocketResponse, watcher: watch.ReaderEventQueue) -> None:
    """Read from ``socket`` until the reader closes it, and then end the stream of ``watcher``.

    Reading answers pings, and incoming messages are ignored.
    """
    async for _ in socket:
        pass
    watcher.end_stream()


async def _stream_activity_events(socket: web.WebSocketResponse, node: Node, watcher: watch.ReaderEventQueue) -> None:
    while not socket.closed:
        events = await watcher.wait_for_events(node.clock, watch.HEARTBEAT_SECONDS)
        if watcher.over or (not events and watch.is_cut_off_from_leader(node)):
            await socket.close(code=1_001, message=b"resume elsewhere")
            return
        for event in events:
            await socket.send_str(event.data.decode())
