"""Limits how long a download may be silent, instead of how long it may take, so that it succeeds on a slow link too."""

import asyncio
from collections.abc import Callable, Coroutine
from contextvars import ContextVar
from typing import Any

from cluster.runtime.clock import Clock, wait_for_future_or_deadline

_extend_deadline: ContextVar[Callable[[], None] | None] = ContextVar("extend_deadline", default=None)


def report_received_data() -> None:
    """Restart the current task's idle timeout, if it has one."""
    if extend := _extend_deadline.get():
        extend()


async def run_with_idle_timeout[T](clock: Clock, seconds: float, work: Coroutine[Any, Any, T]) -> T:
    """Return the result of ``work``. Cancel it and raise TimeoutError once it has received no data for ``seconds``."""
    deadline = clock.monotonic() + seconds

    def extend() -> None:
        nonlocal deadline
        deadline = clock.monotonic() + seconds

    token = _extend_deadline.set(extend)
    task = asyncio.ensure_future(work)  # it gets a copy of the context
    _extend_deadline.reset(token)
    try:
        while not await wait_for_future_or_deadline(clock, awaited := deadline, task):
            if deadline == awaited:
                raise TimeoutError(f"no data for {seconds:.3g} s")
        return task.result()
    finally:
        task.cancel()
