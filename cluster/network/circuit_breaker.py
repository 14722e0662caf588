"""Implements a circuit breaker, which stops calls to an address that keeps failing, so that callers do not wait for
that address.

A closed breaker lets every call through. After several failures in a row, the breaker opens and refuses calls at once.
After a pause, it lets one trial call through, whose result decides whether the breaker closes. The breaker never
retries and never sleeps, and leaves both to the callers.

The breaker also tracks the pauses that an outside system asks for with 429 or `Retry-After`. Such a system is busy and
not broken, so the breaker stays closed.
"""

from cluster.runtime.backoff import double_pause
from cluster.runtime.clock import Clock
from swoosh.hlc import format_timestamp

FAILURE_THRESHOLD = 5
BREAKER_PAUSE_SECONDS = 30.0
FIRST_BUSY_PAUSE_SECONDS = 1.0
"""If an outside system asks for a pause without giving its length, the first pause lasts this many seconds."""


class CircuitBreaker:
    """Tracks the failures and requested pauses of one address of one system."""

    def __init__(
        self, clock: Clock, *, failures: int = FAILURE_THRESHOLD, pause: float = BREAKER_PAUSE_SECONDS
    ) -> None:
        """Create a breaker that opens for `pause` seconds after `failures` failures in a row."""
        self._clock = clock
        self._failures = failures
        self._pause = pause
        self._failed = 0
        self._open_until = self._busy_until = float("-inf")
        self._busy = 0.0

    def explain_why_open(self) -> str | None:
        """Return why the breaker is open and allows no call now, or None if a call is allowed.

        This method changes nothing, so call `record_call_start` before making the call.
        """
        wait = self._open_until - self._clock.monotonic()
        return f"it failed {self._failed} times in a row; the next attempt is in {wait:.1f} s" if wait > 0 else None

    def get_pause_reason(self) -> str | None:
        """Return the reason to wait if the system has asked for a pause, or None."""
        left = self._busy_until - self._clock.monotonic()
        if left <= 0:
            return None
        return (
            "it is busy and asked for a pause until "
            f"{format_timestamp(self._clock.wall_us() // 1000 + round(left * 1000))}"
        )

    def record_call_start(self) -> None:
        """Record that a call begins.

        If the breaker was open, this call is the single trial call, and other callers must wait for another pause.
        """
        if self._failed >= self._failures:
            self._open_until = self._clock.monotonic() + self._pause

    def record_success(self) -> None:
        """Record that the call got a response."""
        self._failed = 0
        self._open_until = float("-inf")
        self._busy = 0.0

    def record_pause_request(self, seconds: float) -> float:
        """Record a response that asked for a pause of ``seconds``, and return the seconds until the next call is
        allowed.

        Pass 0 if the response did not give a length. Each such pause is then twice as long as the previous pause, up to
        `BREAKER_PAUSE_SECONDS`.
        """
        longer = double_pause(self._busy, FIRST_BUSY_PAUSE_SECONDS, BREAKER_PAUSE_SECONDS)
        self.record_success()
        self._busy = longer
        self._busy_until = max(self._busy_until, self._clock.monotonic() + (seconds or longer))
        return seconds or longer

    def record_failure(self) -> None:
        """Record that the call failed."""
        self._failed += 1
        self.record_call_start()
