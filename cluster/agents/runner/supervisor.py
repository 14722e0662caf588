"""Runs the long parts of an attempt or a review, and stops them when the policy says so.

The policy is asked about the board as it was last read. Nothing here waits for the cluster, so a program is also
stopped while the cluster is away.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import TypeVar

from cluster.agents.policy.attempts.supervision import Stop
from cluster.runtime.clock import Clock, done_by

LOOK_SECONDS = 0.5
"""How often a running attempt looks at its program, and at the board as it was last read."""

T = TypeVar("T")


class Stopped(Exception):
    """The work was stopped, or was not begun."""

    def __init__(self, stop: Stop) -> None:
        super().__init__(stop.reason)
        self.ending = stop.ending


async def supervise(clock: Clock, work: Awaitable[T], look: Callable[[], Stop | None]) -> T:
    """The result of ``work``. Meanwhile ``look`` is called again and again; if it raises, the work is cancelled.

    Raises:
        Stopped: ``look`` has returned a reason to stop for as long as that reason allows.
    """
    since: float | None = None
    async with in_background(work) as doing:
        while not await done_by(clock, clock.monotonic() + LOOK_SECONDS, doing):
            if (stop := look()) is None:
                since = None
                continue
            since = clock.monotonic() if since is None else since
            if clock.monotonic() >= since + stop.grace_seconds:
                raise Stopped(stop)
        return doing.result()


@asynccontextmanager
async def in_background(work: Awaitable[T]) -> AsyncIterator[asyncio.Future[T]]:
    """Do the work while the block lasts. When the block is left, the work has ended, so its workspace can be saved."""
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
