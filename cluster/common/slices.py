"""Runs long computations with pauses, so that a server's event loop can do other work meanwhile.

Such a sliced computation is a generator that yields None at each pause, and returns its result.
"""

from collections.abc import Awaitable, Callable, Generator

type Sliced[T] = Generator[None, None, T]

TASKS_PER_SLICE = 500


def run_without_pauses[T](work: Sliced[T]) -> T:
    """Run the generator ``work`` to its end without pausing at its yields, and return the generator's result."""
    while True:
        try:
            next(work)
        except StopIteration as end:
            result: T = end.value
            return result


async def run_with_event_loop_pauses[T](work: Sliced[T], sleep: Callable[[float], Awaitable[None]]) -> T:
    """Run the generator ``work`` to its end, and return the generator's result.

    At each yield, await ``sleep(0)`` so that the event loop can do other work. Pass a clock's ``sleep`` method as
    ``sleep``.
    """
    while True:
        try:
            next(work)
        except StopIteration as end:
            result: T = end.value
            return result
        await sleep(0)
