"""Shows the waiting and blocked records in the leader's outboxes, and serves the admin orders to retry an outbox and to
skip a record.

An order is signed for one node and one target, written ``OUTBOX`` or ``OUTBOX/PROJECT/SEQ``. When a record is skipped,
the log notes the record and the admin who gave the order.
"""

from aiohttp import web

from cluster.http import responses
from cluster.http.admin import build_order_success_response, read_and_verify_admin_order
from cluster.http.authorisation import requires
from cluster.http.health import is_leader
from cluster.http.request import NODE_APP_KEY, is_sequence_number
from cluster.node.node import Node
from cluster.providers.outbox import Outbox
from cluster.security.permissions import Permission
from swoosh import principal
from swoosh.errors import Malformed
from swoosh.outcome import Code, Unavailable

routes = web.RouteTableDef()


def get_outboxes_by_name(node: Node) -> dict[str, Outbox]:
    """Return the outboxes that have a sink, by name."""
    return {provider.name: provider for provider in node.providers if isinstance(provider, Outbox)}


@routes.get("/outboxes")
@requires(Permission.READ_ALL)
async def get_outboxes(request: web.Request) -> web.Response:
    """Respond with the status of every outbox. On a follower the value is null, since only the leader delivers
    records.
    """
    node = request.app[NODE_APP_KEY]
    now_us = node.clock.wall_us()
    found = (
        {name: outbox.build_status(now_us) for name, outbox in get_outboxes_by_name(node).items()}
        if is_leader(node)
        else None
    )
    return responses.build_ok_response({"node": node.config.node_id, "leader": node.raft.leader, "outboxes": found})


@routes.post("/admin/outbox-retry")
@requires(Permission.SIGNED_BODY)
async def post_outbox_retry(request: web.Request) -> web.Response:
    """Retry at once the delivery of all records in the outbox that the admin's order names."""
    order = await read_and_verify_admin_order(request, "outbox-retry")
    outbox = _get_outbox_or_raise(request, order.to or "")
    request.app[NODE_APP_KEY].outbound_rules.reset_breakers(outbox.name)
    outbox.retry_deliveries_now()
    return build_order_success_response(request.app[NODE_APP_KEY])


@routes.post("/admin/outbox-pass-over")
@requires(Permission.SIGNED_BODY)
async def post_outbox_skip_record(request: web.Request) -> web.Response:
    """Skip a record that the outbox's sink refuses, so that delivery continues with the next record.

    The admin's order names the record.
    """
    order = await read_and_verify_admin_order(request, "outbox-pass-over")
    name, _, place = (order.to or "").partition("/")
    project, _, seq = place.rpartition("/")
    if not is_sequence_number(seq):
        raise Malformed(f"to: expected OUTBOX/PROJECT/SEQ, got {(order.to or '')[:80]!r}")
    refusal = await _get_outbox_or_raise(request, name).skip_refused_record(
        project, int(seq), principal.normalise(order.signer)
    )
    if isinstance(refusal, Unavailable):
        do = "check in the leader's GET /outboxes whether the record is still there before you repeat the order"
        return responses.build_refusal_response(refusal.code, refusal.reason, admitted=refusal.admitted, help=do)
    if refusal is not None:
        return responses.build_refusal_response(Code.NOT_FOUND, refusal)
    return build_order_success_response(request.app[NODE_APP_KEY])


def _get_outbox_or_raise(request: web.Request, name: str) -> Outbox:
    node = request.app[NODE_APP_KEY]
    found = get_outboxes_by_name(node).get(name)
    if found is None:
        raise Malformed(
            f"{node.config.node_id} has no outbox {name[:40]!r}; "
            f"it has {', '.join(get_outboxes_by_name(node)) or 'none'}"
        )
    return found
