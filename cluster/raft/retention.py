"""Decides how much of the log stays, and helps peers that need older entries.

The log is cut behind the newest checked snapshot, but always keeps the entries that slower peers may still ask for. A
peer that needs entries from before the cut has to install a snapshot. The leader tells it where the log begins
(`behind`); the peer installs a snapshot (install.py) and reports which one (`installing`). That report creates a lease:
the log stays from that entry on, or the peer would be behind again when it is done. Leases are limited in time and
bytes, since a peer that never finishes must not fill the disks of the others.

The journal makes the cut itself. This module neither reads nor writes snapshots.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

import structlog

from cluster.raft.journal import Journal
from cluster.raft.replica import Replica
from cluster.raft.wire import Message
from cluster.runtime.clock import Clock

BEHIND_SECONDS = 1.0
"""The time between two reminders to one peer. The peer may have a new leader by then, so each answer goes to the
current one."""
LEASE_SECONDS = 600.0
LEASE_BYTES = 1 << 30
SHARE = 10
"""A cut drops at least one in this many entries, because each cut leaves a deleted range that later reads must skip."""

_log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class Keep:
    """How much of the log stays behind the newest snapshot: this many entries, unless they exceed this many bytes."""

    entries: int = 10_000
    size: int = 256 << 20


KEEP = Keep()


@dataclass(frozen=True, slots=True)
class Lease:
    """The log stays from `index` on until this time."""

    index: int
    until: float


class Retention:
    """One node's part. While the node leads, it informs peers and grants leases."""

    def __init__(
        self,
        core: Replica,
        journal: Journal,
        *,
        raw: Callable[[str, Message], bool],
        clock: Clock,
        keep: Keep,
        install: Callable[[str, int], int | None],
    ) -> None:
        """`install(leader, least)` makes a follower install a snapshot at `least` or later. It returns the index of the
        one being installed, or None."""
        self._core, self._journal, self._raw, self._clock = core, journal, raw, clock
        self._keep, self._install = keep, install
        self._told: dict[str, float] = {}
        self._leases: dict[str, Lease] = {}

    # --- the cut ------------------------------------------------------------------------------------------------------

    def cut(self, behind: int, applied: int) -> bool:
        """Drop the entries that are neither kept nor leased. Call it between two ticks; the next barrier makes it
        durable."""
        first = self._first_kept(behind, applied)
        if first is not None:
            self.cut_before(first)
        return first is not None

    def cut_before(self, first: int) -> None:
        """Drop the entries before `first`, also those that are kept or leased. It must be before the last applied
        entry."""
        journal = self._journal
        _log.info("log cut", before=first, was=journal.first_index, last=journal.last_index)
        journal.cut_before(first)
        self._leases = {peer: lease for peer, lease in self._leases.items() if lease.index >= first}

    def _first_kept(self, behind: int, applied: int) -> int | None:
        """Where the log would begin after a cut; None if that would drop too little.

        At least two entries stay, the last applied one and the one before it: a restart needs them.
        """
        journal = self._journal
        kept = max(journal.last_index - self._keep.entries + 1, 0)
        if journal.size > self._keep.size:
            kept = max(kept, journal.first_within(self._keep.size))
        first = min(kept, behind - 1, applied - 1, *self.leases().values())
        return first if SHARE * (first - journal.first_index) >= len(journal) else None

    def is_full(self) -> bool:
        """Whether the log is larger, in bytes, than the part to keep, and could be cut behind a new snapshot. Then one
        is due."""
        last = self._journal.last_index
        return self._journal.size > self._keep.size and self._first_kept(last, last) is not None

    def leases(self) -> dict[str, int]:
        """The peers that are installing a snapshot, each with the entry from which the log is kept for it."""
        now, too_long = self._clock.monotonic(), self._journal.size > LEASE_BYTES
        for peer, lease in list(self._leases.items()):
            if too_long or now >= lease.until or self._core.match_index(peer) >= lease.index:
                del self._leases[peer]
        return {peer: lease.index for peer, lease in self._leases.items()}

    # --- between the leader and a peer that is behind -----------------------------------------------------------------

    def tell(self, peer: str) -> None:
        """On the leader: tell a peer that the log does not reach back far enough for it."""
        now, first = self._clock.monotonic(), self._journal.first_index
        if now - self._told.get(peer, -BEHIND_SECONDS) >= BEHIND_SECONDS:
            self._told[peer] = now
            term, first_term = self._core.raftCurrentTerm, self._journal.term_at(first)
            self._raw(peer, {"type": "behind", "t": term, "first": first, "first_term": first_term})

    def on_behind(self, peer: str, message: Message) -> None:
        """On a follower: the leader's log begins at `first`. This node is behind only if it has neither applied nor
        stored that entry."""
        first = message["first"]
        if (peer, message["t"]) != (self._core.leader_id(), self._core.raftCurrentTerm):
            return
        if first <= self._core.raftLastApplied or self._journal.term_at(first) == message["first_term"]:
            return
        index = self._install(peer, first)
        if index is not None:
            self._raw(peer, {"type": "installing", "t": message["t"], "index": index})

    def on_installing(self, peer: str, message: Message) -> None:
        """On the leader: a peer installs the snapshot at `index`."""
        if message["t"] == self._core.raftCurrentTerm and self._core.is_leader():
            self.lease(peer, message["index"])

    def lease(self, peer: str, index: int) -> None:
        """Keep the log for a node that installs the snapshot at `index`."""
        if index < self._journal.first_index:
            return  # its lease has ended, and the entries after that snapshot are gone
        known = self._leases.get(peer)
        if known is None or known.index != index:
            _log.info("a peer installs a snapshot", peer=peer, index=index)
            self._leases[peer] = Lease(index, self._clock.monotonic() + LEASE_SECONDS)
