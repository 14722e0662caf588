"""Runs the checks that precede the handler of every request to the public port, and adds SWOOSH's headers to the
response.

Every error in a handler becomes a response here. An unexpected exception is a bug: it is logged with its traceback, and
the caller learns that the outcome is unknown. All checks are in one middleware because each additional middleware costs
time on every request. The fast path calls the same middleware, except for proposals: a new check that concerns them
belongs in fast_path.py too.
"""

from __future__ import annotations

import hmac
from collections.abc import Mapping
from functools import lru_cache

import structlog
from aiohttp import web

from cluster.agents.forges.webhooks import WEBHOOK_READERS
from cluster.http import access, health, hosts, key_readers, page, parameters, responses, transition, views
from cluster.http.fatal_errors import exit_if_error_is_fatal
from cluster.http.rate import charge_address_rate_limit, delay_overload_refusals, get_client_address
from cluster.http.request import (
    IS_PROXIED_REQUEST_KEY,
    METRICS_APP_KEY,
    NODE_APP_KEY,
    Handler,
    get_committed_project,
    get_request_context,
)
from cluster.http.short_waits import SHORT_WAIT_LIMITER, SHORT_WAIT_THRESHOLD_SECONDS
from cluster.runtime import exits
from cluster.runtime.exits import ExitCode
from cluster.security.bearer_tokens import extract_bearer_token
from swoosh import retry_hints
from swoosh.errors import CorruptDataError, Malformed
from swoosh.outcome import Code, Refused
from swoosh.proposal import DEFAULT_PROJECT

_WEBHOOK_PATHS = {f"/webhooks/{forge}" for forge in WEBHOOK_READERS}
PATHS_SERVED_BEFORE_CATCH_UP = frozenset(
    {"/health", "/members", "/health/live", "/metrics", views.SESSION_PATH, *_WEBHOOK_PATHS, *page.PAGE_PATHS}
)
"""These routes are served before the node has caught up with the log, and all other routes are refused until it has.

A forge sends each event only once, so a webhook request is accepted and then waits for the node.
"""
PUBLIC_PATHS = frozenset({"/health", "/metrics", *health.PROBE_PATHS, *page.PAGE_PATHS})
"""These routes need no token, so that monitors and load balancers can read them, and so that the web page can load
and ask its user for a token. WHOOSH's routes check tokens themselves.
"""
SIGNED_BODY_PATHS = frozenset({"/transition", "/transitions", *_WEBHOOK_PATHS})
"""A body posted to these routes carries a signature, so it is accepted for any host name, such as that of a tunnel."""
UNCHECKED_PATH_PREFIXES: web.AppKey[tuple[str, ...]] = web.AppKey("unchecked")
"""Holds the path prefixes of plugins that check access themselves."""
READ_TOKEN_ADVICE = (
    "Send Authorization: Bearer and a read token of this node, or a valid service token or JWT with a role."
)

_log = structlog.get_logger(__name__)


@web.middleware
async def check_and_handle_request(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Check a request, call its handler if it passes, and turn every error into a response in SWOOSH's format."""
    try:
        _require_allowed_host(request)
        if request.method == "OPTIONS":
            access.answer_cors_preflight(request)
        _enforce_access_rules(request)
        if request.method == "POST" and get_request_context(request).wait < SHORT_WAIT_THRESHOLD_SECONDS:
            with request.app[SHORT_WAIT_LIMITER].count_or_extend_short_wait(get_request_context(request)):
                response = await handler(request)
        else:
            response = await handler(request)
    except Exception as error:
        response = await build_error_response(request, error)
    if access.is_whoosh_path(request.path):
        _log_refusal(request, response)
    return response


async def build_error_response(request: web.Request, error: Exception) -> web.StreamResponse:
    """Build the response for the exception that has ended a request."""
    if isinstance(error, responses.EarlyResponse):
        if isinstance(error.answer, web.Response):
            return error.answer
        await delay_overload_refusals(request.app, get_request_context(request), [error.answer])
        return transition.build_response_before_submission(request, error.answer)
    if isinstance(error, Malformed):
        refused = Refused(error.code, (error.reason,), get_request_context(request).project)
        return transition.build_response_before_submission(request, refused)
    if isinstance(error, responses.RoutingError):
        return responses.build_routing_error_response(error, _redact_request_path(request))
    exit_if_error_is_fatal(error, _redact_request_path(request))
    _log.error("handler raised", method=request.method, path=request.path, exc_info=error)
    return responses.build_internal_error_response(request)


def _log_refusal(request: web.Request, response: web.StreamResponse) -> None:
    """Log a refusal on one of WHOOSH's routes, because callers without a key do not appear in `GET /rejections`.

    Responses that only ask a caller to wait are not logged, because the caller could fill the log with them.
    """
    if refusal := responses.extract_refusal_log_fields(response):
        where = {
            "method": request.method,
            "path": _redact_request_path(request),
            "address": get_client_address(request),
        }
        _log.info("refused", **refusal, **where)


def _redact_request_path(request: web.Request) -> str:
    """Return the request's path with secrets redacted."""
    return request.app[NODE_APP_KEY].secret_check.scanner.redact_text(request.path)


def _require_allowed_host(request: web.Request) -> None:
    """Refuse a request for a host name that is not in `http.hosts`, unless it has a token or is signed."""
    host = request.headers.get("Host")
    if hosts.is_disallowed_host(host, request.app[NODE_APP_KEY].config.hosts) and not has_valid_token(request):
        get_request_context(request).is_foreign = True
        if request.method != "POST" or request.path not in SIGNED_BODY_PATHS:
            key_readers.raise_if_signing_key_denied(request)
            raise access.HttpAccessDenied(
                Code.NOT_AUTHORISED, hosts.format_host_refusal(host or ""), do=hosts.HOST_REFUSAL_ADVICE
            )


def _enforce_access_rules(request: web.Request) -> None:
    """Refuse a request that may not reach its handler.

    Most requests are refused until the node has caught up with the log. A read without a token is refused if the node
    requires tokens. Proposals are rate-limited before their body is read.
    """
    app, path = request.app, request.path
    node = app[NODE_APP_KEY]
    if path.startswith(app[UNCHECKED_PATH_PREFIXES]):
        return
    if not node.health.has_caught_up and path not in PATHS_SERVED_BEFORE_CATCH_UP:
        if path in health.PROBE_PATHS:
            raise responses.EarlyResponse(
                responses.build_health_probe_response(False, node.health.unready_reason or "cold")
            )
        raise responses.EarlyResponse(responses.build_catching_up_response(node.health.unready_reasons))
    parameters.refuse_or_warn_of_unknown_parameter(request, lenient=path in PUBLIC_PATHS)
    if request.method == "POST":
        charge_address_rate_limit(request, 1)
    elif node.config.read_tokens and request.method in ("GET", "HEAD") and not _is_read_authorised(request):
        key_readers.raise_if_signing_key_denied(request)
        raise access.HttpAccessDenied(Code.UNSIGNED, _explain_read_denial(request), do=READ_TOKEN_ADVICE)


def _is_read_authorised(request: web.Request) -> bool:
    """Return whether a node that requires read tokens allows the read ``request``.

    The read is allowed if the route needs no token or checks tokens itself, or if the request has a valid token.
    """
    return request.path in PUBLIC_PATHS or access.is_whoosh_path(request.path) or has_valid_token(request)


def has_valid_token(request: web.Request) -> bool:
    """Return whether a request carries an accepted token.

    Three kinds are accepted: a read token, the token of a key that may make the request, and the token of a caller with
    a role.
    """
    offered = extract_bearer_token(request.headers.get("Authorization", "")).encode(errors="replace")
    for known in request.app[NODE_APP_KEY].config.read_tokens:
        if hmac.compare_digest(offered, known.encode()):
            return True
    return key_readers.authorise_by_key_token(request) or access.has_valid_caller_token(request)


def _explain_read_denial(request: web.Request) -> str:
    if extract_bearer_token(request.headers.get("Authorization", "")):
        return "this node does not know the token that was sent"
    return "reads on this address need Authorization: Bearer and a read token"


async def on_response_prepare(request: web.Request, response: web.StreamResponse) -> None:
    """Add SWOOSH's headers to a response, unless it comes from another system."""
    if not request.get(IS_PROXIED_REQUEST_KEY):
        add_swoosh_headers(request, response)


def add_swoosh_headers(request: web.Request, response: web.StreamResponse) -> None:
    """Add the response headers that name this node, the leader, the last applied log entry and the project's state
    hash.

    If the response is a refusal, count it in the metrics. Also scale its `Retry-After` header by the current pressure
    of the tide.
    """
    node, headers = request.app[NODE_APP_KEY], response.headers
    if not responses.is_ok_status(response.status) and (code := response.get(responses.REFUSAL_CODE_KEY)):
        request.app[METRICS_APP_KEY].count_refusal(code)
        now_ms = node.clock.wall_us() // 1000
        responses.scale_retry_after(
            response, retry_hints.compute_retry_delay_increase_percent(node.machine.registry, now_ms)
        )
    if responses.STATE_HASH_HEADER not in headers:
        headers[responses.STATE_HASH_HEADER] = _get_visible_state_hash(request)
    headers.popall("Server", None)  # aiohttp's own
    for name, value in build_common_headers(node.machine.cluster_id, node.config.node_id, node.raft.leader).items():
        headers.setdefault(name, value)
    headers.setdefault(responses.INDEX_HEADER, str(node.machine.position.index))
    if node.health.stopping:
        response.force_close()  # so that the next request goes to another node
        headers["Connection"] = "close"
    parameters.add_warning_header(request, response)
    access.add_request_id_and_cors_headers(request, response)


@lru_cache(maxsize=1)
def build_common_headers(cluster_id: str, node_id: str, leader: str | None) -> Mapping[str, str]:
    """Build the headers that every response of a node carries, whatever the request."""
    origin = {"Server": "SWOOSH", "X-Swoosh-Node": node_id, "X-Swoosh-Leader": leader or ""}
    return origin | {responses.CLUSTER_HEADER: cluster_id} | access.BROWSER_SECURITY_HEADERS


def _get_visible_state_hash(request: web.Request) -> str:
    """Return the state hash of the request's project.

    Return an empty string if there is no project, or the caller may not know the hash.
    """
    try:
        project = get_committed_project(
            request.app[NODE_APP_KEY], get_request_context(request).project or DEFAULT_PROJECT
        )
    except CorruptDataError as error:
        exits.exit_fatally(ExitCode.DAMAGED, str(error), path=_redact_request_path(request))
    return "" if project is None or get_request_context(request).is_foreign else project.state_hash
