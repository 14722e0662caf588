"""Checks that an order of operations respects real time: an operation that ended before another began comes first.

General linearizability has to search for an order. Here the chain of records gives it, so one pass over the operations
is enough, after sorting them.
"""

from collections.abc import Iterator, Sequence
from math import inf
from typing import NamedTuple


class TimedOperation(NamedTuple):
    """Holds a read's or write's position in a project's chain of records, and the time interval in which the operation
    took effect.

    ``end`` is infinite if it is unknown. A write at position p produces state p, and a read at position p saw that
    state. For a read that is allowed to be stale, ``start`` is moved back by the allowed staleness.
    """

    start: float
    end: float
    position: int
    is_read: bool
    name: str = ""


def find_order_violations(operations: Sequence[TimedOperation]) -> Iterator[tuple[TimedOperation, TimedOperation]]:
    """Yield each pair of operations whose positions contradict real time.

    In a pair (later, earlier), ``earlier`` ended before ``later`` began, but has the later position. A valid order of
    the operations exists exactly if no pair is yielded.
    """
    by_end = sorted(operations, key=lambda operation: operation.end)
    written = read = TimedOperation(-inf, -inf, -1, True)
    over = 0
    for operation in sorted(operations, key=lambda operation: operation.start):
        while over < len(by_end) and by_end[over].end < operation.start:
            done = by_end[over]
            over += 1
            if done.is_read and done.position > read.position:
                read = done
            elif not done.is_read and done.position > written.position:
                written = done
        if written.position > operation.position:
            yield operation, written
        elif read.position > operation.position - (not operation.is_read):
            yield operation, read
