"""Fair queuing: the order in which a queue serves its callers, so that nobody waits because another sends much.

Each item gets a rank, and lower ranks are served first. A caller's first item has the same rank as the first items of
all others, its second the next rank, and so on: round robin. A caller that was not served in the last round goes before
all others. So a flood waits behind light callers, whether it comes from one caller or from many. Nobody is overtaken
for ever, because the rank of new items rises with each round. The items of one caller stay in order.
"""

from __future__ import annotations

from collections import Counter

import msgspec

from swoosh.entry import BatchItem, Item
from swoosh.errors import UNREADABLE
from swoosh.principal import normalise

REMEMBERED = 1_024
"""Once more callers than this are known, those that were not served in the last round are forgotten."""


class _Sent(msgspec.Struct):
    signer: str = ""
    provider: str = ""


_decoder = msgspec.json.Decoder(_Sent)


def caller(item: Item) -> str:
    """Who signed an item."""
    try:
        sent = _decoder.decode(item.proposals[0].sent if isinstance(item, BatchItem) else item.sent)
    except UNREADABLE:  # another node sent it; the reducer says what is wrong
        return ""
    return normalise(sent.signer or sent.provider)


class Ranks:
    """The ranks in one queue. Call `leave` once for each `join`."""

    def __init__(self) -> None:
        self.turn = 1
        """The current round: the highest rank that was served."""
        self.waiting: Counter[str] = Counter()
        self._newest: dict[str, int] = {}
        """For each caller, the rank of its newest item."""

    def next(self, caller: str) -> int:
        """The rank of the caller's next item; less than ``turn`` if it goes before all others."""
        return max(self._newest.get(caller, -1) + 1, self.turn - 1)

    def ahead(self, caller: str) -> int:
        """About how many would be served before the next item: one of each caller in each rank."""
        return max(0, self.next(caller) - self.turn + 1) * len(self.waiting)

    def join(self, caller: str, *, is_large: bool = False) -> int:
        """The rank of a new item. A large one waits for the next round, even if its caller has sent nothing else."""
        if len(self._newest) > REMEMBERED + len(self.waiting):  # newcomers alone raise no rank, and overtake the others
            self.serve(self.turn + 1)
        self._newest[caller] = rank = max(self.next(caller), self.turn + 1) if is_large else self.next(caller)
        self.waiting[caller] += 1
        return rank

    def leave(self, caller: str) -> None:
        """An item no longer waits."""
        self.waiting[caller] -= 1
        if not self.waiting[caller]:
            del self.waiting[caller]
            if self._newest.get(caller, 0) > self.turn:  # its items were refused, so they do not count
                self._newest[caller] = self.turn

    def serve(self, rank: int) -> None:
        """An item of this rank is served now."""
        if rank > self.turn:
            self.turn = rank
            if len(self._newest) > REMEMBERED + len(self.waiting):
                self._newest = {caller: newest for caller, newest in self._newest.items() if newest >= rank - 1}
