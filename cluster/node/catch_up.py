"""Fetches the log for a node that Raft does not serve: a new node, or a member of a configuration that has ended.

Any node hands out the entries that it has applied, also one that was removed. Those are committed, so it does not
matter where they come from, and fetching them acknowledges nothing. A batch never goes past a seal, and a removed node
gets nothing from after its removal. If no log reaches back far enough, the node installs a snapshot.
"""

from __future__ import annotations

import msgspec
from msgspec.msgpack import Decoder

from cluster.network.outbound import Unreachable
from cluster.network.peer_calls import PeerCall, Peers
from cluster.node.greetings import Greetings
from cluster.raft.driver import Raft
from cluster.raft.install import Installer
from cluster.raft.journal import Entry
from cluster.runtime.clock import Clock, within
from swoosh.machine import Machine
from swoosh.state import Members

FETCH_SECONDS = 5.0
POLL_SECONDS = 0.1
"""Between two fetches of a node that has caught up. What it lacks at the seal lengthens the pause of writes."""
REST_SECONDS = 60.0


class Fetched(msgspec.Struct, frozen=True):
    """Entries from the index that was asked for, and where the sender's log begins."""

    entries: list[Entry]
    first_index: int


FETCH = PeerCall[int, Fetched]("/peer/members/entries", Decoder(int), Decoder(Fetched))
"""The question is the last index that the asker has applied."""


class CatchUp:
    """Both sides of fetching, for one node."""

    def __init__(
        self, raft: Raft, machine: Machine, greetings: Greetings, installer: Installer, peers: Peers, clock: Clock
    ) -> None:
        self._raft, self._machine, self._greetings, self._installer = raft, machine, greetings, installer
        self._peers, self._clock = peers, clock

    @property
    def _members(self) -> Members:
        return self._machine.registry.cluster.members

    def hand_out(self, peer: str, applied: int) -> Fetched:
        """The next entries for a node that has applied up to this index."""
        members, raft = self._members, self._raft
        last = (members.retired or {}).get(peer, raft.applied_index)
        next_seal = next((seal for seal in members.seals or () if seal > applied), last)
        return Fetched(raft.committed(applied, min(last, next_seal)), raft.first_index)

    async def run(self) -> None:
        """Fetch whenever there is a node to fetch from, until cancelled."""
        while True:
            if not await self._fetch():
                await self._greetings.bell.rest(self._clock, POLL_SECONDS if self._sources() else REST_SECONDS)

    def _sources(self) -> list[str]:
        """The nodes to ask, the most advanced first. A member asks only those that know a later configuration."""
        members, heard = self._members, self._greetings.heard
        retired, least = members.retired or {}, members.config_epoch + self._raft.is_voter
        if self._raft.me in retired or self._raft.suspended is not None or self._raft.stalled_s is not None:
            return []
        found = [peer for peer, said in heard.items() if said.epoch >= least and peer not in retired]
        return sorted(found, key=lambda peer: (heard[peer].applied, peer in members.nodes, peer), reverse=True)

    async def _fetch(self) -> bool:
        """Take one batch from the first node that has it. Returns whether more is known to wait."""
        raft, heard = self._raft, self._greetings.heard
        cut_at: list[int] = []
        for peer in self._sources():
            applied = raft.applied_index
            try:
                fetched = await within(self._clock, FETCH_SECONDS, FETCH.ask(self._peers, peer, applied))
            except (Unreachable, TimeoutError):
                fetched = Fetched([], 0)
            if applied != raft.applied_index or peer not in self._sources():
                return True  # this node has moved on meanwhile
            if len(fetched.entries) > 1:
                raft.take_committed(fetched.entries)
                return any(heard[each].applied > raft.applied_index for each in self._sources())
            if fetched.entries:  # it is no further than this node
                break
            del heard[peer]  # until its next greeting
            if fetched.first_index > applied:
                cut_at.append(fetched.first_index)
        if cut_at and not self._greetings.is_removed:
            self._installer.request("", min(cut_at))
        return False
