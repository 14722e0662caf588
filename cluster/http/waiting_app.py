"""Serves both ports of a node whose disk is empty (cluster/node/waiting.py).

Such a node is live and not ready, and has no data to protect. It reports its health, takes the orders of a bootstrap,
and passes operators' requests on, so that one reachable node is enough.
"""

from typing import Any

import msgspec
from aiohttp import web

from cluster.http import health, relay, responses
from cluster.http.listener import PLAIN_HTTP_CALLERS, cancel_header_timeout
from cluster.http.middleware import build_common_headers
from cluster.http.rate import find_client_address
from cluster.http.request import IS_PROXIED_REQUEST_KEY, LIMITS_APP_KEY, Handler, ListenerLimits, read_limited_body
from cluster.network.outbound import PeerHttpClient
from cluster.node.waiting import BOOTSTRAP_PATH, DESCRIBE_DISK_CALL, BootstrapOrder, PeerWithoutStore, WaitingNode
from cluster.raft.interfaces import PeerStatus
from cluster.runtime.version import VERSION
from swoosh import limits
from swoosh.chart import Chart
from swoosh.errors import DECODE_OR_DEPTH_ERRORS, Malformed

_NODE = web.AppKey("waiting_node", WaitingNode)
_BUILD = web.AppKey("build", Chart)
_UNKNOWN_HEALTH_FIELDS = (
    *("lastSnapshotHLC", "licensed", "quarantined", "degraded", "recovering", "hlc_last", "state_hash", "cluster_hash"),
    *("checkpoint", "halted", "suspended", "providers", "outboxes", "certificate_until", "member_change"),
)


def build_waiting_app(node: WaitingNode, build: Chart, peers: PeerHttpClient | None = None) -> web.Application:
    """Build the application for callers. Without ``peers``, it passes no request on."""
    app = web.Application(middlewares=[cancel_header_timeout, _relay_or_handle_request])
    app[_NODE] = node
    app[_BUILD] = build
    app[LIMITS_APP_KEY] = ListenerLimits()
    app[relay.RELAY] = relay.Relay(node.config.node_id, node.peer_ids, peers, node.clock)
    app[PLAIN_HTTP_CALLERS] = lambda: node.config.file.http.plain_http
    app.on_response_prepare.append(_add_headers)
    app.router.add_get("/health", _get_health)
    app.router.add_get("/health/live", health.get_liveness_probe)
    app.router.add_post(BOOTSTRAP_PATH, _post_order)
    app.router.add_route("*", "/{path:.*}", _refuse_as_not_ready)
    return app


def build_waiting_peer_app() -> web.Application:
    """Build the application for the other members, which learn only that this disk is empty."""

    async def describe_disk(request: web.Request) -> web.Response:
        return responses.build_peer_response(msgspec.msgpack.encode(PeerWithoutStore()))

    async def refuse(request: web.Request) -> web.Response:
        return responses.build_health_probe_response(False, "its disk is empty")

    app = web.Application()
    app.router.add_post(DESCRIBE_DISK_CALL.path, describe_disk)
    app.router.add_route("*", "/{path:.*}", refuse)
    return app


@web.middleware
async def _relay_or_handle_request(request: web.Request, handler: Handler) -> web.StreamResponse:
    try:
        target = relay.find_relay_target(request)
        if target is None:
            return await handler(request)
        caller = find_client_address(request, request.app[_NODE].config.trusted_proxies)
        return await relay.relay_request(request, target, request.app[LIMITS_APP_KEY].answer, caller)
    except Malformed as error:
        return responses.build_refusal_response(error.code, error.reason)


async def _add_headers(request: web.Request, response: web.StreamResponse) -> None:
    if not request.get(IS_PROXIED_REQUEST_KEY):
        config = request.app[_NODE].config
        response.headers.update(build_common_headers(config.cluster_id, config.node_id, None))


async def _refuse_as_not_ready(request: web.Request) -> web.Response:
    node = request.app[_NODE]
    if request.path in health.PROBE_PATHS:
        return responses.build_health_probe_response(False, node.reason)
    response = responses.build_catching_up_response([f"{node.config.node_id} is not ready: {node.reason}"])
    response.force_close()  # so that a balancer can choose another node
    return response


async def _post_order(request: web.Request) -> web.Response:
    node = request.app[_NODE]
    body = await read_limited_body(request, limits.BODY_BYTES_MAX, node.clock, request.app[LIMITS_APP_KEY].body)
    try:
        order = msgspec.json.decode(body, type=BootstrapOrder)
    except DECODE_OR_DEPTH_ERRORS as error:
        raise Malformed(f"order: {error}") from None
    return responses.build_ok_response(msgspec.to_builtins(node.carry_out(order)))


async def _get_health(request: web.Request) -> web.Response:
    """Respond with the fields that every node has, so that monitors need no special case, and with `empty_disk`."""
    node = request.app[_NODE]
    config = request.app[_NODE].config
    return responses.build_ok_response(
        {
            **dict.fromkeys(_UNKNOWN_HEALTH_FIELDS),
            "status": "cold",
            "reason": node.reason,
            "missing": [node.reason],
            "node": config.node_id,
            "started_ms": node.started_ms,
            "empty_disk": node.status,
            "consensus": _describe_consensus(node),
            "log": {"first_index": 0, "last_index": 0},
            "installs": {"here": None, "lent": None, "waited_for": {}},
            "walLag": 0,
            "scrub": dict.fromkeys(("passes", "steps", "steps_last_pass"), 0)
            | {"reading": "", "age_s": None, "period_s": config.file.scrub_seconds},
            "policy": {"version": config.policy.version, "hash": config.policy.hash, "leader": None, "agrees": True},
            "outbound": "the node has no store",
            "breakers": {},
            "cluster_id": config.cluster_id,
            "version": VERSION,
            "chart_hash": node.genesis.chart_hash,
            "charts": [chart.hash for chart in request.app[_BUILD].list_all_charts()],
            "insecure": node.genesis.insecure,
        }
    )


def _describe_consensus(node: WaitingNode) -> dict[str, Any]:
    return {
        **dict.fromkeys(("term", "commit_index", "last_applied", "faults_left", "log_ahead_ms"), 0),
        "role": "follower",
        "leader": None,
        "quorum": False,
        "clock_ok": True,
        "clock_trouble": None,
        "clock_ms": node.clock.wall_us() // 1000,
        "peers": [
            PeerStatus(peer, peer in node.peer_disks, 0, 0, None, counts=False, rejoining=False, incarnation=None)
            for peer in node.peer_ids
        ],
    }
