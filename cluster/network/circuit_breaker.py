"""A circuit breaker: stops calls to an address that keeps failing, so that callers do not wait for it.

A closed breaker lets every call through. After several failures in a row it opens and refuses calls at once. After a
pause it lets one call through, whose result decides whether it closes. The breaker never retries and never sleeps; that
is up to the callers.

It also tracks the pauses that a system asks for with 429 or `Retry-After`. Such a system is busy and not broken, so the
breaker stays closed.
"""

from __future__ import annotations

from cluster.runtime.clock import Clock
from swoosh.hlc import time_text

FAILURES = 5
PAUSE_SECONDS = 30.0
BUSY_SECONDS = 1.0
"""The first pause after an answer that asks for one without saying how long."""


class Breaker:
    """One breaker, for one address of one system."""

    def __init__(self, clock: Clock, *, failures: int = FAILURES, pause: float = PAUSE_SECONDS) -> None:
        """`failures` in a row open it for `pause` seconds."""
        self._clock, self._failures, self._pause = clock, failures, pause
        self._failed = 0
        self._open_until = self._busy_until = float("-inf")
        self._busy = 0.0

    def refusal(self) -> str | None:
        """Why no call may be made now, or None. Asking changes nothing; call `begin` before the call is made."""
        wait = self._open_until - self._clock.monotonic()
        return f"it failed {self._failed} times in a row; the next trial is in {wait:.1f} s" if wait > 0 else None

    def pause(self) -> str | None:
        """The reason to wait if the system has asked for a pause, or None."""
        left = self._busy_until - self._clock.monotonic()
        if left <= 0:
            return None
        return f"it is busy and asked for a pause until {time_text(self._clock.wall_us() // 1000 + round(left * 1000))}"

    def begin(self) -> None:
        """Note that a call begins. After a pause it is the one trial call, and other callers wait for another pause."""
        if self._failed >= self._failures:
            self._open_until = self._clock.monotonic() + self._pause

    def succeeded(self) -> None:
        """Note that the call was answered."""
        self._failed, self._open_until, self._busy = 0, float("-inf"), 0.0

    def asked_to_wait(self, seconds: float) -> float:
        """Note an answer that asked for a pause; 0 if it did not say how long, and then each pause is twice as long as
        the one before. Returns the seconds until the next call."""
        longer = min(2 * self._busy or BUSY_SECONDS, PAUSE_SECONDS)
        self.succeeded()
        self._busy = longer
        self._busy_until = max(self._busy_until, self._clock.monotonic() + (seconds or longer))
        return seconds or longer

    def failed(self) -> None:
        """Note that the call failed."""
        self._failed += 1
        self.begin()
