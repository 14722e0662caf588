"""The region ``results`` keeps the finished tasks of a council's earlier plans."""

from __future__ import annotations

from enum import StrEnum

from msgspec import UNSET, UnsetType, field

from swoosh.merkle import MerkleMap
from swoosh.state.base import StateRegion, StateValue
from swoosh.state.execution import DeliveredWork, Task


class FinishedTask(StateValue, frozen=True):
    """Holds a task that was done when its plan ended, at the time ``since_ms``.

    The plan was that of the project's cycle number ``cycle``. It was either ``delivered``, or dropped by an operator.
    """

    task: Task
    cycle: int
    plan_hash: str
    delivered: bool
    since_ms: int


class CycleOutcome(StrEnum):
    """Says how a cycle has ended. The values are those of ``CycleResult.outcome``."""

    COMPLETED = "completed"
    INTERRUPTED = "interrupted"
    """Other members were seated."""
    DROPPED = "dropped"
    """An operator dropped its plan."""


class CycleResult(StateValue, frozen=True):
    """Says what a cycle of a council on the board has ``delivered``, out of so many ``planned`` tasks.

    The ``pending`` tasks were accepted, and a later cycle submits them.
    """

    cycle: int
    plan_hash: str
    outcome: str
    began_ms: int
    ended_ms: int
    planned: int
    delivered: tuple[DeliveredWork, ...] = ()
    pending: tuple[str, ...] = ()


class CouncilResultsRegion(StateRegion, frozen=True):
    """The finished tasks of a council's earlier plans, from statechart 7 on.

    A task keeps its id until a later plan uses that id again, and is then called ``ID@CYCLE``. ``cycles`` is the number
    of the last cycle that has ended. ``removed`` counts the tasks that have left after the retention period.
    A council on the board leaves its tasks there, and ``ended`` has its latest cycles, newest last.
    """

    phase: str = "OPEN"
    entries: MerkleMap[FinishedTask] = field(default_factory=MerkleMap)
    cycles: int = 0
    removed: int = 0
    ended: tuple[CycleResult, ...] | UnsetType = UNSET
