"""Computes the time of a new log entry, which is the leader's wall clock, but never earlier than the previous entry.

If all clocks were hours ahead for a while, the newest entry is ahead of them afterwards. The leader then refuses
proposals until real time has caught up, or until an admin accepts the clocks as they are now, with CLOCK_ACCEPTED and a
time of the admin's choice. From then on the log's time runs slower than real time, and the two meet at that moment.
Windows, claims and facts continue, and no time stamp goes back.

The first chart lacks CLOCK_ACCEPTED. While it is active, the flag `bypass` is used instead.
"""

from typing import Any

from swoosh.chart import Chart
from swoosh.machine import Machine
from swoosh.proposal import CLUSTER
from swoosh.regions.registry import CLOCK_ACCEPTANCE_FLAG

CLOCK_ACCEPTED_TRANSITION = "CLOCK_ACCEPTED"
_FIRST_TRANSITION = "FLAG_SET"
_FIRST_FLAG = "bypass"
_ON = "on"
TOLERATED_LEAD_US = 2_000_000
"""Sets how far the log's time may be ahead of the leader's wall clock before the clocks need an admin's acceptance.

Within this lead, the leader only waits for real time to catch up.
"""
CATCH_UP_MARGIN_MS = 5_000


def compute_entry_time_us(machine: Machine, wall_us: int) -> int:
    """Compute the time of a log entry that is created now, in microseconds."""
    newest_us = machine.position.stamp_us
    if newest_us - wall_us <= TOLERATED_LEAD_US:
        return max(newest_us, wall_us)
    return max(newest_us, convert_to_log_time_us(machine, wall_us))


def convert_to_log_time_us(machine: Machine, wall_us: int) -> int:
    """Convert a reading of the leader's clock to the log's time, which is ahead while an admin accepts that."""
    if not is_clock_acceptance_active(machine, wall_us):
        return wall_us
    return (wall_us + _get_catch_up_time_us(machine)) // 2


def is_clock_acceptance_active(machine: Machine, wall_us: int) -> bool:
    """Return whether an admin's confirmation that the nodes' clocks are right is still in effect.

    An admin confirms the clocks when the log's time is ahead of them. The confirmation lasts until real time has caught
    up with the log's time. If it was given while the clocks were still wrong, it stops counting once they are right.
    Otherwise the log's time would stand still until it ends.
    """
    meeting_us = _get_catch_up_time_us(machine)
    return wall_us < meeting_us and machine.position.stamp_us <= (wall_us + meeting_us) // 2 + TOLERATED_LEAD_US


def build_clock_acceptance_step(chart: Chart, wall_ms: int, ahead_ms: int) -> tuple[str, dict[str, Any]]:
    """Return the transition and the inputs with which an admin confirms that the nodes' clocks are right.

    The log's time is ``ahead_ms`` ahead of the clocks. It then runs at half speed until real time has caught up, so the
    confirmation lasts for twice ``ahead_ms``.
    """
    until_ms = wall_ms + 2 * max(0, ahead_ms) + CATCH_UP_MARGIN_MS
    if has_clock_accepted_transition(chart):
        return CLOCK_ACCEPTED_TRANSITION, {"until_ms": until_ms}
    return _FIRST_TRANSITION, {"name": _FIRST_FLAG, "value": _ON, "expires_ms": until_ms}


def is_clock_acceptance_proposal(chart: Chart, project: str, transition: str, inputs: object) -> bool:
    """Return whether this proposal is an admin's confirmation that the nodes' clocks are right.

    That confirmation is needed when the log's time is ahead of the clocks.
    """
    if has_clock_accepted_transition(chart):
        return (project, transition) == (CLUSTER, CLOCK_ACCEPTED_TRANSITION)
    named = isinstance(inputs, dict) and (inputs.get("name"), inputs.get("value")) == (_FIRST_FLAG, _ON)
    return (project, transition) == (CLUSTER, _FIRST_TRANSITION) and named


def _get_catch_up_time_us(machine: Machine) -> int:
    flags = machine.registry.cluster.flags.values
    flag = flags.get(CLOCK_ACCEPTANCE_FLAG if has_clock_accepted_transition(machine.chart) else _FIRST_FLAG)
    return flag.expires_ms * 1000 if flag is not None and flag.value != "off" else 0


def has_clock_accepted_transition(chart: Chart) -> bool:
    """Return whether ``chart`` has the transition CLOCK_ACCEPTED.

    Only the first statechart lacks it, and uses the flag `bypass` to accept clocks instead.
    """
    return CLOCK_ACCEPTED_TRANSITION in chart.cluster.transitions
