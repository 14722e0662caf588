"""Checks that an order of operations respects real time: an operation that ended before another began comes first.

General linearizability has to search for an order. Here the chain of records gives it, so one pass over the operations
is enough, after sorting them.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from math import inf
from typing import NamedTuple


class Operation(NamedTuple):
    """Something with a place in the order, and the time in which it took effect. ``end`` is infinite if unknown.

    A write at position p makes state p; a read at p saw it. A read that may be old began that much earlier.
    """

    start: float
    end: float
    position: int
    is_read: bool
    name: str = ""


def contradictions(operations: Sequence[Operation]) -> Iterator[tuple[Operation, Operation]]:
    """(later, earlier) pairs: ``earlier`` was over before ``later`` began, and comes after it in the order.

    There is none exactly if some order of all operations respects both real time and the positions.
    """
    by_end = sorted(operations, key=lambda operation: operation.end)
    written = read = Operation(-inf, -inf, -1, True)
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
