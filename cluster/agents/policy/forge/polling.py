"""How often a forge is asked what has changed."""

from __future__ import annotations

SECONDS_MIN, SECONDS_MAX = 2.0, 60.0


def poll_seconds(quiet_seconds: float) -> float:
    """The time until the next poll, if neither the board nor the forge has changed for ``quiet_seconds``.

    People often react soon after a change, so a reaction waits for at most a quarter of the time that it took.
    """
    return min(max(quiet_seconds / 4, SECONDS_MIN), SECONDS_MAX)
