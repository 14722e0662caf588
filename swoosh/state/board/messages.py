"""These values record what people and agents tell and ask each other about a task."""

from __future__ import annotations

from enum import StrEnum

from swoosh.state.base import StateValue


class AnsweredQuestion(StateValue, frozen=True):
    """Holds an agent's question about a task, and a person's answer."""

    question: str
    answer: str


class TaskMessage(StateValue, frozen=True):
    """Holds a message from the principal ``by`` to the agents that work on a task.

    A task's messages are numbered from 1.
    """

    number: int
    text: str
    by: str
    sent_ms: int


class RequestKind(StrEnum):
    """Says whether a running agent asks a person for permission or asks a question."""

    PERMISSION = "permission"
    QUESTION = "question"


class Choice(StateValue, frozen=True):
    """Describes one of the answers that an agent offers a person to choose from.

    ``allows`` is true if choosing it grants the agent a permission.
    """

    id: str
    label: str
    allows: bool = False


class AgentInputRequest(StateValue, frozen=True):
    """Holds a question or a request for permission for whose answer a running agent waits.

    The requests of an attempt are numbered from 1.

    ``kind`` is a value of ``RequestKind``, and ``detail`` is the command or change that it concerns. ``answer`` is the
    id of a choice, or any text if there are no choices, and is None until a person has answered. A ``withdrawn``
    request needs no answer.
    """

    number: int
    kind: str
    text: str
    detail: str = ""
    choices: tuple[Choice, ...] = ()
    asked_ms: int = 0
    answer: str | None = None
    withdrawn: bool = False
