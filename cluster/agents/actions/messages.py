"""Defines the actions that send a person's messages and answers to an agent."""

from functools import partial

from cluster.agents.actions.base import (
    ActionError,
    ActionOnSubject,
    ActionResult,
    ActionSender,
    BoardAction,
    require_nonblank_text,
    require_step_accepted,
)
from cluster.agents.policy.attempts.choices import find_matching_choice
from cluster.common.text import to_one_line
from swoosh import limits
from swoosh.client import Outcome
from swoosh.state import AnsweredQuestion, BoardTask, Choice, RequestKind, SteeringAction, TaskState

_SHARED_ANSWER_NOTICE = (
    f" Later attempts at all tasks get it too. The project keeps the latest {limits.ANSWERS_KEPT} such answers."
)


class SendMessageToAgent(BoardAction, frozen=True):
    """Sends a message to the agent that works on a task, and to later attempts at it."""

    task: str
    text: str

    async def _propose_steps(self, sender: ActionSender) -> ActionResult:
        text = require_nonblank_text(self.text, "message")
        current_task = await sender.find_task(self.task)
        outcome = await sender.send_steering_step(self.task, text, sender.board.message, SteeringAction.MESSAGE)
        if current_task and current_task.state == TaskState.CLAIMED:
            return ActionResult(
                outcome, f"Sent to {to_one_line(current_task.agent)}, which works on {self.task}.", self.task
            )
        return ActionResult(
            outcome, f"No agent works on {self.task} now; its next attempt gets your message.", self.task
        )


class AnswerQuestion(ActionOnSubject, frozen=True):
    """Answers the question that an agent asked at the end of its attempt at a task.

    With ``for_all``, the agents of all tasks get the answer.
    """

    task: str
    text: str
    for_all: bool = False

    async def _propose_steps(self, sender: ActionSender) -> ActionResult:
        step = partial(sender.board.answer, for_all=self.for_all, seen=self.seen)
        outcome = await sender.send_steering_step(
            self.task, require_nonblank_text(self.text, "answer"), step, SteeringAction.ANSWER
        )
        message = f"{self.task} is open again; the next attempt gets your answer."
        return ActionResult(outcome, message + _SHARED_ANSWER_NOTICE * self.for_all, self.task)


class AnswerAgentRequest(ActionOnSubject, frozen=True):
    """Answers request ``number`` of a running attempt.

    ``answer`` is the id or label of a choice, or free text if the request offers no choices.
    """

    task: str
    attempt: int
    number: int
    answer: str
    for_all: bool = False

    async def _propose_steps(self, sender: ActionSender) -> ActionResult:
        board = sender.board
        current_task = await sender.find_task(self.task) or BoardTask(self.task)
        is_current = current_task.request and (current_task.claims, current_task.request.number) == (
            self.attempt,
            self.number,
        )
        request = current_task.request if is_current else None  # if not, the statechart says what has become of it
        if self.for_all and request and request.kind == RequestKind.PERMISSION:
            raise ActionError("a permission holds for one attempt only; leave out --for-all")
        chosen = self._resolve_answer_to_choice(request.choices if request else ())

        async def step(task: str, answer: str, idem_key: str | None) -> Outcome:
            return await board.answer_request(
                task, self.attempt, self.number, answer, seen=self.seen, idem_key=idem_key
            )

        outcome = await sender.send_steering_step(self.task, chosen.id, step, SteeringAction.ANSWER)
        message = f"{to_one_line(current_task.agent) or 'The agent'} goes on with your answer."
        if self.for_all and request:
            require_step_accepted(outcome)
            earlier = (await board.excerpt()).board.rules.answers or ()
            new = AnsweredQuestion(request.text, chosen.label)
            shared = [*(each for each in earlier if each != new), new]
            require_step_accepted(await board.share_answers(shared[-limits.ANSWERS_KEPT :]), message)
        return ActionResult(outcome, message + _SHARED_ANSWER_NOTICE * self.for_all, self.task)

    def _resolve_answer_to_choice(self, choices: tuple[Choice, ...]) -> Choice:
        answer = require_nonblank_text(self.answer, "answer")
        if chosen := find_matching_choice(choices, answer) if choices else Choice(answer, answer):
            return chosen
        offered = ", ".join(f"{each.id} ({each.label})" for each in choices)
        raise ActionError(f"the agent offers these answers: {offered}; give the id or the label of one")


def build_answer_action(
    name: str, task: BoardTask | None, text: str, *, for_all: bool = False, seen: str | None = None
) -> BoardAction:
    """Build the action that answers the task's question, whether its attempt is still running or has ended."""
    if task and task.open_request:
        return AnswerAgentRequest(name, task.claims, task.open_request.number, text, for_all, seen=seen)
    return AnswerQuestion(name, text, for_all, seen=seen)
