"""Decides when the leader builds its next log entry, and how large that entry may be.

Each entry costs a sync and messages on every node, so the leader puts one off if more items are about to arrive. These
rules affect only speed. queue.py has the rules that keep outcomes correct. An entry waits:

1. While small entries commit slowly, for a share of that time, since an item that just misses it would wait long.
2. While some callers are at other nodes, for the prompt ones to return (returning_callers.py).
3. After an entry with several callers, briefly for their next requests.
4. While many requests are unread. A busy node reads them in short time slices, so only a few reach the queue during one
   round trip, however many callers wait. The entry then holds about four fifths of them, and the rest is read while it
   is in flight.

A *light* caller sends few proposals, and a *busy* caller many. Light callers are served first (ranks.py), but they
still wait for the entry before theirs. So entries are kept short while there are light callers.
"""

from collections import deque
from collections.abc import Callable, Sequence

from cluster.proposals.queued_item import QueuedItem, RankedItem
from cluster.proposals.ranks import RoundRobinRanker
from cluster.proposals.returning_callers import ReturningCallers
from cluster.raft.driver import Raft
from cluster.runtime.clock import Clock

EVALUATED_PER_ENTRY_MAX = 128
"""At most this many proposals and facts are evaluated for one log entry, which takes about 30 ms.

Refused ones count too, so that a flood of requests cannot delay heartbeats. A larger batch gets an entry of its own.
"""
ENTRY_EVALUATION_SECONDS_MAX = 0.05
"""An entry takes no more items after this time, since some proposals cost a hundred times as much as others."""
SLOW_COMMIT_SECONDS, GATHER_SHARE, GATHER_SECONDS_MAX = 0.2, 0.08, 0.2
"""While small entries commit slowly, the next waits a share of that time for items that would just miss it."""
FORWARDED_RETURN_FACTOR = 2.0
"""Callers at other nodes take longer to return. They get this multiple of their entry's time."""
RETURNING_CALLERS_MIN, RETURN_WAIT_SECONDS = 4, 0.002
"""After a log entry with this many callers, the next waits at most this many seconds for their next requests.

Many of those arrive while the leader stores the new state. Without the wait, large and tiny entries would alternate.
"""
QUEUED_PER_UNREAD_REQUEST = 4
"""The next log entry waits until this many proposals are queued for each request that is still unread."""
ENTRY_FILL_SECONDS_MAX = 0.05
"""The next log entry waits for unread requests only until its first item has waited this many seconds, because
those requests may bring no items.
"""
SHORT_ENTRY_PROPOSALS_MAX = 16
"""While there are light callers, an entry with this many proposals takes no more from busy callers."""
LIGHT_CALLER_SECONDS = 10.0
"""Log entries are kept short for this many seconds after a light caller has overtaken at least
`SHORT_ENTRY_PROPOSALS_MAX` queued proposals.
"""


class EntryPacer:
    """Paces the entries of one proposal queue. ``on_wait_over`` is called when expected callers have stayed away."""

    def __init__(self, raft: Raft, clock: Clock, ranks: RoundRobinRanker, on_wait_over: Callable[[], None]) -> None:
        self._raft = raft
        self._clock = clock
        self._ranks = ranks
        self._on_wait_over = on_wait_over
        self.returning = ReturningCallers(clock, raft.request_tick)
        self.unread_requests = 0
        self._expected_proposals = 0
        self._overtaken_at = float("-inf")
        self._forwarded_at = float("-inf")
        self._commit_seconds = deque([0.0], maxlen=2)
        self._gather_until = float("-inf")

    def should_wait(self, queue: Sequence[RankedItem], proposals: int, *, has_notes: bool) -> bool:
        """Return whether the next log entry should wait. ``queue`` is a heap, with ``proposals`` in all its items.

        Unless commits are slow, it never waits if its first item comes from a light caller. A single item waits only
        for callers that have just got their outcomes.
        """
        if self._clock.monotonic() < self._gather_until:
            return True
        is_short = proposals < SHORT_ENTRY_PROPOSALS_MAX
        if self.returning.is_waiting and is_short and not has_notes and all(each.is_prompt for *_, each in queue):
            return True
        unread = self.unread_requests if len(queue) > 1 else 0
        wanted = max(self._expected_proposals, QUEUED_PER_UNREAD_REQUEST * unread)
        if not 0 < proposals < wanted or proposals >= self.get_entry_limit_for_busy_callers():
            return False
        rank, _, first = queue[0]
        return rank >= self._ranks.current_round and self._clock.monotonic() - first.since < ENTRY_FILL_SECONDS_MAX

    def get_entry_limit_for_busy_callers(self) -> int:
        """Return the size, in proposals, at which a log entry takes no more from busy callers."""
        has_light_callers = self._clock.monotonic() - self._overtaken_at < LIGHT_CALLER_SECONDS
        return SHORT_ENTRY_PROPOSALS_MAX if has_light_callers else EVALUATED_PER_ENTRY_MAX

    def record_light_caller(self, overtaken: int, now: float) -> None:
        """Record that a light caller's item has gone ahead of ``overtaken`` queued proposals."""
        if overtaken >= SHORT_ENTRY_PROPOSALS_MAX:
            self._overtaken_at = now

    def record_forwarded_items(self) -> None:
        """Record that some of the current callers are at other nodes."""
        self._forwarded_at = self._clock.monotonic()

    def record_entry(self, included: Sequence[QueuedItem], began: float, proposals: int, *, is_committed: bool) -> None:
        """Record the end of the entry that was built at the time ``began``. ``proposals`` are queued now."""
        is_small = len(included) < SHORT_ENTRY_PROPOSALS_MAX
        self._commit_seconds.append(self._clock.monotonic() - began if is_small else 0.0)
        self.gather_items_if_slow(self._clock.monotonic())
        if is_committed and began - self._forwarded_at < ENTRY_FILL_SECONDS_MAX:
            seconds = FORWARDED_RETURN_FACTOR * (self._clock.monotonic() - began)
            self.returning.record_answers(((each.caller, each.is_prompt) for each in included), seconds)
        elif is_committed and len(included) >= RETURNING_CALLERS_MIN:
            self._expect_proposals(proposals + len(included))

    def gather_items_if_slow(self, now: float) -> None:
        """Let the next entry wait from ``now`` on, if small entries commit slowly."""
        seconds = min(self._commit_seconds)
        if seconds >= SLOW_COMMIT_SECONDS and self._raft.timeouts.entries_in_flight_max == 1:
            wait = min(GATHER_SHARE * seconds, GATHER_SECONDS_MAX)
            self._gather_until = now + wait
            self._clock.call_later(wait, self._raft.request_tick)

    def _expect_proposals(self, proposals: int) -> None:
        """Let the next entry wait briefly until this many proposals are queued."""

        def stop_expecting() -> None:
            self._expected_proposals = 0
            self._on_wait_over()

        def start_timer() -> None:
            self._clock.call_later(RETURN_WAIT_SECONDS, stop_expecting)

        self._expected_proposals = proposals
        self._clock.call_later(0, start_timer)  # uvloop would count from before the entry was applied
