"""Orders the items of a queue fairly, so that no caller waits long because another caller sends a lot.

Each item gets a rank, and lower ranks are served first. The order is round robin: a caller's first item has the same
rank as the first items of all other callers, its second item has the next rank, and so on. A caller that was not served
in the last round goes before all others. So a flood waits behind callers that send little, whether the flood comes from
one caller or from many. No item is overtaken for ever, because the rank of new items rises with each round. The items
of one caller stay in order.
"""

from collections import Counter

import msgspec

from swoosh.entry import Item, SignedBatchItem
from swoosh.errors import DECODE_OR_DEPTH_ERRORS
from swoosh.principal import normalise
from swoosh.proposal import DEFAULT_PROJECT

REMEMBERED_CALLERS_MAX = 1_024
"""Once more than this many callers are known, the callers that were not served in the last round are forgotten."""


class _QueuedItemFields(msgspec.Struct):
    signer: str = ""
    provider: str = ""
    project: str = DEFAULT_PROJECT


_decoder = msgspec.json.Decoder(_QueuedItemFields)


def extract_item_signer(item: Item) -> str:
    """Return the principal that signed an item, or an empty string if the item cannot be decoded."""
    return extract_signer_and_project(item)[0]


def extract_signer_and_project(item: Item) -> tuple[str, str]:
    """Return an item's signer and the project that it names. For a batch, return those of its first proposal."""
    try:
        sent = _decoder.decode(item.proposals[0].sent if isinstance(item, SignedBatchItem) else item.sent)
    except DECODE_OR_DEPTH_ERRORS:  # another node sent it; the reducer says what is wrong
        sent = _QueuedItemFields()
    return normalise(sent.signer or sent.provider), sent.project


class RoundRobinRanker:
    """Assigns round-robin ranks to the items of one queue, so that their callers are served fairly.

    Call `remove_waiting_item` once for each `add_waiting_item`.
    """

    def __init__(self) -> None:
        self.current_round = 1
        """The current round: the highest rank that was served."""
        self.waiting: Counter[str] = Counter()
        self._newest: dict[str, int] = {}
        """For each caller, the rank of its newest item."""

    def peek_next_rank(self, caller: str) -> int:
        """Return the rank that the next item of ``caller`` would get.

        An item whose rank is below ``current_round`` goes before all other items.
        """
        return max(self._newest.get(caller, -1) + 1, self.current_round - 1)

    def estimate_items_ahead(self, caller: str) -> int:
        """Estimate how many items would be served before the next item of ``caller``, assuming that each waiting
        caller has one item in each rank.
        """
        return max(0, self.peek_next_rank(caller) - self.current_round + 1) * len(self.waiting)

    def add_waiting_item(self, caller: str, *, is_large: bool = False) -> int:
        """Count a new item of the caller as waiting, and return its rank.

        A large item waits for the next round, even if its caller has sent nothing else.
        """
        if len(self._newest) > REMEMBERED_CALLERS_MAX + len(self.waiting):
            # Newcomers alone raise no rank, and overtake the others.
            self.record_served_rank(self.current_round + 1)
        self._newest[caller] = rank = (
            max(self.peek_next_rank(caller), self.current_round + 1) if is_large else self.peek_next_rank(caller)
        )
        self.waiting[caller] += 1
        return rank

    def remove_waiting_item(self, caller: str) -> None:
        """Stop counting one of the caller's items as waiting."""
        self.waiting[caller] -= 1
        if not self.waiting[caller]:
            del self.waiting[caller]
            if self._newest.get(caller, 0) > self.current_round:  # its items were refused, so they do not count
                self._newest[caller] = self.current_round

    def record_served_rank(self, rank: int) -> None:
        """Advance the current round, because an item of this rank is being served."""
        if rank > self.current_round:
            self.current_round = rank
            if len(self._newest) > REMEMBERED_CALLERS_MAX + len(self.waiting):
                self._newest = {caller: newest for caller, newest in self._newest.items() if newest >= rank - 1}
