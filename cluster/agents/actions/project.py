"""Defines the actions that affect all agents of a project."""

from msgspec import UNSET

from cluster.agents.actions.base import (
    ActionError,
    ActionOnSubject,
    ActionResult,
    ActionSender,
    BoardAction,
    InvalidActionInput,
)
from cluster.agents.policy.status.budget_coverage import explain_ineffective_project_budget
from cluster.agents.policy.status.usage import parse_budget
from cluster.runtime.clock import SystemClock
from swoosh.client import Board
from swoosh.state import TaskRules


class PauseAgents(BoardAction, frozen=True):
    """Prevents new attempts from starting. With ``now``, it also stops the running attempts."""

    now: bool = False

    async def _propose_steps(self, sender: ActionSender) -> ActionResult:
        outcome = await sender.board.pause(now=self.now, idem_key=sender.idem_key)
        running = "are stopped, and their work is saved" if self.now else "finish first"
        return ActionResult(outcome, f"The agents are paused. Running attempts {running}.")


class ResumeAgents(ActionOnSubject, frozen=True):
    """Lets paused agents start attempts again, also those that have paused after an error."""

    async def _propose_steps(self, sender: ActionSender) -> ActionResult:
        outcome = await sender.board.resume(seen=self.seen, idem_key=sender.idem_key)
        return ActionResult(outcome, "The agents go on.")


class ChangeBudgets(ActionOnSubject, frozen=True):
    """Sets the task and daily budgets from text such as ``5usd, 2M`` or ``none``.

    A budget that is not given stays unchanged.
    """

    task: str | None = None
    day: str | None = None

    async def _propose_steps(self, sender: ActionSender) -> ActionResult:
        try:
            task, day = (None if it is None else parse_budget(it.strip() or "none") for it in (self.task, self.day))
        except ValueError as error:
            raise InvalidActionInput(str(error)) from None
        await _require_effective_budgets(sender.board, TaskRules(task_budget=task or UNSET, day_budget=day or UNSET))
        outcome = await sender.board.set_budgets(task=task, day=day, seen=self.seen, idem_key=sender.idem_key)
        return ActionResult(outcome, "The budgets are set.")


async def _require_effective_budgets(board: Board, wanted: TaskRules) -> None:
    """Refuse a budget that cannot limit a kind of agent that is present."""
    now_ms = SystemClock().wall_us() // 1000
    present = {pool.kind for pool in (await board.snapshot()).pools.values() if pool.until_ms > now_ms}
    for kind in sorted(present):
        if reason := explain_ineffective_project_budget(kind, wanted):
            raise ActionError(reason)
