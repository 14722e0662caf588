"""The leader's outboxes: what is waiting, what is blocked and why, and two orders by which an admin can intervene.

An order is signed for one node and one target, written ``OUTBOX`` or ``OUTBOX/PROJECT/SEQ``. When a record is skipped,
the log notes it with the admin who ordered it.
"""

from __future__ import annotations

from aiohttp import web

from cluster.http import responses
from cluster.http.admin import order_done, read_order
from cluster.http.health import leads
from cluster.http.request import NODE, is_number
from cluster.node.node import Node
from cluster.providers.outbox import Outbox
from swoosh import principal
from swoosh.errors import Malformed
from swoosh.outcome import Code, Unavailable

routes = web.RouteTableDef()


def of(node: Node) -> dict[str, Outbox]:
    """The outboxes that have a sink, by name."""
    return {provider.name: provider for provider in node.providers if isinstance(provider, Outbox)}


@routes.get("/outboxes")
async def get_outboxes(request: web.Request) -> web.Response:
    """Every outbox if this node leads, else null: only the leader delivers."""
    node = request.app[NODE]
    now_us = node.clock.wall_us()
    found = {name: outbox.build_status(now_us) for name, outbox in of(node).items()} if leads(node) else None
    return responses.ok({"node": node.config.node_id, "leader": node.raft.leader, "outboxes": found})


@routes.post("/admin/outbox-retry")
async def post_retry(request: web.Request) -> web.Response:
    """Retry everything in an outbox now."""
    order = await read_order(request, "outbox-retry")
    outbox = _outbox(request, order.to or "")
    request.app[NODE].outbound_rules.forget(outbox.name)
    outbox.retry()
    return order_done(request.app[NODE])


@routes.post("/admin/outbox-pass-over")
async def post_pass_over(request: web.Request) -> web.Response:
    """Skip a record that the sink refuses, and continue with the next."""
    order = await read_order(request, "outbox-pass-over")
    name, _, place = (order.to or "").partition("/")
    project, _, seq = place.rpartition("/")
    if not is_number(seq):
        raise Malformed(f"to: expected OUTBOX/PROJECT/SEQ, got {(order.to or '')[:80]!r}")
    refusal = await _outbox(request, name).pass_over(project, int(seq), principal.normalise(order.signer))
    if isinstance(refusal, Unavailable):
        do = "check in the leader's GET /outboxes whether the record is still there before you repeat the order"
        return responses.refuse(refusal.code, refusal.reason, admitted=refusal.admitted, help=do)
    if refusal is not None:
        return responses.refuse(Code.NOT_FOUND, refusal)
    return order_done(request.app[NODE])


def _outbox(request: web.Request, name: str) -> Outbox:
    node = request.app[NODE]
    found = of(node).get(name)
    if found is None:
        raise Malformed(f"{node.config.node_id} has no outbox {name[:40]!r}; it has {', '.join(of(node)) or 'none'}")
    return found
