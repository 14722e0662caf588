"""Runs a coroutine without a task, for work that must not wait for the next iteration of the event loop.

The HTTP fast path uses this module. A request then starts within the time slice that admitted it, and its response is
sent as soon as its log entry is applied, before the leader stores the new state and makes the next entry.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, TypeVar

T = TypeVar("T")


class EagerFuture(asyncio.Future[T]):
    """Extends a future so that it can immediately resume a coroutine that was started with `run_eagerly`.

    For an ordinary task that awaits it, it behaves like any other future.
    """

    resume: Callable[[object], None] | None = None

    def set_result_and_resume(self, result: T) -> None:
        """Set the future's result.

        If a coroutine that was started with `run_eagerly` awaits the future, resume that coroutine inside this call.
        """
        if self.resume is not None:
            self.remove_done_callback(self.resume)
        self.set_result(result)
        if self.resume is not None:
            self.resume(self)


def run_eagerly(coroutine: Coroutine[Any, Any, None], _done: object = None) -> None:
    """Run a coroutine up to its first wait now, and resume it whenever the awaited future is done.

    The coroutine cannot be cancelled, and must neither raise nor use `asyncio.current_task`.
    """
    try:
        future = coroutine.send(None)
    except StopIteration:
        return
    if future is None:  # sleep(0)
        asyncio.get_running_loop().call_soon(run_eagerly, coroutine)
        return
    future._asyncio_future_blocking = False  # as a task does, so that others can await it too
    resume = partial(run_eagerly, coroutine)
    future.add_done_callback(resume)
    if isinstance(future, EagerFuture):
        future.resume = resume
