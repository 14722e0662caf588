"""Decides when the checks of a pull request are read.

A finished check does not change its pull request's update time, so no list of changed pull requests shows it. The
checks of a new commit are read often at first, and less often as it ages. All other pull requests take turns, so that
the cost does not grow with the number of open ones.
"""

from __future__ import annotations

from collections.abc import Sequence

from cluster.agents.forges.policy.items import ForgeCheck, ForgeCheckState, MayFail

ROUND_ROBIN_INTERVAL_SECONDS = 55.0
"""Pull requests take turns at this interval.

It is a little below the longest time between two polls, so that each such poll includes a turn.
"""
_SECONDS_MIN, _TO_APPEAR_SECONDS, _RUNNING_SECONDS_MAX = 5.0, 300.0, 3_600.0


def compute_next_read_delay(age_seconds: float, checks: Sequence[ForgeCheck]) -> float | None:
    """Return the seconds until the checks of a commit of this age should be read again, or None if it can wait for
    its regular turn.
    """
    if any(each.state is ForgeCheckState.PENDING or each.may_fail is MayFail.NOT_YET_KNOWN for each in checks):
        return max(_SECONDS_MIN, age_seconds / 4) if age_seconds < _RUNNING_SECONDS_MAX else None
    return max(_SECONDS_MIN, age_seconds) if age_seconds < _TO_APPEAR_SECONDS else None


def estimate_commit_age_seconds(checks: Sequence[ForgeCheck], now_ms: int) -> float:
    """Estimate a commit's age for a helper that has just started, as the age of its newest running check."""
    ages = [(now_ms - each.at_ms) / 1000 for each in checks if each.state is ForgeCheckState.PENDING]
    return max(0.0, min(ages, default=_RUNNING_SECONDS_MAX))
