"""Implements exponential backoff between attempts."""


def double_pause(previous: float, first: float, longest: float) -> float:
    """Return the pause that follows ``previous``, which is 0 after a success. This suits callers that keep it."""
    return min(2 * previous or first, longest)


class ExponentialBackoff:
    """Computes pauses that double with each failure, from ``first`` to ``longest`` seconds, until an attempt
    succeeds.
    """

    def __init__(self, first: float, longest: float) -> None:
        self._first = first
        self._longest = longest
        self._pause = 0.0

    def advance_and_get_pause_seconds(self) -> float:
        """Record a failure, and return the seconds to pause after it."""
        self._pause = double_pause(self._pause, self._first, self._longest)
        return self._pause

    def reset(self) -> None:
        """Make the next pause the shortest again. Call this after a successful attempt."""
        self._pause = 0.0
