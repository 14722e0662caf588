"""Implements `--run-budget`, which limits the tokens and cost of all agents of one process.

The budget covers the time from the process's start to its end. It is not a rule of the board. So it needs no rights,
applies while the cluster is unavailable, and resets at the next start.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import reduce

from cluster.agents.interfaces import AgentExecution
from cluster.agents.policy.attempts.supervision import BUDGET_STOP_GRACE_SECONDS, RunBlocker, StopRunOrder
from swoosh import budgets
from swoosh.state import AttemptCause, Budget, Usage


class RunBudget:
    """Enforces `--run-budget` by adding up the usage of this process's finished and running agent programs."""

    def __init__(self, budget: Budget) -> None:
        self._budget = budget
        self._ended = Usage()
        self._running: list[AgentExecution] = []

    @contextmanager
    def track_execution_usage(self, execution: AgentExecution) -> Iterator[None]:
        """Count the usage of ``execution`` against the budget, both while the ``with`` block runs it and after it
        has ended.
        """
        self._running.append(execution)
        try:
            yield
        finally:
            self._running.remove(execution)
            self._ended = budgets.add_usage(self._ended, execution.usage)

    def find_reason_to_block_new_runs(self) -> RunBlocker | None:
        """Return why no agent may start a new run if the budget is spent. Return None while some of it is left."""
        advice = "start them again to go on with a new --run-budget"
        return (
            RunBlocker(AttemptCause.BUDGET, f"{stop.reason}; {advice}")
            if (stop := self.find_reason_to_stop_runs())
            else None
        )

    def find_reason_to_stop_runs(self) -> StopRunOrder | None:
        """Return why the running programs must stop, or None while some of the budget is left."""
        used = reduce(budgets.add_usage, (each.usage for each in self._running), self._ended)
        spent = budgets.describe_spent_run_budget(self._budget, used)
        return StopRunOrder(AttemptCause.BUDGET, spent, BUDGET_STOP_GRACE_SECONDS) if spent else None
