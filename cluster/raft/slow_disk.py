"""Holds Raft messages back while this node's disk is slow.

If a barrier (a sync of the journal) is not done in time, the node is *stalled* until it is, and its consensus core is
frozen. Messages from peers wait here, in order. The core is not ticked, and it appends and applies nothing. Outgoing
messages that depend on the write under way (acknowledgements, votes, requests for votes) wait here too. So the core
sees no difference between a slow sync and a fast sync, and is as safe as with a blocking barrier.

The event loop keeps running. Links stay up, clocks are compared, and reads and `/health` are answered. A leader goes on
sending empty heartbeats, which cover only durable entries, until its sync is *overdue*. It then falls silent, so that
the other members elect a leader that can write. The waiting messages show how long the others took for the same entry,
so a sync is not overdue while all disks are equally slow.

Waiting messages belong to one link and are dropped when that link ends, because a message of an old link must never be
answered on the next link.
"""

import math
from collections import Counter, deque
from collections.abc import Callable

from cluster.raft.journal import Journal
from cluster.raft.wire import RaftMessage
from cluster.runtime.clock import Clock

HELD_BYTES_MAX = 8 << 20
"""At most this many bytes of one peer's messages may wait for this node's disk.

A peer that sends more loses its link, and starts again on a new link.
"""
MESSAGE_OVERHEAD_BYTES = 256
"""Each waiting message counts as this many bytes, in addition to the size of its entries."""
OVERDUE_FACTOR = 4
"""A sync is overdue after the shortest election timeout and this many times what the other members took.

An equal disk may take three times as long, when RocksDB also syncs a new log file and its directory.
"""
OVERDUE_SECONDS_MAX = 7.0
"""A sync is overdue after this long even if no member is known to be faster."""


class DiskStallBuffer:
    """Holds back a node's incoming and outgoing Raft messages while a sync of its journal is under way."""

    def __init__(
        self,
        journal: Journal,
        *,
        peer_count: int,
        election_min: float,
        clock: Clock,
        send_raw: Callable[[str, RaftMessage], bool],
        reset: Callable[[str], None],
    ) -> None:
        """Create the buffer. `send_raw(peer, message)` sends without the filter, and `reset(peer)` closes a link."""
        self._journal = journal
        self._clock = clock
        self._send_raw = send_raw
        self._reset = reset
        self._inbound: deque[tuple[str, RaftMessage]] = deque()
        self._outbound: deque[tuple[str, RaftMessage]] = deque()
        self._bytes: Counter[str] = Counter()
        self._since = self._read_disk_time()
        self._peer_count = peer_count
        self._election_min = election_min
        self._faster_peers: set[str] = set()
        self._others_took = math.inf
        journal.before_write = self._start_measuring

    def _read_disk_time(self) -> float:
        """Read a clock that stands still while a finished write waits for a busy loop. That is not the disk's time."""
        return self._clock.monotonic() - self._journal.uncollected_seconds

    def _start_measuring(self) -> None:
        """Measure from the start of this write, unless messages still wait because of an earlier one."""
        if not self.is_stalled:
            self._since = self._read_disk_time()
            self._others_took = math.inf
            self._faster_peers.clear()

    @property
    def is_stalled(self) -> bool:
        """Return whether the Raft core is frozen, because a sync of the journal is under way or the messages that
        waited for a sync are not handled yet.
        """
        return self._journal.is_writing or bool(self._inbound) or bool(self._outbound)

    @property
    def stall_seconds(self) -> float | None:
        """Return the seconds for which the node has been stalled by its disk, or None if it is not stalled."""
        return self._read_disk_time() - self._since if self.is_stalled else None

    @property
    def _are_others_faster(self) -> bool:
        """Return whether a majority of other members has been much faster than the sync under way."""
        return (self.stall_seconds or 0.0) >= self._election_min + OVERDUE_FACTOR * self._others_took

    @property
    def is_overdue(self) -> bool:
        """Return whether the sync under way has taken so long that nobody should wait for it."""
        return self._are_others_faster or (self.stall_seconds or 0.0) >= max(self._election_min, OVERDUE_SECONDS_MAX)

    def list_faster_peers(self) -> list[str]:
        return sorted(self._faster_peers) if self._are_others_faster else []

    def _compare_progress(self, peer: str, message: RaftMessage) -> None:
        """Note when a waiting message shows that a majority has gone ahead without this node."""
        journal = self._journal
        if message.get("success") and message["next_node_idx"] > journal.last_index > journal.durable_index:
            self._faster_peers.add(peer)
        # A follower may have got its last entry late, so only the commit of a further one says how fast the others are.
        if 2 * len(self._faster_peers) > self._peer_count + 1 or message.get("commit_index", 0) > journal.last_index:
            self._others_took = min(self._others_took, self.stall_seconds or 0.0)

    def send_when_durable(self, peer: str, message: RaftMessage) -> RaftMessage | None:
        """Return ``message`` for immediate sending if the journal data that it depends on is durable.

        Otherwise return None, and send the message to ``peer`` once that data is durable.

        The message gets the field `b`, which is the number of the synced batch that made the data durable, or of a
        later batch.
        """
        if not self._outbound and self._journal.begin_syncing_changes():
            return self._add_batch_number(message)
        self._outbound.append((peer, message))
        return None

    def hold_if_stalled(self, peer: str, message: RaftMessage) -> bool:
        """Keep a peer's ``message`` for later if the node is stalled by its disk, and return True.

        Return False if the node is not stalled, so that the message must be handled now.
        """
        if not self.is_stalled:
            return False
        self._bytes[peer] += MESSAGE_OVERHEAD_BYTES + sum(len(command) for command, _, _ in message.get("entries", ()))
        if self._bytes[peer] > HELD_BYTES_MAX:
            self._reset(peer)
        else:
            self._inbound.append((peer, message))
            self._compare_progress(peer, message)
        return True

    def forget(self, peer: str) -> None:
        """Drop the waiting messages of a link that has ended."""
        self._inbound = deque(waiting for waiting in self._inbound if waiting[0] != peer)
        self._outbound = deque(waiting for waiting in self._outbound if waiting[0] != peer)
        del self._bytes[peer]

    def end_stall_if_durable(self) -> tuple[float, deque[tuple[str, RaftMessage]]] | None:
        """End the stall if the journal is durable now, and send the outgoing messages that waited.

        Return how many seconds the stall took, and the incoming messages to handle. Return None if the disk is still
        writing.
        """
        seconds = self.stall_seconds or 0.0
        if not self._journal.begin_syncing_changes():
            return None
        inbound = self._inbound
        self._inbound = deque()
        self._bytes.clear()
        while self._outbound:
            peer, message = self._outbound.popleft()
            self._send_raw(peer, self._add_batch_number(message))
        return seconds, inbound

    def _add_batch_number(self, message: RaftMessage) -> RaftMessage:
        return message | {"b": self._journal.last_promise_batch_number}
