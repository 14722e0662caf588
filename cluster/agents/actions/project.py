"""Defines the actions that affect all agents of a project."""

from cluster.agents.actions.base import ActionResult, ActionSender, BoardAction, InvalidActionInput
from cluster.agents.policy.status.usage import format_money_only_budget_warning, parse_budget


class PauseAgents(BoardAction, frozen=True):
    """Prevents new attempts from starting. With ``now``, it also stops the running attempts."""

    now: bool = False

    async def _propose_steps(self, sender: ActionSender) -> ActionResult:
        outcome = await sender.board.pause(now=self.now, idem_key=sender.idem_key)
        running = "are stopped, and their work is saved" if self.now else "finish first"
        return ActionResult(outcome, f"The agents are paused. Running attempts {running}.")


class ResumeAgents(BoardAction, frozen=True):
    """Lets paused agents start attempts again."""

    async def _propose_steps(self, sender: ActionSender) -> ActionResult:
        return ActionResult(await sender.board.resume(idem_key=sender.idem_key), "The agents go on.")


class ChangeBudgets(BoardAction, frozen=True):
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
        outcome = await sender.board.set_budgets(task=task, day=day, idem_key=sender.idem_key)
        return ActionResult(
            outcome, " ".join(filter(None, ("The budgets are set.", format_money_only_budget_warning(task, day))))
        )
