"""Fetches the log for a node that Raft does not serve: a new node, or a member of a configuration that has ended.

Any node serves the entries that it has applied, even a node that was removed. Those entries are committed, so it does
not matter where they come from, and fetching them acknowledges nothing. A batch never goes past a seal, which is the
entry that ends a configuration, and a removed node gets nothing from after its removal. If no log reaches back far
enough, the node installs a snapshot.
"""

from __future__ import annotations

import msgspec
from msgspec.msgpack import Decoder

from cluster.network.outbound import UnreachableError
from cluster.network.peer_calls import PeerCall, PeerConnections
from cluster.node.greetings import Greetings
from cluster.raft.driver import Raft
from cluster.raft.install import SnapshotInstaller
from cluster.raft.journal import RaftEntry
from cluster.runtime.clock import Clock, run_with_timeout
from swoosh.machine import Machine
from swoosh.state import MembersRegion

FETCH_SECONDS = 5.0
POLL_SECONDS = 0.1
"""The pause between two fetches of a node that has caught up. It is short, because writes pause longer if the node lags
behind at the seal."""
IDLE_SECONDS = 60.0


class FetchedEntries(msgspec.Struct, frozen=True):
    """The log entries from the requested index on, and the first index that the sender's log still has."""

    entries: list[RaftEntry]
    first_index: int


FETCH = PeerCall[int, FetchedEntries]("/peer/members/entries", Decoder(int), Decoder(FetchedEntries))
"""The request holds the last index that its sender has applied."""


class CatchUp:
    """Fetches committed log entries from other nodes outside of Raft, and serves such requests from other nodes."""

    def __init__(
        self,
        raft: Raft,
        machine: Machine,
        greetings: Greetings,
        installer: SnapshotInstaller,
        peers: PeerConnections,
        clock: Clock,
    ) -> None:
        self._raft, self._machine, self._greetings, self._installer = raft, machine, greetings, installer
        self._peers, self._clock = peers, clock

    @property
    def _members(self) -> MembersRegion:
        return self._machine.registry.cluster.members

    def serve_entries(self, peer: str, applied: int) -> FetchedEntries:
        """Return the next committed entries for a peer that has applied the log up to the index ``applied``."""
        members, raft = self._members, self._raft
        last = (members.retired or {}).get(peer, raft.applied_index)
        next_seal = next((seal for seal in members.seals or () if seal > applied), last)
        return FetchedEntries(raft.read_committed(applied, min(last, next_seal)), raft.first_index)

    async def run(self) -> None:
        """Fetch entries whenever there is a node to fetch them from, until cancelled."""
        while True:
            if not await self._fetch_batch():
                await self._greetings.bell.wait_for_wakeup(
                    self._clock, POLL_SECONDS if self._list_sources() else IDLE_SECONDS
                )

    def _list_sources(self) -> list[str]:
        """Return the nodes to fetch from, the most advanced first.

        A voting member fetches only from nodes that know a later configuration.
        """
        members, greetings = self._members, self._greetings.received
        retired, min_epoch = members.retired or {}, members.config_epoch + self._raft.is_voter
        if self._raft.me in retired or self._raft.suspended is not None or self._raft.stalled_s is not None:
            return []
        sources = [peer for peer, greeting in greetings.items() if greeting.epoch >= min_epoch and peer not in retired]
        return sorted(sources, key=lambda peer: (greetings[peer].applied, peer in members.nodes, peer), reverse=True)

    async def _fetch_batch(self) -> bool:
        """Fetch and apply one batch of entries from the first node that has it.

        Return whether to fetch again at once.
        """
        raft, greetings = self._raft, self._greetings.received
        cut_at: list[int] = []
        for peer in self._list_sources():
            applied = raft.applied_index
            try:
                fetched = await run_with_timeout(
                    self._clock, FETCH_SECONDS, FETCH.send_to_peer(self._peers, peer, applied)
                )
            except (UnreachableError, TimeoutError):
                fetched = FetchedEntries([], 0)
            if applied != raft.applied_index or peer not in self._list_sources():
                return True  # this node has moved on meanwhile
            if len(fetched.entries) > 1:
                raft.apply_fetched(fetched.entries)
                return any(greetings[each].applied > raft.applied_index for each in self._list_sources())
            if fetched.entries:  # the peer is not ahead of this node
                break
            del greetings[peer]  # until its next greeting
            if fetched.first_index > applied:
                cut_at.append(fetched.first_index)
        if cut_at and not self._greetings.is_removed:
            self._installer.request("", min(cut_at))
        return False
