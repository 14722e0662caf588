"""Routes for administrators: commands on `@cluster`, facts, and orders to a single node.

The routes in `COMMANDS` take the same body as `POST /transition`, but only their own transitions, so that a proxy can
restrict administration by path. Taking or sending a snapshot and moving leadership concern a single node and not the
replicated state: an admin signs them with a recent time, and they leave no entry in the log.
"""

from __future__ import annotations

from contextlib import ExitStack
from functools import partial
from typing import Any

import msgspec
from aiohttp import web

from cluster.http import checks, responses, transition
from cluster.http.rate import charge
from cluster.http.request import LIMITS, NODE, read_body
from cluster.http.responses import Ended
from cluster.node.node import Node
from cluster.runtime.clock import within
from cluster.storage import backup
from cluster.storage.history import History
from cluster.storage.snapshot_install import READ_BYTES, SnapshotFile, describe_files, read_chunk
from swoosh import canonical, limits, principal, signing
from swoosh.errors import Malformed
from swoosh.guards import holds
from swoosh.hlc import HLC
from swoosh.outcome import Code, Refused
from swoosh.proposal import CLUSTER
from swoosh.regions.members import BEGUN, CANCELLED, FINISHED, SEALED

routes = web.RouteTableDef()

COMMANDS = {
    "/admin/identities": frozenset({"IDENTITY_ADDED", "IDENTITY_REVOKED"}),
    "/admin/flags": frozenset({"FLAG_SET"}),
    "/admin/settings": frozenset({"SETTING_SET"}),
    "/admin/members": frozenset({"MEMBER_REJOINED", BEGUN, CANCELLED, SEALED, FINISHED}),
}
ORDER_FRESH_MS = 30_000
"""How far the time of a signed order may be from this node's clock. This limits how long a copied order can be
replayed.
"""


async def post_command(request: web.Request) -> web.Response:
    """Submit a signed proposal on `@cluster`; its transition must belong to this path."""
    document = transition.parse_proposal(request, await transition.read_proposal(request))
    if isinstance(document, dict):
        _check_belongs(request, document)
    [answer] = await transition.propose(request, [document])
    return responses.respond(answer)


for path in COMMANDS:
    routes.post(path)(post_command)


def _check_belongs(request: web.Request, document: dict[str, Any]) -> None:
    named, belongs = str(document.get("transition")), COMMANDS[request.path]
    command = request.app[NODE].chart.cluster.resolve(named)
    if document.get("project") != CLUSTER or command is None or command.name not in belongs:
        expected = f"project {CLUSTER} and a transition of {', '.join(sorted(belongs))}"
        raise Malformed(f"this route takes {expected}; got {document.get('project')!r:.80}, {named[:80]!r}")


@routes.post("/admin/facts")
async def post_facts(request: web.Request) -> web.Response:
    """Submit one signed fact, or an array of them. Answers come in the same order."""
    document = canonical.parse(await read_body(request, limits.BODY_BYTES_MAX, responses.JSON))
    facts = document if isinstance(document, list) else [document]
    if not 1 <= len(facts) <= limits.ENTRY_PROPOSALS_MAX:
        raise Malformed(f"{len(facts)} facts; 1 to {limits.ENTRY_PROPOSALS_MAX} go into one request", Code.TOO_LARGE)
    charge(request, len(facts) - 1)
    answers = await transition.submit(
        request, await checks.admit(request, request.app[NODE].admission.check_fact, facts)
    )
    return responses.outcomes(answers, lines=False) if facts is document else responses.respond(answers[0])


# --- orders to one node -----------------------------------------------------------------------------------------------


class Order(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An order that an admin signs for one node. It names the order and the node, so it cannot be used for another."""

    order: str
    node: str
    hlc: str
    signer: str
    signature: str
    to: str | None = None


@routes.post("/admin/snapshot")
async def post_snapshot(request: web.Request) -> web.Response:
    """Take a snapshot on this node: now, or once the minimum interval since the last one has passed."""
    node = request.app[NODE]
    await read_order(request, "snapshot")
    node.snapshots.force()
    return order_done(node)


@routes.post("/admin/backup")
async def post_backup(request: web.Request) -> web.StreamResponse:
    """Send this node's newest snapshot and its history as an archive (cluster/storage/backup.py)."""
    order = await read_order(request, "backup")
    look_back = request.app[NODE].look_back
    history = None if look_back is None else look_back.history
    with ExitStack() as stack:
        try:
            if history is not None:
                stack.enter_context(history.prevent_removal())
        except BlockingIOError:
            reason = "old parts of the history are being removed; try again in a moment, or ask another node"
            return responses.refuse(Code.OVERLOADED, reason, admitted=False)
        return await _send_backup(request, order.hlc, history)


async def _send_backup(request: web.Request, ordered_at: str, history: History | None) -> web.StreamResponse:
    """Send the archive. The snapshot is not deleted meanwhile. The history is listed first, so that it ends with
    this snapshot or an earlier one."""
    node = request.app[NODE]
    earlier = () if history is None else await describe_files(history.directory, history.list_files())
    newest, borrower = node.donor.newest_manifest(), f"a backup of {ordered_at}"
    if newest is None:
        return responses.refuse(Code.NOT_FOUND, "this node has no snapshot yet; order one, or wait a minute")

    async def read(folder: str, file: SnapshotFile, offset: int) -> bytes:
        if folder == backup.HISTORY and history is not None:
            piece: bytes | None = await read_chunk(history.directory / file.name, offset, READ_BYTES)
        else:
            piece = await node.donor.read(borrower, newest.last_applied_index, file.name, offset, READ_BYTES)
        if not piece:
            raise ConnectionError(f"{file.name} is cut, or no longer lent")
        return piece

    async with node.donor.lend(borrower, newest.last_applied_index) as offer:
        if offer is None:
            reason = "the snapshot is being read for a peer or another backup; try again, or ask another node"
            return responses.refuse(Code.OVERLOADED, reason, admitted=False)
        return await _send_archive(
            request, backup.BackupContents(node.machine.cluster_id, offer, history=earlier), read
        )


async def _send_archive(
    request: web.Request, contents: backup.BackupContents, read: backup.ReadChunk
) -> web.StreamResponse:
    node = request.app[NODE]
    stream = web.StreamResponse(headers={"Content-Type": "application/x-tar", "Cache-Control": "no-store"})
    stream.content_length = backup.uncompressed_size(contents)
    await stream.prepare(request)
    try:
        async for piece in backup.stream_archive(contents, read):
            await stream.write(piece)
        node.donor.backed_up_at = node.clock.monotonic()
    except OSError:
        if request.transport is not None:
            request.transport.abort()  # the length shows the caller that the archive is cut
    return stream


@routes.get("/snapshots")
async def get_snapshots(request: web.Request) -> web.Response:
    """List the manifests of the snapshots on this node, oldest first."""
    node = request.app[NODE]
    return responses.ok({"node": node.config.node_id, "snapshots": node.snapshots.manifests()})


@routes.post("/admin/transfer-leadership")
async def post_transfer(request: web.Request) -> web.Response:
    """Move leadership to the member `to`, or to the most up-to-date member. Only the leader can do this."""
    node = request.app[NODE]
    order = await read_order(request, "transfer-leadership")
    try:
        moved = await within(node.clock, request.app[LIMITS].answer, node.raft.transfer_leadership(order.to))
    except TimeoutError:
        moved = None
    if moved is None:
        reason = "leadership has not moved yet; the chosen member may still take over"
        do = "check the leader in /health of any node before you repeat the order"
        return responses.refuse(Code.OUTCOME_UNKNOWN, reason, admitted=True, help=do)
    if not moved:
        reason = f"leadership did not move; role {node.raft.role.name.lower()}, leader {node.raft.leader}"
        return responses.refuse(Code.NO_LEADER, reason, admitted=False)
    return order_done(node)


async def read_order(request: web.Request, wanted: str) -> Order:
    """Read the order from a request. Raises Ended unless an admin signed it for this node."""
    document = canonical.parse(await read_body(request, limits.BODY_BYTES_MAX, responses.JSON))
    [order] = await checks.admit(request, partial(_verified, request.app[NODE], wanted), [document])
    if not isinstance(order, Order):
        raise Ended(order)
    return order


def order_done(node: Node) -> web.Response:
    """The response to an order that was carried out."""
    return responses.ok({"success": True, "node": node.config.node_id, "leader": node.raft.leader})


def _verified(node: Node, wanted: str, document: Any) -> Order | Refused:
    """Check name, node, signature, role and time of an order.

    Raises:
        Malformed: the document is not an order, or is for another node or route.
    """
    try:
        order = msgspec.convert(document, Order)
    except msgspec.ValidationError as error:
        raise Malformed(f"order: {error}") from None
    if (order.order, order.node) != (wanted, node.config.node_id):
        raise Malformed(
            f"expected the order {wanted} for {node.config.node_id}, got {order.order[:40]} for {order.node[:40]}. "
            "An order is signed for one node, so send it to that node's own address, and not to a load balancer"
        )
    signer = principal.normalise(order.signer)
    key, identity = principal.key_of(signer), node.machine.registry.identity(signer)
    if key is None or identity is None:
        return Refused(Code.UNKNOWN_SIGNER, (f"{signer[:120]} is not registered, or revoked",))
    if not signing.verify(key, signing.order_preimage(document, node.machine.cluster_id), order.signature):
        return Refused(Code.BAD_SIGNATURE, (f"the signature is not {signer[:120]}'s over this order",))
    if not holds(identity, "admin", CLUSTER):
        held = ", ".join(identity.roles) + (f", only in {', '.join(identity.projects)}" if identity.projects else "")
        return Refused(Code.NOT_AUTHORISED, (f"needs the role admin in all projects; held: {held}",))
    if abs(HLC.parse(order.hlc).ms - node.clock.wall_us() // 1000) > ORDER_FRESH_MS:
        return Refused(Code.HLC_SKEW, (f"hlc is more than {ORDER_FRESH_MS} ms from this node's clock",))
    return order
