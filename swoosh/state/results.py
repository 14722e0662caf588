"""The region ``results`` keeps the finished tasks of a council's earlier plans."""

from enum import StrEnum

from msgspec import UNSET, UnsetType, field

from swoosh.merkle import MerkleMap
from swoosh.state.base import StateRegion, StateValue
from swoosh.state.execution import DeliveredWork, Task


class FinishedTask(StateValue, frozen=True):
    """Holds a council's task that was done when its plan ended."""

    task: Task
    """The task as it was in ``Execution.Tasks``."""
    cycle: int
    """The number of the plan's cycle, from 1."""
    plan_hash: str
    """The ``PlanHash`` of that plan."""
    delivered: bool
    """True if the plan ended with EXECUTION_NEXT_WINDOW, and false if an operator dropped it."""
    since_ms: int
    """When the plan ended, in ms since 1970. The retention period counts from then."""


class CycleOutcome(StrEnum):
    """Says how a cycle has ended. The values are those of ``CycleResult.outcome``."""

    COMPLETED = "completed"
    INTERRUPTED = "interrupted"
    """The cycle ended early because an election seated other council members."""
    DROPPED = "dropped"
    """The cycle ended because an operator dropped its plan."""


class CycleResult(StateValue, frozen=True):
    """Records the result of one cycle of a council that works on the task board."""

    cycle: int
    """The number of the cycle, from 1."""
    plan_hash: str
    """The ``PlanHash`` of the cycle's plan."""
    outcome: str
    """``completed`` (CYCLE_ENDED), ``interrupted`` (CYCLE_INTERRUPTED) or ``dropped`` (EXECUTION_PLAN_CHANGED)."""
    began_ms: int
    """When the plan was locked, in ms since 1970."""
    ended_ms: int
    """When the cycle ended, in ms since 1970."""
    planned: int
    """The number of tasks in the plan."""
    delivered: tuple[DeliveredWork, ...] = ()
    """The work that the cycle has submitted."""
    pending: tuple[str, ...] = ()
    """The ids of the tasks that were accepted, but that a later cycle will submit."""


class CouncilResultsRegion(StateRegion, frozen=True):
    """Holds the finished tasks of a council's earlier plans, from statechart 7 on.

    A council that works on the task board leaves its tasks on the board.
    """

    phase: str = "OPEN"
    entries: MerkleMap[FinishedTask] = field(default_factory=MerkleMap)
    """The tasks by id. A task keeps its id until a later plan uses that id again, and is then called ``ID@CYCLE``."""
    cycles: int = 0
    """The number of the last cycle that has ended, or 0. The ``cycle`` of CYCLE_PLAN_LOCKED is one more than this, or
    than the length of ``Execution.History`` if that is greater."""
    removed: int = 0
    """How many tasks RESULTS_REMOVED has removed after the retention period."""
    ended: tuple[CycleResult, ...] | UnsetType = UNSET
    """The results of the latest 64 cycles of a council on the board, newest last. Missing if there are none."""
