"""Decides when the leader sends entries to a peer, and how many, so that a slow link carries each entry once.

A link keeps its order and loses nothing, so entries are never sent again just because time has passed. The heartbeats
that follow them are anchored at the last one, and a peer that has dropped the entries rejects those heartbeats.

Heartbeats, clock probes and reads wait behind entries on the same link. So a peer has at most one append with entries
in flight, and gets smaller appends once it reports that one is slow to arrive. They grow again only after a
full one has arrived in time, since a small one says nothing about the link. Only while round trips are long, a few
new entries follow without waiting, to a peer that has acknowledged the rest. The newest append then stands for all.

Safety never depends on this module: it decides nothing about what counts as stored.
"""

from collections import deque
from itertools import accumulate
from typing import NamedTuple

from cluster.raft.journal import SLICE_BYTES_MAX, RaftEntry
from cluster.runtime.clock import Clock

BATCH_BYTES_MIN = 16 << 10
BATCH_BYTES_AT_START = 64 << 10
SLOW_AFTER_ROUND_TRIPS = 4
"""An append counts as slow only after this many round trips, because TCP spreads it over a few even on a fast link."""
OUTDATED_SECONDS_MAX = 1.0
"""Rejections are ignored as outdated for at most this long.

Responses are matched to appends by counting, and the count is wrong once a peer has dropped appends without a response,
as it does if their timestamps are ahead of its clock.
"""


class InFlightAppend(NamedTuple):
    """Describes an append with entries that a peer has not answered yet. ``number`` is its place among all appends."""

    number: int
    last_index: int
    sent_at: float
    previous_sent_at: float


class AppendFlow:
    """Tracks the appends to one peer, over one link and in one term."""

    def __init__(self, term: int, clock: Clock) -> None:
        self.term = term
        self._clock = clock
        self._batch_bytes = BATCH_BYTES_AT_START
        self._is_arriving_slowly = False
        self._is_batch_full = False
        self._unacknowledged: deque[InFlightAppend] = deque()
        self._acknowledgement_seconds = 0.0
        self._sent = self._answered = 0
        self._sent_at = self._round_trip_seconds = 0.0
        self._last_outdated = 0
        """Rejections of the appends up to this number ask for nothing that the leader has not already acted on."""
        self._ignoring_since: float | None = None

    @property
    def in_flight(self) -> InFlightAppend | None:
        """Return the newest append with entries that the peer has not answered yet."""
        return self._unacknowledged[-1] if self._unacknowledged else None

    def limit_batch(self, entries: list[RaftEntry]) -> list[RaftEntry]:
        """Return the first ``entries`` that fit into the next append, and at least one."""
        sizes = accumulate(len(command) for command, _, _ in entries)
        fitting = sum(size <= self._batch_bytes for size in sizes)
        self._is_batch_full = fitting < len(entries)
        return entries[: max(fitting, 1)]

    def is_next_append_due(self, round_trip: float) -> bool:
        """Return whether a further append would leave the peer's disk idle for half of the time.

        Each append takes a sync, during which the peer cannot apply entries.
        """
        sync_seconds = self._acknowledgement_seconds - round_trip
        return self.in_flight is None or self._clock.monotonic() - self.in_flight.sent_at >= 2 * sync_seconds

    def on_sent(self, entries: list[RaftEntry]) -> None:
        """Record an append. A heartbeat has no ``entries``."""
        self._sent += 1
        previous_sent_at = self._sent_at
        self._sent_at = self._clock.monotonic()
        if entries:
            self._unacknowledged.append(InFlightAppend(self._sent, entries[-1][1], self._sent_at, previous_sent_at))
            self._is_arriving_slowly = False
            self._round_trip_seconds = 0.0
            self._last_outdated = self._sent - 1
            self._ignoring_since = None

    def on_still_receiving(self) -> None:
        """Record the peer's report that the append is still arriving. If that is slow, halve the next one."""
        expected_seconds = SLOW_AFTER_ROUND_TRIPS * self._round_trip_seconds
        if self.in_flight and self._clock.monotonic() - self.in_flight.sent_at > expected_seconds:
            self._batch_bytes = max(BATCH_BYTES_MIN, self._batch_bytes // 2)
            self._is_arriving_slowly = True

    def on_acknowledged(self, next_index: int) -> None:
        """Record the response that the peer stores all entries before ``next_index``."""
        self._count_response()
        while self._unacknowledged and next_index > (oldest := self._unacknowledged[0]).last_index:
            self._acknowledgement_seconds = self._clock.monotonic() - oldest.sent_at
            if oldest is self.in_flight:
                self._answered = oldest.number
                self._end_flight()
            else:
                self._unacknowledged.popleft()

    def accept_rejection(self) -> bool:
        """Record a rejection, and return whether to continue from the index that it names, or ignore it as outdated.

        A peer rejects every heartbeat that was under way with a rejected append. A rejoining peer rejects all appends,
        even those whose entries it keeps.
        """
        self._count_response()
        if self._answered <= self._last_outdated:
            now = self._clock.monotonic()
            if self._ignoring_since is None:
                self._ignoring_since = now
            if now - self._ignoring_since < OUTDATED_SECONDS_MAX:
                return False
            self._answered = self._sent
        self._last_outdated = self._sent
        self._ignoring_since = None
        self._end_flight()
        return True

    def _count_response(self) -> None:
        """Count a response. The one to the heartbeat just before the append in flight shows the round trip's time."""
        self._answered = min(self._answered + 1, self._sent)
        if self.in_flight and self._answered == self.in_flight.number - 1:
            self._round_trip_seconds = self._clock.monotonic() - self.in_flight.previous_sent_at

    def _end_flight(self) -> None:
        if self.in_flight and self._is_batch_full and not self._is_arriving_slowly:
            self._batch_bytes = min(SLICE_BYTES_MAX, self._batch_bytes * 3 // 2)
        self._unacknowledged.clear()
