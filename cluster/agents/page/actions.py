"""``POST /local/actions/NAME``: performs what the user does on the page, with the user's key.

Every request has an ``idem_key``, and the cluster applies a key only once. So the page can repeat a request whose
outcome it has not learned, also after `swoosh up` was restarted.
"""

from __future__ import annotations

from http import HTTPStatus
from typing import Annotated, Any

import msgspec
from aiohttp import web

from cluster.agents.actions import council, goals, messages, project, tasks, verdicts
from cluster.agents.actions.base import SECRET_REMOVED, Action, ActionError, BadInput, NotAccepted, Sender
from cluster.agents.page.responses import PageError, as_sentence, json_response
from swoosh.client import Board, Unknown
from swoosh.errors import UNREADABLE
from swoosh.outcome import Code

routes = web.RouteTableDef()

BOARD = web.AppKey("board", Board)
"""The board on which actions are performed. Its client signs with the user's key."""
JUDGE_COUNCIL = "judge-council"
ACTIONS: dict[str, type[Action]] = {
    "add": tasks.Add,
    "add-goal": goals.AddGoal,
    "edit": tasks.Edit,
    "allow-push": verdicts.AllowPush,
    "approve": verdicts.Approve,
    "accept-plan": goals.AcceptPlan,
    "reject": verdicts.Reject,
    JUDGE_COUNCIL: council.JudgeCouncil,
    "answer": messages.Answer,
    "answer-request": messages.AnswerRequest,
    "message": messages.Message,
    "stop": tasks.Stop,
    "retry": tasks.Retry,
    "drop": tasks.Drop,
    "follow-up": tasks.FollowUp,
    "pause": project.PauseAgents,
    "resume": project.ResumeAgents,
    "budgets": project.SetBudgets,
}


class _Request(msgspec.Struct, frozen=True):
    """What a request has besides the members of its action."""

    idem_key: Annotated[str, msgspec.Meta(min_length=1, max_length=200)]


@routes.post("/local/actions/{name}")
async def post_action(request: web.Request) -> web.Response:
    """Carry out an action. 504 means that the outcome is unknown."""
    name = request.match_info["name"]
    if name not in ACTIONS:
        raise PageError(HTTPStatus.NOT_FOUND, f"There is no such action. There are: {', '.join(ACTIONS)}.")
    try:
        body = msgspec.json.decode(await request.read(), type=dict[str, Any])
        sender = Sender(request.app[BOARD], msgspec.convert(body, _Request).idem_key)
        del body["idem_key"]
        action = msgspec.convert(body, ACTIONS[name])
    except UNREADABLE as error:
        raise PageError(HTTPStatus.BAD_REQUEST, f"The request is not valid: {error}.") from None
    try:
        result = await action.perform(sender)
    except NotAccepted as error:
        status, sentence, code = _explained(error)
        raise PageError(status, f"{sentence} {error.progress}".strip(), code) from None
    except council.WindowClosed as error:
        closed = {"error": as_sentence(str(error)), "code": "WINDOW_CLOSED", "wait_ms": error.wait_ms}
        return json_response(closed, HTTPStatus.CONFLICT)
    except ActionError as error:
        status = HTTPStatus.BAD_REQUEST if isinstance(error, BadInput) else HTTPStatus.CONFLICT
        raise PageError(status, as_sentence(str(error))) from None
    return json_response({"message": result.message + f" {SECRET_REMOVED}" * result.is_redacted, "task": result.task})


def _explained(error: NotAccepted) -> tuple[HTTPStatus, str, str]:
    outcome = error.outcome
    if isinstance(outcome, Unknown):
        return (
            HTTPStatus.GATEWAY_TIMEOUT,
            "The cluster has not answered in time, so this may or may not have been done. It is safe to try again.",
            "OUTCOME_UNKNOWN",
        )
    if outcome.code == Code.IDEM_KEY_REUSED:
        sentence = "An earlier version of this request was carried out. See what it did before you send another."
        return HTTPStatus.CONFLICT, sentence, outcome.code
    if outcome.code == Code.NO_LEADER:
        sentence = "The cluster does not answer, so this was not done. Try again in a moment."
        return HTTPStatus.SERVICE_UNAVAILABLE, sentence, outcome.code
    return HTTPStatus.CONFLICT, as_sentence(str(error).removeprefix(f"{outcome.code}: ")), outcome.code
