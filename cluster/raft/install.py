"""Installs a peer's snapshot on a node that the log alone can no longer bring up to date.

The node prepares the install while it goes on voting and answering heartbeats. It fetches a checkpoint from a peer,
preferably a follower, piece by piece and no faster than configured. Every file is compared with the offer, the state is
hashed again, and everything is synced. Only then does the process restart, because machine, journal and core would each
have to begin again anyway. Before anything else looks at the store, `finish` turns the checkpoint into this node's own
store: with its own promises (term, vote, incarnation) and every entry of its own log that it may have acknowledged.

A node whose own state is known to be wrong (it is marked `diverged`) does not take part in the cluster. It keeps its
log and promises, and only runs `recover`.

If the node catches up by other means, the install is dropped without loss. If an install fails, it starts again when
the leader next reports that the node is behind, and continues where it stopped if the same checkpoint is still offered.
retention.py decides which nodes are behind.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import dataclass
from typing import Any

import structlog
from msgspec.msgpack import Decoder

from cluster.network.outbound import Unreachable
from cluster.network.peer_calls import PeerCall, Peers
from cluster.raft.journal import Journal
from cluster.runtime import exits
from cluster.runtime.clock import Bell, Clock, within
from cluster.storage import layout
from cluster.storage.kv import Family
from cluster.storage.snapshot_install import Offer, Place
from cluster.storage.store import Store
from cluster.storage.sync_marker import Witness
from swoosh.errors import Corrupt
from swoosh.snapshot import Manifest

ASK_SECONDS = 5.0
OFFER_SECONDS = 120.0
"""The time a donor may take to make an offer: it reads every file once first."""
RETRY_SECONDS = 1.0
LOOK_SECONDS = 60.0
"""The time between two looks at whether a checkpoint that is partly fetched is still useful."""
PIECE_SECONDS = 30.0
PIECE_BYTES = 256 << 10
"""The size of one request, and never more than a second's worth, so that a slow link delivers each piece in time."""
BYTES_PER_SECOND = 32 << 20

_log = structlog.get_logger(__name__)


Piece = tuple[int, str, int, int]
"""Index of the snapshot, name of the file, offset, number of bytes."""

NEWEST = PeerCall[None, Manifest | None]("/peer/snapshots/newest", Decoder(None), Decoder(Manifest | None))
"""The newest snapshot of a member."""
OFFER = PeerCall[int, Offer | None]("/peer/snapshots/offer", Decoder(int), Decoder(Offer | None))
"""Borrows a member's snapshot. None if it is gone, or lent to another."""
PIECE = PeerCall[Piece, bytes | None]("/peer/snapshots/piece", Decoder(Piece), Decoder(bytes | None))
"""A piece of a file of the borrowed snapshot; None if it is not lent any more."""


@dataclass(slots=True)
class Progress:
    """An install in progress: the donor, the snapshot's entry, and the bytes received of the total."""

    donor: str
    index: int
    received: int
    size: int


class Installer:
    """Prepares one install at a time, then restarts the process."""

    def __init__(
        self,
        others: Sequence[str],
        place: Place,
        peers: Peers,
        clock: Clock,
        *,
        bytes_per_second: int = BYTES_PER_SECOND,
    ) -> None:
        self.others = others
        """The nodes that may have a snapshot."""
        self._place, self._peers, self._clock = place, peers, clock
        self._bytes_per_second = bytes_per_second
        self._wanted: tuple[str, int] | None = None
        self._asked = Bell()
        self._discarded = asyncio.Event()
        """Clear while somebody waits for `discard_partial`."""
        self._discarded.set()
        self._unsound: set[str] = set()
        """Donors whose files were not what they had offered."""
        self.progress: Progress | None = None

    def request(self, leader: str, least: int) -> int | None:
        """Ask for a snapshot at `least` or later. Returns the index of the one already being installed, or None."""
        if self.progress is not None:
            return self.progress.index
        self._wanted = (leader, least)
        self._asked.ring()
        return None

    async def discard_partial(self) -> None:
        """Remove a snapshot that is partly fetched. An install in progress ends first."""
        self._discarded.clear()
        self._asked.ring()
        await self._discarded.wait()

    async def run(self, applied: Callable[[], int]) -> None:
        """Install requested snapshots until cancelled. `applied` returns the index that the node has reached by
        itself."""
        if self._place.offered() is None:
            await self._place.discard()  # of one that was removed in part, the rest may be here
        while True:
            half = self._place.offered()
            if not self._discarded.is_set() or (half is not None and half.manifest.last_applied_index <= applied()):
                await self._place.discard()
                self._discarded.set()
            self._wanted = None  # the leader asks again if it is still needed
            await self._asked.rest(self._clock, LOOK_SECONDS)
            if self._wanted is None:
                continue
            try:
                await self.install(*self._wanted, applied)
            except (Unreachable, TimeoutError, Corrupt) as error:
                _log.warning("no snapshot was installed", reason=str(error))
            finally:
                self.progress = None

    async def recover(self, least: int) -> None:
        """Install a snapshot from which this node's log continues, from any peer. For a node whose own state is wrong,
        and which therefore does not take part. Never returns."""
        while True:
            try:
                await self.install("", least, lambda: 0)
            except (Unreachable, TimeoutError, Corrupt) as error:
                _log.warning("no snapshot was installed", reason=str(error))
                await self._clock.sleep(RETRY_SECONDS)

    async def install(self, leader: str, least: int, applied: Callable[[], int]) -> None:
        """Fetch a snapshot, check it, mark it as complete, and restart.

        Raises:
            Unreachable, TimeoutError: no peer offers such a snapshot now, or the donor stopped answering.
            Corrupt: the files differ from the offer.
        """
        offer = await self._choose(leader, least)
        index = offer.manifest.last_applied_index
        received = sum(self._place.size(file.name) for file in offer.files)
        self.progress = Progress(offer.donor, index, received, sum(file.size for file in offer.files))
        _log.info("installing a snapshot", **self._facts())
        try:
            await self._fetch(offer)
            problem = await self._place.examine(offer)
            if problem is not None:
                raise Corrupt(f"the snapshot at {index} from {offer.donor}: {problem}")
        except Corrupt:
            self._unsound.add(offer.donor)
            await self._place.discard()
            raise
        if applied() >= index:
            await self._place.discard()
            _log.info("a snapshot is not needed any more", **self._facts(), applied=applied())
            return
        await self._place.seal(offer)
        facts = self._facts()
        self._clock.call_later(0, lambda: exits.restart("a snapshot is ready to be installed", **facts))
        await asyncio.get_running_loop().create_future()  # this process does nothing else until it is replaced

    async def _choose(self, leader: str, least: int) -> Offer:
        """Choose the checkpoint that is partly fetched, if it is still offered; else the newest one.

        Followers come first, since the leader has other work, and unsound donors last.
        """
        half = self._place.offered()
        if half is not None and half.manifest.last_applied_index >= least:
            offer = await self._offered(half.donor, half.manifest.last_applied_index)
            if offer == half:
                return offer
        found = [(peer, await self._newest(peer)) for peer in sorted(self.others)]
        usable = [(peer not in self._unsound, peer != leader, index, peer) for peer, index in found if index >= least]
        for *_, index, peer in sorted(usable, reverse=True):
            offer = await self._offered(peer, index)
            if offer is not None:
                offer.check()
                await self._place.begin(offer)
                return offer
        raise Unreachable(f"no peer offers a snapshot at {least} or later now; newest: {dict(found)}")

    async def _newest(self, peer: str) -> int:
        try:
            manifest = await within(self._clock, ASK_SECONDS, NEWEST.ask(self._peers, peer, None))
        except (Unreachable, TimeoutError):
            return 0
        return 0 if manifest is None else manifest.last_applied_index

    async def _offered(self, peer: str, index: int) -> Offer | None:
        try:
            return await within(self._clock, OFFER_SECONDS, OFFER.ask(self._peers, peer, index))
        except (Unreachable, TimeoutError):
            return None

    async def _fetch(self, offer: Offer) -> None:
        assert self.progress is not None
        for file in offer.files:
            at = self._place.size(file.name)
            while at < file.size:
                asked = min(PIECE_BYTES, self._bytes_per_second, file.size - at)
                wanted = (self.progress.index, file.name, at, asked)
                began = self._clock.monotonic()
                piece = await within(self._clock, PIECE_SECONDS, PIECE.ask(self._peers, offer.donor, wanted))
                if piece is None:
                    raise Unreachable(f"{offer.donor} no longer lends its snapshot at {self.progress.index}")
                if not 0 < len(piece) <= asked:
                    raise Corrupt(f"{offer.donor} gave {len(piece)} bytes of {file.name} instead of {asked}")
                await self._place.append(file.name, piece)
                at += len(piece)
                self.progress.received += len(piece)
                exits.failpoint("install.piece")
                elapsed = self._clock.monotonic() - began
                await self._clock.sleep(max(0.0, len(piece) / self._bytes_per_second - elapsed))

    def _facts(self) -> dict[str, Any]:
        assert self.progress is not None
        return {"donor": self.progress.donor, "index": self.progress.index, "bytes": self.progress.size}


def finish(place: Place, witness: Witness, *, cluster_id: str, node: str) -> Manifest | None:
    """Turn a complete checkpoint into this node's store, or drop it if the node has caught up by itself.

    Runs at every start, before the core exists. After a crash it starts again from wherever it was. It stops the node
    if its own store is damaged: its promises are then unknown, and an install would forget them.
    """
    manifest = place.ready()
    if manifest is None:
        return None
    if not place.is_moved() and not _move(place, manifest, witness, cluster_id, node):
        place.withdraw()
        return None
    exits.failpoint("install.moved")
    place.switch()
    _log.info("a snapshot is installed", index=manifest.last_applied_index, cluster_hash=manifest.cluster_hash)
    return manifest


def _move(place: Place, manifest: Manifest, witness: Witness, cluster_id: str, node: str) -> bool:
    """Put this node's promises and log into the checkpoint. Returns False if the checkpoint is not needed here."""
    index = manifest.last_applied_index
    own = place.open_current()
    try:
        journal, applied = Journal.examine(own, witness, cluster_id=cluster_id, node=node), Store(own).position().index
        if applied >= index and own.get(Family.META, layout.DIVERGED) is None:
            _log.info("a snapshot is not needed any more", index=index, applied=applied)
            return False
        with closing(place.open_incoming()) as incoming:
            journal.move_into(incoming, index, manifest.term)
    except Corrupt as error:
        _log.warning("a snapshot cannot be installed", index=index, reason=str(error))
        return False
    finally:
        own.close()
    return True
