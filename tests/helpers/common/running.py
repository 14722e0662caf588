"""Runs coroutines next to a test on the same event loop, and ends them."""

import asyncio
from collections.abc import AsyncIterator, Coroutine
from contextlib import asynccontextmanager
from typing import Any


@asynccontextmanager
async def running(*endless: Coroutine[Any, Any, object]) -> AsyncIterator[None]:
    """Run these coroutines during the block. If one ends by itself, the test fails."""
    tasks = [asyncio.ensure_future(each) for each in endless]
    try:
        yield
        for task in tasks:
            assert not task.done(), f"it goes on until it is cancelled: {task}"
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)


async def turns(times: int) -> None:
    """Give the event loop this many turns."""
    for _ in range(times):
        await asyncio.sleep(0)
