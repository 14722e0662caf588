"""Runs a coroutine without a task, for work that must not wait for the next iteration of the event loop.

The HTTP fast path uses this module. A request then starts within the time slice that admitted it, and its response is
sent as soon as its log entry is applied, before the leader stores the new state and makes the next entry.
"""

import asyncio
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any


class EagerFuture[T](asyncio.Future[T]):
    """Extends a future so that it can immediately resume a coroutine of an `EagerRunner`.

    For an ordinary task that awaits it, it behaves like any other future.
    """

    resume: Callable[[object], None] | None = None

    def set_result_and_resume(self, result: T) -> None:
        """Set the future's result.

        If a coroutine of an `EagerRunner` awaits the future, resume that coroutine inside this call.
        """
        if self.resume is not None:
            self.remove_done_callback(self.resume)
        self.set_result(result)
        if self.resume is not None:
            self.resume(self)


class EagerRunner:
    """Runs coroutines without tasks, and keeps track of those that have not ended."""

    def __init__(self) -> None:
        self._unfinished: dict[Coroutine[Any, Any, None], None] = {}

    def run(self, coroutine: Coroutine[Any, Any, None]) -> None:
        """Run a coroutine up to its first wait now, and resume it whenever the awaited future is done.

        The coroutine must neither raise, nor use `asyncio.current_task`, nor wait in a `finally` block.
        """
        self._unfinished[coroutine] = None
        self._resume(coroutine)

    def close_unfinished(self) -> None:
        """End all waiting coroutines now. Only their `finally` blocks still run."""
        unfinished = self._unfinished
        self._unfinished = {}
        for coroutine in unfinished:
            coroutine.close()

    def _resume(self, coroutine: Coroutine[Any, Any, None], _done: object = None) -> None:
        if coroutine not in self._unfinished:
            return
        try:
            future = coroutine.send(None)
        except StopIteration:
            del self._unfinished[coroutine]
            return
        resume = partial(self._resume, coroutine)
        if future is None:  # sleep(0)
            asyncio.get_running_loop().call_soon(resume)
            return
        future._asyncio_future_blocking = False  # as a task does, so that others can await it too
        future.add_done_callback(resume)
        if isinstance(future, EagerFuture):
            future.resume = resume
