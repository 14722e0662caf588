"""Decides how much of the Raft log is kept, and helps peers that need older entries.

The log is cut behind the newest verified snapshot, but always keeps the entries that slower peers may still ask for. A
peer that needs entries from before the cut has to install a snapshot. The leader tells that peer where the log begins
(`behind`), and the peer installs a snapshot (install.py) and reports the snapshot's index (`installing`). That report
creates a lease, which keeps the log from that index on. The lease then follows the peer's progress until the peer has
caught up, also across restarts. Otherwise the peer would be behind again when it is done. A lease ends when its peer
stays silent. The log is also kept for each connected follower. Both are limited in bytes, and both give way when
this node's disk is low, since a peer that never finishes must not stop the other members. A leader's leases end with
its leadership, because its peers then get their entries from the next leader.

The journal makes the cut itself. This module neither reads nor writes snapshots.
"""

from collections.abc import Callable
from dataclasses import dataclass

import structlog

from cluster.raft.journal import Journal
from cluster.raft.replica import Replica
from cluster.raft.wire import RaftMessage
from cluster.runtime.clock import Clock

BEHIND_NOTICE_INTERVAL_SECONDS = 1.0
"""The leader tells a peer at most once in this many seconds that the peer must install a snapshot.

The peer may have a new leader by the next notice, so it always answers its current leader.
"""
LEASE_SECONDS = 600.0
LEASED_LOG_BYTES_MAX = 1 << 30
COMPACTION_SHARE_DIVISOR = 10
"""The log is compacted only if the share of dropped entries is at least one divided by this number.

Each compaction leaves a deleted range that later reads must skip.
"""

_log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class LogRetentionLimits:
    """Says how much of the Raft log is kept even if a snapshot covers it: the last ``entries`` entries, or fewer if
    they exceed ``size`` bytes.
    """

    entries: int = 10_000
    size: int = 256 << 20


DEFAULT_LOG_LIMITS = LogRetentionLimits()


@dataclass(frozen=True, slots=True)
class LogLease:
    """Promises a peer that is installing a snapshot that the log is kept from `index` on, until the monotonic time
    `until`.
    """

    index: int
    until: float


class LogRetention:
    """Compacts one node's log, and keeps the entries that peers need while they install a snapshot."""

    def __init__(
        self,
        core: Replica,
        journal: Journal,
        *,
        send_raw: Callable[[str, RaftMessage], bool],
        clock: Clock,
        keep: LogRetentionLimits,
        install: Callable[[str, int], int | None],
    ) -> None:
        """Create the retention for one Raft group.

        `install(leader, min_index)` makes a follower install a snapshot at `min_index` or later. It returns the index
        of the one being installed, or None.
        """
        self._core = core
        self._journal = journal
        self._send_raw = send_raw
        self._clock = clock
        self._keep = keep
        self._install = install
        self._notified_at: dict[str, float] = {}
        self._leases: dict[str, LogLease] = {}
        self._waits_for_peers = True
        self._has_kept_entries_for_peers = False
        self.has_deleted_entries_kept_for_peers = False
        """This is set when such entries are deleted. Whoever frees their disk space resets it."""

    # --- the cut ------------------------------------------------------------------------------------------------------

    def compact_log(self, behind: int, applied: int) -> bool:
        """Drop the log entries that the snapshot at the index ``behind`` covers, unless the log's limits or a peer's
        lease keep them. Return whether any entries were dropped.

        The last applied entry and its predecessor are always kept, because a restart needs them.

        Call this between two ticks. The next sync of the journal makes the change durable.
        """
        needed = self._list_indexes_that_peers_need()
        first = self._find_new_first_index(behind - 1, applied - 1, *needed)
        if first is None:
            self._has_kept_entries_for_peers |= self._find_new_first_index(behind - 1, applied - 1) is not None
            return False
        self.delete_entries_before(first)
        self.has_deleted_entries_kept_for_peers |= self._has_kept_entries_for_peers
        self._has_kept_entries_for_peers = False
        return True

    def stop_waiting_for_peers(self) -> None:
        """Keep no entries beyond the log's limits, because the disk is low. A slow peer then needs a new snapshot."""
        self._waits_for_peers = False

    def resume_waiting_for_peers(self) -> None:
        self._waits_for_peers = True

    def end_leases(self) -> None:
        """End all leases, because this node's leadership has ended."""
        self._leases.clear()

    def delete_entries_before(self, first: int) -> None:
        """Drop the log entries before the index `first`, even if the log's limits or a peer's lease would keep them.

        `first` must precede the last applied entry.
        """
        journal = self._journal
        _log.info("log cut", before=first, was=journal.first_index, last=journal.last_index)
        journal.delete_entries_before(first)
        self._leases = {peer: lease for peer, lease in self._leases.items() if lease.index >= first}

    def _find_new_first_index(self, *needed: int) -> int | None:
        """Return the index at which the log would begin after a compaction that keeps the ``needed`` indexes, or None
        if the compaction would drop too few entries.
        """
        journal = self._journal
        kept = max(journal.last_index - self._keep.entries + 1, 0)
        if journal.size > self._keep.size:
            kept = max(kept, journal.find_first_index_within_size(self._keep.size))
        first = min(kept, *needed)
        return first if COMPACTION_SHARE_DIVISOR * (first - journal.first_index) >= len(journal) else None

    def _list_indexes_that_peers_need(self) -> list[int]:
        needed = list(self.list_active_leases().values())
        if self._core.is_leader() and self._may_keep_entries_for_peers():
            stored = map(self._core.match_index, self._core.list_connected_peers())
            needed += [index for index in stored if index >= self._journal.first_index]
        return needed

    def _may_keep_entries_for_peers(self) -> bool:
        return self._waits_for_peers and self._journal.size <= LEASED_LOG_BYTES_MAX

    def needs_snapshot(self) -> bool:
        """Return whether the log exceeds its limit in bytes, and a new snapshot would allow it to be compacted."""
        if self._journal.size <= self._keep.size:
            return False
        needed = self._list_indexes_that_peers_need()
        return self._find_new_first_index(self._journal.last_index - 1, *needed) is not None

    def list_active_leases(self) -> dict[str, int]:
        """Return the peers that are installing a snapshot or catching up after it, each with the index from which the
        log is kept for that peer. Drop the leases that have ended.
        """
        if not self._may_keep_entries_for_peers():
            self._leases.clear()
        for peer in list(self._leases):
            self.record_peer_progress(peer, self._core.match_index(peer))
        now = self._clock.monotonic()
        self._leases = {peer: lease for peer, lease in self._leases.items() if now < lease.until}
        return {peer: lease.index for peer, lease in self._leases.items()}

    def record_peer_progress(self, peer: str, stored: int) -> None:
        """Renew the lease of a peer that has stored further entries, or end the lease if the peer has caught up."""
        lease = self._leases.get(peer)
        if lease is None or stored < lease.index:
            return
        if stored >= self._journal.highest_commit_index:
            del self._leases[peer]
        elif stored > lease.index:
            self._leases[peer] = LogLease(stored, self._clock.monotonic() + LEASE_SECONDS)

    # --- between the leader and a peer that is behind -----------------------------------------------------------------

    def notify_peer_it_is_behind(self, peer: str) -> None:
        """On the leader, tell ``peer`` that the log no longer has the entries that the peer needs."""
        now = self._clock.monotonic()
        first = self._journal.first_index
        if now - self._notified_at.get(peer, -BEHIND_NOTICE_INTERVAL_SECONDS) >= BEHIND_NOTICE_INTERVAL_SECONDS:
            self._notified_at[peer] = now
            # The peer may choose any snapshot from here on, and a short download ends before the peer can report it.
            self._leases.setdefault(peer, LogLease(first, now + LEASE_SECONDS))
            term = self._core.raftCurrentTerm
            first_term = self._journal.get_term_at_index(first)
            self._send_raw(peer, {"type": "behind", "t": term, "first": first, "first_term": first_term})

    def on_behind_notice(self, peer: str, message: RaftMessage) -> None:
        """On a follower, handle the leader's notice that its log begins at `first`, and request a snapshot if needed.

        This node is behind only if it has neither applied nor stored that entry.
        """
        first = message["first"]
        if (peer, message["t"]) != (self._core.leader_id(), self._core.raftCurrentTerm):
            return
        if first <= self._core.raftLastApplied or self._journal.get_term_at_index(first) == message["first_term"]:
            return
        index = self._install(peer, first)
        if index is not None:
            self._send_raw(peer, {"type": "installing", "t": message["t"], "index": index})

    def on_snapshot_install_report(self, peer: str, message: RaftMessage) -> None:
        """On the leader, grant a lease to a peer that reports that it is installing the snapshot at `index`."""
        if message["t"] == self._core.raftCurrentTerm and self._core.is_leader():
            self.retain_log_for_peer(peer, message["index"])

    def retain_log_for_peer(self, peer: str, index: int) -> None:
        """Keep the log from `index` on for a limited time, for a peer that installs the snapshot at that index."""
        if index < self._journal.first_index:
            return  # its lease has ended, and the entries after that snapshot are gone
        existing = self._leases.get(peer)
        if existing is None or existing.index != index:
            _log.info("a peer installs a snapshot", peer=peer, index=index)
        self._leases[peer] = LogLease(index, self._clock.monotonic() + LEASE_SECONDS)
