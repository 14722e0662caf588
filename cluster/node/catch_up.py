"""Fetches the log for a node that Raft does not serve: a new node, or a member of a membership configuration that has
ended.

Any node serves the entries that it has applied, even a node that was removed. Those entries are committed, so it does
not matter where they come from, and fetching them acknowledges nothing. A batch never goes past a seal, which is the
entry that ends a membership configuration, and a removed node gets no entries from after its removal. If no node's log
reaches back far enough, the fetching node installs a snapshot.
"""

import msgspec
from msgspec.msgpack import Decoder

from cluster.network.idle_timeout import run_with_idle_timeout
from cluster.network.outbound import UnreachableError
from cluster.network.peer_calls import PeerCall, PeerConnections
from cluster.node.greetings import PeerGreetingExchange
from cluster.raft.driver import Raft
from cluster.raft.install import SnapshotInstaller
from cluster.raft.journal import RaftEntry
from cluster.runtime.clock import Clock
from swoosh.machine import Machine
from swoosh.state import MembersRegion

FETCH_TIMEOUT_SECONDS = 5.0
"""A fetch fails once no data has arrived for this many seconds."""
POLL_SECONDS = 0.1
"""A node that has caught up pauses for this many seconds between two fetches of log entries.

The pause is short because a change of members blocks writes for longer if the node lags behind when the change is
sealed.
"""
IDLE_POLL_SECONDS = 60.0


class FetchedEntries(msgspec.Struct, frozen=True):
    """Holds the log entries from the requested index on, and the first index that the sender's log still has.

    The receiver has applied the first entry and only compares its term, so that entry's command may be left out.
    """

    entries: list[RaftEntry]
    first_index: int


FETCH_ENTRIES_CALL = PeerCall[int, FetchedEntries]("/peer/members/entries", Decoder(int), Decoder(FetchedEntries))
"""This peer call fetches committed log entries.

Its request holds the last log index that the requesting node has applied.
"""


class CommittedLogFetcher:
    """Fetches committed log entries from other nodes outside of Raft, and serves such requests from other nodes."""

    def __init__(
        self,
        raft: Raft,
        machine: Machine,
        greetings: PeerGreetingExchange,
        installer: SnapshotInstaller,
        peers: PeerConnections,
        clock: Clock,
    ) -> None:
        self._raft = raft
        self._machine = machine
        self._greetings = greetings
        self._installer = installer
        self._peers = peers
        self._clock = clock

    @property
    def _members(self) -> MembersRegion:
        return self._machine.registry.cluster.members

    def serve_entries(self, peer: str, applied: int) -> FetchedEntries:
        """Return the next committed log entries for ``peer``, which has applied the log up to the index ``applied``."""
        members = self._members
        raft = self._raft
        raft.retention.record_peer_progress(peer, applied)
        last = (members.retired or {}).get(peer, raft.applied_index)
        next_seal = next((seal for seal in members.seals or () if seal > applied), last)
        entries = raft.read_committed_entries(applied, min(last, next_seal))
        if entries and applied > 1:  # a new store counts the log's first entry as applied without having fetched it
            entries[0] = (b"", applied, entries[0][2])
        return FetchedEntries(entries, raft.first_index)

    async def run(self) -> None:
        """Fetch log entries whenever another node can provide them, until cancelled."""
        while True:
            if not await self._fetch_and_apply_batch():
                await self._greetings.bell.wait_for_wakeup(
                    self._clock,
                    self._raft.timeouts.stretch(POLL_SECONDS) if self._list_source_nodes() else IDLE_POLL_SECONDS,
                )

    def _list_source_nodes(self) -> list[str]:
        """Return the nodes from which to fetch log entries, the most advanced first.

        A voting member fetches only from nodes that know a later membership configuration than it does.
        """
        members = self._members
        greetings = self._greetings.received
        retired = members.retired or {}
        min_epoch = members.config_epoch + self._raft.is_voter
        if self._raft.me in retired or self._raft.suspended is not None or self._raft.disk_stall_seconds is not None:
            return []
        sources = [peer for peer, greeting in greetings.items() if greeting.epoch >= min_epoch and peer not in retired]
        return sorted(sources, key=lambda peer: (greetings[peer].applied, peer in members.nodes, peer), reverse=True)

    async def _fetch_and_apply_batch(self) -> bool:
        """Fetch and apply one batch of entries from the first node that has it.

        Return whether to fetch again at once.
        """
        raft = self._raft
        greetings = self._greetings.received
        cut_at: list[int] = []
        for peer in self._list_source_nodes():
            applied = raft.applied_index
            try:
                fetched = await run_with_idle_timeout(
                    self._clock,
                    raft.timeouts.stretch(FETCH_TIMEOUT_SECONDS),
                    FETCH_ENTRIES_CALL.send_to_peer(self._peers, peer, applied),
                )
            except UnreachableError, TimeoutError:
                fetched = FetchedEntries([], 0)
            if applied != raft.applied_index or peer not in self._list_source_nodes():
                return True  # this node has moved on meanwhile
            if len(fetched.entries) > 1:
                await raft.apply_fetched_entries(fetched.entries)
                return any(greetings[each].applied > raft.applied_index for each in self._list_source_nodes())
            if fetched.entries:  # the peer is not ahead of this node
                break
            del greetings[peer]  # until its next greeting
            if fetched.first_index > applied:
                cut_at.append(fetched.first_index)
        if cut_at and not self._greetings.is_removed:
            self._installer.request_install("", min(cut_at))
        return False
