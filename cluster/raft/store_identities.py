"""Tracks which store of each member counts, and how far each store was seen to sync.

A vote or an acknowledgement is a promise kept on a disk. If the disk is wiped or restored to an older state, the
promise is lost, and later messages from that node do not show it. Two values do:

* **Incarnation**: a random value drawn when a store is created. The first one seen for a member counts, until the
  replicated state names another. A member with any other store still receives entries, but its votes and
  acknowledgements do not count.
* **Sequence**: a store numbers the batches that sync a promise. Members share the highest number they know of each
  other. If a store comes back with a smaller one, it has lost data, and every member can tell, including its own node.

This module only records reports and answers questions; it never acts. journal.py stores the data across restarts,
driver.py closes links and stops the node, and message_filter.py applies the answers.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import msgspec

from cluster.storage import layout

DOCUMENT = layout.MEMBERS
"""Where the journal stores this, beside term and vote."""


class Known(NamedTuple):
    """A store: its incarnation (hex) and the highest number of its batches that was seen."""

    incarnation: str
    sequence: int


Seen = Mapping[str, tuple[str, int]]
"""What one node knows about every member's store, including its own. Sent in hellos and appends."""


@dataclass(slots=True)
class Linked:
    """The store at the other end of a link. ``sequence`` is the highest number it has named over this link."""

    incarnation: str
    rejoining: bool
    sequence: int


class Members:
    """The stores of one node's peers."""

    def __init__(self, peers: Sequence[str], known: Mapping[str, Known] | None = None) -> None:
        self._peers = frozenset(peers)
        self._known = {peer: store for peer, store in (known or {}).items() if peer in self._peers}
        self._linked: dict[str, Linked] = {}

    @classmethod
    def decode(cls, peers: Sequence[str], document: bytes | None) -> Members:
        """Read what `encode` wrote. Without a document, nothing is known."""
        return cls(peers, msgspec.msgpack.decode(document, type=dict[str, Known]) if document else None)

    def encode(self) -> bytes:
        """The data that must survive this process."""
        return msgspec.msgpack.encode(self._known)

    # --- messages -----------------------------------------------------------------------------------------------------

    def seen(self, me: str, own: Known) -> dict[str, tuple[str, int]]:
        """What to report to the other members."""
        return {me: own, **self._known}

    def hear(self, sender: str, seen: Seen) -> bool:
        """Record what another member knows. Returns True if a store counts from now on; sync that before relying on it.

        A peer cannot confirm its own store here; `link` decides whether the sender's store may count.
        """
        pinned = False
        for peer, (incarnation, sequence) in seen.items():
            pinned |= peer != sender and self._pin(peer, incarnation)
            self.note(peer, incarnation, sequence)
        return pinned

    def note(self, peer: str, incarnation: str, sequence: int) -> None:
        """Record that a store has synced the batch with this number."""
        known = self._known.get(peer)
        if known is not None and known.incarnation == incarnation and known.sequence < sequence:
            self._known[peer] = Known(incarnation, sequence)

    def lost(self, peer: str, incarnation: str, sequence: int) -> int:
        """How many promises a store has lost, if it is the one that counts and it now claims `sequence`."""
        known = self._known.get(peer)
        return max(0, known.sequence - sequence) if known is not None and known.incarnation == incarnation else 0

    # --- links --------------------------------------------------------------------------------------------------------

    def link(self, peer: str, incarnation: str, sequence: int, *, rejoining: bool) -> bool:
        """Record that a link is up. Returns True as `hear` does. A rejoining store does not count merely because it is
        the first one seen."""
        self._linked[peer] = Linked(incarnation, rejoining, sequence)
        pinned = not rejoining and self._pin(peer, incarnation)
        self.note(peer, incarnation, sequence)
        return pinned

    def unlink(self, peer: str) -> None:
        """Record that the link is down."""
        self._linked.pop(peer, None)

    def linked(self, peer: str) -> Linked | None:
        """The store at the other end, while there is a link."""
        return self._linked.get(peer)

    # --- accepted stores ----------------------------------------------------------------------------------------------

    def counts(self, peer: str) -> bool:
        """Whether votes and acknowledgements that this peer sends over its link count for the member."""
        known, linked = self._known.get(peer), self._linked.get(peer)
        return known is not None and linked is not None and known.incarnation == linked.incarnation

    def accept(self, peer: str, incarnation: str) -> bool:
        """Set the store that counts for a member, as the replicated state names it. Numbers seen of another store are
        dropped.

        Returns True as `hear` does: a node that lost this in a power cut would not count a member that others do.
        """
        known = self._known.get(peer)
        if peer not in self._peers or (known is not None and known.incarnation == incarnation):
            return False
        self._known[peer] = Known(incarnation, 0)
        return True

    def waiting(self) -> dict[str, str]:
        """{peer: incarnation} of the stores that wait to replace another one."""
        found = self._linked.items()
        return {peer: linked.incarnation for peer, linked in found if linked.rejoining and not self.counts(peer)}

    def _pin(self, peer: str, incarnation: str) -> bool:
        if peer not in self._peers or peer in self._known:
            return False
        self._known[peer] = Known(incarnation, 0)
        return True
