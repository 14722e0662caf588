"""Decides when the CI checks of a pull request are read from the forge.

A finished check does not change its pull request's update time, so no list of changed pull requests shows it. The
checks of a new commit are read often at first, and less often as the commit ages. All other pull requests take turns,
so that the cost does not grow with the number of open pull requests.
"""

from collections.abc import Sequence

from cluster.agents.forges.policy.items import ForgeCheck, ForgeCheckState, JobMayFail

ROUND_ROBIN_INTERVAL_SECONDS = 55.0
"""At this interval, the CI checks of one more open pull request are read, in rotation.

The interval is a little below the longest time between two polls of the forge, so that each such poll reads one pull
request's checks.
"""
CI_REACTION_SECONDS = 120.0
"""If CI reacts to a new title or description at all, its check is expected to appear within this time."""
_SECONDS_MIN = 5.0
_TO_APPEAR_SECONDS = 300.0
_RUNNING_SECONDS_MAX = 3_600.0


def compute_check_poll_delay_seconds(age_seconds: float, checks: Sequence[ForgeCheck]) -> float | None:
    """Return the number of seconds until a commit's CI ``checks`` should be read again.

    ``age_seconds`` is the commit's age.

    Return None if the commit's pull request can wait for its turn in the regular rotation.
    """
    if any(each.state is ForgeCheckState.PENDING or each.may_fail is JobMayFail.NOT_YET_KNOWN for each in checks):
        return max(_SECONDS_MIN, age_seconds / 4) if age_seconds < _RUNNING_SECONDS_MAX else None
    return max(_SECONDS_MIN, age_seconds) if age_seconds < _TO_APPEAR_SECONDS else None


def estimate_commit_age_seconds(checks: Sequence[ForgeCheck], now_ms: int) -> float:
    """Estimate the age of a pull request's commit as the age of its newest running CI check.

    A merger that has just started needs the estimate, since it has not seen when the commit was pushed.
    """
    ages = [(now_ms - each.at_ms) / 1000 for each in checks if each.state is ForgeCheckState.PENDING]
    return max(0.0, min(ages, default=_RUNNING_SECONDS_MAX))
