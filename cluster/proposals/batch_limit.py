"""Limits how many batches (`POST /transitions`) a node works on at once.

Parsing and verifying a batch takes up to a fifth of a second, before the leader's queue can rank or refuse it. A node
that began every batch as it arrived would leave no time for other requests or for consensus. So a batch counts against
the limit from before it is parsed until it is decided, even if its caller has disconnected. Batches over the limit wait
unparsed, and their callers take turns (ranks.py).
"""

import asyncio
from bisect import bisect_left, insort
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from itertools import count
from typing import NamedTuple

from cluster.proposals.ranks import RoundRobinRanker
from cluster.runtime.clock import Clock, wait_for_future_or_deadline
from swoosh.outcome import Code, Unavailable, build_not_admitted_response

RUNNING_BYTES_MAX = 128 << 10
"""A node works on at most this many bytes of batches at once, and a larger batch runs alone.

The limit is about 256 proposals, which is enough to fill the next log entry while the previous entry is being
committed.
"""
WAITING_MAX = 1_024
WAITING_BYTES_MAX = 64 << 20


class _WaitingBatch(NamedTuple):
    """Describes a batch of proposals that waits to be parsed.

    ``verdict`` resolves to None when the batch may start, or else to a refusal.
    """

    rank: int
    arrival: int
    caller: str
    size: int
    verdict: asyncio.Future[Unavailable | None]


class ConcurrentBatchLimiter:
    """Limits the bytes of batches that a node processes at once, and queues the other batches fairly."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._waiting: list[_WaitingBatch] = []
        """Sorted by rank, and then by arrival."""
        self._ranks = RoundRobinRanker()
        self._arrivals = count()
        self._running_bytes = self._waiting_bytes = 0
        self._is_start_scheduled = False

    @asynccontextmanager
    async def slot(self, caller: str, size: int, deadline: float) -> AsyncIterator[Unavailable | None]:
        """Wait until a batch of ``size`` bytes may start, and count it against the limit while the ``with`` block runs.

        The context's value is None if the batch may start. It is a refusal if too many batches wait, or if ``deadline``
        (monotonic seconds) passes first.
        """
        verdict: asyncio.Future[Unavailable | None] = asyncio.get_running_loop().create_future()
        batch = _WaitingBatch(self._ranks.add_waiting_item(caller), next(self._arrivals), caller, size, verdict)
        insort(self._waiting, batch)
        self._waiting_bytes += batch.size
        self._start_next_batch()
        while len(self._waiting) > WAITING_MAX or self._waiting_bytes > WAITING_BYTES_MAX:
            last = self._waiting[-1]  # it belongs to the caller that has sent the most
            self._refuse_batch(last, "too many batches wait on this node already")
        try:
            if not await wait_for_future_or_deadline(self._clock, deadline, verdict):
                self._refuse_batch(batch, "the deadline passed while this batch waited for earlier ones")
            yield verdict.result()
        finally:
            if not verdict.done():
                self._remove_waiting_batch(batch)
            elif verdict.result() is None:
                self._running_bytes -= batch.size
            self._start_next_batch()

    def _start_next_batch(self) -> None:
        """Start the first waiting batch if it fits into the limit.

        At most one batch starts in each iteration of the event loop, so that other requests are read in between.
        """
        if self._is_start_scheduled or not self._waiting:
            return
        first = self._waiting[0]
        if self._running_bytes and self._running_bytes + first.size > RUNNING_BYTES_MAX:
            return
        self._ranks.record_served_rank(first.rank)
        self._remove_waiting_batch(first)
        self._running_bytes += first.size
        first.verdict.set_result(None)
        self._is_start_scheduled = True
        asyncio.get_running_loop().call_soon(self._run_scheduled_batch_start)

    def _run_scheduled_batch_start(self) -> None:
        self._is_start_scheduled = False
        self._start_next_batch()

    def _refuse_batch(self, batch: _WaitingBatch, reason: str) -> None:
        self._remove_waiting_batch(batch)
        batch.verdict.set_result(
            build_not_admitted_response(Code.OVERLOADED, f"{reason}; send fewer or smaller batches at a time")
        )

    def _remove_waiting_batch(self, batch: _WaitingBatch) -> None:
        del self._waiting[bisect_left(self._waiting, batch)]
        self._ranks.remove_waiting_item(batch.caller)
        self._waiting_bytes -= batch.size
