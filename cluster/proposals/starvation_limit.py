"""Limits the proposals in progress on a node that is short of processor time.

Such a node would otherwise finish every proposal just after its caller has given up and sent it again, and so spend all
its time on repeats. The limit is what the node has recently finished within the target time (Little's law). The queues'
own limits (wait_estimate.py) do not help here, since most of the waiting happens outside of them.
"""

from collections import Counter, deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from cluster.runtime.clock import Clock
from swoosh.outcome import Code, Unavailable, build_not_admitted_response

TARGET_SECONDS = 2.0
"""A proposal should take at most this long, which is half of what the SDKs wait for one attempt."""
MEASURED_SECONDS = 8.0
IN_PROGRESS_MIN = 4


class StarvationLimit:
    """Counts proposals, and refuses further ones while they take too long."""

    def __init__(self, clock: Clock, is_starved: Callable[[], bool]) -> None:
        self._clock = clock
        self.is_starved = is_starved
        self.unread_seconds = 0.0
        """Says how long the request that was started last has waited for that."""
        self._in_progress: Counter[str] = Counter()
        self._finished_at: deque[float] = deque()
        self._limits_until = float("-inf")

    @contextmanager
    def count_proposal(self, caller: str) -> Iterator[None]:
        began = self._clock.monotonic()
        self._in_progress[caller] += 1
        try:
            yield
        finally:
            self._in_progress -= Counter([caller])
            self._finished_at.append(now := self._clock.monotonic())
            while self._finished_at[0] < now - MEASURED_SECONDS:
                self._finished_at.popleft()
            if now - began > TARGET_SECONDS:
                self._limits_until = now + MEASURED_SECONDS

    def find_refusal(self, caller: str) -> Unavailable | None:
        """Refuse a proposal over the limit. Some room is kept for callers that have none in progress."""
        if not self.is_starved():
            return None
        now = self._clock.monotonic()
        count = self._in_progress.total()
        limit = max(IN_PROGRESS_MIN, len(self._finished_at) * TARGET_SECONDS / MEASURED_SECONDS)
        limit += 0 if caller in self._in_progress else IN_PROGRESS_MIN
        is_late = self.unread_seconds > TARGET_SECONDS and count >= IN_PROGRESS_MIN
        if not is_late and (now >= self._limits_until or count < limit):
            return None
        self._limits_until = now + MEASURED_SECONDS
        reason = f"this node is short of processor time, and {count} proposals are in progress already"
        return build_not_admitted_response(Code.OVERLOADED, reason)
