"""Admits requests in time slices, so that a flood from one caller delays neither other callers nor consensus.

A request takes some tenths of a millisecond of processor time before it first waits. Hundreds of requests that arrive
together would block the event loop for a long time. So requests are started for only a few milliseconds in each
iteration of the loop. The remaining requests are queued, and started in an order that is fair between callers
(cluster/proposals/ranks.py).

This module decides only when a request starts. Whether a proposal may enter the log is decided by
cluster/proposals/admission.py.
"""

import heapq
import re
from collections.abc import Callable
from functools import partial
from itertools import count

from cluster.proposals.ranks import RoundRobinRanker
from cluster.proposals.starvation_limit import StarvationLimit
from cluster.runtime.clock import Clock
from swoosh import limits

TIME_SLICE_SECONDS = 0.003
STARVED_TIME_SLICE_SECONDS = 0.25
"""A node that is short of processor time needs this long for as much work. Requests would otherwise expire unread."""
STARVED_ITERATIONS_BETWEEN_SLICES = 12
"""Requests of peers take several iterations of the loop, and must not wait for such a long slice in each."""
_PROBE_PREFIXES = (b"GET /health/live ", b"GET /health/ready ", b"GET /health/standalone ", b"GET /leader ")
_SIGNER_PATTERN = re.compile(rb'"signer": ?"([\x21\x23-\x5b\x5d-\x7e]{1,%d})"' % limits.SIGNER_CHARS_MAX)


def extract_claimed_caller(request: bytes, address: str) -> str:
    """Return the signer that the unparsed ``request`` names, or else the client's ``address``.

    The signer's name is not verified, so it may be used only to decide how long the request waits.
    """
    signer = _SIGNER_PATTERN.search(request)
    return address if signer is None else signer[1].decode()


class RequestStartScheduler:
    """Queues the requests of one listener and starts them in time slices.

    ``on_writes`` receives the number of waiting POST requests, and ``limit`` how long they wait.
    """

    def __init__(self, clock: Clock, on_writes: Callable[[int], None], limit: StarvationLimit | None = None) -> None:
        self._limit = limit or StarvationLimit(clock, lambda: False)
        self._clock = clock
        self._on_writes = on_writes
        self._writes = 0
        self._waiting: list[tuple[int, int, str, bool, float, Callable[[], None]]] = []
        """A heap, by rank and then by arrival."""
        self._ranks = RoundRobinRanker()
        self._numbers = count()
        self._slice_ends: float | None = None
        """When the current time slice ends; None if there is none."""

    def start_or_enqueue(self, address: str, request: bytes, start: Callable[[], None]) -> None:
        """Call ``start`` to start a request now, or queue the call for a later time slice if the current slice is
        used up.
        """
        if self._slice_ends is None:
            self._begin_time_slice()
        elif request.startswith(_PROBE_PREFIXES) and self._limit.is_starved():
            pass  # its sender would take this node for dead, and repeat its requests elsewhere
        elif self._waiting or self._clock.monotonic() >= self._slice_ends:
            caller = extract_claimed_caller(request, address)
            is_write = request.startswith(b"POST ")
            heapq.heappush(
                self._waiting,
                (
                    self._ranks.add_waiting_item(caller),
                    next(self._numbers),
                    caller,
                    is_write,
                    self._clock.monotonic(),
                    start,
                ),
            )
            if is_write:
                self._update_waiting_write_count(1)
            return
        start()

    def _update_waiting_write_count(self, change: int) -> None:
        self._writes += change
        self._on_writes(self._writes)

    def _begin_time_slice(self) -> float:
        is_starved = self._limit.is_starved()
        self._schedule_next_slice(STARVED_ITERATIONS_BETWEEN_SLICES if is_starved else 1)
        self._slice_ends = self._clock.monotonic() + (STARVED_TIME_SLICE_SECONDS if is_starved else TIME_SLICE_SECONDS)
        return self._slice_ends

    def _schedule_next_slice(self, iterations: int) -> None:
        is_next = iterations == 1
        self._clock.call_later(
            0, self._start_waiting_requests if is_next else partial(self._schedule_next_slice, iterations - 1)
        )

    def _start_waiting_requests(self) -> None:
        if not self._waiting:
            self._slice_ends = None
            self._limit.unread_seconds = 0.0
            return
        ends = self._begin_time_slice()
        now = self._clock.monotonic()
        while self._waiting:
            rank, _, caller, is_write, since, start = heapq.heappop(self._waiting)
            self._ranks.record_served_rank(rank)
            self._ranks.remove_waiting_item(caller)
            if is_write:
                self._update_waiting_write_count(-1)
            self._limit.unread_seconds = now - since
            start()
            if (now := self._clock.monotonic()) >= ends:
                break
