"""What an agent does, in the same terms for all agents. Each adapter translates its agent's output into these events.

Their texts come from the agent as they are. Clean them before they reach a terminal or the board.
"""

from __future__ import annotations

from dataclasses import dataclass

from swoosh.state import AttemptCause, Usage


@dataclass(frozen=True, slots=True)
class Message:
    """The agent says something. A ``fragment`` continues the message before it."""

    text: str
    fragment: bool = False


@dataclass(frozen=True, slots=True)
class ToolCall:
    """The agent uses a tool. ``subject`` is the command, file or pattern that it is about."""

    tool: str
    subject: str = ""


@dataclass(frozen=True, slots=True)
class Error:
    """Something keeps the agent from going on. If it gets further afterwards, it has recovered.

    Attributes:
        cause: set if the error would hit any task: a login, a limit or an outage.
        until_ms: when the limit resets, since 1970.
        retrying: the agent says that it waits and tries again.
    """

    message: str
    cause: AttemptCause | None = None
    until_ms: int | None = None
    retrying: bool = False


@dataclass(frozen=True, slots=True)
class Used:
    """What one request to the model used, or the whole run if ``request`` is None. It may be reported repeatedly."""

    usage: Usage
    request: str | None = None


@dataclass(frozen=True, slots=True)
class Progress:
    """The agent has started or got further, and there is no more to say."""


@dataclass(frozen=True, slots=True)
class Printed:
    """A line of output that is no event, such as a warning. A plain command has only these."""

    text: str


Event = Message | ToolCall | Error | Used | Progress | Printed


def describe(event: Event) -> str | None:
    """The event in words, if a person who watches would care."""
    match event:
        case Message(text=text) | Printed(text=text) | Error(message=text, retrying=False):
            return text
        case Error(message=text):
            return f"waits to try again: {text}"
        case ToolCall(tool=tool, subject=subject):
            return f"{tool}: {subject}" if subject else tool
        case _:
            return None
