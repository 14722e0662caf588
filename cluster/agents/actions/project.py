"""Actions that concern all agents of a project."""

from __future__ import annotations

from cluster.agents.actions.base import Action, BadInput, Result, Sender
from cluster.agents.policy.status.usage import cost_warning, parse_budget


class PauseAgents(Action, frozen=True):
    """Lets no attempt begin. With ``now``, the running ones stop too."""

    now: bool = False

    async def _propose(self, sender: Sender) -> Result:
        outcome = await sender.board.pause(now=self.now, idem_key=sender.idem_key)
        running = "are stopped, and their work is saved" if self.now else "finish first"
        return Result(outcome, f"The agents are paused. Running attempts {running}.")


class ResumeAgents(Action, frozen=True):
    """Ends a pause."""

    async def _propose(self, sender: Sender) -> Result:
        return Result(await sender.board.resume(idem_key=sender.idem_key), "The agents go on.")


class SetBudgets(Action, frozen=True):
    """Budgets as a person writes them, such as ``5usd, 2M`` or ``none``. One that is not given stays."""

    task: str | None = None
    day: str | None = None

    async def _propose(self, sender: Sender) -> Result:
        try:
            task, day = (None if it is None else parse_budget(it.strip() or "none") for it in (self.task, self.day))
        except ValueError as error:
            raise BadInput(str(error)) from None
        outcome = await sender.board.set_budgets(task=task, day=day, idem_key=sender.idem_key)
        return Result(outcome, " ".join(filter(None, ("The budgets are set.", cost_warning(task, day)))))
