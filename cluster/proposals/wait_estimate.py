"""Estimates how long a new item would wait in a queue, so that an item that would wait too long can be refused at
once.
"""

from cluster.runtime.clock import Clock
from swoosh.outcome import Code, Unavailable, build_not_admitted_response

WAIT_SECONDS_MAX = 4.0
"""A new item is refused if it would wait for more than this many seconds, because such a wait means that items
arrive faster than they are served.
"""
MEASURED_QUEUE_ITEMS_MIN = 128
"""The time per item is measured only if at least this many items were queued ahead.

The items of a shorter queue are decided together, so their wait says nothing about the time per item.
"""
MOVING_AVERAGE_ITEMS = 16
"""The time per item is a moving average over about this many items."""


class QueueWaitEstimator:
    """Estimates the time per item in one queue, from the waits of recent items that had many items ahead of them.

    ``expected`` is the seconds per item before the first measurement. It also caps the estimate while the queue is
    short.
    """

    def __init__(self, clock: Clock, expected: float) -> None:
        self._clock = clock
        self._expected = expected
        self._seconds_each = expected

    def record_wait(self, since: float, ahead: int) -> None:
        """Update the estimate with an item that has left the queue.

        The item arrived at ``since`` (monotonic seconds), behind ``ahead`` others.
        """
        if ahead >= MEASURED_QUEUE_ITEMS_MIN:
            self._seconds_each += (
                (self._clock.monotonic() - since) / ahead - self._seconds_each
            ) / MOVING_AVERAGE_ITEMS
        else:  # what made the queue slow may be over
            self._seconds_each = min(self._seconds_each, self._expected)

    def find_overload_refusal(self, waiting: int, oldest: float | None = None) -> Unavailable | None:
        """Return a refusal if a new item would wait too long behind ``waiting`` others, and otherwise None.

        ``oldest`` is when the queue last advanced, in monotonic seconds.
        """
        seconds = waiting * self._seconds_each
        if oldest is not None:
            seconds = max(seconds, self._clock.monotonic() - oldest)
        if seconds <= WAIT_SECONDS_MAX:
            return None
        return build_not_admitted_response(
            Code.OVERLOADED, f"{waiting} proposals wait already, and one more would wait for {seconds:.1f} s"
        )
