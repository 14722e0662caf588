"""Lends this node's snapshots to peers that are behind, to one peer at a time.

A lent snapshot is kept until its borrower has been silent for a while: `SnapshotTaker` asks `is_lent` before it removes
one. Nothing is copied or held in memory, and this module does not decide which peer should install what.
"""

import math
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Protocol

from cluster.runtime.clock import Clock
from cluster.storage.snapshot_digests import SnapshotDamaged
from cluster.storage.snapshot_install import READ_CHUNK_BYTES, SnapshotFile, SnapshotOffer
from swoosh.snapshot import SnapshotManifest

LOAN_TIMEOUT_SECONDS = 60.0
"""Sets how long a snapshot stays reserved for a downloading peer that sends no request.

After this time, the peer is assumed to have died or to be downloading from another node.
"""


class SnapshotSource(Protocol):
    """Declares the methods that a snapshot storage must have so that peers can download from it (see snapshots.py)."""

    def list_manifests(self) -> list[SnapshotManifest]: ...

    async def list_files(self, index: int) -> tuple[SnapshotFile, ...]:
        """Return the files of the complete snapshot at `index`."""
        ...

    async def read(self, index: int, name: str, offset: int, size: int) -> bytes:
        """Read up to `size` bytes of a snapshot's file, from an offset on."""
        ...


@dataclass(slots=True)
class SnapshotDownload:
    """Describes a peer's download of a snapshot.

    ``index`` is the snapshot's log index, and ``files`` lists its files in reading order. The snapshot is reserved for
    the peer until the time ``until``.
    """

    peer: str
    index: int
    until: float
    files: tuple[SnapshotFile, ...] = ()

    def is_last_chunk(self, name: str, end: int) -> bool:
        """Return whether reading the file ``name`` up to the offset ``end`` completes the download of the snapshot."""
        last = self.files[-1]
        return name == last.name and end >= last.size


class SnapshotServer:
    """Serves this node's snapshots to one peer at a time, and keeps track of the current download."""

    def __init__(self, node: str, shelf: SnapshotSource, clock: Clock) -> None:
        self._node = node
        self._shelf = shelf
        self._clock = clock
        self._loan: SnapshotDownload | None = None
        self.on_damage: Callable[[], None] = lambda: None

    @property
    def active_download(self) -> SnapshotDownload | None:
        """Return the snapshot download that a peer has in progress, or None if there is none or it has expired."""
        if self._loan is not None and self._clock.monotonic() >= self._loan.until:
            self._loan = None
        return self._loan

    def is_being_downloaded(self, index: int) -> bool:
        """Return whether a peer is downloading the snapshot at the log index ``index``."""
        return self.active_download is not None and self.active_download.index == index

    def find_newest_manifest(self) -> SnapshotManifest | None:
        """Return the manifest of the newest snapshot, or None if there is none."""
        return max(self._shelf.list_manifests(), key=lambda manifest: manifest.last_applied_index, default=None)

    async def reserve_for_download(self, peer: str, index: int) -> SnapshotOffer | None:
        """Reserve the snapshot at `index` for download by `peer`, and return its description.

        Return None if the snapshot no longer exists or is damaged, or if another peer is downloading a snapshot.
        """
        if self.active_download is not None and self.active_download.peer != peer:
            return None
        manifest = next((each for each in self._shelf.list_manifests() if each.last_applied_index == index), None)
        if manifest is None:
            return None
        loan = self._loan = SnapshotDownload(peer, index, math.inf)
        try:
            loan.files = await self._shelf.list_files(index)
        except SnapshotDamaged:
            self._end_download(loan)
            self.on_damage()
            return None
        except BaseException:
            self._end_download(loan)
            raise
        loan.until = self._compute_reservation_expiry()
        return SnapshotOffer(self._node, manifest, loan.files)

    async def read(self, peer: str, index: int, name: str, offset: int, size: int) -> bytes | None:
        """Read a chunk of the file ``name`` from the snapshot that `peer` is downloading.

        Return empty bytes after the end of the file. Return None if the snapshot is not reserved for `peer`, or was
        removed.
        """
        loan = self.active_download
        if loan is None or (loan.peer, loan.index) != (peer, index) or name not in (file.name for file in loan.files):
            return None
        loan.until = self._compute_reservation_expiry()
        try:
            piece = await self._shelf.read(index, name, offset, min(size, READ_CHUNK_BYTES))
        except OSError:  # an operator may remove snapshots to make room
            self._end_download(loan)
            return None
        if loan.is_last_chunk(name, offset + len(piece)):
            self._end_download(loan)
        return piece

    @asynccontextmanager
    async def reserve_during_block(self, borrower: str, index: int) -> AsyncIterator[SnapshotOffer | None]:
        """Reserve the snapshot at `index` for ``borrower`` during the ``with`` block, and yield the snapshot's
        description.

        Yield None if the snapshot no longer exists, or if any download is in progress. Unlike in
        `reserve_for_download`, a download by the same borrower counts too.
        """
        offer = None if self.active_download is not None else await self.reserve_for_download(borrower, index)
        loan = self._loan
        try:
            yield offer
        finally:
            if offer is not None and loan is not None:
                self._end_download(loan)

    def cancel_download(self) -> None:
        """End the snapshot download that is in progress, because the snapshot is being deleted.

        The downloading peer's next read fails.
        """
        self._loan = None

    def _end_download(self, loan: SnapshotDownload) -> None:
        """End the download ``loan`` if it is still the active download, so that other peers can download a snapshot."""
        if self._loan is loan:
            self._loan = None

    def _compute_reservation_expiry(self) -> float:
        return self._clock.monotonic() + LOAN_TIMEOUT_SECONDS
