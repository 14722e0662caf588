"""Keeps the soak's own process from pausing. Its callers pause with it, and the nodes would be blamed."""

import asyncio
import gc
import time
from collections.abc import Callable
from itertools import count

TICK_SECONDS = 0.25
FREEZE_TICKS = 240
"""With this many ticks, the garbage collector runs once a minute."""
LATE_SECONDS = 0.5
"""A tick that is later than this counts as a pause."""


async def prevent_and_report_pauses(warn: Callable[[str], None]) -> None:
    """Until cancelled, hide long-lived objects from the garbage collector, and warn of each pause that happens anyway.

    A run keeps every request and response for its verdict. So each collection would take longer than the last.
    """
    try:
        for tick in count(1):
            due = time.monotonic() + TICK_SECONDS
            if tick % FREEZE_TICKS == 0:
                gc.collect()
                gc.freeze()
            await asyncio.sleep(TICK_SECONDS)
            if (late := time.monotonic() - due) > LATE_SECONDS:
                warn(f"the soak's own process stood still for {late:.1f} s")
    finally:
        gc.unfreeze()
