"""The public HTTP application: the table of routes, and the middleware that runs for each of them.

Every error in a handler becomes a response here. An exception other than the expected ones is a bug: it is logged with
its traceback, and the caller learns that the outcome is unknown. Nothing here judges a proposal.
"""

from __future__ import annotations

import hmac
from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING
from weakref import WeakValueDictionary

import structlog
from aiohttp import web

from cluster.http import (
    access,
    admin,
    board,
    earlier,
    health,
    hmmm,
    hosts,
    members,
    next_steps,
    outboxes,
    page,
    parameters,
    records,
    responses,
    shared_answers,
    state,
    tasks,
    transition,
    views,
    watch,
    whoosh,
    windows,
)
from cluster.http.board_metrics import board_gauges
from cluster.http.fatal_errors import stop_if_fatal
from cluster.http.listener import guarded_connection
from cluster.http.rate import METERS, Brake, Buckets, Meters, charge, client_address, hold_back
from cluster.http.request import (
    LIMITS,
    METRICS,
    NODE,
    PASSED_ON,
    TRACES,
    TURN,
    Handler,
    Limits,
    asked,
    head_of,
    node_headers,
    turn,
)
from cluster.node.node import Node
from cluster.runtime import exits
from cluster.runtime.exits import ExitCode
from cluster.security.bearer_tokens import token_in
from cluster.telemetry import logs
from cluster.telemetry.metrics import CONTENT_TYPE, Metrics
from swoosh.errors import Corrupt, Malformed
from swoosh.outcome import Code, Refused
from swoosh.proposal import DEFAULT_PROJECT

if TYPE_CHECKING:
    from cluster.telemetry.traces import Traces


routes = web.RouteTableDef()
MODULES = (
    *(admin, board, earlier, health, hmmm, members, next_steps, outboxes),
    *(page, records, state, tasks, transition, views, watch, windows),
)
"""Each names its routes above their handlers."""
_WEBHOOKS = {f"/webhooks/{forge}" for forge in access.FORGES}
SERVED_COLD = frozenset({"/health", "/members", "/health/live", "/metrics", views.SESSION, *_WEBHOOKS, *page.PATHS})
"""Others are refused until the node has caught up. Forges send each event only once, so their events wait here."""
OPEN_TO_ALL = frozenset({"/health", "/metrics", *health.PROBES, *page.PATHS})
"""These routes need no token, so monitors and load balancers can read them, and the page can ask for one. WHOOSH's
routes check tokens themselves."""
SIGNED = frozenset({"/transition", "/transitions", *_WEBHOOKS})
"""What is posted to these routes proves its sender, so it may come for any host name, such as that of a tunnel."""
UNCHECKED: web.AppKey[list[str]] = web.AppKey("unchecked")
"""How the paths begin that `_check_access` leaves to the plugin that serves them."""
READ_ADVICE = "Send Authorization: Bearer and a read token of this node, or a valid service token or JWT with a role."

_log = structlog.get_logger(__name__)


def public_app(
    node: Node,
    metrics: Metrics,
    limits: Limits | None = None,
    roll: members.Roll | None = None,
    traces: Traces | None = None,
) -> web.Application:
    """Build the public application. Every node serves all of it."""
    limits = limits or Limits()
    outermost_first = (_limit_time, _log_refusals, _answer_errors, _check_host, access.cross_origin, _check_access)
    app = web.Application(middlewares=[*outermost_first, shared_answers.share])
    app[NODE], app[LIMITS], app[METRICS], app[TRACES] = node, limits, metrics, traces
    config, clock = node.config, node.clock
    app[TURN], app[members.ROLL], app[UNCHECKED] = turn(), roll or members.Roll(node), []
    app[METERS] = Meters(
        address=Buckets(config.rate_per_ip, clock),
        signer=Buckets(config.rate_per_signer, clock),
        project=Buckets(config.rate_per_project, clock),
        caller=Buckets(config.whoosh.rate_per_minute, clock, 60.0, "requests a minute on WHOOSH's routes"),
        brake=Brake(clock),
    )
    app[members.BULLETIN] = members.Shared(node, partial(members.event, app))
    app[shared_answers.ANSWERS] = shared_answers.Answers()
    app[whoosh.webhooks.TURNS] = WeakValueDictionary()
    watchers = app[watch.WATCHERS] = watch.Watchers(limits.watchers)
    node.on_applied += [watchers.see, *(each.on_applied for each in (metrics, traces) if each), logs.transitions]
    board.follow(app, node)
    node.on_leader.append(lambda: watchers.lead(node.raft.leader))
    metrics.observe(lambda: health.gauges(node, watchers=watchers.count))
    app.on_shutdown.append(watchers.stop)
    app.on_response_prepare.append(_add_headers)
    for module in MODULES:
        app.router.add_routes(module.routes)
    app.router.add_routes([*routes, *whoosh.routes()])
    for plugin in node.plugins:
        plugin.add_to(app)
    return app


@routes.get("/metrics")
async def get_metrics(request: web.Request) -> web.Response:
    """The metrics, as Prometheus text. Those of boards name projects, so they need a token where other reads do."""
    may_see_projects = not request.app[NODE].config.read_tokens or _has_token(request)
    boards = await board_gauges(request.app) if may_see_projects else {}
    return web.Response(body=request.app[METRICS].exposition(boards), headers={"Content-Type": CONTENT_TYPE})


@routes.get("/openapi.json")
async def get_openapi(request: web.Request) -> web.Response:
    """The OpenAPI description of the routes."""
    return responses.record(parameters.OPENAPI.read_bytes())


# --- what holds for every request, outermost first --------------------------------------------------------------------


@web.middleware
async def _limit_time(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Tell the connection that a request's headers are complete, which stops their timeout. If the timeout has already
    closed the connection, the request is not handled.
    """
    connection = guarded_connection(request)
    if request.transport is None or (connection is not None and not connection.head_complete()):
        return web.Response(status=HTTPStatus.REQUEST_TIMEOUT)
    return await handler(request)


@web.middleware
async def _log_refusals(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Log refusals on WHOOSH's routes: callers without a key do not appear in `GET /rejections`.

    Answers that only ask a caller to wait are not logged, or it could fill the log with them.
    """
    response = await handler(request)
    said = responses.loggable(response) if access.is_of_whoosh(request.path) else {}
    if said:
        where = {"method": request.method, "path": _path(request), "address": client_address(request)}
        _log.info("refused", **said, **where)
    return response


@web.middleware
async def _answer_errors(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Turn every error into a response in SWOOSH's format."""
    try:
        return await handler(request)
    except responses.Ended as ended:
        if isinstance(ended.answer, web.Response):
            return ended.answer
        await hold_back(request, [ended.answer])
        return transition.respond(request, ended.answer)
    except Malformed as error:
        return transition.respond(request, Refused(error.code, (error.reason,), asked(request).project))
    except responses.RoutingError as error:
        return responses.routing(error, _path(request))
    except Exception as error:
        stop_if_fatal(error, _path(request))
        _log.exception("handler raised", method=request.method, path=request.path)
        return responses.internal(request)


def _path(request: web.Request) -> str:
    """The path of a request, with secrets redacted."""
    return request.app[NODE].secret_check.scanner.redact_text(request.path)


@web.middleware
async def _check_host(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Refuse a request for a foreign host name, unless it has a token or is signed."""
    host = request.headers.get("Host")
    if hosts.is_foreign(host, request.app[NODE].config.hosts) and not _has_token(request):
        asked(request).is_foreign = True
        if request.method != "POST" or request.path not in SIGNED:
            raise access.Denied(Code.NOT_AUTHORISED, hosts.why_refused(host or ""), do=hosts.ADVICE)
    return await handler(request)


@web.middleware
async def _check_access(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Refuse most requests on a cold node, whose answers could be wrong, and reads without a token where tokens are
    required. Apply the rate limit to proposals before their body is read.
    """
    node = request.app[NODE]
    if any(request.path.startswith(begins) for begins in request.app[UNCHECKED]):
        return await handler(request)
    if not node.health.caught_up and request.path not in SERVED_COLD:
        if request.path in health.PROBES:
            return responses.probe(False, node.health.ready or "cold")
        return responses.cold(node.health.missing)
    parameters.check(request, lenient=request.path in OPEN_TO_ALL)
    if request.method in ("GET", "HEAD") and not _may_read(request):
        raise access.Denied(Code.UNSIGNED, _why_not_read(request), do=READ_ADVICE)
    if request.method == "POST":
        charge(request, 1)
    return await handler(request)


def _may_read(request: web.Request) -> bool:
    """Whether a read is allowed: the route is open to all or checks tokens itself, or the request has a read token."""
    is_open = not request.app[NODE].config.read_tokens or request.path in OPEN_TO_ALL
    return is_open or access.is_of_whoosh(request.path) or _has_token(request)


def _has_token(request: web.Request) -> bool:
    """Whether a request has a read token, or the token of a caller with a role."""
    tokens = request.app[NODE].config.read_tokens
    offered = token_in(request.headers.get("Authorization", "")).encode(errors="replace")
    return any(hmac.compare_digest(offered, known.encode()) for known in tokens) or access.holds_token(request)


def _why_not_read(request: web.Request) -> str:
    if token_in(request.headers.get("Authorization", "")):
        return "this node does not know the token that was sent"
    return "reads on this address need Authorization: Bearer and a read token"


async def _add_headers(request: web.Request, response: web.StreamResponse) -> None:
    """Add our headers to every response but those of another system."""
    if not request.get(PASSED_ON):
        await _add_node_headers(request, response)
        parameters.add_warning(request, response)
        await access.add_headers(request, response)


async def _add_node_headers(request: web.Request, response: web.StreamResponse) -> None:
    """Add headers that name this node, the leader, the last applied entry, and the project's state hash."""
    node = request.app[NODE]
    if responses.CODE in response:
        request.app[METRICS].on_refusal(response[responses.CODE])
    try:
        project = head_of(node, asked(request).project or DEFAULT_PROJECT)
    except Corrupt as error:
        exits.fatal(ExitCode.DAMAGED, str(error), path=_path(request))
    if node.health.stopping:
        response.force_close()  # so that the next request goes to another node
        response.headers["Connection"] = "close"
    shown = "" if project is None or asked(request).is_foreign else project.state_hash
    response.headers.setdefault(responses.STATE_HASH, shown)
    response.headers.pop("Server", None)  # aiohttp names itself
    for name, value in node_headers(node).items():
        response.headers.setdefault(name, value)
