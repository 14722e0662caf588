"""Receives copies of WHOOSH's requests on any node, and runs the comparison with WHOOSH on the leader (comparison.py).

The sender of a copy must never wait. So a copy is acknowledged before it is processed, and a full queue drops copies
and reports the loss. Once a second, a follower sends its copies to the leader, and gets the results of the comparison
back. So the next leader can continue with those results. When all nodes stop, the comparison starts over, since
requests were missed.
"""

from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http import HTTPStatus
from typing import NamedTuple

import msgspec
import structlog
from aiohttp import web
from msgspec.msgpack import Decoder
from msgspec.structs import replace

from cluster.from_whoosh.batches import LATE_EFFECT_MS, BatchSpan, MirroredRequestBatch, UntranslatableRequest
from cluster.from_whoosh.comparison import ShadowComparison
from cluster.from_whoosh.copies import MirroredRequest, translate_request_to_event
from cluster.from_whoosh.event import MirroredEvent
from cluster.from_whoosh.legacy import HAND_BACK_PATH_PREFIX, DocumentReader
from cluster.from_whoosh.parts import RoutingMode
from cluster.from_whoosh.record import ComparisonSummary, WhooshComparisonResults
from cluster.http import responses
from cluster.http.authorisation import requires
from cluster.http.request import LIMITS_APP_KEY, read_limited_body
from cluster.network.outbound import UnreachableError
from cluster.network.peer_calls import PeerCall, PeerConnections
from cluster.node.node import Node
from cluster.runtime.clock import run_with_timeout
from cluster.security.permissions import Permission
from swoosh import limits
from swoosh.client.standalone import WHOOSH_RESPONSE_SECONDS
from swoosh.client.transport import RequestNotSent
from swoosh.errors import Malformed
from swoosh.outcome import Code

MIRROR_PATH_PREFIX = "/shadow/mirror"
ROUND_INTERVAL_SECONDS = 1.0
LEADER_TIMEOUT_SECONDS = 2.0
QUEUE_MAX = 5_000
QUEUE_BYTES_MAX = 16 << 20
_STATUSES_FOR_RETRY = (HTTPStatus.REQUEST_TIMEOUT, HTTPStatus.TOO_MANY_REQUESTS)
_STATUSES_FOR_STRANGERS = (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN)
"""The comparison knows nothing of callers' tokens, so it must not apply what WHOOSH has refused for them."""

_log = structlog.get_logger(__name__)


@dataclass(slots=True)
class OpenRequest:
    """Describes a request that a node sends to WHOOSH. The sender sets ``status`` when the response has arrived."""

    sent_ms: int
    status: int = 0


class _QueuedCopy(NamedTuple):
    """Holds a copy with the fields that its event will have. An optional one is not compared."""

    request: MirroredRequest
    sent_ms: int
    answered_ms: int
    status: int = 0
    is_optional: bool = False
    is_in_doubt: bool = False


MIRRORED_BATCH_CALL = PeerCall[MirroredRequestBatch, WhooshComparisonResults](
    "/peer/shadow", Decoder(MirroredRequestBatch), Decoder(WhooshComparisonResults), 2 * QUEUE_BYTES_MAX
)


class RequestMirror:
    """Queues the request copies that this node receives, and runs the comparison while the node leads.

    Args:
        read: Reads a path of WHOOSH.
        peers: It is None for a node without peers.
    """

    def __init__(self, node: Node, read: DocumentReader, peers: PeerConnections | None = None) -> None:
        self._node = node
        self._peers = peers
        self._read = read
        self._queue: deque[_QueuedCopy] = deque()
        self._open: dict[int, OpenRequest] = {}
        self._bytes = self._lost = self._dropped = self._event_count = 0
        self._process = f"{node.config.node_id} {node.clock.wall_us()}"
        self._started_ms = self._acknowledged_ms = self._now_ms
        self._unsent = MirroredRequestBatch()
        self._comparison: ShadowComparison | None = None
        self.record = WhooshComparisonResults()

    @property
    def _now_ms(self) -> int:
        return self._node.clock.uptime_us() // 1000

    @property
    def is_enabled(self) -> bool:
        """Return whether the node is configured with the URL of a WHOOSH to compare with."""
        return bool(self._node.config.whoosh.legacy_url)

    @property
    def summary(self) -> ComparisonSummary:
        """Return the comparison's summary for each part of WHOOSH's API, which shows how well SWOOSH agrees with
        WHOOSH.
        """
        return self.record.summary

    def enqueue_request_copy(self, method: str, path: str, body: bytes) -> None:
        """Queue a proxy's copy of a request to WHOOSH, without waiting or raising."""
        request = MirroredRequest(self._node.signer.now_ms, method, path, body)
        self._enqueue(_QueuedCopy(request, self._now_ms, self._now_ms))

    @contextmanager
    def copy_request(self, method: str, path: str, body: bytes, mode: RoutingMode) -> Iterator[OpenRequest]:
        """Queue a copy of the request that the block sends to WHOOSH, unless WHOOSH has certainly not considered it.

        The ``mode`` is `swoosh` for a change that SWOOSH has made. In the mode `legacy`, the copy is optional.
        """
        request = MirroredRequest(self._node.signer.now_ms, method, path, body)
        sending = OpenRequest(self._now_ms)
        if request.may_change_projects:
            self._open[id(sending)] = sending
        was_sent = True
        try:
            yield sending
        except RequestNotSent:
            was_sent = False
            raise
        finally:
            self._open.pop(id(sending), None)
            copy = _QueuedCopy(request, sending.sent_ms, self._now_ms, sending.status, is_optional=mode == "legacy")
            if not sending.status or sending.status >= HTTPStatus.INTERNAL_SERVER_ERROR:
                answered_ms = copy.answered_ms + LATE_EFFECT_MS
                copy = copy._replace(answered_ms=answered_ms, is_optional=True, is_in_doubt=mode != "legacy")
            is_caller_refused = mode != "swoosh" and sending.status in _STATUSES_FOR_STRANGERS
            if was_sent and sending.status not in _STATUSES_FOR_RETRY and not is_caller_refused:
                self._enqueue(copy)

    def _enqueue(self, copy: _QueuedCopy) -> None:
        if not self.is_enabled or not copy.request.may_change_projects:
            return
        if len(self._queue) < QUEUE_MAX and self._bytes + len(copy.request.body) <= QUEUE_BYTES_MAX:
            self._queue.append(copy)
            self._bytes += len(copy.request.body)
        elif self._unsent.events or self._unsent.optional:
            self._dropped += 1
        else:
            self._lost += 1

    async def run(self) -> None:
        """Run one round of the comparison with WHOOSH every second, until cancelled.

        Log errors instead of raising them, because a failed comparison must not stop the node.
        """
        while self.is_enabled:
            await self._node.clock.sleep(ROUND_INTERVAL_SECONDS)
            try:
                await self.compare_or_forward_to_leader()
            except Exception:
                _log.exception("comparison with WHOOSH failed")
                self._comparison = None
                self.record = self.record.with_comparison_gap_recorded(
                    self._node.signer.now_ms, "the comparison failed; see the log"
                )

    async def compare_or_forward_to_leader(self) -> None:
        """If this node is the leader, run one round of the comparison with WHOOSH.

        Otherwise, send the new copies of WHOOSH's requests to the leader, and receive the comparison's results so far.
        """
        node = self._node
        batch = await self.drain_queue_into_batch()
        if node.raft.leader == node.config.node_id and node.health.has_caught_up:
            self.add_batch_to_comparison(batch, node.config.node_id)
            self._note_acknowledged(batch)
            comparison = self._comparison
            assert comparison is not None
            comparison.ledger.members = [node.config.node_id, *(peer.id for peer in node.raft.list_peer_statuses())]
            await comparison.run_comparison_round(self._read, node.signer.now_ms, node.config.whoosh.status_meanings)
            self.record = comparison.record
            return
        self._comparison = None
        self._unsent = batch
        if node.raft.leader and self._peers is not None:
            await self._send_to_leader(node.raft.leader, batch)

    def add_batch_to_comparison(self, heard: MirroredRequestBatch, member: str) -> None:
        """Add the mirrored requests in the batch ``heard`` to the comparison. ``member`` may be this node."""
        if self._comparison is None:
            self._comparison = ShadowComparison(self._node.machine.build, self.record, self._node.clock)
        comparison = self._comparison
        if heard.record is not None and heard.record.compared_event_count > comparison.record.compared_event_count:
            comparison.record = heard.record
        is_own = member == self._node.config.node_id
        comparison.enqueue_events(comparison.ledger.receive_batch(member, heard, is_own=is_own))
        for each in heard.unmapped:
            comparison.record = comparison.record.with_untranslatable_request_added(
                each.request, each.at_ms, each.cause
            )
        comparison.record = comparison.record.with_skipped_counted(heard.dropped)
        if heard.lost:
            why = f"{heard.lost} requests came faster than they could be processed"
            comparison.record = comparison.record.with_comparison_gap_recorded(self._node.signer.now_ms, why)
        self.record = comparison.record

    async def drain_queue_into_batch(self) -> MirroredRequestBatch:
        """Translate the queued copies of WHOOSH's requests into a batch of events.

        Include the events that could not be sent to the leader earlier.
        """
        unsent = self._unsent
        events = list(unsent.events)
        optional = list(unsent.optional)
        unmapped = list(unsent.unmapped)
        while self._queue and len(events) + len(optional) < QUEUE_MAX:
            await self._node.clock.sleep(0)
            copy = self._queue.popleft()
            request = copy.request
            self._bytes -= len(request.body)
            try:
                if event := self._translate(copy):
                    (optional if copy.is_optional else events).append(event)
            except Malformed as error:
                if not copy.is_optional:
                    named = f"{request.method} {request.path[:200]}"
                    unmapped.append(UntranslatableRequest(request.at_ms, named, error.reason[:200]))
        batch = MirroredRequestBatch(
            events=tuple(events),
            unmapped=tuple(unmapped[-QUEUE_MAX:]),
            lost=unsent.lost + self._lost,
            record=unsent.record,
            optional=tuple(optional),
            dropped=unsent.dropped + self._dropped,
            span=self._build_span(),
        )
        self._lost = self._dropped = 0
        self._unsent = MirroredRequestBatch()
        return batch

    def _translate(self, copy: _QueuedCopy) -> MirroredEvent | None:
        event = translate_request_to_event(copy.request, self._node.config.whoosh)
        self._event_count += 1
        times = {"sent_ms": copy.sent_ms, "answered_ms": copy.answered_ms}
        return event and replace(
            event, number=self._event_count, status=copy.status, is_in_doubt=copy.is_in_doubt, **times
        )

    def _build_span(self) -> BatchSpan:
        now_ms = self._now_ms
        given_up_ms = now_ms - 1000 * WHOOSH_RESPONSE_SECONDS
        outstanding = [each.sent_ms for each in self._open.values() if each.sent_ms > given_up_ms]
        complete_ms = min([now_ms, *outstanding, *(each.sent_ms for each in self._queue)])
        return BatchSpan(self._process, self._started_ms, self._acknowledged_ms, now_ms, complete_ms)

    def _note_acknowledged(self, batch: MirroredRequestBatch) -> None:
        assert batch.span is not None
        self._acknowledged_ms = batch.span.until_ms

    async def _send_to_leader(self, leader: str, heard: MirroredRequestBatch) -> None:
        assert self._peers is not None
        try:
            leaders = await run_with_timeout(
                self._node.clock, LEADER_TIMEOUT_SECONDS, MIRRORED_BATCH_CALL.send_to_peer(self._peers, leader, heard)
            )
            self._note_acknowledged(heard)
            is_shorter = leaders.compared_event_count < self.record.compared_event_count
            self._unsent = MirroredRequestBatch(record=self.record if is_shorter else None)
            self.record = self.record if is_shorter else leaders
        except (UnreachableError, TimeoutError) as error:
            _log.debug("the leader did not take mirrored requests", reason=str(error))

    # --- routes -------------------------------------------------------------------------------------------------------

    def build_routes(self) -> list[web.RouteDef]:
        """Return the HTTP routes that receive mirrored requests and report the results of the comparison with
        WHOOSH.
        """
        return [
            web.get("/shadow", self.get_shadow_summary),
            web.get("/shadow/report", self.get_shadow_report),
            web.post(MIRROR_PATH_PREFIX + "/{path:.*}", self.post_mirrored_request),
            web.post(HAND_BACK_PATH_PREFIX + "/{path:.*}", self.post_handed_back_request),
        ]

    @requires(Permission.TRUSTED_PROXY, before_catch_up=True)
    async def post_mirrored_request(self, request: web.Request) -> web.Response:
        """Accept a copy of a request to WHOOSH from a trusted proxy, and queue it for the comparison.

        The content of the copy never affects the response.
        """
        return await self._receive_copy(request, MIRROR_PATH_PREFIX, self.enqueue_request_copy)

    @requires(Permission.WHOOSH_ROLE, "admin")
    async def post_handed_back_request(self, request: web.Request) -> web.Response:
        """Accept a request that `swoosh whoosh hand-back` is about to send to WHOOSH, so that it is no difference."""

        def enqueue(method: str, path: str, body: bytes) -> None:
            copy = MirroredRequest(self._node.signer.now_ms, method, path, body)
            self._enqueue(_QueuedCopy(copy, self._now_ms, self._now_ms + LATE_EFFECT_MS, is_optional=True))

        return await self._receive_copy(request, HAND_BACK_PATH_PREFIX, enqueue)

    async def _receive_copy(
        self, request: web.Request, prefix: str, enqueue: Callable[[str, str, bytes], None]
    ) -> web.Response:
        if not self.is_enabled:
            return responses.build_refusal_response(
                Code.NOT_IMPLEMENTED, "there is no WHOOSH to compare with: set whoosh.legacy_url"
            )
        try:
            body = await read_limited_body(
                request, limits.WHOOSH_BODY_BYTES_MAX, self._node.clock, request.app[LIMITS_APP_KEY].body
            )
        except Malformed:
            self._lost += 1
        else:
            enqueue(request.method, request.rel_url.raw_path_qs.removeprefix(prefix), body)
        return responses.build_no_content_response()

    @requires(Permission.READ_ALL)
    async def get_shadow_summary(self, _: web.Request) -> web.Response:
        """Respond with the comparison's summary for each part of WHOOSH's API.

        All counts are zero if nothing has been compared yet.
        """
        return responses.build_ok_response(msgspec.to_builtins(self.summary))

    @requires(Permission.READ_ALL)
    async def get_shadow_report(self, _: web.Request) -> web.Response:
        """Respond with the full results of the comparison with WHOOSH.

        They include the summary, the counts of differences by field, examples, and the requests that could not be
        compared.
        """
        return responses.build_ok_response(msgspec.to_builtins(self.record))

    async def handle_peer_batch(
        self, _: web.Request, peer: str, heard: MirroredRequestBatch
    ) -> WhooshComparisonResults:
        """Add the mirrored requests that another member has sent to the comparison with WHOOSH.

        Return the comparison's results so far.

        Refuse the batch unless this node is the leader.
        """
        if self._node.raft.leader != self._node.config.node_id:
            raise Malformed("only the leader takes mirrored requests", Code.NOT_AUTHORISED)
        self.add_batch_to_comparison(heard, peer)
        return self.record
