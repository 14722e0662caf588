"""Lends this node's snapshots to peers that are behind, to one peer at a time.

A lent snapshot is kept until its borrower has been silent for a while: `Snapshots` asks `is_lent` before it removes
one. Nothing is copied or held in memory, and this module does not decide which peer should install what.
"""

from __future__ import annotations

import math
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Protocol

from cluster.runtime.clock import Clock
from cluster.storage.snapshot_install import READ_BYTES, File, Offer
from swoosh.snapshot import Manifest

LOAN_SECONDS = 60.0
"""A borrower that has sent no request for this long has found another donor, or has died."""


class Lendable(Protocol):
    """What a shelf of snapshots must offer to be lent from (cluster/storage/snapshots.py)."""

    def manifests(self) -> list[Manifest]: ...

    async def files(self, index: int) -> tuple[File, ...]:
        """The files of the complete snapshot at `index`."""
        ...

    async def read(self, index: int, name: str, offset: int, size: int) -> bytes:
        """Up to `size` bytes of one of these files."""
        ...


@dataclass(slots=True)
class Loan:
    """The borrower, the snapshot, and its files in the order in which they are read."""

    peer: str
    index: int
    until: float
    files: tuple[File, ...] = ()

    def is_read(self, name: str, end: int) -> bool:
        """Whether these bytes of this file are the last ones of the snapshot."""
        last = self.files[-1]
        return name == last.name and end >= last.size


class Donor:
    """Lends the snapshots of one node."""

    def __init__(self, node: str, shelf: Lendable, clock: Clock) -> None:
        self._node, self._shelf, self._clock = node, shelf, clock
        self._loan: Loan | None = None
        self.backed_up_at = clock.monotonic()
        """When a backup was last read to its end, or when the node started."""

    @property
    def loan(self) -> Loan | None:
        """The current loan, or None."""
        if self._loan is not None and self._clock.monotonic() >= self._loan.until:
            self._loan = None
        return self._loan

    def is_lent(self, index: int) -> bool:
        """Whether a peer is reading this snapshot."""
        return self.loan is not None and self.loan.index == index

    def newest(self) -> Manifest | None:
        """The newest snapshot, or None."""
        return max(self._shelf.manifests(), key=lambda manifest: manifest.last_applied_index, default=None)

    async def offer(self, peer: str, index: int) -> Offer | None:
        """Lend the snapshot at `index` to `peer`. None if it is gone, or if another peer is borrowing one."""
        if self.loan is not None and self.loan.peer != peer:
            return None
        manifest = next((each for each in self._shelf.manifests() if each.last_applied_index == index), None)
        if manifest is None:
            return None
        loan = self._loan = Loan(peer, index, math.inf)
        try:
            loan.files = await self._shelf.files(index)
        except BaseException:
            self._end(loan)
            raise
        loan.until = self._due()
        return Offer(self._node, manifest, loan.files)

    async def read(self, peer: str, index: int, name: str, offset: int, size: int) -> bytes | None:
        """A piece of a file of the snapshot lent to `peer`; empty after the end of the file, None if it is not lent
        to this peer, or was removed."""
        loan = self.loan
        if loan is None or (loan.peer, loan.index) != (peer, index) or name not in (file.name for file in loan.files):
            return None
        loan.until = self._due()
        try:
            piece = await self._shelf.read(index, name, offset, min(size, READ_BYTES))
        except OSError:  # an operator may remove snapshots to make room
            self._end(loan)
            return None
        if loan.is_read(name, offset + len(piece)):
            self._end(loan)
        return piece

    @asynccontextmanager
    async def lent(self, borrower: str, index: int) -> AsyncIterator[Offer | None]:
        """Lend the snapshot at `index` within this block. As `offer`, but nobody else may be borrowing one, whatever
        its name."""
        offer = None if self.loan is not None else await self.offer(borrower, index)
        loan = self._loan
        try:
            yield offer
        finally:
            if offer is not None and loan is not None:
                self._end(loan)

    def recall(self) -> None:
        """End the current loan, because its snapshot is being deleted. The borrower's next read fails."""
        self._loan = None

    def _end(self, loan: Loan) -> None:
        """Let other peers borrow."""
        if self._loan is loan:
            self._loan = None

    def _due(self) -> float:
        return self._clock.monotonic() + LOAN_SECONDS
