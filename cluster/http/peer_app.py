"""The peer port: the handlers of the calls that members make to each other (cluster/network/peer_calls.py).

Membership, form and size are checked here, for all of them. A handler gets the request, the member that asks, and its
question.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

from aiohttp import web
from msgspec.msgpack import Decoder, encode

from cluster.http import members, records, responses
from cluster.http.request import LIMITS, NODE, Limits, read_body
from cluster.network.peer_calls import PeerCall
from cluster.network.peer_port import peer_id
from cluster.node import forwarder
from cluster.node.catch_up import FETCH, FetchedEntries
from cluster.node.forwarder import ForwardedItems, TallyRequest
from cluster.node.greetings import GREET, Greeting
from cluster.node.node import Node
from cluster.node.peer_checks import CHECK, PeerCheckRequest, PeerCheckResponse
from cluster.providers.hmmm_votes import TallyResult
from cluster.raft import install
from cluster.raft.install import Piece
from cluster.storage.snapshot_install import SnapshotOffer
from swoosh.entry import unpack_items
from swoosh.errors import UNREADABLE, Corrupt, Malformed
from swoosh.outcome import Answer, Code
from swoosh.snapshot import Manifest

Handler = Callable[[web.Request, str, Any], Awaitable[object]]

LOG = PeerCall[str, int]("/peer/log", None, Decoder(int))
"""The index of the last entry in a member's log. `swoosh init` asks for it before it makes a member's first store."""


async def submit(request: web.Request, peer: str, groups: list[ForwardedItems]) -> list[list[Answer]]:
    """Judge what callers of another member propose. A node that does not lead refuses it."""
    node = request.app[NODE]
    try:
        asked = [(unpack_items(packed), left_ms, dry_run) for left_ms, dry_run, packed in groups]
    except (*UNREADABLE, Corrupt) as error:
        raise Malformed(f"message of {peer}: {error}") from None
    judge = partial(node.submitter.submit_forwarded, in_turn="in_turn" in request.query)
    now = node.clock.monotonic()
    return await asyncio.gather(
        *(judge(items, now + left_ms / 1000, dry_run=dry_run) for items, left_ms, dry_run in asked)
    )


async def votes(request: web.Request, peer: str, ballot: TallyRequest) -> TallyResult:
    """Add the vote that another member received, if any, and return the votes that this leader has collected."""
    node, (project, vote, left_ms) = request.app[NODE], ballot
    return await node.submitter.tally_votes_as_leader(project, vote, node.clock.monotonic() + left_ms / 1000)


async def newest(request: web.Request, peer: str, question: None) -> Manifest | None:
    """This node's newest snapshot."""
    return request.app[NODE].donor.newest_manifest()


async def offer(request: web.Request, peer: str, index: int) -> SnapshotOffer | None:
    """Lend a snapshot to a member."""
    return await request.app[NODE].donor.offer(peer, index)


async def piece(request: web.Request, peer: str, wanted: Piece) -> bytes | None:
    """Read a piece of a file of the lent snapshot."""
    index, name, offset, size = wanted
    return await request.app[NODE].donor.read(peer, index, name, max(0, offset), max(0, size))


async def log(request: web.Request, peer: str, question: str) -> int:
    """How far this node's log reaches."""
    return request.app[NODE].raft.last_index


async def greet(request: web.Request, peer: str, greeting: Greeting) -> Greeting:
    """Hear how far another node is, and say how far this one is."""
    return request.app[NODE].greetings.on_greeting(peer, greeting)


async def check(request: web.Request, peer: str, question: PeerCheckRequest) -> PeerCheckResponse:
    """Show that this node can be reached, and compare settings."""
    return request.app[NODE].peer_checks.on_check(peer, question)


async def entries(request: web.Request, peer: str, applied: int) -> FetchedEntries:
    """Hand out applied entries to a node that catches up."""
    return request.app[NODE].catch_up.serve_entries(peer, applied)


CALLS: tuple[tuple[PeerCall[Any, Any], Handler], ...] = (
    (forwarder.SUBMIT, submit),
    (forwarder.VOTES, votes),
    (install.NEWEST, newest),
    (install.OFFER, offer),
    (install.PIECE, piece),
    (LOG, log),
    (GREET, greet),
    (FETCH, entries),
    (CHECK, check),
    (members.REPORT, members.report_here),
    (records.REJECTIONS, records.rejections_here),
)


def peer_app(node: Node, member_reports: members.MemberReports | None = None) -> web.Application:
    """The application that answers other members, served on the peer port only."""
    app = web.Application()
    app[NODE], app[LIMITS], app[members.MEMBER_REPORTS] = node, Limits(), member_reports or members.MemberReports(node)
    app.on_response_prepare.append(_close_when_stopping)
    for call, handler in (*CALLS, *(each for plugin in node.plugins for each in plugin.peer_calls)):
        app.router.add_route("POST" if call.question else "GET", call.path, partial(_answer, call, handler))
    return app


async def _answer(call: PeerCall[Any, Any], handler: Handler, request: web.Request) -> web.Response:
    peer = peer_id(request)
    if peer is None or not _may_ask(request.app[NODE], peer, call):
        return responses.refuse(Code.NOT_AUTHORISED, "only members are served here")
    try:
        question: Any = request.rel_url.raw_query_string
        if call.question is not None:
            body = await read_body(request, call.question_bytes, "application/msgpack")
            try:
                question = call.question.decode(body)
            except UNREADABLE as error:
                raise Malformed(f"question of {peer}: {error}") from None
        return responses.peer_answers(encode(await handler(request, peer, question)))
    except Malformed as error:
        return responses.refuse(error.code, error.reason)


def _may_ask(node: Node, peer: str, call: PeerCall[Any, Any]) -> bool:
    """A removed node still has a certificate, and perhaps an open connection. It may only learn of its removal."""
    return call is GREET or call is FETCH or peer not in (node.machine.registry.cluster.members.retired or {})


async def _close_when_stopping(request: web.Request, response: web.StreamResponse) -> None:
    """Close each connection with an answer when this node is stopping.

    If an idle connection were closed instead, a new message might be on its way, and its sender could not tell whether
    it arrived.
    """
    if request.app[NODE].health.stopping:
        response.force_close()
        response.headers["Connection"] = "close"
