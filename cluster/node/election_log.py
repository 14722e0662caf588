"""Records the elections that a node sees in its history of events, and lists the latest ones for `GET /members`."""

from collections.abc import Iterable

import msgspec

from cluster.events.elections import ElectionCause
from cluster.events.event import Event, EventKind
from cluster.events.history import EventHistory
from cluster.raft.driver import Raft

ELECTIONS_KEPT = 10
WITNESS_SECONDS = 5.0
"""A follower that has been without a leader for longer may itself have been absent during the election."""


class Election(msgspec.Struct, frozen=True):
    """Describes a Raft term that had a leader.

    ``at_ms`` is the time at which a node learned of the election, in milliseconds since 1970. It is None if the node
    was absent during the election.
    """

    term: int
    leader: str
    at_ms: int | None


class ElectionLog:
    """Records each new leader, with what this node knows about the cause."""

    def __init__(self, history: EventHistory, raft: Raft) -> None:
        self._history = history
        self._raft = raft
        self._term = max((each.term for each in self.elections), default=0)
        self._leader: str | None = None
        self._previous_leader: str | None = None
        self._previous_peers = raft.peer_ids
        self._known_since = float("-inf")
        self._led_until = float("-inf")

    @property
    def elections(self) -> list[Election]:
        """Return the latest elections of the history, the oldest first."""
        return [
            Election(each.term, each.node, None if each.code == ElectionCause.LEARNED else each.at_ms)
            for each in self._history.list_events(EventKind.ELECTION)[-ELECTIONS_KEPT:]
            if each.term and each.node
        ]

    def note_leader_contact(self) -> None:
        """Remember until when the current leader has been leading. Call this regularly."""
        if self._leader == self._history.node:
            self._led_until = max(self._led_until, self._raft.get_time_majority_was_heard())
        elif self._leader is not None:
            self._led_until = max(self._led_until, self._raft.last_heartbeat_at)

    def record_leader(self, term: int, leader: str | None) -> None:
        """Record an election if this node has learned of a leader in a new term."""
        if leader in (None, self._history.node):  # otherwise, the last heartbeat is already the new leader's
            self.note_leader_contact()
        self._leader = leader
        if leader is None:
            return
        if term > self._term:
            self._term = term
            self._record_election(term, leader)
        self._previous_leader = leader
        self._previous_peers = self._raft.peer_ids
        self._known_since = self._history.clock.monotonic()
        self._led_until = self._known_since

    def _record_election(self, term: int, leader: str) -> None:
        now = self._history.clock.monotonic()
        has_won = leader == self._history.node
        previous = self._previous_leader
        handover = self._raft.last_handover
        recently = now - self._raft.timeouts.stretch(WITNESS_SECONDS)
        if handover.asked_at >= max(self._known_since, recently):
            cause = ElectionCause.HANDOVER
            text = f"{previous} had handed over"
            if handover.reason is not None:
                text += f" because {handover.reason.value}"
        elif not has_won and self._led_until < recently:
            cause = ElectionCause.LEARNED
            text = "the time and cause of its election are unknown"
        elif previous is None:
            cause = ElectionCause.START
            text = "it had found no leader since its start"
        elif self._raft.peer_ids != self._previous_peers:
            cause = ElectionCause.MEMBERS
            text = "the members had changed"
        elif has_won:
            cause = ElectionCause.SILENT_LEADER
            text = "it had lost its majority" if previous == leader else f"{previous} had gone silent"
        else:
            cause = ElectionCause.UNKNOWN
            text = f"{previous} had led before, and only the history of {leader} could give the cause"
        is_gap_known = cause not in (ElectionCause.LEARNED, ElectionCause.START) and previous is not None
        event = Event(
            kind=EventKind.ELECTION,
            code=cause,
            node=leader,
            subject=previous,
            text=text,
            at_ms=self._history.now_ms,
            term=term,
            leaderless_ms=round(1000 * (now - self._led_until)) if is_gap_known else None,
        )
        self._history.add(event)


def merge_elections(elections: Iterable[Election]) -> list[Election]:
    """Merge the leader elections that several nodes have seen into one list, the newest first.

    The earliest reported time of each election is used, since a node that was cut off learns of an election late.
    """
    by_time = sorted(elections, key=lambda election: float("inf") if election.at_ms is None else election.at_ms)
    by_term = {election.term: election for election in reversed(by_time)}
    return [by_term[term] for term in sorted(by_term, reverse=True)[:ELECTIONS_KEPT]]
