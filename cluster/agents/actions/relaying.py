"""Carries out what people ask for at a forge. The drivers of issues and of pull requests share it."""

from __future__ import annotations

from cluster.agents.actions.base import Action, ActionError, AtForge, NotAccepted, Sender
from cluster.agents.actions.messages import Message, answer_to
from cluster.agents.actions.tasks import Drop, Retry
from swoosh.client import Board, Outcome, Refused
from swoosh.outcome import Code
from swoosh.state import SteeringAction


async def relay(board: Board, at_forge: AtForge, action: Action) -> Outcome:
    """Perform an action for a person at a forge. It raises only what ``Board.read`` raises."""
    try:
        return (await action.perform(Sender(board, at_forge=at_forge))).outcome
    except NotAccepted as error:
        return error.outcome
    except ActionError as error:
        return Refused(Code.MALFORMED, (str(error),))


async def relay_steering(board: Board, at_forge: AtForge, name: str, wish: SteeringAction, text: str) -> Outcome:
    """As ``relay``, for what a comment or an event means for the task ``name``."""
    by, events, task = at_forge
    match wish:
        case SteeringAction.MESSAGE:
            return await relay(board, at_forge, Message(name, text))
        case SteeringAction.ANSWER:
            return await relay(board, at_forge, answer_to(name, task, text))
        case SteeringAction.RETRY:
            return await relay(board, at_forge, Retry(name, text))
        case SteeringAction.DROP:
            return await relay(board, at_forge, Drop(name, text))
        case SteeringAction.NOTHING:
            return await board.steer(name, wish.value, "", by=by, events=events, state=task.state)
