"""Carries out the actions that people request at a forge.

The issue driver and the pull request driver share this module.
"""

from cluster.agents.actions.base import ActionError, ActionNotAccepted, ActionSender, BoardAction, ForgeOrigin
from cluster.agents.actions.messages import SendMessageToAgent, build_answer_action
from cluster.agents.actions.tasks import DropTaskAction, RetryTaskAction
from swoosh.client import Board, Outcome, Refused
from swoosh.outcome import Code
from swoosh.state import SteeringAction


async def relay_forge_action(board: Board, at_forge: ForgeOrigin, action: BoardAction) -> Outcome:
    """Perform an action on behalf of a forge user, and return its outcome.

    Only the errors of ``Board.read`` are raised.
    """
    try:
        return (await action.redact_and_perform(ActionSender(board, at_forge=at_forge))).outcome
    except ActionNotAccepted as error:
        return error.outcome
    except ActionError as error:
        return Refused(Code.MALFORMED, (str(error),))


async def relay_steering_action(
    board: Board, at_forge: ForgeOrigin, name: str, wish: SteeringAction, text: str
) -> Outcome:
    """Perform the steering action that a forge comment or event requests for the task ``name``.

    See ``relay_forge_action``.
    """
    by, events, task, _ = at_forge
    match wish:
        case SteeringAction.MESSAGE:
            return await relay_forge_action(board, at_forge, SendMessageToAgent(name, text))
        case SteeringAction.ANSWER:
            return await relay_forge_action(board, at_forge, build_answer_action(name, task, text))
        case SteeringAction.RETRY:
            return await relay_forge_action(board, at_forge, RetryTaskAction(name, text))
        case SteeringAction.DROP:
            return await relay_forge_action(board, at_forge, DropTaskAction(name, text))
        case SteeringAction.NOTHING:
            return await board.steer(name, wish.value, "", by=by, events=events, state=task.state)
