"""Runs long computations with pauses, so that a server's event loop can do other work meanwhile.

Such a sliced computation is a generator that yields None at each pause, and returns its result.
"""

from collections.abc import Awaitable, Callable, Generator
from typing import Protocol

type Sliced[T] = Generator[None, None, T]

TASKS_PER_SLICE = 500
SLICE_SECONDS = 0.02
STEPS_PER_SLICE_MAX = 128
"""A slice also ends after this many steps, since a simulation's clock stands still during a computation."""


class SliceClock(Protocol):
    """Is the part of a node's clock that times slices."""

    def monotonic(self) -> float: ...

    async def sleep(self, seconds: float) -> None: ...


def group_steps[T](work: Sliced[T], clock: SliceClock) -> Sliced[T]:
    """Run ``work``, whose steps may be short or long, and yield only when a slice has taken ``SLICE_SECONDS``."""
    while True:
        until = clock.monotonic() + SLICE_SECONDS
        for _ in range(STEPS_PER_SLICE_MAX):
            try:
                next(work)
            except StopIteration as end:
                result: T = end.value
                return result
            if clock.monotonic() >= until:
                break
        yield


def run_one_slice(work: Sliced[None]) -> bool:
    """Run ``work`` up to its next pause. Return whether there is more to do."""
    return any(True for _ in work)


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


async def run_in_time_slices[T](work: Sliced[T], clock: SliceClock) -> T:
    """Run ``work`` to its end, and let the event loop do other work after each slice of ``group_steps``."""
    return await run_with_event_loop_pauses(group_steps(work, clock), clock.sleep)
