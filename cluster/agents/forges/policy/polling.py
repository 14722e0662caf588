"""How often a forge is asked what has changed, and how often it is written to."""

from __future__ import annotations

import math
from dataclasses import dataclass

SECONDS_MIN, SECONDS_MAX = 2.0, 60.0
WRITES_AT_ONCE, WRITE_SECONDS = 60, 10.0


def poll_seconds(quiet_seconds: float) -> float:
    """The time until the next poll, if neither the board nor the forge has changed for ``quiet_seconds``.

    People often react soon after a change, so a reaction waits for at most a quarter of the time that it took.
    """
    return min(max(quiet_seconds / 4, SECONDS_MIN), SECONDS_MAX)


@dataclass(frozen=True, slots=True)
class WriteAllowance:
    """Spaces out comments: ``WRITES_AT_ONCE`` in a row, and then one every ``WRITE_SECONDS``.

    GitHub throttles a user who writes more than 80 a minute or 500 an hour. ``full_at`` is when none is used up.
    """

    full_at: float = -math.inf

    @property
    def next_at(self) -> float:
        """The time from which the next write is allowed."""
        return self.full_at - (WRITES_AT_ONCE - 1) * WRITE_SECONDS

    def after_write(self, now: float) -> WriteAllowance:
        """What is left after a write at this time."""
        return WriteAllowance(max(self.full_at, now) + WRITE_SECONDS)
