"""Receives copies of WHOOSH's requests on any node, and runs the comparison on the leader (comparison.py).

A copy is answered before anything is done with it, and a full queue drops copies and says so: whoever mirrors must
never wait. Once a second a follower sends what it received to the leader, and gets the record of the comparison back.
So the next leader can go on with that record. When all nodes stop, it begins anew, since requests were missed.
"""

from __future__ import annotations

from collections import deque

import msgspec
import structlog
from aiohttp import web
from msgspec.msgpack import Decoder

from cluster.from_whoosh.comparison import Comparison
from cluster.from_whoosh.copies import Mirrored, event_of
from cluster.from_whoosh.event import Event
from cluster.from_whoosh.legacy import Read
from cluster.from_whoosh.record import Record, Summary
from cluster.http import responses
from cluster.http.rate import is_from_proxy
from cluster.http.request import LIMITS, whole_body
from cluster.network.outbound import Unreachable
from cluster.network.peer_calls import PeerCall, Peers
from cluster.node.node import Node
from cluster.runtime.clock import within
from swoosh import limits
from swoosh.errors import Malformed
from swoosh.outcome import Code

PREFIX = "/shadow/mirror"
ROUND_SECONDS = 1.0
ANSWER_SECONDS = 2.0
QUEUE_MAX, QUEUE_BYTES_MAX = 5_000, 16 << 20

_log = structlog.get_logger(__name__)


class Unmapped(msgspec.Struct, frozen=True):
    """A request that stands for no transition, and why."""

    at_ms: int
    request: str
    cause: str


class Received(msgspec.Struct, frozen=True):
    """What a node received since the last round. ``lost`` copies did not fit into its queue. ``record`` is given if the
    leader's is shorter: it was started anew before it got a copy."""

    events: tuple[Event, ...] = ()
    unmapped: tuple[Unmapped, ...] = ()
    lost: int = 0
    record: Record | None = None


RECEIVED = PeerCall[Received, Record]("/peer/shadow", Decoder(Received), Decoder(Record), 2 * QUEUE_BYTES_MAX)


class Mirror:
    """The copies that this node received, and the comparison if it leads.

    Args:
        read: reads a path of WHOOSH.
        peers: None for a node without others.
    """

    def __init__(self, node: Node, read: Read, peers: Peers | None = None) -> None:
        self._node, self._peers, self._read = node, peers, read
        self._queue: deque[Mirrored] = deque()
        self._bytes = self._lost = 0
        self._unsent = Received()
        self._comparison: Comparison | None = None
        self.record = Record()

    @property
    def is_on(self) -> bool:
        """Whether there is a WHOOSH to compare with."""
        return bool(self._node.config.whoosh.legacy_url)

    @property
    def summary(self) -> Summary:
        """How far SWOOSH agrees with WHOOSH."""
        return self.record.summary

    def offer(self, method: str, path: str, body: bytes) -> None:
        """Take a copy of a request to WHOOSH. Never waits or raises; a copy that does not fit is counted as lost."""
        copy = Mirrored(self._node.signer.now_ms, method, path, body)
        if not self.is_on or not copy.changes_projects:
            return
        if len(self._queue) >= QUEUE_MAX or self._bytes + len(body) > QUEUE_BYTES_MAX:
            self.lose()
            return
        self._queue.append(copy)
        self._bytes += len(body)

    def lose(self) -> None:
        """Count a copy that could not be taken."""
        self._lost += 1

    async def run(self) -> None:
        """Compare, or pass on what was received, until cancelled. A fault in here must not stop the node."""
        while self.is_on:
            await self._node.clock.sleep(ROUND_SECONDS)
            try:
                await self.round()
            except Exception:
                _log.exception("comparison with WHOOSH failed")
                self._comparison = None
                self.record = self.record.incomplete(self._node.signer.now_ms, "the comparison failed; see the log")

    async def round(self) -> None:
        """Compare once if this node leads, else exchange what is new with the leader."""
        node, heard = self._node, await self.translated()
        if node.raft.leader == node.config.node_id and node.health.caught_up:
            self.take(heard)
            assert self._comparison is not None
            await self._comparison.round(self._read, node.signer.now_ms)
            self.record = self._comparison.record
            return
        self._comparison = None
        self._unsent = heard
        if node.raft.leader and self._peers is not None:
            await self._send(node.raft.leader, heard)

    def take(self, heard: Received) -> None:
        """Add to the comparison what this node or another one received."""
        if self._comparison is None:
            self._comparison = Comparison(self._node.machine.build, self.record, self._node.clock)
        comparison = self._comparison
        if heard.record is not None and heard.record.total > comparison.record.total:
            comparison.record = heard.record
        comparison.take(heard.events)
        for each in heard.unmapped:
            comparison.record = comparison.record.not_mapped(each.request, each.at_ms, each.cause)
        if heard.lost:
            why = f"{heard.lost} requests came faster than they could be taken"
            comparison.record = comparison.record.incomplete(self._node.signer.now_ms, why)
        self.record = comparison.record

    async def translated(self) -> Received:
        """What the queue holds, and what could not be sent before."""
        events, unmapped, record = list(self._unsent.events), list(self._unsent.unmapped), self._unsent.record
        lost, self._lost = self._unsent.lost + self._lost, 0
        while self._queue and len(events) < QUEUE_MAX:
            copy = self._queue.popleft()
            self._bytes -= len(copy.body)
            await self._node.clock.sleep(0)
            try:
                event = event_of(copy, self._node.config.whoosh)
                events += [] if event is None else [event]
            except Malformed as error:
                unmapped.append(Unmapped(copy.at_ms, f"{copy.method} {copy.path[:200]}", error.reason[:200]))
        self._unsent = Received()
        return Received(tuple(events), tuple(unmapped[-QUEUE_MAX:]), lost, record)

    async def _send(self, leader: str, heard: Received) -> None:
        assert self._peers is not None
        try:
            leaders = await within(self._node.clock, ANSWER_SECONDS, RECEIVED.ask(self._peers, leader, heard))
            is_shorter = leaders.total < self.record.total
            self._unsent = Received(record=self.record if is_shorter else None)
            self.record = self.record if is_shorter else leaders
        except (Unreachable, TimeoutError) as error:
            _log.debug("the leader did not take mirrored requests", reason=str(error))

    # --- routes -------------------------------------------------------------------------------------------------------

    def routes(self) -> list[web.RouteDef]:
        """The routes for callers."""
        return [
            web.get("/shadow", self.get_shadow),
            web.get("/shadow/report", self.get_report),
            web.post(PREFIX + "/{path:.*}", self.post_copy),
        ]

    async def post_copy(self, request: web.Request) -> web.Response:
        """Take a copy of a request from a trusted proxy. What the copy says never changes the answer."""
        if not self.is_on:
            return responses.refuse(Code.NOT_IMPLEMENTED, "there is no WHOOSH to compare with: set whoosh.legacy_url")
        if not is_from_proxy(request):
            reason = f"copies are taken from trusted proxies only, not from {request.remote}"
            return responses.refuse(Code.NOT_AUTHORISED, reason, help="add its address to http.trusted_proxies")
        path = request.rel_url.raw_path_qs.removeprefix(PREFIX)
        try:
            body = await whole_body(request, limits.BODY_BYTES_MAX, self._node.clock, request.app[LIMITS].body)
        except Malformed:
            self.lose()
        else:
            self.offer(request.method, path, body)
        return responses.no_content()

    async def get_shadow(self, _: web.Request) -> web.Response:
        """The summary, by part. All zero if nothing was compared yet."""
        return responses.ok(msgspec.to_builtins(self.summary))

    async def get_report(self, _: web.Request) -> web.Response:
        """All that was found: the summary, counts by field, examples, and what could not be compared."""
        return responses.ok(msgspec.to_builtins(self.record))

    async def take_received(self, _: web.Request, peer: str, heard: Received) -> Record:
        """Take what another member received, and answer with the record. Only the leader does."""
        if self._node.raft.leader != self._node.config.node_id:
            raise Malformed("only the leader takes mirrored requests", Code.NOT_AUTHORISED)
        self.take(heard)
        return self.record
