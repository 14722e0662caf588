"""Tracks which store of each member counts, and how far each store was seen to sync.

A vote or an acknowledgement is a promise that is kept on a disk. If the disk is wiped or restored to an older state,
the promise is lost, and later messages from that node do not show the loss. Two values do show it:

* **Incarnation**: This random value is drawn when a store is created. The first incarnation seen for a member counts,
  until the replicated state names another. A member with any other store still receives entries, but its votes and
  acknowledgements do not count.
* **Sequence**: A store numbers the batches that sync a promise. Members share the highest number that they know of each
  other. A store that comes back with a smaller number has lost data, and every member can tell, including the store's
  own node.

This module only records reports and answers questions, and never acts. journal.py stores the data across restarts,
driver.py closes links and stops the node, and message_filter.py applies the answers.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import msgspec

from cluster.storage import layout

PEER_STORES_DOCUMENT_KEY = layout.MEMBERS_KEY
"""The journal stores the peers' accepted stores under this key, beside the term and the vote."""


class KnownStore(NamedTuple):
    """Holds what is known about a member's store: its incarnation in hex, and the highest batch number seen from it."""

    incarnation: str
    sequence: int


StoreReport = Mapping[str, tuple[str, int]]
"""Maps each member, including the reporting node, to the incarnation and the highest batch number known of its store.

Nodes send this report in hellos and appends.
"""


@dataclass(slots=True)
class LinkedStore:
    """Describes the store at the other end of a link to a peer.

    ``sequence`` is the highest batch number that the peer has named over this link.
    """

    incarnation: str
    rejoining: bool
    sequence: int


class PeerStoreTracker:
    """Tracks which store is accepted for each peer, how far it has synced, and which store is connected now."""

    def __init__(self, peers: Sequence[str], known: Mapping[str, KnownStore] | None = None) -> None:
        self._peers = frozenset(peers)
        self._known = {peer: store for peer, store in (known or {}).items() if peer in self._peers}
        self._linked: dict[str, LinkedStore] = {}

    @classmethod
    def decode(cls, peers: Sequence[str], document: bytes | None) -> PeerStoreTracker:
        """Decode the document that `encode` has written. Without a document, no store is known."""
        return cls(peers, msgspec.msgpack.decode(document, type=dict[str, KnownStore]) if document else None)

    def encode(self) -> bytes:
        """Encode the accepted stores and their batch numbers, which must survive a restart."""
        return msgspec.msgpack.encode(self._known)

    # --- messages -----------------------------------------------------------------------------------------------------

    def build_store_report(self, me: str, own: KnownStore) -> dict[str, tuple[str, int]]:
        """Build the report on all members' stores that this node sends to its peers."""
        return {me: own, **self._known}

    def merge_store_report(self, sender: str, report: StoreReport) -> bool:
        """Merge the ``report`` in which the member ``sender`` describes all members' stores.

        Return True if a store is newly accepted, in which case the caller must sync the journal.

        A report cannot get the sender's own store accepted. `on_connected` decides whether the sender's store may
        count.
        """
        pinned = False
        for peer, (incarnation, sequence) in report.items():
            pinned |= peer != sender and self._accept_first_store(peer, incarnation)
            self.record_synced_batch(peer, incarnation, sequence)
        return pinned

    def record_synced_batch(self, peer: str, incarnation: str, sequence: int) -> None:
        """Record that the store ``incarnation`` of ``peer`` has synced the batch with the number ``sequence``."""
        known = self._known.get(peer)
        if known is not None and known.incarnation == incarnation and known.sequence < sequence:
            self._known[peer] = KnownStore(incarnation, sequence)

    def count_lost_batches(self, peer: str, incarnation: str, sequence: int) -> int:
        """Return how many synced batches a peer's accepted store has lost, given that the store now reports
        `sequence` as its last batch.
        """
        known = self._known.get(peer)
        return max(0, known.sequence - sequence) if known is not None and known.incarnation == incarnation else 0

    # --- links --------------------------------------------------------------------------------------------------------

    def on_connected(self, peer: str, incarnation: str, sequence: int, *, rejoining: bool) -> bool:
        """Record the store at the other end of a new link.

        Return True if the store is newly accepted, in which case the caller must sync the journal.

        The first store seen for a peer is accepted, unless it is a rejoining store.
        """
        self._linked[peer] = LinkedStore(incarnation, rejoining, sequence)
        pinned = not rejoining and self._accept_first_store(peer, incarnation)
        self.record_synced_batch(peer, incarnation, sequence)
        return pinned

    def on_disconnected(self, peer: str) -> None:
        """Record that the link to a peer is down."""
        self._linked.pop(peer, None)

    def get_connected_store(self, peer: str) -> LinkedStore | None:
        """Return the store at the other end of the link to a peer, or None if there is no link."""
        return self._linked.get(peer)

    # --- accepted stores ----------------------------------------------------------------------------------------------

    def has_accepted_store(self, peer: str) -> bool:
        """Return whether a peer is connected with its accepted store, so that its votes and acknowledgements count."""
        known = self._known.get(peer)
        linked = self._linked.get(peer)
        return known is not None and linked is not None and known.incarnation == linked.incarnation

    def set_accepted_store(self, peer: str, incarnation: str) -> bool:
        """Set the accepted store of the member ``peer``, as the replicated state names it, and forget any other store
        of that member.

        Return True if the accepted store has changed. The caller must then sync the journal, because a node that lost
        the change in a power cut would not count a member that the other nodes count.
        """
        known = self._known.get(peer)
        if peer not in self._peers or (known is not None and known.incarnation == incarnation):
            return False
        self._known[peer] = KnownStore(incarnation, 0)
        return True

    def get_rejoining_store_ids(self) -> dict[str, str]:
        """Return, by peer, the incarnation of each connected store that waits to be accepted in place of a lost
        store.
        """
        links = self._linked.items()
        return {
            peer: linked.incarnation for peer, linked in links if linked.rejoining and not self.has_accepted_store(peer)
        }

    def _accept_first_store(self, peer: str, incarnation: str) -> bool:
        if peer not in self._peers or peer in self._known:
            return False
        self._known[peer] = KnownStore(incarnation, 0)
        return True
