"""Puts a goal on the board, once. `swoosh plan` and `swoosh up --goal` share this."""

from __future__ import annotations

from cluster.agents.policy.goals import NewGoal, awaited_proposal
from cluster.agents.policy.refusals import why_not
from swoosh.client import Accepted, Board, Outcome
from swoosh.regions.tasks import APPROVE
from swoosh.state import BoardTask


async def add_goal(board: Board, goal: NewGoal) -> BoardTask:
    """Add the goal unless the board has it, and return it. With ``auto_accept``, a proposal that waits is accepted.

    Raises:
        ValueError: the cluster refused that.
    """
    known = (await board.excerpt(goal.id)).board.tasks.get(goal.id)
    if known is None:
        _require(await board.add([goal.inputs()]), "the goal was not added")
    elif not known.goal:
        raise ValueError(f"the board has a task {goal.id} that is not a goal; reword the goal")
    elif goal.auto_accept and awaited_proposal(known):
        _require(await board.judge(goal.id, known.evidence, APPROVE), f"the plan for {goal.id} was not accepted")
    return (await board.excerpt(goal.id)).board.tasks[goal.id]


def _require(outcome: Outcome, failure: str) -> None:
    if not isinstance(outcome, Accepted):
        raise ValueError(f"{failure}: {why_not(outcome)}")
