"""These values record what people and agents tell and ask each other about a task."""

from enum import StrEnum

from swoosh.state.base import StateValue


class AnsweredQuestion(StateValue, frozen=True):
    """Holds an agent's question about a task, and a person's answer."""

    question: str
    """The question. In ``Tasks.Rules.Answers`` it is cut to 300 characters, and may be empty."""
    answer: str
    """The person's answer, as free text."""


class TaskMessage(StateValue, frozen=True):
    """Holds a person's message to the agents that work on a task."""

    number: int
    """The message's number in its task, from 1. An agent sends the highest that it has received as ``messages``."""
    text: str
    """The text of the message."""
    by: str
    """The sender's principal, or their name at the forge if the message came with TASK_STEERED."""
    sent_ms: int
    """When the message was recorded, in ms since 1970."""


class RequestKind(StrEnum):
    """Says whether a running agent asks a person for permission or asks a question."""

    PERMISSION = "permission"
    QUESTION = "question"


class Choice(StateValue, frozen=True):
    """Describes one of the answers that an agent offers a person to choose from."""

    id: str
    """The choice's id. To choose it, send this as ``answer`` in TASK_REQUEST_ANSWERED."""
    label: str
    """The text to show to the person."""
    allows: bool = False
    """True if choosing it grants the agent a permission."""


class AgentInputRequest(StateValue, frozen=True):
    """Holds a question or a request for permission for whose answer a running agent waits."""

    number: int
    """The request's number in its attempt, from 1. Send it as ``number`` in TASK_REQUEST_ANSWERED."""
    kind: str
    """``permission`` or ``question``."""
    text: str
    """What the agent asks."""
    detail: str = ""
    """The command or change that the request concerns, or empty."""
    choices: tuple[Choice, ...] = ()
    """The answers that the agent offers. If there are none, any text is an answer."""
    asked_ms: int = 0
    """The time of TASK_REQUEST_MADE, in ms since 1970."""
    answer: str | None = None
    """The id of a choice, or any text if there are no choices. Null until a person has answered."""
    withdrawn: bool = False
    """True if the agent has withdrawn the request with TASK_RENEWED. It then takes no answer."""
