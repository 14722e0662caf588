"""Handles the calls that members make to each other on the peer port (cluster/network/peer_calls.py).

Membership, form and size are checked here for all calls. A handler gets the request, the calling member, and the
decoded message.
"""

import asyncio
from collections.abc import Sequence
from functools import partial
from typing import Any

from aiohttp import web
from msgspec.msgpack import encode

from cluster.http import events, members, records, responses
from cluster.http.request import LIMITS_APP_KEY, NODE_APP_KEY, ListenerLimits, read_body
from cluster.network.outbound import BOOTSTRAP_HEADER
from cluster.network.peer_calls import PeerCall
from cluster.network.peer_port import identify_peer
from cluster.network.seen_addresses import PEER_PORT_HEADER
from cluster.node import forwarder
from cluster.node.catch_up import FETCH_ENTRIES_CALL, FetchedEntries
from cluster.node.forwarder import DeferredForLoad, ForwardedItems, ForwardedResult, TallyRequest
from cluster.node.greetings import GREETING_CALL, NodeStatusGreeting
from cluster.node.log_index_call import LAST_LOG_INDEX_CALL
from cluster.node.node import Node
from cluster.node.peer_checks import PEER_CHECK_CALL, PeerCheckRequest, PeerCheckResponse
from cluster.node.plugin import PeerCallHandler
from cluster.node.waiting import DESCRIBE_DISK_CALL, PeerWithStore
from cluster.providers.hmmm_votes import TallyResult
from cluster.raft import install
from cluster.raft.install import SnapshotChunkRequest
from cluster.storage.bootstrap import read_bootstrap
from cluster.storage.snapshot_install import SnapshotOffer
from swoosh.entry import Item, unpack_items
from swoosh.errors import DECODE_OR_DEPTH_ERRORS, CorruptDataError, Malformed
from swoosh.outcome import Code
from swoosh.snapshot import SnapshotManifest


async def handle_forwarded_proposals(
    request: web.Request, peer: str, groups: list[ForwardedItems]
) -> list[ForwardedResult]:
    """Evaluate the proposals that another member has forwarded. A node that is not the leader refuses them."""
    node = request.app[NODE_APP_KEY]
    try:
        asked = [(unpack_items(packed), left_ms, dry_run) for left_ms, dry_run, packed in groups]
    except (*DECODE_OR_DEPTH_ERRORS, CorruptDataError) as error:
        raise Malformed(f"message of {peer}: {error}") from None
    now = node.clock.monotonic()
    in_turn = "in_turn" in request.query
    may_defer = "may_defer" in request.query

    node.trace_parents.remember_forwarded(request.query)

    async def submit_or_defer(items: Sequence[Item], left_ms: int, dry_run: bool) -> ForwardedResult:
        if may_defer and (project := node.projects.start_loading_for_proposals(items)) is not None:
            return DeferredForLoad(project)
        deadline = now + left_ms / 1000
        return await node.submitter.recheck_and_submit_forwarded(items, deadline, dry_run=dry_run, in_turn=in_turn)

    return await asyncio.gather(*(submit_or_defer(*call) for call in asked))


async def handle_vote_tally_request(request: web.Request, peer: str, ballot: TallyRequest) -> TallyResult:
    """Add the vote that another member received, if any, and return the votes that this leader has collected."""
    node = request.app[NODE_APP_KEY]
    project, vote, left_ms = ballot
    return await node.submitter.tally_votes_as_leader(project, vote, node.clock.monotonic() + left_ms / 1000)


async def serve_newest_manifest(request: web.Request, peer: str, question: None) -> SnapshotManifest | None:
    """Return the manifest of this node's newest snapshot."""
    return request.app[NODE_APP_KEY].donor.find_newest_manifest()


async def serve_snapshot_offer(request: web.Request, peer: str, index: int) -> SnapshotOffer | None:
    """Offer a snapshot of this node to the member ``peer``, which wants to install it.

    Return None if no snapshot is offered.
    """
    return await request.app[NODE_APP_KEY].donor.reserve_for_download(peer, index)


async def serve_snapshot_chunk(request: web.Request, peer: str, wanted: SnapshotChunkRequest) -> bytes | None:
    """Read a chunk of one file of the snapshot that this node has offered to the member ``peer``."""
    index, name, offset, size = wanted
    return await request.app[NODE_APP_KEY].donor.read(peer, index, name, max(0, offset), max(0, size))


async def serve_last_log_index(request: web.Request, peer: str, question: str) -> int:
    """Return the index of the last entry in this node's log."""
    return request.app[NODE_APP_KEY].raft.last_index


async def handle_peer_greeting(request: web.Request, peer: str, greeting: NodeStatusGreeting) -> NodeStatusGreeting:
    """Record another node's progress from its greeting, and reply with this node's progress."""
    return request.app[NODE_APP_KEY].greetings.on_greeting(peer, greeting)


async def handle_reachability_check(request: web.Request, peer: str, question: PeerCheckRequest) -> PeerCheckResponse:
    """Answer a member's check that this node can be reached, and compare the settings of the two nodes."""
    return request.app[NODE_APP_KEY].peer_checks.on_peer_check(peer, question)


async def serve_applied_entries(request: web.Request, peer: str, applied: int) -> FetchedEntries:
    """Return applied log entries to a node that is catching up."""
    return request.app[NODE_APP_KEY].catch_up.serve_entries(peer, applied)


async def describe_own_disk(request: web.Request, peer: str, question: None) -> PeerWithStore:
    """Tell a member with an empty disk how this cluster began, and whether it can be joined now."""
    node = request.app[NODE_APP_KEY]
    return PeerWithStore(read_bootstrap(node.store.kv), node.raft.has_recent_leader())


PEER_CALL_HANDLERS: tuple[tuple[PeerCall[Any, Any], PeerCallHandler], ...] = (
    (forwarder.SUBMIT_CALL, handle_forwarded_proposals),
    (forwarder.TALLY_VOTES_CALL, handle_vote_tally_request),
    (install.NEWEST_SNAPSHOT_CALL, serve_newest_manifest),
    (install.SNAPSHOT_OFFER_CALL, serve_snapshot_offer),
    (install.SNAPSHOT_CHUNK_CALL, serve_snapshot_chunk),
    (LAST_LOG_INDEX_CALL, serve_last_log_index),
    (DESCRIBE_DISK_CALL, describe_own_disk),
    (GREETING_CALL, handle_peer_greeting),
    (FETCH_ENTRIES_CALL, serve_applied_entries),
    (PEER_CHECK_CALL, handle_reachability_check),
    (members.MEMBER_REPORT_CALL, members.serve_own_report),
    (events.EVENTS_CALL, events.serve_own_events),
    (records.REJECTIONS_CALL, records.serve_local_rejections),
)
"""Pairs each call that members make on the peer port with its handler."""


def build_peer_app(node: Node, member_reports: members.MemberReportCollector | None = None) -> web.Application:
    """Build the application that serves other members. It is served on the peer port only."""
    app = web.Application()
    app[NODE_APP_KEY] = node
    app[LIMITS_APP_KEY] = ListenerLimits()
    app[members.MEMBER_REPORTS] = member_reports or members.MemberReportCollector(node)
    app.on_response_prepare.append(_close_connection_if_stopping)
    for call, handler in (*PEER_CALL_HANDLERS, *(each for plugin in node.plugins for each in plugin.peer_calls)):
        app.router.add_route("POST" if call.question else "GET", call.path, partial(_dispatch_peer_call, call, handler))
    return app


async def _dispatch_peer_call(call: PeerCall[Any, Any], handler: PeerCallHandler, request: web.Request) -> web.Response:
    peer = identify_peer(request)
    if peer is None or not _is_peer_call_allowed(request.app[NODE_APP_KEY], peer, call):
        return responses.build_refusal_response(Code.NOT_AUTHORISED, "only members are served here")
    if call is not DESCRIBE_DISK_CALL and not _has_same_bootstrap(request):
        return responses.build_health_probe_response(False, "its store comes from another bootstrap of the cluster")
    if (port := request.headers.get(PEER_PORT_HEADER, "")).isdecimal() and request.remote:
        request.app[NODE_APP_KEY].addresses.seen.record(peer, request.remote, int(port))
    try:
        question: Any = request.rel_url.raw_query_string
        if call.question is not None:
            body = await read_body(request, call.question_bytes, "application/msgpack")
            try:
                question = call.question.decode(body)
            except DECODE_OR_DEPTH_ERRORS as error:
                raise Malformed(f"question of {peer}: {error}") from None
        return responses.build_peer_response(encode(await handler(request, peer, question)))
    except Malformed as error:
        return responses.build_refusal_response(error.code, error.reason)


def _has_same_bootstrap(request: web.Request) -> bool:
    return request.headers.get(BOOTSTRAP_HEADER) == request.app[NODE_APP_KEY].bootstrap_hash


def _is_peer_call_allowed(node: Node, peer: str, call: PeerCall[Any, Any]) -> bool:
    """Return whether the node ``peer`` may make ``call``.

    A node that was removed from the cluster still has a certificate, and perhaps an open connection, but may only make
    the calls through which it learns of its removal.
    """
    return (
        call is GREETING_CALL
        or call is FETCH_ENTRIES_CALL
        or peer not in (node.machine.registry.cluster.members.retired or {})
    )


async def _close_connection_if_stopping(request: web.Request, response: web.StreamResponse) -> None:
    """Close the connection after ``response`` if this node is stopping.

    If the connection were closed later, while it is idle, a new message might be on its way, and the sender could not
    tell whether that message arrived.
    """
    if request.app[NODE_APP_KEY].health.stopping:
        response.force_close()
        response.headers["Connection"] = "close"
