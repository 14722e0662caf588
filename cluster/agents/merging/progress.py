"""Defines the result with which each driver tells the merger's loop how to continue."""

from enum import Enum, auto


class MergerPassOutcome(Enum):
    """Holds the outcome of one part of a merger's pass, which tells the merger's loop whether to continue, restart
    or wait.
    """

    CHANGED = auto()
    """The board or the target may have changed, so the merger must read them again."""
    NOTHING = auto()
    """This part of the pass had nothing to do, so the merger continues with the next part."""
    BLOCKED = auto()
    """Nothing can be merged now. The driver has reported the reason as a delay."""
