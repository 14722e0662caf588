"""Provides the consensus core of one node: PySyncObj's SyncObj with its replication and its apply step replaced.

The library's roles, terms, vote rule, commit rule and the leader's reply handler are kept. These parts are replaced,
because as released they lose acknowledged entries or can be made to:

* **Replication.** The library pipelines and then jumps back on each acknowledgement. Here a peer has at most one append
  with entries in flight (etcd calls this the probe state of a Progress), of limited size; in between it gets empty
  appends. There is no chunked path and no snapshot path, so pickle is not needed.
* **Apply.** Each committed entry goes to the state machine exactly once, by index. No-ops go there too, so that the
  machine's own applied index has no gaps. An exception in the machine ends the process: the library would retry a
  failing entry for ever, on every node in turn.
* **Compaction** by the library is switched off.

This module does not use the disk or the network itself.
"""

from __future__ import annotations

import zlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from typing import cast

import pysyncobj.syncobj as library
from pysyncobj.node import Node
from pysyncobj.syncobj import SyncObj, SyncObjConf
from pysyncobj.transport import Transport

from cluster.raft import pysyncobj_internals
from cluster.raft.journal import Journal
from cluster.raft.wire import COMMAND_BYTES_MAX, RaftMessage
from cluster.runtime import exits
from cluster.runtime.clock import Clock
from cluster.runtime.exits import ExitCode
from cluster.runtime.randomness import Entropy

ELECTION_MIN_SECONDS = 0.5


class Role(Enum):
    """The role of a node in Raft (Raft §5.1)."""

    FOLLOWER = auto()
    CANDIDATE = auto()
    LEADER = auto()


_ROLES = {
    library._RAFT_STATE.FOLLOWER: Role.FOLLOWER,
    library._RAFT_STATE.CANDIDATE: Role.CANDIDATE,
    library._RAFT_STATE.LEADER: Role.LEADER,
}


@dataclass(frozen=True, slots=True)
class Timing:
    """The timing of Raft's heartbeats, elections and clock checks, in seconds unless the name says otherwise."""

    heartbeat: float = 0.05
    election_min: float = ELECTION_MIN_SECONDS
    election_max: float = 1.0
    skew_max_us: int = 500_000
    """A leader whose wall clock is further than this from the members' median hands leadership over."""
    ahead_max_us: int = 2_000_000
    """A follower refuses new entries stamped further than this ahead of its own wall clock."""

    @property
    def quiet_heartbeat(self) -> float:
        """The interval between heartbeats while the leader has nothing new to send.

        Three of them fit into the shortest election timeout, and also into the default one, because members get a new
        configuration file one by one.
        """
        return max(self.heartbeat, min(self.election_min, ELECTION_MIN_SECONDS) / 3)


class RaftMember(Node):
    """A node id whose hash is the same in every process, so that a seed replays the same schedule."""

    def __hash__(self) -> int:
        return zlib.crc32(self.id.encode())


@dataclass(frozen=True, slots=True)
class InFlightAppend:
    """An append with entries that the peer has not answered yet."""

    term: int
    last_index: int
    sent_at: float


class ApplySuspended(Exception):
    """Raised to end the library's loop over committed entries, once this node may apply nothing more."""


class Replica(SyncObj):
    """The Raft core: PySyncObj's `SyncObj` with safe replication and applying.

    Names without an underscore are ours. They are methods, never properties, because the library calls `getattr` on
    every attribute before the object is complete.
    """

    def __init__(
        self,
        *,
        me: str,
        peers: Sequence[str],
        journal: Journal,
        transport: Transport,
        clock: Clock,
        entropy: Entropy,
        timing: Timing,
        apply: Callable[[int, int, bytes | None], object],
        on_elected: Callable[[], None],
        on_behind: Callable[[str], None],
    ) -> None:
        """Create the core.

        `apply(index, term, payload)` gets every committed entry; the payload of a no-op is None. `on_elected` is called
        for a new leadership before anything is applied under it, and `on_behind` for a peer that needs entries which
        the log no longer holds.
        """
        self._journal, self._clock, self._entropy, self._timing = journal, clock, entropy, timing
        self._apply, self._on_behind = apply, on_behind
        self._flights: dict[str, InFlightAppend] = {}
        self._sent_commit: dict[str, int] = {}
        """The commit index that was last sent to each peer."""
        self._beat_at = float("-inf")
        self._applied = 1
        self._suspended = False
        self.may_campaign = False
        pysyncobj_internals.patch_library(clock)
        super().__init__(
            RaftMember(me),
            [RaftMember(peer) for peer in peers],
            conf=_build_library_config(timing, journal, on_elected),
            transport=transport,
        )
        self._SyncObj__serializer = None  # snapshots never go through the library

    # --- replaced steps of the library --------------------------------------------------------------------------------

    def _SyncObj__doApplyCommand(self, command: bytes) -> object:
        if self._suspended:
            raise ApplySuspended
        index = self.raftLastApplied + 1
        if index <= self._applied:
            return None
        if index != self._applied + 1:
            exits.exit_fatally(
                ExitCode.BUG, "an entry would be applied out of order", index=index, applied=self._applied
            )
        result = self._apply(index, cast(int, self._journal.term_at(index)), payload_of(command))
        self._applied = index
        return result

    def _SyncObj__applyLogEntries(self) -> bool:
        """Apply the committed entries, unless a sync of the journal is under way.

        A write of the state would have to wait for that sync, and would depend on data that is not durable.
        """
        try:
            return not self._journal.is_writing and bool(super()._SyncObj__applyLogEntries())
        except ApplySuspended:
            return False

    def _SyncObj__sendAppendEntries(self) -> None:
        """Send a heartbeat to every connected peer, with entries if the peer lacks some and has none in flight."""
        self._beat_at = self._clock.monotonic()
        for peer in self.connected_peers():
            self._send_append(peer, entries=self._lacks_entries(peer))
        self._plan_heartbeat()

    def _plan_heartbeat(self) -> None:
        """Choose the time of the next heartbeat. It can wait once all peers know that the whole log is committed."""
        is_quiet = all(self._sent_commit.get(peer) == self._journal.last_index for peer in self.connected_peers())
        pause = self._timing.quiet_heartbeat if is_quiet else self._timing.heartbeat
        self._SyncObj__newAppendEntriesTime = self._beat_at + pause

    def _SyncObj__tryLogCompaction(self) -> None:
        """Do nothing: the library would write the whole state as a pickle. The log is cut in retention.py."""

    def _SyncObj__generateRaftTimeout(self) -> float:
        spread = self._timing.election_max - self._timing.election_min
        return self._timing.election_min + spread * self._entropy.random()

    # --- replication --------------------------------------------------------------------------------------------------

    def replicate(self) -> None:
        """On the leader, send missing entries at once to all peers that have none in flight."""
        if self.is_leader():
            for peer in self.connected_peers():
                if self._lacks_entries(peer):
                    self._send_append(peer, entries=True)
            self._plan_heartbeat()

    def send_empty_heartbeats(self) -> None:
        """Send empty appends at the pace of heartbeats while the leader is stalled.

        Their commit index is that of the last tick, so everything that it covers is durable.
        """
        if self.is_leader() and self._clock.monotonic() > self._SyncObj__newAppendEntriesTime:
            self._beat_at = self._clock.monotonic()
            for peer in self.connected_peers():
                self._send_append(peer, entries=False)
            self._plan_heartbeat()

    def send_commit_index(self, peer: str) -> None:
        """Send a peer the commit index now, if it would otherwise learn it only with the next heartbeat."""
        if self.is_leader() and self._sent_commit.get(peer) != self.raftCommitIndex:
            self._send_append(peer, entries=False)

    def on_append_response(self, peer: str, next_index: int, reset: bool) -> None:
        """Stop treating a peer's append as in flight, if the peer's response covers or rejects it."""
        flight = self._flights.get(peer)
        if flight and (reset or next_index > flight.last_index):
            del self._flights[peer]

    def set_next_index(self, peer: str, next_index: int) -> None:
        """Set the next entry to send to a peer whose acknowledgements do not count, not even as a sign of life."""
        self._SyncObj__raftNextIndex[RaftMember(peer)] = next_index

    def reset_peer_progress(self, peer: str) -> None:
        """Forget what a peer has acknowledged, because its link has ended or begun.

        Its disk may have been restored to an earlier state, so entries count again only when it acknowledges them
        again.
        """
        self._flights.pop(peer, None)
        self._sent_commit.pop(peer, None)
        self._SyncObj__raftMatchIndex[RaftMember(peer)] = 0

    def _lacks_entries(self, peer: str) -> bool:
        following = self._next_index(peer)
        reachable = self._journal.first_index < following <= self._journal.last_index
        return reachable and self._get_append_in_flight(peer) is None

    def _get_append_in_flight(self, peer: str) -> InFlightAppend | None:
        """Return the append that a peer has not answered yet, or None.

        After an election timeout the append no longer counts and is sent again, because the peer may have dropped it
        without a response on account of its timestamp.
        """
        flight = self._flights.get(peer)
        overdue = self._clock.monotonic() - self._timing.election_max
        return flight if flight and flight.term == self.raftCurrentTerm and flight.sent_at > overdue else None

    def _next_index(self, peer: str) -> int:
        return min(self._SyncObj__raftNextIndex[RaftMember(peer)], self._journal.last_index + 1)

    def _send_append(self, peer: str, *, entries: bool) -> None:
        journal, following = self._journal, self._next_index(peer)
        if following <= journal.first_index:
            # Our log no longer reaches back to this peer. It will refuse an append placed after our last entry, which
            # changes nothing there but still counts as a heartbeat, so the peer starts no election.
            following = journal.last_index + 1
            self._on_behind(peer)
        flight = self._get_append_in_flight(peer)
        previous = following - 1
        if flight and not entries and flight.last_index >= journal.first_index:  # the log may have been cut since then
            previous = flight.last_index
        batch = journal[following - journal.first_index :] if entries else []
        if batch:
            self._flights[peer] = InFlightAppend(self.raftCurrentTerm, batch[-1][1], self._clock.monotonic())
        message = {
            "type": "append_entries",
            "term": self.raftCurrentTerm,
            "commit_index": self.raftCommitIndex,
            "prevLogIdx": previous,
            "prevLogTerm": journal.term_at(previous),
            "entries": batch,
        }
        self._sent_commit[peer] = self.raftCommitIndex
        self._SyncObj__transport.send(RaftMember(peer), message)

    # --- for the message filter and the driver ------------------------------------------------------------------------

    def role(self) -> Role:
        return _ROLES[self._SyncObj__raftState]

    def is_leader(self) -> bool:
        return self._isLeader()

    def leader_id(self) -> str | None:
        leader = self._getLeader()
        return leader.id if leader else None

    def library_node(self, peer: str) -> Node:
        """Return the object by which the library identifies a peer."""
        return RaftMember(peer)

    def connected_peers(self) -> list[str]:
        return sorted(node.id for node in self._SyncObj__connectedNodes)

    def match_index(self, peer: str) -> int:
        """Return the index of the last entry that a peer is known to store. This is meaningful only on the leader."""
        return self._SyncObj__raftMatchIndex.get(RaftMember(peer), 0)

    def is_alone(self) -> bool:
        """Return whether the group has a single member."""
        return not self._SyncObj__otherNodes

    def resume(self, applied: int) -> None:
        """Continue from the state store, which holds every entry up to `applied`."""
        self._applied = self._SyncObj__raftLastApplied = max(1, applied)
        self._SyncObj__raftCommitIndex = max(self.raftCommitIndex, self._applied)
        self._journal.setRaftCommitIndex(self.raftCommitIndex)

    def append(self, payload: bytes, callback: Callable[[object, int], None]) -> None:
        """Append one regular entry to the leader's own log at once.

        `callback(result, FAIL_REASON)` reports its result. It is called at most once, and never if the process stops
        first.
        """
        if len(payload) >= COMMAND_BYTES_MAX:
            exits.exit_fatally(ExitCode.BUG, "a log entry is too long", bytes=len(payload), limit=COMMAND_BYTES_MAX - 1)
        self._applyCommand(payload, callback, library._COMMAND_TYPE.REGULAR)
        self._checkCommandsToApply()

    def refuse_forward(self, message: RaftMessage) -> None:
        """Fail a command that the library wants to forward to the leader. We never forward here."""
        callback = self._SyncObj__commandsWaitingReply.pop(message.get("request_id", 0), None)
        if callback is not None:
            callback(None, library.FAIL_REASON.NOT_LEADER)

    def hand_over(self, peer: str) -> None:
        """Ask a peer that stores our whole log to campaign at once (Raft dissertation §3.10)."""
        self.transferLeadership(RaftMember(peer))

    def receive(self, peer: str, message: RaftMessage) -> None:
        """Pass the library a message that the message filter has accepted."""
        self._SyncObj__onMessageReceived(RaftMember(peer), message)

    def next_deadline(self) -> float:
        """Return when the next heartbeat or election is due, even if no message arrives."""
        if not self.is_leader():
            return self.election_deadline()
        return float("inf") if self.is_alone() else self._SyncObj__newAppendEntriesTime

    def election_deadline(self) -> float:
        return self._SyncObj__raftElectionDeadline

    def set_election_deadline(self, deadline: float) -> None:
        self._SyncObj__raftElectionDeadline = deadline

    def _SyncObj__connectedToAnyone(self) -> bool:
        """Return whether the library may campaign now. It calls this only right before it campaigns.

        The library reads its clock again at that point, so an election may have become due since the pre-vote was
        checked. Without the permission from the pre-vote, the node does not campaign.
        """
        return self.may_campaign and (self.is_alone() or bool(self._SyncObj__connectedNodes))

    def reset_election(self) -> None:
        """Restart the election timer with a whole timeout. The only member of a group need not wait at all."""
        timeout = 0.0 if self.is_alone() else self._SyncObj__generateRaftTimeout()
        self.set_election_deadline(self._clock.monotonic() + timeout)

    def suspend(self) -> None:
        """Stop applying entries in this process. The node still stores entries and votes."""
        self._suspended = True

    def is_suspended(self) -> bool:
        return self._suspended

    def end_transfer(self) -> None:
        """Accept the leader's messages again, after its request that this node take over has expired."""
        self._SyncObj__transferInProgress = False


def payload_of(command: bytes) -> bytes | None:
    """Return the part of a log entry's command that is for the state machine, or None for a no-op."""
    return command[1:] if command[0] == library._COMMAND_TYPE.REGULAR else None


def _build_library_config(timing: Timing, journal: Journal, on_elected: Callable[[], None]) -> SyncObjConf:
    def on_state(_old: int, new: int) -> None:
        if _ROLES[new] is Role.LEADER:
            on_elected()

    return SyncObjConf(
        autoTick=False,
        journalFile=journal,  # type: ignore[arg-type]  # see pysyncobj_internals._use_given_journal
        appendEntriesUseBatch=True,
        appendEntriesPeriod=timing.heartbeat,
        raftMinTimeout=timing.election_min,
        raftMaxTimeout=timing.election_max,
        leaderFallbackTimeout=timing.election_max,
        connectionTimeout=2 * timing.election_max,
        commandsWaitLeader=False,
        dynamicMembershipChange=False,
        onStateChanged=on_state,
    )
