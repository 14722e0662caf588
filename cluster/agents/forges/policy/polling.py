"""Decides how often a forge is polled for changes, and how often SWOOSH may write to it."""

import math
from dataclasses import dataclass

SECONDS_MIN = 2.0
SECONDS_MAX = 60.0
ISSUE_SECONDS_MAX = 20.0
"""Issues are polled at least this often, since a person who labels or comments waits for the reaction."""
WRITES_AT_ONCE = 60
WRITE_SECONDS = 10.0


def compute_poll_interval_seconds(quiet_seconds: float) -> float:
    """Return the time until the next poll, if neither the board nor the forge has changed for ``quiet_seconds``.

    People often react soon after a change, so the interval is a quarter of the quiet time, within fixed limits.
    """
    return min(max(quiet_seconds / 4, SECONDS_MIN), SECONDS_MAX)


@dataclass(frozen=True, slots=True)
class ForgeWriteRateLimit:
    """Limits the rate of SWOOSH's comments at a forge: ``WRITES_AT_ONCE`` in a burst, and then one comment every
    ``WRITE_SECONDS``.

    GitHub throttles a user who writes more than 80 comments a minute or 500 an hour. ``full_at`` is the time at which a
    whole burst is allowed again.
    """

    full_at: float = -math.inf

    @property
    def next_write_at(self) -> float:
        """Return the earliest time at which the next write to the forge is allowed."""
        return self.full_at - (WRITES_AT_ONCE - 1) * WRITE_SECONDS

    def copy_after_write(self, now: float) -> ForgeWriteRateLimit:
        """Return a copy of this rate limit that counts one more write, made at the time ``now``."""
        return ForgeWriteRateLimit(max(self.full_at, now) + WRITE_SECONDS)
