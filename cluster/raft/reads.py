"""Provides linearizable reads on any node, without a log entry (Raft dissertation §6.4, "ReadIndex").

A leader may answer from its state only if it still leads, which it cannot know by itself. So it notes its commit index
and asks the members whether they know a newer term (`ri {id, t}`; they answer `ri_ok {id, t}` only while the terms are
equal). Once a majority has answered, a read at the noted index is linearizable. A follower asks the leader for that
index. Both then wait until the index is applied here, and the caller reads the local state.

* A read joins only a round whose questions are sent after the read arrived. One round is open at a time, and all reads
  that arrive meanwhile share the next. So a busy leader confirms itself once per round trip, however many reads there
  are. Likewise, reads that reach a follower in one iteration of the event loop share one question to the leader.
* A new leader knows its commit index only when an entry of its own term is committed; reads wait for that no-op.
* No clock is trusted: there is no lease.
"""

import asyncio
import heapq
import itertools
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from cluster.raft.journal import Journal
from cluster.raft.replica import Replica
from cluster.raft.store_identities import PeerStoreTracker
from cluster.raft.timeouts import AdaptiveTimeouts
from cluster.raft.wire import RaftMessage
from cluster.runtime.clock import Clock, TimerHandle


class ReadUnavailable(Exception):
    """Signals that a read cannot be answered with the requested consistency.

    The read has changed nothing, so it is safe to retry on any node.
    """


class NotLeader(ReadUnavailable):
    """Signals that this node is not the leader or cannot reach the leader, or that leadership has changed during
    the read.
    """


class NoQuorum(ReadUnavailable):
    """Signals that a read's deadline has passed before a majority confirmed the leader, or before this node applied
    the read index.
    """


ReadCallback = Callable[[int | ReadUnavailable], None]
"""Receives the read index of a linearizable read, or the read's refusal. It is called once."""


@dataclass(eq=False, slots=True)
class PendingRead:
    """Holds a linearizable read that waits for its read index."""

    answer: ReadCallback
    timer: TimerHandle
    is_over: bool = False

    def deliver_outcome(self, outcome: int | ReadUnavailable) -> None:
        """Call the read's callback with its index or its refusal, unless it has been called already."""
        if not self.is_over:
            self.is_over = True
            self.timer.cancel()
            self.answer(outcome)


@dataclass(slots=True)
class LeadershipConfirmationRound:
    """Tracks one round in which the leader asks the members to confirm its term, on behalf of all `reads`."""

    id: int
    term: int
    index: int
    reads: list[PendingRead]
    sent_at: float = 0.0
    confirmed: set[str] = field(default_factory=set)


class ReadIndexCoordinator:
    """Obtains read indexes for one node's linearizable reads, and waits until they are applied.

    ``leader`` returns the member that this node believes to be the leader. ``send_raw`` sends a message to a member,
    and returns False if it could not be sent. ``request_tick`` asks for a tick of Raft.
    """

    def __init__(
        self,
        core: Replica,
        journal: Journal,
        *,
        me: str,
        peers: Sequence[str],
        members: PeerStoreTracker,
        leader: Callable[[], str | None],
        send_raw: Callable[[str, RaftMessage], bool],
        request_tick: Callable[[], None],
        clock: Clock,
        timeouts: AdaptiveTimeouts,
    ) -> None:
        self._core = core
        self._journal = journal
        self._me = me
        self._peers = tuple(peers)
        self._members = members
        self._leader = leader
        self._send_raw = send_raw
        self._request_tick = request_tick
        self._clock = clock
        self._timeouts = timeouts
        self._waiting: list[PendingRead] = []
        """On the leader: the reads for the next round."""
        self._round: LeadershipConfirmationRound | None = None
        self._unasked: list[PendingRead] = []
        """On a follower: the reads for the next question to the leader."""
        self._asked: dict[int, tuple[str, list[PendingRead]]] = {}
        """On a follower: the open questions by number, each with the leader that was asked and the reads that wait."""
        self._unapplied: list[tuple[int, int, asyncio.Future[None]]] = []
        self._ids = itertools.count(1)
        self._closed: str | None = None
        """Why every read is refused, if it is."""
        self._refusal_count = 0
        """How often all waiting reads were refused. A read that pauses between two tries notices it by this count."""
        self.handlers: dict[str, Callable[[str, RaftMessage], None]] = {
            "ri": self._on_confirmation_request,
            "ri_ok": self._on_confirmation,
            "index_query": self._on_read_index_request,
            "index_answer": self._on_read_index_response,
        }

    async def confirm_leadership(self, deadline: float) -> int:
        """Confirm that this node is the leader, and return the read index once it is applied here.

        `deadline` is in monotonic seconds. Raise NotLeader if this node does not lead, and NoQuorum at the deadline.
        """
        if not self._core.is_leader():
            raise NotLeader(f"{self._me} is not the leader; it knows this leader: {self._leader()}")
        answered: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        self.request_read_index(partial(_resolve_future, answered), deadline)
        index = await answered
        await self.wait_until_applied(index, deadline)
        return index

    async def wait_until_caught_up(self, deadline: float) -> int:
        """Wait until this node has applied everything that was committed before the call, and return the read index.

        A follower asks the leader for the index, and asks again if leadership moves. Raise NotLeader if no leader could
        be asked before `deadline`, and NoQuorum if no leader could confirm its leadership or this node is too far
        behind.
        """
        refusal_count = self._refusal_count
        while True:
            answered: asyncio.Future[int] = asyncio.get_running_loop().create_future()
            self.request_read_index(partial(_resolve_future, answered), deadline)
            try:
                index = await answered
            except NotLeader:
                if self._closed or self._clock.monotonic() + self._timeouts.configured.heartbeat >= deadline:
                    raise
                await self._clock.sleep(self._timeouts.configured.heartbeat)
                if not self._closed and self._refusal_count != refusal_count:
                    raise
            else:
                await self.wait_until_applied(index, deadline)
                return index

    def request_read_index(self, answer: ReadCallback, deadline: float) -> None:
        """Request the read index for a linearizable read, on any node.

        `answer` is called with the index, or with a refusal, after which a retry may still succeed. This node's state
        is too old for the read until the node has applied that index.
        """
        if self._closed:
            answer(NotLeader(self._closed))
        elif self._core.is_leader():
            self._queue_read_for_confirmation(answer, deadline)
            if self._round is None:  # otherwise the end of that round opens the next
                self._request_tick()
        else:
            self._queue_read_for_leader(answer, deadline)

    async def wait_until_applied(self, index: int, deadline: float) -> None:
        """Wait until this node has applied the log entry at `index`.

        Raise NoQuorum at `deadline` (monotonic seconds), or NotLeader if the waiting reads are refused.
        """
        if self._closed:
            raise NotLeader(self._closed)
        if self._core.raftLastApplied >= index:
            return
        applied: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        wait = (index, next(self._ids), applied)
        heapq.heappush(self._unapplied, wait)
        late = NoQuorum(f"index {index} was not applied here in time")
        timer = self._clock.call_later(deadline - self._clock.monotonic(), lambda: _resolve_future(applied, late))
        try:
            await applied
        finally:
            timer.cancel()
            if wait in self._unapplied:
                self._unapplied.remove(wait)
                heapq.heapify(self._unapplied)

    def advance_pending_reads(self) -> None:
        """Open the next confirmation round or repeat the open one, and release the reads whose index is applied."""
        current = self._round
        if not self._core.is_leader() or (current and current.term != self._core.raftCurrentTerm):
            self._refuse_unconfirmed_reads(NotLeader("the leader changed while the read waited"))
        elif current is not None:
            if all(read.is_over for read in current.reads):
                self._round = None
            elif self._clock.monotonic() - current.sent_at >= 2 * self._timeouts.heartbeat:
                self._request_confirmations(current)
        elif (
            self._waiting and self._journal.get_term_at_index(self._core.raftCommitIndex) == self._core.raftCurrentTerm
        ):
            self._open_confirmation_round()
        while self._unapplied and self._unapplied[0][0] <= self._core.raftLastApplied:
            _resolve_future(heapq.heappop(self._unapplied)[2], None)

    def refuse_all_reads(self, reason: str) -> None:
        """Refuse all waiting reads and all future reads with ``reason``."""
        self._closed = reason
        self.refuse_waiting_reads(reason)

    def refuse_waiting_reads(self, reason: str) -> None:
        """Refuse the reads that wait now with ``reason``."""
        self._refusal_count += 1
        refusal = NotLeader(reason)
        self._refuse_unconfirmed_reads(refusal)
        for _, _, applied in self._unapplied:
            _resolve_future(applied, refusal)
        for reads in (self._unasked, *(reads for _, reads in self._asked.values())):
            _resolve_reads(reads, refusal)

    def refuse_reads_sent_to(self, peer: str | None, reason: str) -> None:
        """Refuse the reads whose index was requested from `peer`."""
        for number, (asked, reads) in list(self._asked.items()):
            if asked == peer:
                del self._asked[number]
                _resolve_reads(reads, NotLeader(reason))

    def _create_read(self, answer: ReadCallback, deadline: float, timeout_reason: str) -> PendingRead:
        """Create a pending read that is refused with ``timeout_reason`` at its deadline."""
        left = deadline - self._clock.monotonic()
        read = PendingRead(answer, self._clock.call_later(left, lambda: read.deliver_outcome(NoQuorum(timeout_reason))))
        return read

    # --- the leader ---------------------------------------------------------------------------------------------------

    def _queue_read_for_confirmation(self, answer: ReadCallback, deadline: float) -> None:
        self._waiting.append(self._create_read(answer, deadline, "no majority confirmed this leader in time"))

    def _refuse_unconfirmed_reads(self, refusal: ReadUnavailable) -> None:
        reads = (self._round.reads if self._round else []) + self._waiting
        self._round = None
        self._waiting = []
        _resolve_reads(reads, refusal)

    def _open_confirmation_round(self) -> None:
        reads = self._waiting
        self._waiting = []
        self._round = LeadershipConfirmationRound(
            next(self._ids), self._core.raftCurrentTerm, self._core.raftCommitIndex, reads
        )
        self._request_confirmations(self._round)
        self._close_round_if_confirmed(self._round)

    def _request_confirmations(self, current: LeadershipConfirmationRound) -> None:
        current.sent_at = self._clock.monotonic()
        for peer in self._peers:
            if peer not in current.confirmed:
                self._send_raw(peer, {"type": "ri", "id": current.id, "t": current.term})

    def _close_round_if_confirmed(self, current: LeadershipConfirmationRound) -> None:
        if 2 * (len(current.confirmed) + 1) > len(self._peers) + 1:
            self._round = None
            _resolve_reads(current.reads, current.index)

    def _on_confirmation(self, peer: str, message: RaftMessage) -> None:
        current = self._round
        if current is None or not self._members.has_accepted_store(peer) or not self._core.is_leader():
            return
        if (message["id"], message["t"]) == (current.id, current.term) and current.term == self._core.raftCurrentTerm:
            current.confirmed.add(peer)
            self._close_round_if_confirmed(current)

    def _on_read_index_request(self, peer: str, message: RaftMessage) -> None:
        link = self._members.get_connected_store(peer)

        def answer(outcome: int | ReadUnavailable) -> None:
            if self._members.get_connected_store(peer) is not link:
                return  # a new process may have given this number to another question
            index = None if isinstance(outcome, ReadUnavailable) else outcome
            self._core.send_commit_index(peer)  # the read waits until that is applied
            self._send_raw(peer, {"type": "index_answer", "id": message["id"], "index": index})

        if self._core.is_leader():
            self._queue_read_for_confirmation(answer, self._clock.monotonic() + self._timeouts.election_max)
        else:
            answer(NotLeader(f"{self._me} is not the leader"))

    # --- the other members --------------------------------------------------------------------------------------------

    def _on_confirmation_request(self, peer: str, message: RaftMessage) -> None:
        # A node that is rejoining may have forgotten a term.
        if message["t"] == self._core.raftCurrentTerm and not self._journal.is_rejoining:
            self._send_raw(peer, {"type": "ri_ok", "id": message["id"], "t": message["t"]})

    def _queue_read_for_leader(self, answer: ReadCallback, deadline: float) -> None:
        leader = self._leader()
        if leader is None:
            answer(NotLeader(f"{self._me} knows no leader it can reach"))
            return
        if not self._unasked:
            self._clock.call_later(0, self._send_read_index_request)
        late = f"the leader, {leader}, did not confirm a read index in time"
        self._unasked.append(self._create_read(answer, deadline, late))

    def _send_read_index_request(self) -> None:
        """Send the leader a single request for a read index, on behalf of all reads that have arrived since the
        previous request.
        """
        reads = self._unasked
        self._unasked = []
        leader = self._leader()
        number = next(self._ids)
        if not self._closed and leader is not None and self._send_raw(leader, {"type": "index_query", "id": number}):
            self._asked[number] = (leader, reads)
        else:
            _resolve_reads(reads, NotLeader(f"{self._me} knows no leader it can reach"))

    def _on_read_index_response(self, peer: str, message: RaftMessage) -> None:
        asked, reads = self._asked.get(message["id"], ("", []))
        if asked == peer:
            del self._asked[message["id"]]
            index = message["index"]
            _resolve_reads(reads, NotLeader(f"{peer} could not confirm that it leads") if index is None else index)


def _resolve_reads(reads: list[PendingRead], outcome: int | ReadUnavailable) -> None:
    for read in reads:
        read.deliver_outcome(outcome)


def _resolve_future(future: asyncio.Future[Any], outcome: object) -> None:
    """Set a future's result, or its exception if the outcome is a refusal, unless the future is done."""
    if future.done():
        return
    if isinstance(outcome, ReadUnavailable):
        future.set_exception(outcome)
    else:
        future.set_result(outcome)
