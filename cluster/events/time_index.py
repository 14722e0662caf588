"""Finds what overlaps a time among many events or periods, without looking at each of them."""

from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator
from itertools import batched

from cluster.events.event import Event

_BLOCK_ITEMS = 32


class TimeIndex[T]:
    """Holds items in the order of their beginnings. ``read_times`` returns the beginning and the end of one."""

    def __init__(self, items: Iterable[T], read_times: Callable[[T], tuple[float, float]]) -> None:
        timed = sorted(((*read_times(each), each) for each in items), key=lambda each: each[0])
        self._blocks = list(batched(timed, _BLOCK_ITEMS, strict=False))
        self._beginnings = [block[0][0] for block in self._blocks]
        self._ends = [max(end for _, end, _ in block) for block in self._blocks]

    def __iter__(self) -> Iterator[T]:
        return (item for block in self._blocks for _, _, item in block)

    def find(self, since_ms: float, until_ms: float) -> list[T]:
        """Return the items that begin no later than ``until_ms``, and end no earlier than ``since_ms``."""
        begun = range(bisect_right(self._beginnings, until_ms))
        blocks = [self._blocks[number] for number in begun if self._ends[number] >= since_ms]
        return [item for block in blocks for at, end, item in block if at <= until_ms and end >= since_ms]


def index_events(events: Iterable[Event]) -> TimeIndex[Event]:
    return TimeIndex(events, lambda each: (each.at_ms, each.end_ms))
