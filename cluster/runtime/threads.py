"""Runs a long computation beside the event loop. Simulations run it at once, since they cannot replay a thread.

The computation must only read values that nobody changes meanwhile. One long call into C, such as a search with a
costly pattern, still holds up the loop.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Protocol


class Computer(Protocol):
    """Runs a computation, and returns its result."""

    def __call__[T](self, work: Callable[[], T], /) -> Awaitable[T]: ...


async def compute_in_thread[T](work: Callable[[], T]) -> T:
    return await asyncio.to_thread(work)


async def compute_at_once[T](work: Callable[[], T]) -> T:
    return work()
