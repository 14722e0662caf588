"""Limits how many reads are answered in one iteration of the event loop.

One round of consensus releases hundreds of waiting reads at once. If they were all answered together, they would delay
a leader's heartbeats.
"""

import asyncio
from collections import deque

READS_PER_ITERATION = 16


class ReadThrottle:
    """Limits the reads of one application per iteration of the event loop. Reads proceed in the order of their
    arrival.
    """

    def __init__(self) -> None:
        self._passed = 0
        """How many reads have gone on since `_release_waiting_reads` last ran. It is scheduled while this is not 0."""
        self._waiting: deque[asyncio.Future[None]] = deque()

    async def wait(self) -> None:
        """Wait until this read may proceed.

        Return at once, unless the current iteration of the event loop has already had `READS_PER_ITERATION` reads.
        """
        if self._passed >= READS_PER_ITERATION:
            self._waiting.append(released := asyncio.get_running_loop().create_future())
            await released
            return
        if not self._passed:
            asyncio.get_running_loop().call_soon(self._release_waiting_reads)
        self._passed += 1

    def _release_waiting_reads(self) -> None:
        self._passed = min(len(self._waiting), READS_PER_ITERATION)
        for _ in range(self._passed):
            if not (released := self._waiting.popleft()).cancelled():
                released.set_result(None)
        if self._passed:
            asyncio.get_running_loop().call_soon(self._release_waiting_reads)
