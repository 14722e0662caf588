"""Runs the checks that precede the handler of every request to the public port, and adds SWOOSH's headers to the
response.

Every error in a handler becomes a response here. An unexpected exception is a bug: it is logged with its traceback, and
the caller learns that the outcome is unknown. All checks are in one middleware because each additional middleware costs
time on every request. The fast path calls the same middleware, except for proposals: a new check that concerns them
belongs in fast_path.py too.
"""

from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import lru_cache

import structlog
from aiohttp import web

from cluster.http import (
    access,
    authorisation,
    health,
    parameters,
    relay,
    responses,
    transition,
)
from cluster.http.fatal_errors import exit_if_error_is_fatal
from cluster.http.open_streams import AccessChanged, has_unchanged_access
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
from cluster.node.health import NodeHealthTracker, ServingAbility
from cluster.runtime import exits
from cluster.runtime.exits import ExitCode
from cluster.security.permissions import Permission, RouteRequirement
from swoosh import retry_hints
from swoosh.errors import CorruptDataError, Malformed
from swoosh.outcome import Code, Refused
from swoosh.proposal import DEFAULT_PROJECT
from swoosh.read_tokens import DENIED_STATUSES, TOKEN_SECONDS, TOKEN_SECONDS_HEADER

_LAGGING_CODES = (Code.COLD, Code.DISK_SLOW, Code.NO_LEADER, Code.NO_QUORUM)
_log = structlog.get_logger(__name__)


@web.middleware
async def check_and_handle_request(
    request: web.Request,
    handler: Handler,
    decide: Callable[[web.Request], authorisation.AccessDecision] = authorisation.decide_access,
) -> web.StreamResponse:
    """Check a request, call its handler if it passes, and turn every error into a response in SWOOSH's format."""
    try:
        decision = decide(request)
        context = get_request_context(request)
        if not decision.is_host_refused and (target := relay.find_relay_target(request)) is not None:
            if not decision.may_be_relayed:
                raise Malformed("this node passes on only its owner's requests; ask the member itself", Code.UNSIGNED)
            if request.method not in responses.READ_METHODS:
                charge_address_rate_limit(request, 1)
            return await relay.relay_request(request, target, context.wait, get_client_address(request))
        if decision.denial is not None and request.app[NODE_APP_KEY].health.has_caught_up:
            decision = await authorisation.confirm_denial(request, decision)
        _record_decision(request, decision)
        if not decision.is_host_refused:
            _check_readiness_and_form(request, decision.requirement)
        authorisation.enforce_decision(request, decision)
        if request.method == "POST" and context.wait < SHORT_WAIT_THRESHOLD_SECONDS:
            with request.app[SHORT_WAIT_LIMITER].count_or_extend_short_wait(context):
                response = await handler(request)
        elif request.method in responses.READ_METHODS:
            response = await _read_with_current_rights(request, handler)
        else:
            response = await handler(request)
    except Exception as error:
        response = await build_error_response(request, error)
    if access.is_whoosh_path(request.path):
        _log_refusal(request, response)
    return response


async def _read_with_current_rights(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Call the handler of a read, and authorise the read by the state that it returns.

    A handler may wait for log entries that change its caller's rights. Its response, even a refusal, is then dropped,
    and the request is decided and handled anew. open_streams.py guards a stream that has begun.
    """
    machine = request.app[NODE_APP_KEY].machine
    while True:
        identities = machine.registry.cluster.identities
        with suppress(AccessChanged):
            try:
                response = await handler(request)
            except (responses.EarlyResponse, Malformed) as refusal:
                response = await build_error_response(request, refusal)
            if identities is machine.registry.cluster.identities or response.prepared or has_unchanged_access(request):
                return response
        decision = authorisation.decide_access(request)
        _record_decision(request, decision)
        authorisation.enforce_decision(request, decision)


def _record_decision(request: web.Request, decision: authorisation.AccessDecision) -> None:
    context = get_request_context(request)
    context.caller = decision.caller
    context.scope = decision.scope
    context.wants_token = decision.wants_token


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


def _check_readiness_and_form(request: web.Request, route: RouteRequirement) -> None:
    """Answer a CORS preflight, and refuse a request that comes too early, has unknown parameters, or exceeds its rate.

    Proposals are rate-limited before their body is read. What a trusted proxy sends are copies of others' requests,
    which are taken as they are.
    """
    node = request.app[NODE_APP_KEY]
    if request.method == "OPTIONS":
        access.answer_cors_preflight(request)
    if not node.health.has_caught_up and not route.before_catch_up:
        if request.path in health.PROBE_PATHS:
            raise responses.EarlyResponse(
                responses.build_health_probe_response(False, node.health.unready_reason or "cold")
            )
        raise responses.EarlyResponse(responses.build_catching_up_response(node.health.unready_reasons))
    if route.permission is Permission.TRUSTED_PROXY:
        return
    parameters.refuse_or_warn_of_unknown_parameter(request, lenient=route.permission is Permission.NONE)
    if request.method == "POST":
        charge_address_rate_limit(request, 1)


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
    node = request.app[NODE_APP_KEY]
    headers = response.headers
    context = get_request_context(request)
    status = response.status
    if not responses.is_ok_status(status) and (code := response.get(responses.REFUSAL_CODE_KEY)):
        request.app[METRICS_APP_KEY].count_refusal(code)
        transition.count_early_refusal(request, code)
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
    if _should_let_caller_go(node.health, request, response):
        response.force_close()
        headers["Connection"] = "close"
    # A client of 0.14.0 sends a token without an end if a read is denied without this header.
    is_read_denied = status in DENIED_STATUSES and request.method == "GET"
    if is_read_denied or context.wants_token:
        headers[TOKEN_SECONDS_HEADER] = str(TOKEN_SECONDS)
    if context.warning:
        headers["Warning"] = parameters.format_warning_header(context.warning)
    access.add_request_id_and_cors_headers(request, response)


def _should_let_caller_go(node_health: NodeHealthTracker, request: web.Request, response: web.StreamResponse) -> bool:
    """Return whether to close the connection, so that a balancer of connections can choose another node.

    A node that only lags may be overloaded, and new connections would add to that. So it keeps those that it can serve.
    """
    if node_health.stopping:
        return True
    if (ability := node_health.serving_ability) is ServingAbility.ABLE or request.path in health.PROBE_PATHS:
        return False
    return ability is ServingAbility.UNABLE or response.get(responses.REFUSAL_CODE_KEY) in _LAGGING_CODES


@lru_cache(maxsize=1)
def build_common_headers(cluster_id: str, node_id: str, leader: str | None) -> Mapping[str, str]:
    """Build the headers that every response of a node carries, whatever the request."""
    origin = {"Server": "SWOOSH", "X-Swoosh-Node": node_id, "X-Swoosh-Leader": leader or ""}
    return origin | {responses.CLUSTER_HEADER: cluster_id} | access.BROWSER_SECURITY_HEADERS


def _get_visible_state_hash(request: web.Request) -> str:
    """Return the state hash of the request's project.

    Return an empty string if there is no project, or the caller may not know the hash.
    """
    context = get_request_context(request)
    project_id = context.project or DEFAULT_PROJECT
    if project_id not in context.scope:
        return ""
    try:
        project = get_committed_project(request.app[NODE_APP_KEY], project_id)
    except CorruptDataError as error:
        exits.exit_fatally(ExitCode.DAMAGED, str(error), path=_redact_request_path(request))
    return "" if project is None else project.state_hash
