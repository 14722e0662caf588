"""Runs the long parts of an attempt or a review, and stops them when the policy says so.

The policy is asked about the board as it was last read. Nothing here waits for the cluster, so a program is also
stopped while the cluster is away.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import TypeVar

from cluster.agents.policy.attempts.supervision import StopRunOrder
from cluster.runtime.clock import Clock, wait_until_deadline

SUPERVISION_POLL_SECONDS = 0.5
"""A running attempt checks its program, and the board as it was last read, at this interval."""

T = TypeVar("T")


class WorkStopped(Exception):
    """Signals that supervised work was stopped, or was not allowed to begin."""

    def __init__(self, stop: StopRunOrder) -> None:
        super().__init__(stop.reason)
        self.ending = stop.ending


async def supervise(clock: Clock, work: Awaitable[T], look: Callable[[], StopRunOrder | None]) -> T:
    """Await ``work`` and return its result. Meanwhile call ``look`` repeatedly, and cancel the work if it raises.

    Raises:
        WorkStopped: ``look`` has kept returning a reason to stop for that reason's grace period.
    """
    since: float | None = None
    async with run_in_background(work) as doing:
        while not await wait_until_deadline(clock, clock.monotonic() + SUPERVISION_POLL_SECONDS, doing):
            if (stop := look()) is None:
                since = None
                continue
            since = clock.monotonic() if since is None else since
            if clock.monotonic() >= since + stop.grace_seconds:
                raise WorkStopped(stop)
        return doing.result()


@asynccontextmanager
async def run_in_background(work: Awaitable[T]) -> AsyncIterator[asyncio.Future[T]]:
    """Run the work in the background during the block.

    On exit, cancel it and wait until it has ended, so that its workspace can be saved.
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
