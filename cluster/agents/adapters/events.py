"""Defines the events that describe what any agent does. Each adapter translates its agent's output into these events.

The texts in the events come from the agent unchanged. The transcript writer cleans the texts before anybody sees them.
"""

from dataclasses import dataclass, field

from swoosh.state import AgentInputRequest, AttemptCause, Usage


@dataclass(frozen=True, slots=True)
class MessageEvent:
    """Carries text that the agent wrote.

    Consecutive events with ``fragment`` set form one message. An event without ``fragment``, even an empty one, ends
    that message.
    """

    text: str
    fragment: bool = False


@dataclass(frozen=True, slots=True)
class ThinkingEvent:
    """Carries the model's reasoning, if the agent reports it. Like a message, it may come in fragments."""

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
    """Reports that the tool call with this ``id`` has ended. A command with a non-zero exit code has ``failed``."""

    id: str
    output: str = ""
    failed: bool = False
    exit_code: int | None = None


@dataclass(frozen=True, slots=True)
class CommandDenied:
    """Reports that the agent was not permitted to run a command.

    If ``command`` is None, the tool call with this ``id`` names the command.
    """

    id: str
    command: str | None = None


@dataclass(frozen=True, slots=True)
class ErrorEvent:
    """Reports an error that keeps the agent from continuing. If it makes progress afterwards, it has recovered.

    Attributes:
        cause: set if the error would affect any task: a failed login, a limit or an outage.
        until_ms: when the limit resets, in milliseconds since 1970.
        retrying: the agent says that it will wait and try again.
    """

    message: str
    cause: AttemptCause | None = None
    until_ms: int | None = None
    retrying: bool = False


@dataclass(frozen=True, slots=True)
class UsageEvent:
    """Reports the usage of one request to the model, or of the whole run if ``request`` is None.

    The usage of the same request may be reported more than once.
    """

    usage: Usage
    request: str | None = None


@dataclass(frozen=True, slots=True)
class ProgressEvent:
    """Signals, without any details, that the agent has started or made progress."""


@dataclass(frozen=True, slots=True)
class PrintedLine:
    """Carries a line of an agent's output that is not a structured event, such as a warning.

    A plain command that runs as an agent produces no other kind of event.
    """

    text: str


@dataclass(frozen=True, slots=True)
class PromptEvent:
    """Records the prompt with which the agent's program was started."""

    text: str


@dataclass(frozen=True, slots=True)
class PersonMessage:
    """Records that a person's message was passed to the running agent."""

    text: str


@dataclass(frozen=True, slots=True)
class RequestEvent:
    """Reports that the agent is waiting for a person's permission or answer."""

    request: AgentInputRequest


@dataclass(frozen=True, slots=True)
class AnswerEvent:
    """Records a person's answer to an agent's request: the label of the chosen option, or the person's text."""

    text: str


@dataclass(frozen=True, slots=True)
class NoteEvent:
    """Carries SWOOSH's own remark about the run, such as how the program ended."""

    text: str


AgentEvent = (
    # From the agent.
    (
        MessageEvent
        | ThinkingEvent
        | ToolCall
        | ToolResult
        | CommandDenied
        | ErrorEvent
        | UsageEvent
        | ProgressEvent
        | PrintedLine
    )
    # From whoever runs it.
    | (PromptEvent | PersonMessage | RequestEvent | AnswerEvent | NoteEvent)
)
