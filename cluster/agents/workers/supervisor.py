"""Runs the long parts of an attempt or a review, and stops them when the supervision policy says so.

The policy decides from the board as it was last read. Nothing here waits for the cluster, so an agent's program can be
stopped even while the cluster is unavailable.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

from cluster.agents.policy.attempts.supervision import StopRunOrder
from cluster.runtime.clock import Clock, wait_for_future_or_deadline

SUPERVISION_POLL_SECONDS = 0.5
"""At this interval, a running attempt polls its agent's program and the latest snapshot of the board."""


class WorkStopped(Exception):
    """Signals that a supervised part of an attempt or a review was stopped, or was not allowed to begin."""

    def __init__(self, stop: StopRunOrder) -> None:
        super().__init__(stop.reason)
        self.ending = stop.ending


async def await_unless_stopped[T](clock: Clock, work: Awaitable[T], look: Callable[[], StopRunOrder | None]) -> T:
    """Await ``work`` and return its result. Meanwhile, call ``look`` repeatedly to ask whether the work must stop.

    If ``look`` raises an exception, cancel the work.

    Raises:
        WorkStopped: ``look`` has kept returning a stop order for that order's grace period.
    """
    since: float | None = None
    async with run_in_background(work) as doing:
        while not await wait_for_future_or_deadline(clock, clock.monotonic() + SUPERVISION_POLL_SECONDS, doing):
            if (stop := look()) is None:
                since = None
                continue
            since = clock.monotonic() if since is None else since
            if clock.monotonic() >= since + stop.grace_seconds:
                raise WorkStopped(stop)
        return doing.result()


@asynccontextmanager
async def run_in_background[T](work: Awaitable[T]) -> AsyncIterator[asyncio.Future[T]]:
    """Run ``work`` as a background task during the ``with`` block, and yield its future.

    On exit, cancel the task and wait until it has ended, so that an agent's workspace is no longer changing when it is
    saved.
    """
    doing = asyncio.ensure_future(work)
    try:
        yield doing
    finally:
        doing.cancel()
        try:
            await asyncio.wait([doing])
        except asyncio.CancelledError:  # a second reason to stop has come while the program was ending
            await asyncio.wait([doing])
            raise
        finally:
            if doing.done() and not doing.cancelled():
                doing.exception()  # it may have failed at the same time as the block
