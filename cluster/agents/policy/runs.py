"""Describes one run of an agent's command.

The adapters report these values, and attempts/outcomes.py decides what they mean for the task.
"""

from dataclasses import dataclass, field
from enum import Enum, auto

from swoosh.state import AgentInputRequest, AttemptCause


class CommandEndCause(Enum):
    """Says why a command is no longer running."""

    EXITED = auto()
    SIGNAL = auto()
    """The command was ended by a signal that SWOOSH did not send."""
    TIMEOUT = auto()
    SILENCE = auto()
    """The command was stopped because it printed nothing for too long."""


@dataclass(frozen=True, slots=True)
class CommandExit:
    """Records how a command ended, and after how many seconds. ``code`` is its exit code, or the number of the
    signal.
    """

    stop: CommandEndCause
    code: int
    seconds: float

    @property
    def succeeded(self) -> bool:
        """Return whether the command ended by itself with exit code 0."""
        return self.stop is CommandEndCause.EXITED and self.code == 0

    def __str__(self) -> str:
        """Describe how the command ended as a phrase without a subject, such as "ended with exit code 1"."""
        took = f"{self.seconds / 60:.0f} minutes" if self.seconds >= 120 else f"{self.seconds:.0f} seconds"
        match self.stop:
            case CommandEndCause.EXITED:
                return f"ended with exit code {self.code}"
            case CommandEndCause.SIGNAL:
                return f"was ended by signal {self.code}"
            case CommandEndCause.TIMEOUT:
                return f"was stopped after {took}"
            case CommandEndCause.SILENCE:
                return f"went silent and was stopped after {took}"


@dataclass(frozen=True, slots=True)
class AgentUnavailability:
    """Says why an agent cannot work now, regardless of the task.

    ``message`` says what happened and what the user can do. ``until_ms`` is the Unix time at which a limit resets, if
    the agent reported one. ``keeps_failing`` says that its command has failed with one task after the other.
    """

    cause: AttemptCause
    message: str
    until_ms: int | None = None
    keeps_failing: bool = False


class ToolKind(Enum):
    """Says what one of an agent's tools does."""

    SHELL = auto()
    READ = auto()
    """It reads or searches files."""
    OTHER = auto()


@dataclass(frozen=True, slots=True)
class ToolUse:
    """Describes a tool call that was carried out. ``subject`` is its command, file or URL."""

    kind: ToolKind
    subject: str


@dataclass(frozen=True, slots=True)
class ClosedNetwork:
    """Says how the user can open an agent's network, and whether one of its commands has failed without it."""

    advice: str
    was_in_the_way: bool


@dataclass(frozen=True, slots=True)
class FinishedAgentRun:
    """Describes one finished run of an agent's command.

    Attributes:
        reply: It is the agent's final message, without its tool calls and their output. For a plain command, it is
        the end of the output. It is not cleaned yet.
        conversational: The program answers in words, so an exit code alone is no verdict.
        error: It is the final error that the agent's own events report, regardless of its exit code.
        unavailable: The run ended with a login error, a limit or an outage. An error from which the agent recovered
        does not count. For a plain command, its last lines have a known message of that kind.
        structured: ``error`` and ``unavailable`` come from the agent's events, and are not guessed from its text.
        unanswered: The program was still waiting for an answer to this request when its time was up.
        denied: It lists each command that the agent was not permitted to run, on one line and once per try.
        denied_tools: It lists the other tool calls that were not permitted.
        tool_uses: It lists the calls that were. They are known only for a ``structured`` run, and may have secrets.
        closed_network: It is set if the agent's own sandbox had no network.
    """

    exit: CommandExit
    reply: str
    conversational: bool = False
    error: str | None = None
    unavailable: AgentUnavailability | None = None
    structured: bool = False
    unanswered: AgentInputRequest | None = None
    denied: tuple[str, ...] = ()
    closed_network: ClosedNetwork | None = None
    denied_tools: tuple[str, ...] = ()
    tool_uses: tuple[ToolUse, ...] = field(default=(), repr=False)

    @property
    def succeeded(self) -> bool:
        """Return whether neither the exit code nor the agent's events report an error."""
        return self.exit.succeeded and self.error is None
