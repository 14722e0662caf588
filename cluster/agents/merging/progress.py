"""Defines the result with which each driver tells the merger's loop how to continue."""

from __future__ import annotations

from enum import Enum, auto


class PassOutcome(Enum):
    """The outcome of one part of a merger's pass, which tells the loop whether to continue, restart or wait."""

    CHANGED = auto()
    """The board or the target may have changed, so the merger must read them again."""
    NOTHING = auto()
    """There was nothing to do here."""
    BLOCKED = auto()
    """Nothing can be merged now. The driver has reported the reason as a delay."""
