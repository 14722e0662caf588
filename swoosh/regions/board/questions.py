"""Carries questions from agents to people, and the answers back.

An agent can ask in two ways. If it gives its task back with a question, the task is stuck until a person answers. If it
makes a request, it keeps its claim and waits for the answer while it runs.
"""

from collections.abc import Mapping
from typing import Annotated, Any

from msgspec import UNSET, Meta
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.inputs import Count, Inputs, OptionalText, Text, Word, check_distinct, check_member
from swoosh.regions.board import attempts, usage
from swoosh.regions.board.tasks import change_task_state, get_proposal_task, refuse_unknown_task, store_proposal_task
from swoosh.state import AgentInputRequest, AnsweredQuestion, BoardTask, Choice, RequestKind

CHOICES_MAX = 16

# --- questions with which an attempt has ended ------------------------------------------------------------------------


@inputs
class TaskAnswer(Inputs, frozen=True):
    """Answers the question that a task waits for."""

    task: str
    """The id of a ``STUCK`` task whose ``Wait.Outcome`` is ``question``: a key of ``Tasks.Entries``."""
    answer: Text
    """Your answer to the question in ``Tasks.Entries[task].Wait.Reason``, as free text."""
    for_all: bool = False
    """Whether the agents of every task get the answer. It is then also added to ``Tasks.Rules.Answers``."""


@guard
def question_asked(c: Context[TaskAnswer]) -> Verdict:
    """Reads the task; refuses unless it is waiting for an answer."""
    name, task = c.inputs.task, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return refuse_unknown_task(name)
    if not is_waiting_for_answer(task):
        return refused(f"task {name} is {task.state} and waits for no answer; `swoosh task show {name}` says more")
    return passed(f"task {name} waits for an answer")


def is_waiting_for_answer(task: BoardTask) -> bool:
    """Return whether the task is stuck because its last attempt has ended with a question."""
    return task.state == "STUCK" and task.wait is not UNSET and task.wait.outcome == "question"


@effect
def answer_question(c: Context[TaskAnswer]) -> Mapping[str, Any]:
    """Store the question and its answer for the task's later attempts, and reopen the task.

    The task's count of failed attempts does not change.
    """
    task, sent, rules = get_proposal_task(c), c.inputs, c.regions.tasks.rules
    board = store_proposal_task(
        c, usage.mark_stuck_if_budget_spent(reopen_with_answer(task, sent.answer, c.now_ms), rules, c.now_ms)
    )
    if sent.for_all:
        answers = (*(rules.answers or ()), build_shared_answer(_get_pending_question(task), sent.answer))
        board = replace(board, rules=replace(rules, answers=answers[-limits.ANSWERS_KEPT :]))
    return {"tasks": board}


def reopen_with_answer(task: BoardTask, answer: str, now_ms: int) -> BoardTask:
    """Return a copy of ``task`` that is open again, and that stores ``answer`` together with the question that the
    task was waiting on.
    """
    answers = (*(task.answers or ()), AnsweredQuestion(_get_pending_question(task), answer))
    return replace(change_task_state(task, "OPEN", now_ms), wait=UNSET, answers=answers[-limits.ANSWERS_KEPT :])


def build_shared_answer(question: str, answer: str) -> AnsweredQuestion:
    """Build a question and answer that the agents of all tasks will get. It is meant to be stored in the board's rules.

    A long ``question`` is truncated.
    """
    return AnsweredQuestion(question[: attempts.REASON_CHARS_KEPT], answer)


def _get_pending_question(task: BoardTask) -> str:
    assert task.wait, "a guard has seen that the task waits for an answer"
    return task.wait.reason


# --- requests of running agents ---------------------------------------------------------------------------------------


class OfferedChoice(Inputs, frozen=True):
    """Describes one of the answers that an agent offers a person to choose from."""

    id: Word
    """An id of your choice. ``Tasks.Entries[task].Request.Answer`` has it once the person chooses this answer."""
    label: Word
    """What the person sees, as free text."""
    allows: bool = False
    """Whether choosing this answer grants the agent a permission."""


@inputs
class NewRequest(Inputs, frozen=True):
    """Holds a question or a request for permission that a running agent sends to a person.

    It replaces the agent's earlier request.
    """

    task: str
    """The id of the task that you have claimed: a key of ``Tasks.Entries``."""
    kind: str
    """The kind of request: ``permission`` or ``question``."""
    text: Text
    """What the agent asks, as free text."""
    detail: OptionalText = ""
    """The command or change that the request concerns, as free text. Empty means none."""
    choices: Annotated[tuple[OfferedChoice, ...], Meta(max_length=CHOICES_MAX)] = ()
    """The answers that you offer, with distinct ids. Empty allows any text as the answer."""

    def __post_init__(self) -> None:
        check_member("kind", self.kind, RequestKind)
        check_distinct("choices", tuple(choice.id for choice in self.choices))


@effect
def record_request(c: Context[NewRequest]) -> Mapping[str, Any]:
    """Store the agent's request in the task, where it stays until the agent makes another request or the attempt
    ends.
    """
    task, sent = get_proposal_task(c), c.inputs
    choices = tuple(Choice(each.id, each.label, each.allows) for each in sent.choices)
    number = task.request.number + 1 if task.request else 1
    request = AgentInputRequest(number, sent.kind, sent.text, sent.detail, choices, c.now_ms)
    return {"tasks": store_proposal_task(c, replace(task, request=request))}


@inputs
class RequestAnswer(Inputs, frozen=True):
    """Answers the open request of a running agent."""

    task: str
    """The id of the task: a key of ``Tasks.Entries``."""
    attempt: Count
    """The number of the running attempt. Copy it from ``Tasks.Entries[task].Claims``."""
    number: Count
    """The number of the request. Copy it from ``Tasks.Entries[task].Request.Number``."""
    answer: Text
    """The ``Id`` of one of ``Tasks.Entries[task].Request.Choices``, or free text if there are none."""


@guard
def request_open(c: Context[RequestAnswer]) -> Verdict:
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
def answer_request(c: Context[RequestAnswer]) -> Mapping[str, Any]:
    """Record the answer, which the agent reads from the board."""
    task = get_proposal_task(c)
    assert task.request, "request_open has seen it"
    return {"tasks": store_proposal_task(c, replace(task, request=replace(task.request, answer=c.inputs.answer)))}
