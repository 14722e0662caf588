"""Lets requests in by turns, so that a flood waits for admission while others are served.

A request takes some tenths of a millisecond of the node's time before it waits for anything. Hundreds that come at once
would keep the node from all else for so long: from other callers, and from consensus. So requests are read for a few
milliseconds at a time. The rest waits for the next turn, and then enters by rank (proposals/ranks.py).
"""

from __future__ import annotations

import heapq
import re
from collections.abc import Callable
from itertools import count

from cluster.proposals.ranks import Ranks
from cluster.runtime.clock import Clock
from swoosh import limits

TURN_SECONDS = 0.003
_SIGNER = re.compile(rb'"signer": ?"([\x21\x23-\x5b\x5d-\x7e]{1,%d})"' % limits.SIGNER_CHARS_MAX)


def claimed_caller(request: bytes, address: str) -> str:
    """Whose an unread request says it is. Only how long it waits may rest on that."""
    signer = _SIGNER.search(request)
    return address if signer is None else signer[1].decode()


class RequestAdmission:
    """The admission queue of one listener."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._waiting: list[tuple[int, int, str, Callable[[], None]]] = []
        """A heap, by rank and then by arrival."""
        self._ranks, self._numbers = Ranks(), count()
        self._turn_ends: float | None = None
        """None while no turn is on."""

    def enter(self, address: str, request: bytes, read: Callable[[], None]) -> None:
        """Have a request read, now or in a later turn."""
        if self._turn_ends is None:
            self._begin_turn()
        elif self._waiting or self._clock.monotonic() >= self._turn_ends:
            caller = claimed_caller(request, address)
            heapq.heappush(self._waiting, (self._ranks.join(caller), next(self._numbers), caller, read))
            return
        read()

    def _begin_turn(self) -> float:
        self._clock.call_later(0, self._next)  # once all that has come meanwhile was handled
        self._turn_ends = self._clock.monotonic() + TURN_SECONDS
        return self._turn_ends

    def _next(self) -> None:
        if not self._waiting:
            self._turn_ends = None
            return
        ends = self._begin_turn()
        while self._waiting:
            rank, _, caller, read = heapq.heappop(self._waiting)
            self._ranks.serve(rank)
            self._ranks.leave(caller)
            read()
            if self._clock.monotonic() >= ends:
                break
