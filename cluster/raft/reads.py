"""``Reads``: linearizable reads on any node, without a log entry (Raft dissertation §6.4, "ReadIndex").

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

from __future__ import annotations

import asyncio
import heapq
import itertools
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from cluster.raft.journal import Journal
from cluster.raft.replica import Replica, Timing
from cluster.raft.store_identities import Members
from cluster.raft.wire import Message
from cluster.runtime.clock import Clock, Handle


class Unavailable(Exception):
    """The read cannot be answered as asked. It changed nothing, so it is safe to ask again, here or on another node."""


class NotLeader(Unavailable):
    """This node does not lead, or stopped leading while the question was open."""


class NoQuorum(Unavailable):
    """The deadline passed before a majority confirmed the leader, or before this node had applied the confirmed
    index."""


Answer = Callable[[int | Unavailable], None]
"""Called once, with the index or the refusal."""


@dataclass(eq=False, slots=True)
class Read:
    """One read that waits for its index."""

    answer: Answer
    timer: Handle
    is_over: bool = False

    def settle(self, outcome: int | Unavailable) -> None:
        """Answer it, unless that has happened."""
        if not self.is_over:
            self.is_over = True
            self.timer.cancel()
            self.answer(outcome)


@dataclass(slots=True)
class Round:
    """One question of the leader to the members, for all `reads`."""

    id: int
    term: int
    index: int
    reads: list[Read]
    sent_at: float = 0.0
    confirmed: set[str] = field(default_factory=set)


class Reads:
    """The reads of one node.

    Args:
        leader: returns the member that this node believes to be the leader.
        raw: sends a message to a member; False if it could not be sent.
        kick: asks for a tick of consensus.
    """

    def __init__(
        self,
        core: Replica,
        journal: Journal,
        *,
        me: str,
        peers: Sequence[str],
        members: Members,
        leader: Callable[[], str | None],
        raw: Callable[[str, Message], bool],
        kick: Callable[[], None],
        clock: Clock,
        timing: Timing,
    ) -> None:
        self._core, self._journal, self._me, self._peers = core, journal, me, tuple(peers)
        self._members, self._leader, self._raw, self._kick = members, leader, raw, kick
        self._clock, self._timing = clock, timing
        self._waiting: list[Read] = []
        """On the leader: the reads for the next round."""
        self._round: Round | None = None
        self._unasked: list[Read] = []
        """On a follower: the reads for the next question to the leader."""
        self._asked: dict[int, tuple[str, list[Read]]] = {}
        """On a follower: the open questions by number, each with the leader that was asked and the reads that wait."""
        self._unapplied: list[tuple[int, int, asyncio.Future[None]]] = []
        self._ids = itertools.count(1)
        self._closed: str | None = None
        """Why every read is refused, if it is."""
        self.handlers: dict[str, Callable[[str, Message], None]] = {
            "ri": self._on_question,
            "ri_ok": self._on_answer,
            "index_query": self._on_index_query,
            "index_answer": self._on_index_answer,
        }

    async def confirm(self, deadline: float) -> int:
        """The index for a linearizable read, already applied here when this returns. On the leader only.

        `deadline` is in monotonic seconds. Raises NotLeader, NoQuorum.
        """
        if not self._core.is_leader():
            raise NotLeader(f"{self._me} is not the leader; it knows this leader: {self._leader()}")
        answered: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        self.ask(partial(_set, answered), deadline)
        index = await answered
        await self.wait_applied(index, deadline)
        return index

    async def catch_up(self, deadline: float) -> int:
        """As `confirm`, on any node: a follower asks the leader, and asks again if leadership moves.

        When it returns, everything committed before the call is applied here. Raises NotLeader if no leader could be
        asked before `deadline`, and NoQuorum if no leader could confirm itself or this node is too far behind.
        """
        while True:
            answered: asyncio.Future[int] = asyncio.get_running_loop().create_future()
            self.ask(partial(_set, answered), deadline)
            try:
                index = await answered
            except NotLeader:
                if self._closed or self._clock.monotonic() + self._timing.heartbeat >= deadline:
                    raise
                await self._clock.sleep(self._timing.heartbeat)
            else:
                await self.wait_applied(index, deadline)
                return index

    def ask(self, answer: Answer, deadline: float) -> None:
        """Ask for the index of a linearizable read, on any node. `answer` gets it, or a refusal after which `catch_up`
        may still succeed. Until that index is applied here, the state is too old."""
        if self._closed:
            answer(NotLeader(self._closed))
        elif self._core.is_leader():
            self._wait_for_round(answer, deadline)
            self._kick()
        else:
            self._wait_for_question(answer, deadline)

    async def wait_applied(self, index: int, deadline: float) -> None:
        """Return once `index` is applied here. Raises NoQuorum at `deadline` (monotonic seconds), NotLeader."""
        if self._closed:
            raise NotLeader(self._closed)
        if self._core.raftLastApplied >= index:
            return
        applied: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        wait = (index, next(self._ids), applied)
        heapq.heappush(self._unapplied, wait)
        late = NoQuorum(f"index {index} was not applied here in time")
        timer = self._clock.call_later(deadline - self._clock.monotonic(), lambda: _set(applied, late))
        try:
            await applied
        finally:
            timer.cancel()
            if wait in self._unapplied:
                self._unapplied.remove(wait)
                heapq.heapify(self._unapplied)

    def tick(self) -> None:
        """Open the next round, or repeat the open round's questions to peers that have not answered. Release the reads
        whose index is applied."""
        current = self._round
        if not self._core.is_leader() or (current and current.term != self._core.raftCurrentTerm):
            self._refuse_own(NotLeader("leadership changed hands while the read waited"))
        elif current is not None:
            if all(read.is_over for read in current.reads):
                self._round = None
            elif self._clock.monotonic() - current.sent_at >= 2 * self._timing.heartbeat:
                self._send_questions(current)
        elif self._waiting and self._journal.term_at(self._core.raftCommitIndex) == self._core.raftCurrentTerm:
            self._open_round()
        while self._unapplied and self._unapplied[0][0] <= self._core.raftLastApplied:
            _set(heapq.heappop(self._unapplied)[2], None)

    def close(self, reason: str) -> None:
        """Refuse every read, now and later."""
        self._closed = reason
        refusal = NotLeader(reason)
        self._refuse_own(refusal)
        for _, _, applied in self._unapplied:
            _set(applied, refusal)
        for reads in (self._unasked, *(reads for _, reads in self._asked.values())):
            _settle(reads, refusal)

    def refuse_asked(self, peer: str | None, reason: str) -> None:
        """Refuse the reads for which `peer` was asked."""
        for number, (asked, reads) in list(self._asked.items()):
            if asked == peer:
                del self._asked[number]
                _settle(reads, NotLeader(reason))

    def _read(self, answer: Answer, deadline: float, late: str) -> Read:
        """A read that is refused at its deadline."""
        left = deadline - self._clock.monotonic()
        read = Read(answer, self._clock.call_later(left, lambda: read.settle(NoQuorum(late))))
        return read

    # --- the leader ---------------------------------------------------------------------------------------------------

    def _wait_for_round(self, answer: Answer, deadline: float) -> None:
        self._waiting.append(self._read(answer, deadline, "no majority confirmed this leader in time"))

    def _refuse_own(self, refusal: Unavailable) -> None:
        reads = (self._round.reads if self._round else []) + self._waiting
        self._round, self._waiting = None, []
        _settle(reads, refusal)

    def _open_round(self) -> None:
        reads, self._waiting = self._waiting, []
        self._round = Round(next(self._ids), self._core.raftCurrentTerm, self._core.raftCommitIndex, reads)
        self._send_questions(self._round)
        self._close_if_confirmed(self._round)

    def _send_questions(self, current: Round) -> None:
        current.sent_at = self._clock.monotonic()
        for peer in self._peers:
            if peer not in current.confirmed:
                self._raw(peer, {"type": "ri", "id": current.id, "t": current.term})

    def _close_if_confirmed(self, current: Round) -> None:
        if 2 * (len(current.confirmed) + 1) > len(self._peers) + 1:
            self._round = None
            _settle(current.reads, current.index)

    def _on_answer(self, peer: str, message: Message) -> None:
        current = self._round
        if current is None or not self._members.counts(peer) or not self._core.is_leader():
            return
        if (message["id"], message["t"]) == (current.id, current.term) and current.term == self._core.raftCurrentTerm:
            current.confirmed.add(peer)
            self._close_if_confirmed(current)

    def _on_index_query(self, peer: str, message: Message) -> None:
        link = self._members.linked(peer)

        def answer(outcome: int | Unavailable) -> None:
            if self._members.linked(peer) is not link:
                return  # a new process may have given this number to another question
            index = None if isinstance(outcome, Unavailable) else outcome
            self._core.tell_commit(peer)  # the read waits until that is applied
            self._raw(peer, {"type": "index_answer", "id": message["id"], "index": index})

        if self._core.is_leader():
            self._wait_for_round(answer, self._clock.monotonic() + self._timing.election_max)
        else:
            answer(NotLeader(f"{self._me} is not the leader"))

    # --- the other members --------------------------------------------------------------------------------------------

    def _on_question(self, peer: str, message: Message) -> None:
        if message["t"] == self._core.raftCurrentTerm and not self._journal.rejoining:  # it may have forgotten a term
            self._raw(peer, {"type": "ri_ok", "id": message["id"], "t": message["t"]})

    def _wait_for_question(self, answer: Answer, deadline: float) -> None:
        leader = self._leader()
        if leader is None:
            answer(NotLeader(f"{self._me} knows no leader it can reach"))
            return
        if not self._unasked:
            self._clock.call_later(0, self._ask_leader)
        late = f"the leader, {leader}, did not confirm a read index in time"
        self._unasked.append(self._read(answer, deadline, late))

    def _ask_leader(self) -> None:
        """Send one question for all reads that have arrived since the last one."""
        reads, self._unasked = self._unasked, []
        leader, number = self._leader(), next(self._ids)
        if not self._closed and leader is not None and self._raw(leader, {"type": "index_query", "id": number}):
            self._asked[number] = (leader, reads)
        else:
            _settle(reads, NotLeader(f"{self._me} knows no leader it can reach"))

    def _on_index_answer(self, peer: str, message: Message) -> None:
        asked, reads = self._asked.get(message["id"], ("", []))
        if asked == peer:
            del self._asked[message["id"]]
            index = message["index"]
            _settle(reads, NotLeader(f"{peer} could not confirm that it leads") if index is None else index)


def _settle(reads: list[Read], outcome: int | Unavailable) -> None:
    for read in reads:
        read.settle(outcome)


def _set(future: asyncio.Future[Any], outcome: object) -> None:
    """Set the result of a future, or the refusal, unless it is done."""
    if future.done():
        return
    if isinstance(outcome, Unavailable):
        future.set_exception(outcome)
    else:
        future.set_result(outcome)
