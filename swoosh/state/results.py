"""The region ``results`` keeps the finished tasks of a council's earlier plans."""

from __future__ import annotations

from enum import StrEnum

from msgspec import UNSET, UnsetType, field

from swoosh.merkle import MerkleMap
from swoosh.state.base import StateRegion, StateValue
from swoosh.state.execution import DeliveredWork, Task


class FinishedTask(StateValue, frozen=True):
    """Holds a council's task that was done when its plan ended, at the time ``since_ms``.

    ``cycle`` is the number of the plan's cycle. ``delivered`` is true if the plan was delivered, and false if an
    operator dropped it.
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
    """The cycle ended early because an election seated other council members."""
    DROPPED = "dropped"
    """The cycle ended because an operator dropped its plan."""


class CycleResult(StateValue, frozen=True):
    """Records the result of one cycle of a council that works on the task board.

    ``planned`` is the number of tasks in the plan, and ``delivered`` lists the work that the cycle has submitted.

    ``pending`` lists the tasks that were accepted, but that a later cycle will submit.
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
    """Holds the finished tasks of a council's earlier plans, from statechart 7 on.

    A task keeps its id until a later plan uses that id again, and is then called ``ID@CYCLE``. ``cycles`` is the number
    of the last cycle that has ended. ``removed`` counts the tasks that were removed after the retention period. A
    council that works on the task board leaves its tasks on the board, and ``ended`` has the results of its latest
    cycles, newest last.
    """

    phase: str = "OPEN"
    entries: MerkleMap[FinishedTask] = field(default_factory=MerkleMap)
    cycles: int = 0
    removed: int = 0
    ended: tuple[CycleResult, ...] | UnsetType = UNSET
