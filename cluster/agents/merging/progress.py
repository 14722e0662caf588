"""Defines the result with which each driver tells the merger's loop how to go on."""

from __future__ import annotations

from enum import Enum, auto


class Progress(Enum):
    """What has come of a part of a merger's pass."""

    CHANGED = auto()
    """The board or the target may have changed, so the merger must read them again."""
    NOTHING = auto()
    """There was nothing to do here."""
    BLOCKED = auto()
    """Nothing can be merged now. A note says why."""
