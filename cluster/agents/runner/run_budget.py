"""`--run-budget`: what the agents of one process may use together, from its start to its end.

It is no rule of the board. So it needs no rights, holds while the cluster is away, and begins anew with the next start.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import reduce

from cluster.agents.interfaces import Execution
from cluster.agents.policy.attempts.supervision import LAST_REPORT_SECONDS, Hold, Stop
from swoosh import budgets
from swoosh.state import AttemptCause, Budget, Usage


class RunBudget:
    """Adds up the usage of the programs that have ended, and of those that still run."""

    def __init__(self, budget: Budget) -> None:
        self._budget, self._ended = budget, Usage()
        self._running: list[Execution] = []

    @contextmanager
    def counting(self, execution: Execution) -> Iterator[None]:
        """Count what a program uses while the block runs it."""
        self._running.append(execution)
        try:
            yield
        finally:
            self._running.remove(execution)
            self._ended = budgets.plus(self._ended, execution.usage)

    def hold(self) -> Hold | None:
        """Why nothing more may begin. None while some of the budget is left."""
        advice = "start them again to go on with a new --run-budget"
        return Hold(AttemptCause.BUDGET, f"{stop.reason}; {advice}") if (stop := self.stop()) else None

    def stop(self) -> Stop | None:
        """Why the running programs must stop. None while some of the budget is left."""
        used = reduce(budgets.plus, (each.usage for each in self._running), self._ended)
        spent = budgets.run_spent(self._budget, used)
        return Stop(AttemptCause.BUDGET, spent, LAST_REPORT_SECONDS) if spent else None
