"""What an agent does, in the same terms for all agents. Each adapter translates its agent's output into these events.

Their texts come from the agent as they are. The transcript's writer cleans them before anybody sees them.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from swoosh.state import AgentRequest, AttemptCause, Usage


@dataclass(frozen=True, slots=True)
class Message:
    """The agent says something. Fragments in a row are one message; a whole message, also an empty one, ends it."""

    text: str
    fragment: bool = False


@dataclass(frozen=True, slots=True)
class Thinking:
    """The model's reasoning, if the agent tells it. It may come in fragments, as a message does."""

    text: str
    fragment: bool = False


@dataclass(frozen=True, slots=True)
class ToolCall:
    """The agent uses a tool.

    Attributes:
        subject: the command, file or pattern that it is about.
        id: the agent's name for this call, which its result repeats.
        detail: its other arguments, in readable form.
        diff: what it changes in a file, as lines that begin with ``+``, ``-``, a space or ``@@``.
    """

    tool: str
    subject: str = ""
    id: str = field(default="", compare=False)
    detail: str = field(default="", compare=False)
    diff: str = field(default="", compare=False)


@dataclass(frozen=True, slots=True)
class ToolResult:
    """The tool call with this ``id`` has ended. A command that exits with another code than 0 has ``failed``."""

    id: str
    output: str = ""
    failed: bool = False
    exit_code: int | None = None


@dataclass(frozen=True, slots=True)
class Denied:
    """The agent was not permitted to run a command: that of the tool call ``id``, unless ``command`` names it."""

    id: str
    command: str | None = None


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


@dataclass(frozen=True, slots=True)
class Prompt:
    """What the agent's program was started with."""

    text: str


@dataclass(frozen=True, slots=True)
class PersonMessage:
    """A person's message was passed to the running agent."""

    text: str


@dataclass(frozen=True, slots=True)
class Asked:
    """The agent waits for a person's permission or answer."""

    request: AgentRequest


@dataclass(frozen=True, slots=True)
class Answered:
    """A request has got its answer: the label of the choice, or the person's text."""

    text: str


@dataclass(frozen=True, slots=True)
class Note:
    """SWOOSH itself says something about the run, such as how the program ended."""

    text: str


Event = (
    (Message | Thinking | ToolCall | ToolResult | Denied | Error | Used | Progress | Printed)  # from the agent
    | (Prompt | PersonMessage | Asked | Answered | Note)  # from whoever runs it
)
