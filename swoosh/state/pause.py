"""The regions ``pause`` and ``recovery`` put a project on hold."""

from __future__ import annotations

from msgspec import field

from swoosh.state.base import StateRegion


class PauseRegion(StateRegion, frozen=True):
    """Records whether an operator has paused the project."""

    phase: str = "RUNNING"
    reason: str = ""
    by: str = ""
    since_hlc: str = field(default="", name="SinceHLC")


class RecoveryRegion(StateRegion, frozen=True):
    """Records whether execution is on hold because too few members of the council are present."""

    phase: str = "STEADY"
    reason: str = ""
    since_hlc: str = field(default="", name="SinceHLC")
