"""These values record what people and agents tell and ask each other about a task."""

from __future__ import annotations

from enum import StrEnum

from swoosh.state.base import Item


class AnsweredQuestion(Item, frozen=True):
    """What an agent asked about a task, and what a person answered."""

    question: str
    answer: str


class TaskMessage(Item, frozen=True):
    """What the principal ``by`` has told the agents that work on a task. A task's messages are numbered from 1."""

    number: int
    text: str
    by: str
    sent_ms: int


class RequestKind(StrEnum):
    """What a running agent wants from a person."""

    PERMISSION = "permission"
    QUESTION = "question"


class Choice(Item, frozen=True):
    """An answer that an agent offers. ``allows`` says that it grants a permission."""

    id: str
    label: str
    allows: bool = False


class AgentRequest(Item, frozen=True):
    """Something for which a running agent waits. The requests of an attempt are numbered from 1.

    ``kind`` is a value of ``RequestKind``, and ``detail`` the command or change that it is about. ``answer`` is the id
    of a choice, or any text if there are no choices; None until a person has given it. A ``withdrawn`` one needs none.
    """

    number: int
    kind: str
    text: str
    detail: str = ""
    choices: tuple[Choice, ...] = ()
    asked_ms: int = 0
    answer: str | None = None
    withdrawn: bool = False
