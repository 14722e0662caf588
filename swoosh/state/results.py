"""The region ``results`` keeps the finished tasks of a council's earlier plans."""

from __future__ import annotations

from msgspec import field

from swoosh.merkle import MerkleMap
from swoosh.state.base import Item, Region
from swoosh.state.execution import Task


class FinishedTask(Item, frozen=True):
    """A task that was done when its plan ended, at the time ``since_ms``.

    The plan was that of the project's cycle number ``cycle``. It was ``delivered``, or else an operator dropped it.
    """

    task: Task
    cycle: int
    plan_hash: str
    delivered: bool
    since_ms: int


class Results(Region, frozen=True):
    """The finished tasks of a council's earlier plans, from statechart 7 on.

    A task keeps its id until a later plan uses that id again, and is then called ``ID@CYCLE``. ``cycles`` is the number
    of the last cycle that has ended. ``removed`` counts the tasks that have left after the retention period.
    """

    phase: str = "OPEN"
    entries: MerkleMap[FinishedTask] = field(default_factory=MerkleMap)
    cycles: int = 0
    removed: int = 0
