"""Carries questions from agents to people, and the answers back.

An agent can ask in two ways. If it gives its task back with a question, the task is stuck until a person answers. If it
makes a request, it keeps its claim and waits for the answer while it runs.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any

from msgspec import UNSET, Meta
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.inputs import Count, Inputs, OptionalText, Text, Word, check_distinct, check_member
from swoosh.regions.board import attempts, usage
from swoosh.regions.board.tasks import get_named_task, move_to_state, refuse_unknown_task, replace_named_task
from swoosh.state import AgentInputRequest, AnsweredQuestion, BoardTask, Choice, RequestKind

CHOICES_MAX = 16

# --- questions with which an attempt has ended ------------------------------------------------------------------------


@inputs
class TaskAnswer(Inputs, frozen=True):
    """Answers the question that a task waits for. With ``for_all``, the agents of every task get the answer."""

    task: str
    answer: Text
    for_all: bool = False


@guard
def question_asked(c: Context) -> Verdict:
    """Reads the task; refuses unless it is waiting for an answer."""
    name, task = c.inputs.task, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return refuse_unknown_task(name)
    if not waits_for_answer(task):
        return refused(f"task {name} is {task.state} and waits for no answer; `swoosh task show {name}` says more")
    return passed(f"task {name} waits for an answer")


def waits_for_answer(task: BoardTask) -> bool:
    """Say whether the task is stuck because its last attempt has ended with a question."""
    return task.state == "STUCK" and task.wait is not UNSET and task.wait.outcome == "question"


@effect
def answer_question(c: Context) -> Mapping[str, Any]:
    """Keep the question and the answer for the next attempts, and open the task. Its failures stay as they are."""
    task, sent, rules = get_named_task(c), c.inputs, c.regions.tasks.rules
    board = replace_named_task(c, usage.enforce_budget(apply_answer(task, sent.answer, c.now_ms), rules, c.now_ms))
    if sent.for_all:
        answers = (*(rules.answers or ()), make_shared_answer(_get_question(task), sent.answer))
        board = replace(board, rules=replace(rules, answers=answers[-limits.ANSWERS_KEPT :]))
    return {"tasks": board}


def apply_answer(task: BoardTask, answer: str, now_ms: int) -> BoardTask:
    """Return the task open again, with the answer to the question that it has waited for."""
    answers = (*(task.answers or ()), AnsweredQuestion(_get_question(task), answer))
    return replace(move_to_state(task, "OPEN", now_ms), wait=UNSET, answers=answers[-limits.ANSWERS_KEPT :])


def make_shared_answer(question: str, answer: str) -> AnsweredQuestion:
    """Return an answer as the board's rules store it. They keep only the start of a long question."""
    return AnsweredQuestion(question[: attempts.REASON_CHARS_KEPT], answer)


def _get_question(task: BoardTask) -> str:
    assert task.wait, "a guard has seen that the task waits for an answer"
    return task.wait.reason


# --- requests of running agents ---------------------------------------------------------------------------------------


class OfferedChoice(Inputs, frozen=True):
    """Describes an answer that an agent offers. ``allows`` says that it grants a permission."""

    id: Word
    label: Word
    allows: bool = False


@inputs
class NewRequest(Inputs, frozen=True):
    """Holds what a running agent asks a person. It replaces an earlier request."""

    task: str
    kind: str
    text: Text
    detail: OptionalText = ""
    choices: Annotated[tuple[OfferedChoice, ...], Meta(max_length=CHOICES_MAX)] = ()

    def __post_init__(self) -> None:
        check_member("kind", self.kind, RequestKind)
        check_distinct("choices", tuple(choice.id for choice in self.choices))


@effect
def record_request(c: Context) -> Mapping[str, Any]:
    """Keep the request until the next one comes or the attempt ends."""
    task, sent = get_named_task(c), c.inputs
    choices = tuple(Choice(each.id, each.label, each.allows) for each in sent.choices)
    number = task.request.number + 1 if task.request else 1
    request = AgentInputRequest(number, sent.kind, sent.text, sent.detail, choices, c.now_ms)
    return {"tasks": replace_named_task(c, replace(task, request=request))}


@inputs
class RequestAnswer(Inputs, frozen=True):
    """Answers request ``number`` of attempt ``attempt`` with the id of a choice, or with any text if it offers none."""

    task: str
    attempt: Count
    number: Count
    answer: Text


@guard
def request_open(c: Context) -> Verdict:
    """Reads the agent's current request; refuses an answer to a different request, a second answer, and a choice that
    was not offered."""
    sent, task = c.inputs, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return refuse_unknown_task(sent.task)
    request = task.open_request
    if request is None or (task.claims, request.number) != (sent.attempt, sent.number):
        return refused(f"the agent no longer waits for this answer; `swoosh task show {sent.task}` says more")
    offered = [choice.id for choice in request.choices]
    if offered and sent.answer not in offered:
        return refused(f"the agent offers these answers: {', '.join(offered)}")
    return passed(f"request {request.number} waits for an answer")


@effect
def answer_request(c: Context) -> Mapping[str, Any]:
    """Record the answer, which the agent reads from the board."""
    task = get_named_task(c)
    assert task.request, "request_open has seen it"
    return {"tasks": replace_named_task(c, replace(task, request=replace(task.request, answer=c.inputs.answer)))}
