"""Keeps callers that send one step after another together, so that they share messages and log entries.

A message to the leader costs more processor time than a step, and a log entry much more. Callers at different nodes
come back at different times, and would drift apart until nearly each step had its own. So they wait for each other.

Only a *prompt* caller waits, or is waited for: one whose step came within a short time of its last answer. That time is
measured against how long an answer takes, so it fits any disk and network.
"""

from collections import Counter
from collections.abc import Callable, Iterable

from cluster.runtime.clock import Clock, TimerHandle

RETURN_SECONDS_MAX = 0.05


class ReturningCallers:
    """Tracks which prompt callers have been answered and are not back. ``on_timeout`` is called if they stay away."""

    def __init__(self, clock: Clock, on_timeout: Callable[[], None]) -> None:
        self._clock = clock
        self._on_timeout = on_timeout
        self._due: dict[str, float] = {}
        """Says until when the next step of each recently answered caller is prompt."""
        self._expected: Counter[str] = Counter()
        self._timer: TimerHandle | None = None

    @property
    def is_waiting(self) -> bool:
        return bool(self._expected)

    def record_answers(self, callers: Iterable[tuple[str, bool]], seconds: float) -> None:
        """Give the answered callers ``seconds`` to return. Each comes with whether it was prompt this time."""
        now = self._clock.monotonic()
        seconds = min(seconds, RETURN_SECONDS_MAX)
        self._due = {caller: due for caller, due in self._due.items() if due > now}
        for caller, is_prompt in callers:
            self._due[caller] = now + seconds
            if is_prompt:
                self._expected[caller] += 1
        if self._expected and self._timer is None:
            self._timer = self._clock.call_later(seconds, self._give_up)

    def record_arrival(self, caller: str) -> bool:
        """Count a caller as back, and return whether it is prompt."""
        if (steps := self._expected.pop(caller, 0)) > 1:
            self._expected[caller] = steps - 1
        if self._timer is not None and not self._expected:
            self._timer.cancel()
            self._timer = None
        return caller in self._due and self._clock.monotonic() < self._due[caller]

    def _give_up(self) -> None:
        self._expected.clear()
        self._timer = None
        self._on_timeout()
