"""The regions ``pause`` and ``recovery`` put a project on hold."""

from msgspec import field

from swoosh.state.base import StateRegion


class PauseRegion(StateRegion, frozen=True):
    """Records whether an operator has paused the project."""

    phase: str = "RUNNING"
    reason: str = ""
    """The ``reason`` of the latest CONTROL_PAUSED or CONTROL_RESUMED. Empty if there was neither."""
    by: str = ""
    """The principal of the operator who last paused or resumed the project, or empty."""
    since_hlc: str = field(default="", name="SinceHLC")
    """The HLC at which it was last paused or resumed, such as ``2026-01-05T12:00:00.000+00:00#0``, or empty."""


class RecoveryRegion(StateRegion, frozen=True):
    """Records whether execution is on hold because too few members of the council are present."""

    phase: str = "STEADY"
    reason: str = ""
    """A sentence that says how many members were present at EXECUTION_QUORUM_LOST. Empty in the phase STEADY."""
    since_hlc: str = field(default="", name="SinceHLC")
    """The HLC at which recovery last began or ended, such as ``2026-01-05T12:00:00.000+00:00#0``, or empty."""
