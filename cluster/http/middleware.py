"""What holds for every request to the public port: the checks before its handler, and the headers of its response.

Every error in a handler becomes a response here. An exception other than the expected ones is a bug: it is logged with
its traceback, and the caller learns that the outcome is unknown. All checks are in one middleware because each layer
costs time on every request. The fast path calls the same middleware.
"""

from __future__ import annotations

import hmac

import structlog
from aiohttp import web

from cluster.agents.forges.webhooks import WEBHOOK_READERS
from cluster.http import access, health, hosts, key_readers, page, parameters, responses, transition, views
from cluster.http.fatal_errors import stop_if_fatal
from cluster.http.rate import charge, client_address, delay_refusals
from cluster.http.request import METRICS, NODE, PASSED_ON, Handler, context_of, head_of
from cluster.http.short_waits import SHORT_SECONDS, SHORT_WAITS
from cluster.runtime import exits
from cluster.runtime.exits import ExitCode
from cluster.security.bearer_tokens import token_in
from swoosh import retry_hints
from swoosh.errors import Corrupt, Malformed
from swoosh.outcome import Code, Refused
from swoosh.proposal import DEFAULT_PROJECT

_WEBHOOKS = {f"/webhooks/{forge}" for forge in WEBHOOK_READERS}
SERVED_COLD = frozenset({"/health", "/members", "/health/live", "/metrics", views.SESSION, *_WEBHOOKS, *page.PATHS})
"""Served before the node has caught up; all other routes are refused until then. Forges send each event only once, so
their webhooks are accepted and wait."""
OPEN_TO_ALL = frozenset({"/health", "/metrics", *health.PROBES, *page.PATHS})
"""These routes need no token, so monitors and load balancers can read them, and the page can ask for one. WHOOSH's
routes check tokens themselves."""
SIGNED = frozenset({"/transition", "/transitions", *_WEBHOOKS})
"""A body posted to these routes carries a signature, so it is accepted for any host name, such as that of a tunnel."""
UNCHECKED: web.AppKey[tuple[str, ...]] = web.AppKey("unchecked")
"""Path prefixes of plugins that check access themselves."""
READ_ADVICE = "Send Authorization: Bearer and a read token of this node, or a valid service token or JWT with a role."

_log = structlog.get_logger(__name__)


@web.middleware
async def check_and_handle(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Check a request, call its handler if it passes, and turn every error into a response in SWOOSH's format."""
    try:
        _check_host(request)
        if request.method == "OPTIONS":
            access.answer_preflight(request)
        _check_access(request)
        if request.method == "POST" and context_of(request).wait < SHORT_SECONDS:
            with request.app[SHORT_WAITS].counted(context_of(request)):
                response = await handler(request)
        else:
            response = await handler(request)
    except responses.Ended as ended:
        if isinstance(ended.answer, web.Response):
            response = ended.answer
        else:
            await delay_refusals(request, [ended.answer])
            response = transition.respond(request, ended.answer)
    except Malformed as error:
        response = transition.respond(request, Refused(error.code, (error.reason,), context_of(request).project))
    except responses.RoutingError as error:
        response = responses.routing(error, _path(request))
    except Exception as error:
        stop_if_fatal(error, _path(request))
        _log.exception("handler raised", method=request.method, path=request.path)
        response = responses.internal(request)
    if access.is_of_whoosh(request.path):
        _log_refusal(request, response)
    return response


def _log_refusal(request: web.Request, response: web.StreamResponse) -> None:
    """Log a refusal on one of WHOOSH's routes: callers without a key do not appear in `GET /rejections`.

    Answers that only ask a caller to wait are not logged, or it could fill the log with them.
    """
    if refusal := responses.loggable(response):
        where = {"method": request.method, "path": _path(request), "address": client_address(request)}
        _log.info("refused", **refusal, **where)


def _path(request: web.Request) -> str:
    """The path of a request, with secrets redacted."""
    return request.app[NODE].secret_check.scanner.redact_text(request.path)


def _check_host(request: web.Request) -> None:
    """Refuse a request for a host name that is not in `http.hosts`, unless it has a token or is signed."""
    host = request.headers.get("Host")
    if hosts.is_foreign(host, request.app[NODE].config.hosts) and not has_token(request):
        context_of(request).is_foreign = True
        if request.method != "POST" or request.path not in SIGNED:
            key_readers.explain(request)
            raise access.Denied(Code.NOT_AUTHORISED, hosts.why_refused(host or ""), do=hosts.ADVICE)


def _check_access(request: web.Request) -> None:
    """Refuse most requests until the node has caught up, and reads without a token where tokens are required. Apply the
    rate limit to proposals before their body is read.
    """
    app, path = request.app, request.path
    node = app[NODE]
    if path.startswith(app[UNCHECKED]):
        return
    if not node.health.caught_up and path not in SERVED_COLD:
        if path in health.PROBES:
            raise responses.Ended(responses.probe(False, node.health.unready_reason or "cold"))
        raise responses.Ended(responses.cold(node.health.unready_reasons))
    parameters.check(request, lenient=path in OPEN_TO_ALL)
    if request.method == "POST":
        charge(request, 1)
    elif node.config.read_tokens and request.method in ("GET", "HEAD") and not _may_read(request):
        key_readers.explain(request)
        raise access.Denied(Code.UNSIGNED, _why_not_read(request), do=READ_ADVICE)


def _may_read(request: web.Request) -> bool:
    """Whether a node with read tokens allows a read: the route needs none or checks tokens itself, or one was sent."""
    return request.path in OPEN_TO_ALL or access.is_of_whoosh(request.path) or has_token(request)


def has_token(request: web.Request) -> bool:
    """Whether a request has a read token, that of a key which may make it, or that of a caller with a role."""
    offered = token_in(request.headers.get("Authorization", "")).encode(errors="replace")
    for known in request.app[NODE].config.read_tokens:
        if hmac.compare_digest(offered, known.encode()):
            return True
    return key_readers.admits(request) or access.holds_token(request)


def _why_not_read(request: web.Request) -> str:
    if token_in(request.headers.get("Authorization", "")):
        return "this node does not know the token that was sent"
    return "reads on this address need Authorization: Bearer and a read token"


async def on_response_prepare(request: web.Request, response: web.StreamResponse) -> None:
    """Add SWOOSH's headers to a response, unless it comes from another system."""
    if not request.get(PASSED_ON):
        add_own_headers(request, response)


def add_own_headers(request: web.Request, response: web.StreamResponse) -> None:
    """Add the headers of every response: they name this node, the leader, the last applied entry and the project's
    state hash. A refusal is counted, and its Retry-After follows the pressure of the tide."""
    node, headers = request.app[NODE], response.headers
    if not responses.succeeded(response.status) and (code := response.get(responses.CODE)):
        request.app[METRICS].on_refusal(code)
        now_ms = node.clock.wall_us() // 1000
        responses.apply_pressure(response, retry_hints.pressure_percent(node.machine.registry, now_ms))
    if responses.STATE_HASH not in headers:
        headers[responses.STATE_HASH] = _state_hash(request)
    headers["Server"] = "SWOOSH"
    headers.setdefault("X-Swoosh-Node", node.config.node_id)
    headers.setdefault("X-Swoosh-Leader", node.raft.leader or "")
    headers.setdefault(responses.INDEX, str(node.machine.position.index))
    if node.health.stopping:
        response.force_close()  # so that the next request goes to another node
        headers["Connection"] = "close"
    parameters.add_warning(request, response)
    access.add_headers(request, response)


def _state_hash(request: web.Request) -> str:
    """The hash of the project that a request is about; empty if there is none, or the caller may not know it."""
    try:
        project = head_of(request.app[NODE], context_of(request).project or DEFAULT_PROJECT)
    except Corrupt as error:
        exits.fatal(ExitCode.DAMAGED, str(error), path=_path(request))
    return "" if project is None or context_of(request).is_foreign else project.state_hash
