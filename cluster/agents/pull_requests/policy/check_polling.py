"""When the checks of a pull request are read.

A check that ends does not change its request's time, so no list of changed requests tells of it. The checks of a new
commit are read often at first, and less often as it ages. All others take turns, so that their cost does not grow with
the number of open requests.
"""

from __future__ import annotations

from collections.abc import Sequence

from cluster.agents.forges.policy.items import ForgeCheck, ForgeCheckState, MayFail

SWEEP_SECONDS = 55.0
"""The time between two turns. It is a little below the longest time between two polls, so each of those has one."""
_SECONDS_MIN, _TO_APPEAR_SECONDS, _RUNNING_SECONDS_MAX = 5.0, 300.0, 3_600.0


def seconds_to_next_read(age_seconds: float, checks: Sequence[ForgeCheck]) -> float | None:
    """How soon to read again the checks of a commit that has been in its request so long. None leaves it its turn."""
    if any(each.state is ForgeCheckState.PENDING or each.may_fail is MayFail.NOT_YET_KNOWN for each in checks):
        return max(_SECONDS_MIN, age_seconds / 4) if age_seconds < _RUNNING_SECONDS_MAX else None
    return max(_SECONDS_MIN, age_seconds) if age_seconds < _TO_APPEAR_SECONDS else None


def age_at_first_sight(checks: Sequence[ForgeCheck], now_ms: int) -> float:
    """The age that a helper which has just started assumes for a commit: that of its newest running check."""
    ages = [(now_ms - each.at_ms) / 1000 for each in checks if each.state is ForgeCheckState.PENDING]
    return max(0.0, min(ages, default=_RUNNING_SECONDS_MAX))
