"""Runs long computations with pauses, so that a server's event loop can do other work meanwhile.

Such a computation is a generator. It yields nothing at each pause, and returns its result.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Generator
from typing import TypeAlias, TypeVar

T = TypeVar("T")
Sliced: TypeAlias = Generator[None, None, T]

TASKS_PER_SLICE = 500


def run_without_pauses(work: Sliced[T]) -> T:
    """Run a sliced computation to its end without pausing, and return its result."""
    while True:
        try:
            next(work)
        except StopIteration as end:
            result: T = end.value
            return result


async def run_in_slices(work: Sliced[T], sleep: Callable[[float], Awaitable[None]]) -> T:
    """Run a sliced computation with ``sleep(0)`` at each pause, and return its result. Pass the ``sleep`` of a
    clock.
    """
    while True:
        try:
            next(work)
        except StopIteration as end:
            result: T = end.value
            return result
        await sleep(0)
