"""Predicts whether SWOOSH would have refused a caller whom WHOOSH has served.

It makes only the checks that need no project, has no side effects, and charges no rate limit. The comparison
(comparison.py) finds out whether the statechart would accept the request.
"""

from collections.abc import Mapping
from typing import Any

from aiohttp import web

from cluster.common import lenient
from cluster.from_whoosh.copies import MirroredRequest, translate_request_to_event
from cluster.http import access, responses
from cluster.http.authorisation import decide_access
from cluster.http.request import NODE_APP_KEY, check_media_type
from cluster.http.whoosh import agents, councils, issue_content, issues, results, tasks, teams
from cluster.http.whoosh.outcomes import parse_task_outcome
from cluster.node.node import Node
from swoosh import limits
from swoosh.errors import Malformed

WEBHOOK_ROUTE = "POST /webhooks/gitea"
_ACCESS_ADVICE = "list its token in whoosh.tokens, or give callers without one a role in whoosh.anonymous"
_REQUEST_ADVICE = "change the caller or the nodes' configuration"


def predict_refusal(request: web.Request, route: str, body: bytes) -> str | None:
    """Return why SWOOSH would refuse this call of one of its routes, and what to do. Return None if it would not."""
    node = request.app[NODE_APP_KEY]
    if route != WEBHOOK_ROUTE:
        if denial := _predict_denial(request):
            return denial
    elif not is_signed_by_gitea(request, body):
        return "its signature cannot be verified; give the webhook and issues.gitea_secret the same secret"
    try:
        if route == "GET /api/v1/tasks":
            tasks.parse_status_parameter(request)
        if request.method == "POST":
            check_media_type(request, responses.JSON_MEDIA_TYPE)
        largest = limits.WHOOSH_BODY_BYTES_MAX if node.chart.keeps_reports else limits.BODY_BYTES_MAX
        if route != WEBHOOK_ROUTE and len(body) > largest:
            raise Malformed(f"the body has more than {largest} bytes")
        fields = None
        if request.method == "POST" and route != WEBHOOK_ROUTE:
            fields = lenient.parse_json_object(body, allows_repeats=False)
            _check_body_can_be_kept(node, route, fields)
        copy = MirroredRequest(node.signer.now_ms, request.method, request.rel_url.raw_path_qs, body)
        if copy.may_change_projects and not route.endswith("/review"):
            translate_request_to_event(copy, node.config.whoosh, fields)
    except Malformed as error:
        return f"{error.reason}; {_REQUEST_ADVICE}"
    return None


def _check_body_can_be_kept(node: Node, route: str, fields: Mapping[str, Any]) -> None:
    """Raise ``Malformed`` if the route would refuse these fields because it cannot keep them whole."""
    scanner = node.secret_check.scanner
    match route.partition("/api/v1/")[2]:
        case "tasks/ingest":
            _check_ingested_issue(fields)
        case "tasks/{id}/complete":
            outcome = parse_task_outcome(fields, node.config.whoosh.result_meanings)
            results.parse_task_result(fields, outcome, scanner)
        case "tasks/{id}/review":
            results.parse_review_reason(fields, scanner)
        case "teams/{id}/submissions":
            teams.parse_submitted_result(node, fields, teams.parse_artifact_hashes(fields))
        case "projects" | "opportunities/council":
            councils.parse_council_with_descriptions(node, "", fields)
        case "agents/register":
            agents.check_registration_types(fields)
        case _:
            pass


def _check_ingested_issue(fields: Mapping[str, Any]) -> None:
    issue = issues.parse_issue(fields)
    issues.check_nothing_is_unread(fields, issue)
    if issue:
        issue_content.check_nothing_is_lost(issue)


def _predict_denial(request: web.Request) -> str | None:
    decision = decide_access(request)
    if decision.is_host_refused:
        return f"it calls the host {request.host}; add that to http.hosts"
    return None if decision.denial is None else f"{decision.denial.reason}; {_ACCESS_ADVICE}"


def is_signed_by_gitea(request: web.Request, body: bytes) -> bool:
    """Return whether a webhook's signature matches one of this node's secrets for Gitea."""
    verifiers = access.create_webhook_verifiers(request, "gitea")
    for verifier in verifiers:
        verifier.add_body_chunk(body)
    return any(verifier.is_valid() for verifier in verifiers)
