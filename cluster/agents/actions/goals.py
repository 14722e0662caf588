"""Adding a goal, and accepting its plan."""

from __future__ import annotations

from cluster.agents.actions.base import Action, ActionError, BadInput, Result, Sender, not_empty, require
from cluster.agents.policy.plans import proposals
from cluster.agents.policy.plans.goals import NewGoal, awaited_proposal
from cluster.agents.policy.views.goal import Draft
from swoosh.client import Board
from swoosh.regions.board.verdicts import APPROVE
from swoosh.state import BoardTask


class AddGoal(Action, frozen=True):
    """A new goal. With ``auto_accept``, its plan needs no approval."""

    text: str
    auto_accept: bool = False

    async def _propose(self, sender: Sender) -> Result:
        try:
            goal = NewGoal.of(self.text, auto_accept=self.auto_accept)
        except ValueError as error:
            raise BadInput(str(error)) from None
        return await _add(sender, goal)


class AcceptPlan(Action, frozen=True):
    """Accepts the proposal that ``commit`` names. With ``tasks``, the user's edit of it is added instead."""

    task: str
    commit: str
    tasks: tuple[Draft, ...] | None = None

    async def _propose(self, sender: Sender) -> Result:
        commit, tasks = not_empty(self.commit, "commit"), [each.proposed for each in self.tasks or ()]
        if self.tasks is not None:
            seen = await sender.board.read()
            goal = seen.tasks.get(self.task)  # if it awaits no verdict, this may be a repeated request
            if goal and awaited_proposal(goal) and (faults := proposals.faults(tasks, seen)):
                raise ActionError("; ".join(faults))
        outcome = await sender.board.judge(self.task, commit, APPROVE, tasks=tasks, idem_key=sender.idem_key)
        return Result(outcome, "The plan is accepted, and its tasks are on the board.", self.task)


async def add_goal_once(board: Board, goal: NewGoal) -> BoardTask:
    """Add the goal unless the board has it, and return it. With ``auto_accept``, a proposal that waits is accepted.

    Raises:
        ActionError: the cluster refused that.
    """
    sender = Sender(board)
    known = await sender.find(goal.id)
    if known is None:
        require((await _add(sender, goal)).outcome)
    elif not known.goal:
        raise ActionError(f"the board has a task {goal.id} that is not a goal; reword the goal")
    elif goal.auto_accept and awaited_proposal(known):
        await AcceptPlan(goal.id, known.evidence).perform(sender)
    return (await board.excerpt(goal.id)).board.tasks[goal.id]


async def _add(sender: Sender, goal: NewGoal) -> Result:
    outcome = await sender.board.add([goal.inputs()], idem_key=sender.idem_key)
    return Result(outcome, "The goal is added. An agent plans it.", goal.id)
