"""The latest elections, for people. Each node remembers those since its start, and the members' lists are merged."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable

import msgspec

from cluster.runtime.clock import Clock

ELECTIONS_KEPT = 10


class Election(msgspec.Struct, frozen=True):
    """A term that had a leader. ``at_ms`` is when a node learned of it, in milliseconds since 1970; None if that node
    has started later."""

    term: int
    leader: str
    at_ms: int | None


class ElectionLog:
    """The elections that one node has seen."""

    def __init__(self, me: str, clock: Clock) -> None:
        self._me, self._clock = me, clock
        self.seen: deque[Election] = deque(maxlen=ELECTIONS_KEPT)

    def note(self, term: int, leader: str | None) -> None:
        """This node knows of a new term or leader."""
        if leader is not None and (not self.seen or term > self.seen[-1].term):
            was_there = bool(self.seen) or leader == self._me
            self.seen.append(Election(term, leader, self._clock.wall_us() // 1000 if was_there else None))


def latest(seen: Iterable[Election]) -> list[Election]:
    """One list from those of several nodes, the newest first. The earliest time of each election counts, since a node
    that was cut off has learned of it late."""
    by_time = sorted(seen, key=lambda election: float("inf") if election.at_ms is None else election.at_ms)
    by_term = {election.term: election for election in reversed(by_time)}
    return [by_term[term] for term in sorted(by_term, reverse=True)[:ELECTIONS_KEPT]]
