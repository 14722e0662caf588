"""Runs parts of a program that belong together: when one ends, all end."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Collection
from typing import Any


async def until_one_ends(*parts: Awaitable[object]) -> None:
    """Run all parts until the first ends, or until this is cancelled; then cancel the others and wait for their end.
    Raises what the first one raised."""
    running = [asyncio.ensure_future(part) for part in parts]
    try:
        done, _ = await asyncio.wait(running, return_when=asyncio.FIRST_COMPLETED)
        for each in done:
            each.result()
    finally:
        await end_all(running)


async def end_all(running: Collection[asyncio.Future[Any]]) -> None:
    """Cancel all of these, each once, and wait until they have ended."""
    for each in running:
        each.cancel()
    if running:
        await asyncio.wait(running)


async def end_in_order(*parts: Awaitable[object]) -> None:
    """Run all parts until one ends. Then cancel them in the order given, each after the one before it has ended.

    Raises the error of the part that ended first, or else of the first one that failed while it was stopped.
    """
    running = [asyncio.ensure_future(part) for part in parts]
    try:
        first, _ = await asyncio.wait(running, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for each in running:
            await end_all([each])
    errors = [each.exception() for each in (*first, *running) if not each.cancelled()]
    for error in filter(None, errors):
        raise error
