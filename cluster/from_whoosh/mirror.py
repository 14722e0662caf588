"""Receives copies of WHOOSH's requests on any node, and runs the comparison with WHOOSH on the leader (comparison.py).

The sender of a copy must never wait. So a copy is acknowledged before it is processed, and a full queue drops copies
and reports the loss. Once a second, a follower sends its copies to the leader, and gets the results of the comparison
back. So the next leader can continue with those results. When all nodes stop, the comparison starts over, since
requests were missed.
"""

from collections import deque

import msgspec
import structlog
from aiohttp import web
from msgspec.msgpack import Decoder

from cluster.from_whoosh.comparison import ShadowComparison
from cluster.from_whoosh.copies import MirroredRequest, translate_request_to_event
from cluster.from_whoosh.event import MirroredEvent
from cluster.from_whoosh.legacy import DocumentReader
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
from swoosh.errors import Malformed
from swoosh.outcome import Code

MIRROR_PATH_PREFIX = "/shadow/mirror"
ROUND_INTERVAL_SECONDS = 1.0
LEADER_TIMEOUT_SECONDS = 2.0
QUEUE_MAX = 5_000
QUEUE_BYTES_MAX = 16 << 20

_log = structlog.get_logger(__name__)


class UntranslatableRequest(msgspec.Struct, frozen=True):
    """Describes a mirrored request to WHOOSH that corresponds to no SWOOSH transition, and gives the reason in
    ``cause``.
    """

    at_ms: int
    request: str
    cause: str


class MirroredRequestBatch(msgspec.Struct, frozen=True):
    """Holds the copies of WHOOSH's requests that a node has received since the last round of the comparison.

    ``lost`` counts the copies that did not fit into the node's queue. ``record`` holds the comparison's results as this
    node knows them. They are sent only if the leader's results cover fewer events, as after the leader has restarted.
    """

    events: tuple[MirroredEvent, ...] = ()
    unmapped: tuple[UntranslatableRequest, ...] = ()
    lost: int = 0
    record: WhooshComparisonResults | None = None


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
        self._queue: deque[MirroredRequest] = deque()
        self._bytes = self._lost = 0
        self._unsent = MirroredRequestBatch()
        self._comparison: ShadowComparison | None = None
        self.record = WhooshComparisonResults()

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
        """Queue a copy of a request to WHOOSH, without waiting or raising. Count a copy that does not fit as lost."""
        copy = MirroredRequest(self._node.signer.now_ms, method, path, body)
        if not self.is_enabled or not copy.may_change_projects:
            return
        if len(self._queue) >= QUEUE_MAX or self._bytes + len(body) > QUEUE_BYTES_MAX:
            self.count_lost_request_copy()
            return
        self._queue.append(copy)
        self._bytes += len(body)

    def count_lost_request_copy(self) -> None:
        """Count a mirrored request that could not be queued, so that the comparison reports a gap."""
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
            self.add_batch_to_comparison(batch)
            assert self._comparison is not None
            await self._comparison.run_comparison_round(
                self._read, node.signer.now_ms, node.config.whoosh.status_meanings
            )
            self.record = self._comparison.record
            return
        self._comparison = None
        self._unsent = batch
        if node.raft.leader and self._peers is not None:
            await self._send_to_leader(node.raft.leader, batch)

    def add_batch_to_comparison(self, heard: MirroredRequestBatch) -> None:
        """Add the mirrored requests in the batch ``heard`` to the comparison with WHOOSH.

        The batch may come from this node or from another node.
        """
        if self._comparison is None:
            self._comparison = ShadowComparison(self._node.machine.build, self.record, self._node.clock)
        comparison = self._comparison
        if heard.record is not None and heard.record.compared_event_count > comparison.record.compared_event_count:
            comparison.record = heard.record
        comparison.enqueue_events(heard.events)
        for each in heard.unmapped:
            comparison.record = comparison.record.with_untranslatable_request_added(
                each.request, each.at_ms, each.cause
            )
        if heard.lost:
            why = f"{heard.lost} requests came faster than they could be processed"
            comparison.record = comparison.record.with_comparison_gap_recorded(self._node.signer.now_ms, why)
        self.record = comparison.record

    async def drain_queue_into_batch(self) -> MirroredRequestBatch:
        """Translate the queued copies of WHOOSH's requests into a batch of events.

        Include the events that could not be sent to the leader earlier.
        """
        events = list(self._unsent.events)
        unmapped = list(self._unsent.unmapped)
        record = self._unsent.record
        lost = self._unsent.lost + self._lost
        self._lost = 0
        while self._queue and len(events) < QUEUE_MAX:
            copy = self._queue.popleft()
            self._bytes -= len(copy.body)
            await self._node.clock.sleep(0)
            try:
                event = translate_request_to_event(copy, self._node.config.whoosh)
                events += [] if event is None else [event]
            except Malformed as error:
                unmapped.append(
                    UntranslatableRequest(copy.at_ms, f"{copy.method} {copy.path[:200]}", error.reason[:200])
                )
        self._unsent = MirroredRequestBatch()
        return MirroredRequestBatch(tuple(events), tuple(unmapped[-QUEUE_MAX:]), lost, record)

    async def _send_to_leader(self, leader: str, heard: MirroredRequestBatch) -> None:
        assert self._peers is not None
        try:
            leaders = await run_with_timeout(
                self._node.clock, LEADER_TIMEOUT_SECONDS, MIRRORED_BATCH_CALL.send_to_peer(self._peers, leader, heard)
            )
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
        ]

    @requires(Permission.TRUSTED_PROXY, before_catch_up=True)
    async def post_mirrored_request(self, request: web.Request) -> web.Response:
        """Accept a copy of a request to WHOOSH from a trusted proxy, and queue it for the comparison.

        The content of the copy never affects the response.
        """
        if not self.is_enabled:
            return responses.build_refusal_response(
                Code.NOT_IMPLEMENTED, "there is no WHOOSH to compare with: set whoosh.legacy_url"
            )
        path = request.rel_url.raw_path_qs.removeprefix(MIRROR_PATH_PREFIX)
        try:
            body = await read_limited_body(
                request, limits.BODY_BYTES_MAX, self._node.clock, request.app[LIMITS_APP_KEY].body
            )
        except Malformed:
            self.count_lost_request_copy()
        else:
            self.enqueue_request_copy(request.method, path, body)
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
        self.add_batch_to_comparison(heard)
        return self.record
