"""Serves the routes for administrators: proposals on `@cluster`, facts, and orders to a single node.

Each route in `TRANSITIONS_BY_PATH` takes the same body as `POST /transition`, but accepts only the transitions listed
for it, so that a proxy can restrict administration by path. Orders, such as taking or sending a snapshot and
transferring leadership, concern a single node and not the replicated state. An admin signs each order together with the
current time, and an order leaves no entry in the log. A key with the role backup may order snapshots and backups.
"""

from contextlib import ExitStack
from functools import partial
from typing import Any

import msgspec
from aiohttp import web

from cluster.config import Misconfigured
from cluster.events.event import Operation
from cluster.http import checks, responses, transition
from cluster.http.authorisation import requires
from cluster.http.open_streams import OPEN_STREAMS
from cluster.http.rate import charge_address_rate_limit
from cluster.http.request import LIMITS_APP_KEY, NODE_APP_KEY, get_request_context, read_body
from cluster.http.responses import EarlyResponse
from cluster.network.node_list import TARGET_NODE_HEADER
from cluster.node.node import Node
from cluster.node.settings_report import SETTINGS_ORDER, build_settings_report
from cluster.node.waiting import BOOTSTRAP_PATH
from cluster.runtime.clock import run_with_timeout
from cluster.security.permissions import Permission, explain_order_denial
from cluster.security.secret_files import SecretError
from cluster.storage import backup
from cluster.storage.history import History
from cluster.storage.snapshot_install import READ_CHUNK_BYTES, SnapshotFile, describe_snapshot_files, read_file_chunk
from swoosh import canonical, limits, principal, signing
from swoosh.errors import Malformed
from swoosh.hlc import HLC
from swoosh.outcome import Code, Refused
from swoosh.proposal import CLUSTER
from swoosh.regions.members import BEGUN, CANCELLED, FINISHED, SEALED

routes = web.RouteTableDef()

TRANSITIONS_BY_PATH = {
    "/admin/identities": frozenset({"IDENTITY_ADDED", "IDENTITY_REVOKED"}),
    "/admin/flags": frozenset({"FLAG_SET"}),
    "/admin/settings": frozenset({"SETTING_SET"}),
    "/admin/members": frozenset({"MEMBER_REJOINED", BEGUN, CANCELLED, SEALED, FINISHED}),
}
ORDER_CLOCK_SKEW_MAX_MS = 30_000
"""Is the largest allowed difference between the time in an admin's signed order and this node's clock.

This limits how long a copied order can be replayed.
"""


@requires(Permission.SIGNED_BODY)
async def post_admin_proposal(request: web.Request) -> web.Response:
    """Submit a signed proposal on `@cluster`.

    Refuse it unless `TRANSITIONS_BY_PATH` lists its transition for the request's path.
    """
    body = await transition.read_proposal_body(request)
    document = transition.parse_proposal(get_request_context(request), request.headers, body)
    if isinstance(document, dict):
        _require_transition_allowed_on_path(request, document)
    [answer] = await transition.check_and_submit_proposals(request, [document])
    return responses.build_outcome_response(answer)


for path in TRANSITIONS_BY_PATH:
    routes.post(path)(post_admin_proposal)


def _require_transition_allowed_on_path(request: web.Request, document: dict[str, Any]) -> None:
    named = str(document.get("transition"))
    belongs = TRANSITIONS_BY_PATH[request.path]
    command = request.app[NODE_APP_KEY].chart.cluster.find_transition(named)
    if document.get("project") != CLUSTER or command is None or command.name not in belongs:
        expected = f"project {CLUSTER} and a transition of {', '.join(sorted(belongs))}"
        raise Malformed(f"this route takes {expected}; got {document.get('project')!r:.80}, {named[:80]!r}")


@routes.post("/admin/facts")
@requires(Permission.SIGNED_BODY)
async def post_facts(request: web.Request) -> web.Response:
    """Submit one signed fact, or an array of facts. Respond with the outcomes in the same order."""
    document = canonical.parse(await read_body(request, limits.BODY_BYTES_MAX, responses.JSON_MEDIA_TYPE))
    facts = document if isinstance(document, list) else [document]
    if not 1 <= len(facts) <= limits.ENTRY_PROPOSALS_MAX:
        raise Malformed(f"{len(facts)} facts; 1 to {limits.ENTRY_PROPOSALS_MAX} go into one request", Code.TOO_LARGE)
    charge_address_rate_limit(request, len(facts) - 1)
    answers = await transition.submit_admitted_items(
        request,
        await checks.check_documents_for_admission(
            request, request.app[NODE_APP_KEY].admission.admit_or_refuse_fact, facts
        ),
        are_facts=True,
    )
    return (
        responses.build_batch_response(answers, lines=False)
        if facts is document
        else responses.build_outcome_response(answers[0])
    )


# --- orders to one node -----------------------------------------------------------------------------------------------


class SignedAdminOrder(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Holds an order that an admin has signed for one node, such as the order to take a snapshot.

    The signature covers the names of the order and the node, so it cannot be reused for another order or another node.
    """

    order: str
    node: str
    hlc: str
    signer: str
    signature: str
    to: str | None = None


@routes.post(BOOTSTRAP_PATH)
@requires(Permission.NONE, before_catch_up=True)
async def post_bootstrap(request: web.Request) -> web.Response:
    """Refuse the orders of a bootstrap, which only a node with an empty disk takes (waiting_app.py)."""
    raise Malformed("this node has a store, and a bootstrap never replaces one", Code.WRONG_PHASE)


@routes.post("/admin/snapshot")
@requires(Permission.SIGNED_BODY)
async def post_snapshot(request: web.Request) -> web.Response:
    """Make this node take a snapshot, which begins within a few seconds."""
    node = request.app[NODE_APP_KEY]
    await read_and_verify_admin_order(request, "snapshot")
    node.snapshots.request_urgent_snapshot()
    return build_order_success_response(node)


@routes.post("/admin/backup")
@requires(Permission.SIGNED_BODY)
async def post_backup(request: web.Request) -> web.StreamResponse:
    """Respond with a backup: a tar archive of this node's newest snapshot and its history of old proposals
    (cluster/storage/backup.py).
    """
    order = await read_and_verify_admin_order(request, "backup")
    node = request.app[NODE_APP_KEY]
    history = None if node.look_back is None else node.look_back.history

    def is_still_allowed() -> bool:
        identity = node.machine.registry.get_active_identity(principal.normalise(order.signer))
        return identity is not None and explain_order_denial(identity, order.order) is None

    with request.app[OPEN_STREAMS].close_when_denied(request, is_still_allowed), ExitStack() as stack:
        try:
            if history is not None:
                stack.enter_context(history.prevent_pruning())
        except BlockingIOError:
            reason = "old parts of the history are being removed; try again in a moment, or ask another node"
            return responses.build_refusal_response(Code.OVERLOADED, reason, admitted=False)
        return await _send_backup(request, order.hlc, history)


async def _send_backup(request: web.Request, ordered_at: str, history: History | None) -> web.StreamResponse:
    """Stream a backup of this node's newest snapshot and its ``history`` of old proposals to the caller.

    Keep the snapshot from being deleted during the transfer.

    The history's files are listed before the snapshot is chosen, so that the history does not extend beyond the
    snapshot.
    """
    node = request.app[NODE_APP_KEY]
    await node.snapshots.replace_damaged_snapshots(node.machine)
    earlier = () if history is None else await describe_snapshot_files(history.directory, history.list_files())
    newest = node.donor.find_newest_manifest()
    borrower = f"a backup of {ordered_at}"
    if newest is None:
        return responses.build_refusal_response(
            Code.NOT_FOUND, "this node has no snapshot yet; run `swoosh snapshot save`, or wait a minute"
        )

    async def read(folder: str, file: SnapshotFile, offset: int) -> bytes:
        if folder == backup.HISTORY_FOLDER_PREFIX and history is not None:
            piece: bytes | None = await read_file_chunk(history.directory / file.name, offset, READ_CHUNK_BYTES)
        else:
            piece = await node.donor.read(borrower, newest.last_applied_index, file.name, offset, READ_CHUNK_BYTES)
        if not piece:
            raise ConnectionError(f"{file.name} is truncated, or no longer available; try again")
        return piece

    async with node.donor.reserve_during_block(borrower, newest.last_applied_index) as offer:
        if offer is None:
            reason = "the snapshot is being read for a peer or another backup; try again, or ask another node"
            return responses.build_refusal_response(Code.OVERLOADED, reason, admitted=False)
        return await _stream_backup_archive(
            request, backup.BackupContents(node.machine.cluster_id, offer, history=earlier), read
        )


async def _stream_backup_archive(
    request: web.Request, contents: backup.BackupContents, read: backup.BackupChunkReader
) -> web.StreamResponse:
    node = request.app[NODE_APP_KEY]
    stream = web.StreamResponse(headers={"Content-Type": "application/x-tar", "Cache-Control": "no-store"})
    stream.content_length = backup.compute_uncompressed_size(contents)
    await stream.prepare(request)
    try:
        async for piece in backup.stream_backup_archive(contents, read):
            await stream.write(piece)
        node.reminders.on_backup_sent()
        node.events.record_operation(Operation.BACKUP, "sent a backup")
    except OSError:
        if request.transport is not None:
            request.transport.abort()  # the length shows the caller that the archive is cut
    return stream


@routes.get("/snapshots")
@requires(Permission.READ_STATUS)
async def get_snapshots(request: web.Request) -> web.Response:
    """List the manifests of the snapshots on this node, oldest first."""
    node = request.app[NODE_APP_KEY]
    return responses.build_ok_response({"node": node.config.node_id, "snapshots": node.snapshots.list_manifests()})


@routes.post(f"/admin/{SETTINGS_ORDER}")
@requires(Permission.SIGNED_BODY)
async def post_report_settings(request: web.Request) -> web.Response:
    """Respond with the settings with which this node runs (cluster/node/settings_report.py)."""
    await read_and_verify_admin_order(request, SETTINGS_ORDER)
    try:
        report = build_settings_report(request.app[NODE_APP_KEY].config)
    except (Misconfigured, SecretError, OSError) as error:
        return responses.build_refusal_response(
            Code.INTERNAL, f"this node cannot read its own files: {error}", help="Correct that file on the node."
        )
    return responses.build_ok_response(msgspec.structs.asdict(report))


@routes.post("/admin/transfer-leadership")
@requires(Permission.SIGNED_BODY)
async def post_transfer_leadership(request: web.Request) -> web.Response:
    """Move leadership to the member `to`, or to the most up-to-date member. Only the leader can do this."""
    node = request.app[NODE_APP_KEY]
    order = await read_and_verify_admin_order(request, "transfer-leadership")
    try:
        moved = await run_with_timeout(
            node.clock, request.app[LIMITS_APP_KEY].answer, node.raft.transfer_leadership(order.to)
        )
    except TimeoutError:
        moved = None
    if moved is None:
        reason = "leadership has not moved yet; the chosen member may still take over"
        do = "check the leader in /health of any node before you repeat the order"
        return responses.build_refusal_response(Code.OUTCOME_UNKNOWN, reason, admitted=True, help=do)
    if not moved:
        reason = f"leadership did not move; role {node.raft.role.name.lower()}, leader {node.raft.leader}"
        return responses.build_refusal_response(Code.NO_LEADER, reason, admitted=False)
    return build_order_success_response(node)


async def read_and_verify_admin_order(request: web.Request, wanted: str) -> SignedAdminOrder:
    """Read and return the admin's order in the body of ``request``.

    Raise EarlyResponse unless it is the order ``wanted``, and a key that may give it has signed it for this node.
    """
    document = canonical.parse(await read_body(request, limits.BODY_BYTES_MAX, responses.JSON_MEDIA_TYPE))
    [order] = await checks.check_documents_for_admission(
        request, partial(_verify_admin_order, request.app[NODE_APP_KEY], wanted), [document]
    )
    if not isinstance(order, SignedAdminOrder):
        raise EarlyResponse(order)
    return order


def build_order_success_response(node: Node) -> web.Response:
    """Build the success response to an admin's order that ``node`` has carried out."""
    return responses.build_ok_response({"success": True, "node": node.config.node_id, "leader": node.raft.leader})


def _verify_admin_order(node: Node, wanted: str, document: Any) -> SignedAdminOrder | Refused:
    """Verify that ``document`` is the order ``wanted`` for this node, and that a permitted key signed it recently.

    Return the order, or a refusal if its signer, signature or time is not acceptable.

    Raises:
        Malformed: The document is not an order, or is for another node or route.
    """
    try:
        order = msgspec.convert(document, SignedAdminOrder)
    except msgspec.ValidationError as error:
        raise Malformed(f"order: {error}") from None
    if (order.order, order.node) != (wanted, node.config.node_id):
        raise Malformed(
            f"expected the order {wanted} for {node.config.node_id}, got {order.order[:40]} for {order.node[:40]}. "
            f"An order is signed for one node, so name that in {TARGET_NODE_HEADER}, or send it to its own address"
        )
    signer = principal.normalise(order.signer)
    key = principal.parse_public_key(signer)
    identity = node.machine.registry.get_active_identity(signer)
    if key is None or identity is None:
        return Refused(Code.UNKNOWN_SIGNER, (f"{signer[:120]} is not registered, or revoked",))
    if not signing.is_signature_valid(
        key, signing.build_admin_order_bytes_to_sign(document, node.machine.cluster_id), order.signature
    ):
        return Refused(Code.BAD_SIGNATURE, (f"the signature is not {signer[:120]}'s over this order",))
    if reason := explain_order_denial(identity, wanted):
        return Refused(Code.NOT_AUTHORISED, (reason,))
    if abs(HLC.parse(order.hlc).ms - node.clock.wall_us() // 1000) > ORDER_CLOCK_SKEW_MAX_MS:
        return Refused(Code.HLC_SKEW, (f"hlc is more than {ORDER_CLOCK_SKEW_MAX_MS} ms from this node's clock",))
    return order
