"""Remembers how long the writes to a store take, so that a frozen process can tell whether it waited for its disk."""

from cluster.runtime.clock import SystemClock

LONG_WRITE_SECONDS = 1.0


class WriteTimer:
    """Times the writes of all threads."""

    def __init__(self) -> None:
        self._clock = SystemClock()
        self._begun_at: list[float] = []
        self._last_long_write = (0.0, 0.0)

    def begin(self) -> float:
        """Note that a write begins, and return the value to pass to `end`."""
        now = self._clock.monotonic()
        self._begun_at.append(now)
        return now

    def end(self, begun_at: float) -> None:
        now = self._clock.monotonic()
        if now - begun_at >= LONG_WRITE_SECONDS:
            self._last_long_write = (begun_at, now)
        self._begun_at.remove(begun_at)

    def has_written_throughout(self, seconds: float) -> bool:
        """Return whether one write has taken most of the last ``seconds``."""
        now = self._clock.monotonic()
        writes = [*((begun_at, now) for begun_at in list(self._begun_at)), self._last_long_write]
        return any(ended_at - max(begun_at, now - seconds) >= seconds / 2 for begun_at, ended_at in writes)
