"""Runs several concurrent parts of a program, and ends all of them when one part ends."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable
from typing import Any


async def run_until_first_ends(*parts: Awaitable[object]) -> None:
    """Run all ``parts`` concurrently until the first part ends, or until this call is cancelled.

    Then cancel the other parts and wait for them to end. Raise the exception of the part that ended first, if it had
    any.
    """
    running = [asyncio.ensure_future(part) for part in parts]
    try:
        done, _ = await asyncio.wait(running, return_when=asyncio.FIRST_COMPLETED)
        for each in done:
            each.result()
    finally:
        await cancel_and_wait(running)


async def cancel_and_wait(running: Collection[asyncio.Future[Any]]) -> None:
    """Cancel each of these futures once, and wait until they have ended."""
    for each in running:
        each.cancel()
    if running:
        await asyncio.wait(running)


async def run_for_each[ItemT](items: Iterable[ItemT], action: Callable[[ItemT], Awaitable[None]], at_once: int) -> None:
    """Run ``action`` for ``at_once`` items at a time, beginning them in their order. An error ends all of them."""
    waiting = iter(items)

    async def work() -> None:
        for item in waiting:
            await action(item)

    workers = [asyncio.ensure_future(work()) for _ in range(at_once)]
    try:
        await asyncio.gather(*workers)
    finally:
        await cancel_and_wait(workers)


async def run_until_first_ends_then_cancel_in_order(*parts: Awaitable[object]) -> None:
    """Run all ``parts`` concurrently until one part ends.

    Then cancel the parts in the given order, each after the previous part has ended.

    Raise the error of the part that ended first, or else the error of the first part that failed while it was being
    stopped.
    """
    running = [asyncio.ensure_future(part) for part in parts]
    try:
        first, _ = await asyncio.wait(running, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for each in running:
            await cancel_and_wait([each])
    errors = [each.exception() for each in (*first, *running) if not each.cancelled()]
    for error in filter(None, errors):
        raise error
