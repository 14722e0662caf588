"""Serves ``POST /local/actions/NAME``, which performs the user's actions on the page with the user's key.

Every request has an ``idem_key``, and the cluster applies a key only once. So the page can repeat a request whose
outcome it has not learned, even after `swoosh up` was restarted.
"""

from http import HTTPStatus
from typing import Annotated, Any

import msgspec
from aiohttp import web

from cluster.agents.actions import council, goals, messages, project, tasks, verdicts
from cluster.agents.actions.base import (
    SECRET_REDACTED_NOTICE,
    ActionError,
    ActionNotAccepted,
    ActionSender,
    BoardAction,
    InvalidActionInput,
)
from cluster.agents.page.context import get_requested_page
from cluster.agents.page.responses import PageError, build_json_response, format_as_sentence
from swoosh.client import Unknown
from swoosh.errors import DECODE_OR_DEPTH_ERRORS
from swoosh.outcome import Code
from swoosh.subjects import SUBJECT_GUARD

routes = web.RouteTableDef()

ACTIONS_BY_NAME: dict[str, type[BoardAction]] = {
    "add": tasks.AddTaskAction,
    "add-goal": goals.AddGoal,
    "edit": tasks.ModifyTask,
    "allow-push": verdicts.AllowPush,
    "approve": verdicts.ApproveSubmission,
    "accept-plan": goals.AcceptPlan,
    "unmet": goals.MarkCriterionUnmet,
    "reject": verdicts.RejectSubmission,
    "judge-council": council.RecordCouncilVerdicts,
    "answer": messages.AnswerQuestion,
    "answer-request": messages.AnswerAgentRequest,
    "message": messages.SendMessageToAgent,
    "stop": tasks.StopTaskAction,
    "retry": tasks.RetryTaskAction,
    "drop": tasks.DropTaskAction,
    "follow-up": tasks.AddFollowUpTask,
    "pause": project.PauseAgents,
    "resume": project.ResumeAgents,
    "budgets": project.ChangeBudgets,
}


class _ActionEnvelope(msgspec.Struct, frozen=True):
    """Holds the fields that a request has in addition to those of its action."""

    idem_key: Annotated[str, msgspec.Meta(min_length=1, max_length=200)]


@routes.post("/local/actions/{name}")
async def post_action(request: web.Request) -> web.Response:
    """Perform an action. Respond with 504 if its outcome is unknown."""
    name = request.match_info["name"]
    if name not in ACTIONS_BY_NAME:
        raise PageError(HTTPStatus.NOT_FOUND, f"There is no such action. There are: {', '.join(ACTIONS_BY_NAME)}.")
    try:
        body = msgspec.json.decode(await request.read(), type=dict[str, Any])
        sender = ActionSender(get_requested_page(request).board, msgspec.convert(body, _ActionEnvelope).idem_key)
        del body["idem_key"]
        action = msgspec.convert(body, ACTIONS_BY_NAME[name])
    except DECODE_OR_DEPTH_ERRORS as error:
        raise PageError(HTTPStatus.BAD_REQUEST, f"The request is not valid: {error}.") from None
    try:
        result = await action.redact_and_perform(sender)
    except ActionNotAccepted as error:
        status, sentence, code = _describe_unaccepted_action(error)
        raise PageError(status, f"{sentence} {error.progress}".strip(), code) from None
    except council.ReviewWindowClosed as error:
        closed = {"error": format_as_sentence(str(error)), "code": "WINDOW_CLOSED", "wait_ms": error.wait_ms}
        return build_json_response(closed, HTTPStatus.CONFLICT)
    except ActionError as error:
        status = HTTPStatus.BAD_REQUEST if isinstance(error, InvalidActionInput) else HTTPStatus.CONFLICT
        raise PageError(status, format_as_sentence(str(error))) from None
    message = f"{result.message} {SECRET_REDACTED_NOTICE}" if result.is_redacted else result.message
    return build_json_response({"message": message, "task": result.task})


def _describe_unaccepted_action(error: ActionNotAccepted) -> tuple[HTTPStatus, str, str]:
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
    code = "SUBJECT_CHANGED" if outcome.failing_guard == SUBJECT_GUARD else outcome.code
    return HTTPStatus.CONFLICT, format_as_sentence(str(error).removeprefix(f"{outcome.code}: ")), code
