"""Decides how often a forge is polled for changes, and how often SWOOSH may write to it."""

from __future__ import annotations

import math
from dataclasses import dataclass

SECONDS_MIN, SECONDS_MAX = 2.0, 60.0
WRITES_AT_ONCE, WRITE_SECONDS = 60, 10.0


def poll_seconds(quiet_seconds: float) -> float:
    """Return the time until the next poll, if neither the board nor the forge has changed for ``quiet_seconds``.

    People often react soon after a change, so the interval is a quarter of the quiet time, within fixed limits.
    """
    return min(max(quiet_seconds / 4, SECONDS_MIN), SECONDS_MAX)


@dataclass(frozen=True, slots=True)
class WriteAllowance:
    """Limits the rate of comments: ``WRITES_AT_ONCE`` in a burst, and then one every ``WRITE_SECONDS``.

    GitHub throttles a user who writes more than 80 a minute or 500 an hour. ``full_at`` is the time at which the whole
    burst is available again.
    """

    full_at: float = -math.inf

    @property
    def next_at(self) -> float:
        """The time from which the next write is allowed."""
        return self.full_at - (WRITES_AT_ONCE - 1) * WRITE_SECONDS

    def after_write(self, now: float) -> WriteAllowance:
        """Return the allowance that remains after a write at this time."""
        return WriteAllowance(max(self.full_at, now) + WRITE_SECONDS)
