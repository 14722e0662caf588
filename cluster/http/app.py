"""Builds the public HTTP application: its routes, its middleware and the objects that they share."""

from __future__ import annotations

from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING

from aiohttp import web

from cluster.http import (
    admin,
    board,
    earlier,
    health,
    hmmm,
    key_readers,
    members,
    middleware,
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
from cluster.http.fast_path import HAS_PLUGIN_MIDDLEWARE
from cluster.http.listener import guarded_connection
from cluster.http.rate import RATE_LIMITS, Buckets, RateLimits, RefusalDelay
from cluster.http.read_throttle import ReadThrottle
from cluster.http.request import (
    LIMITS,
    METRICS,
    NODE,
    READ_THROTTLE,
    TRACES,
    Handler,
    Limits,
)
from cluster.http.short_waits import SHORT_WAITS, ShortWaits
from cluster.node.node import Node
from cluster.telemetry import logs
from cluster.telemetry.metrics import CONTENT_TYPE, Metrics
from swoosh.machine import Applied

if TYPE_CHECKING:
    from cluster.telemetry.traces import Traces


routes = web.RouteTableDef()
MODULES = (
    *(admin, board, earlier, health, hmmm, members, next_steps, outboxes),
    *(page, records, state, tasks, transition, views, watch, windows),
)
"""Each names its routes above their handlers."""


def public_app(
    node: Node,
    metrics: Metrics,
    limits: Limits | None = None,
    member_reports: members.MemberReports | None = None,
    traces: Traces | None = None,
) -> web.Application:
    """Build the public application. Every node serves all of it."""
    limits = limits or Limits()
    app = web.Application(middlewares=[_limit_time, middleware.check_and_handle, shared_answers.share])
    app[NODE], app[LIMITS], app[METRICS], app[TRACES] = node, limits, metrics, traces
    config, clock = node.config, node.clock
    app[READ_THROTTLE], app[members.MEMBER_REPORTS], app[middleware.UNCHECKED] = (
        ReadThrottle(),
        member_reports or members.MemberReports(node),
        (),
    )
    app[RATE_LIMITS] = RateLimits(
        address=Buckets(config.file.http.rate_per_ip, clock),
        signer=Buckets(config.file.http.rate_per_signer, clock),
        project=Buckets(config.file.http.rate_per_project, clock),
        caller=Buckets(config.whoosh.rate_per_minute, clock, 60.0, "requests a minute on WHOOSH's routes"),
        refusal_delay=RefusalDelay(clock),
    )
    app[members.MEMBERS_EVENT] = members.Cached(node, partial(members.event, app))
    app[state.ENCODED] = {}
    app[shared_answers.ANSWERS] = shared_answers.Answers()
    watchers = app[watch.WATCHERS] = watch.Watchers(limits.watchers)
    node.on_applied += [watchers.see, *(each.on_applied for each in (metrics, traces) if each), logs.transitions]
    node.on_applied.append(partial(_drop_answers_after_erasure, app))
    board.follow(app, node)
    whoosh.follow(app, node)
    app[SHORT_WAITS] = ShortWaits(limits.answer)
    key_readers.follow(app, node)
    node.on_leader.append(lambda: watchers.on_leader(node.raft.leader))
    metrics.observe(lambda: health.gauges(node, watchers=watchers.count))
    app.on_shutdown.append(watchers.stop)
    app.on_response_prepare.append(middleware.on_response_prepare)
    for module in MODULES:
        app.router.add_routes(module.routes)
    app.router.add_routes([*routes, *whoosh.routes()])
    own_middlewares = len(app.middlewares)
    for plugin in node.plugins:
        plugin.add_to_app(app)
    app[HAS_PLUGIN_MIDDLEWARE] = len(app.middlewares) > own_middlewares
    return app


def _drop_answers_after_erasure(app: web.Application, applied: Applied) -> None:
    if any(removal.is_erasure for removal in applied.removals):
        app[state.ENCODED].clear()
        app[shared_answers.ANSWERS].clear()


@routes.get("/metrics")
async def get_metrics(request: web.Request) -> web.Response:
    """The metrics, as Prometheus text. Those of boards name projects, so they need a token where other reads do."""
    may_see_projects = not request.app[NODE].config.read_tokens or middleware.has_token(request)
    boards = await board_gauges(request.app) if may_see_projects else {}
    return web.Response(body=request.app[METRICS].exposition(boards), headers={"Content-Type": CONTENT_TYPE})


@routes.get("/openapi.json")
async def get_openapi(request: web.Request) -> web.Response:
    """The OpenAPI description of the routes."""
    return responses.record(parameters.OPENAPI.read_bytes())


@web.middleware
async def _limit_time(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Tell the connection that a request's headers are complete, which stops their timeout. If the timeout has already
    closed the connection, the request is not handled.
    """
    connection = guarded_connection(request)
    if request.transport is None or (connection is not None and not connection.head_complete()):
        return web.Response(status=HTTPStatus.REQUEST_TIMEOUT)
    return await handler(request)
