"""What a person tells an agent: messages and answers."""

from __future__ import annotations

from functools import partial

from cluster.agents.actions.base import Action, ActionError, Result, Sender, not_empty, require
from cluster.agents.policy.attempts.choices import choice_named
from cluster.agents.policy.text import one_line
from swoosh import limits
from swoosh.client import Outcome
from swoosh.state import AnsweredQuestion, BoardTask, Choice, RequestKind, SteeringAction, TaskState

_FOR_ALL = f" Later attempts at all tasks get it too. The project keeps the latest {limits.ANSWERS_KEPT} such answers."


class Message(Action, frozen=True):
    """A message for the agent that works on a task, and for later ones."""

    task: str
    text: str

    async def _propose(self, sender: Sender) -> Result:
        text, found = not_empty(self.text, "message"), await sender.find(self.task)
        outcome = await sender.steer(self.task, text, sender.board.message, SteeringAction.MESSAGE)
        if found and found.state == TaskState.CLAIMED:
            return Result(outcome, f"Sent to {one_line(found.agent)}, which works on {self.task}.", self.task)
        return Result(outcome, f"No agent works on {self.task} now; its next attempt gets your message.", self.task)


class Answer(Action, frozen=True):
    """The answer to the question with which an attempt has ended. With ``for_all``, every task's agents get it."""

    task: str
    text: str
    for_all: bool = False

    async def _propose(self, sender: Sender) -> Result:
        step = partial(sender.board.answer, for_all=self.for_all)
        outcome = await sender.steer(self.task, not_empty(self.text, "answer"), step, SteeringAction.ANSWER)
        message = f"{self.task} is open again; the next attempt gets your answer."
        return Result(outcome, message + _FOR_ALL * self.for_all, self.task)


class AnswerRequest(Action, frozen=True):
    """The answer to request ``number`` of a running attempt: the id or label of a choice, or text if there are none."""

    task: str
    attempt: int
    number: int
    answer: str
    for_all: bool = False

    async def _propose(self, sender: Sender) -> Result:
        board, found = sender.board, await sender.find(self.task) or BoardTask(self.task)
        is_current = found.request and (found.claims, found.request.number) == (self.attempt, self.number)
        request = found.request if is_current else None  # if not, the statechart says what has become of it
        if self.for_all and request and request.kind == RequestKind.PERMISSION:
            raise ActionError("a permission holds for one attempt only; leave out --for-all")
        chosen = self._chosen(request.choices if request else ())

        async def step(task: str, answer: str, idem_key: str | None) -> Outcome:
            return await board.answer_request(task, self.attempt, self.number, answer, idem_key=idem_key)

        outcome = await sender.steer(self.task, chosen.id, step, SteeringAction.ANSWER)
        message = f"{one_line(found.agent) or 'The agent'} goes on with your answer."
        if self.for_all and request:
            require(outcome)
            earlier, new = (
                (await board.excerpt()).board.rules.answers or (),
                AnsweredQuestion(request.text, chosen.label),
            )
            shared = [*(each for each in earlier if each != new), new]
            require(await board.share_answers(shared[-limits.ANSWERS_KEPT :]), message)
        return Result(outcome, message + _FOR_ALL * self.for_all, self.task)

    def _chosen(self, choices: tuple[Choice, ...]) -> Choice:
        answer = not_empty(self.answer, "answer")
        if chosen := choice_named(choices, answer) if choices else Choice(answer, answer):
            return chosen
        offered = ", ".join(f"{each.id} ({each.label})" for each in choices)
        raise ActionError(f"the agent offers these answers: {offered}; give the id or the label of one")


def answer_to(name: str, task: BoardTask | None, text: str, *, for_all: bool = False) -> Action:
    """The action that answers what this task asks, whether its attempt still runs or has ended."""
    if task and task.open_request:
        return AnswerRequest(name, task.claims, task.open_request.number, text, for_all)
    return Answer(name, text, for_all)
