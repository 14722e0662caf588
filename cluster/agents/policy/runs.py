"""Describes one run of an agent's command. Adapters fill it in; attempts/outcomes.py decides what it means."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum, auto

from swoosh.state import AgentRequest, AttemptCause


class Stop(Enum):
    """Why a command is no longer running."""

    EXITED = auto()
    SIGNAL = auto()
    """A signal that SWOOSH did not send has ended it."""
    TIMEOUT = auto()
    SILENCE = auto()
    """It printed nothing for too long, and was stopped."""


@dataclass(frozen=True, slots=True)
class Exit:
    """How a command ended, and after how many seconds. ``code`` is its exit code, or the number of the signal."""

    stop: Stop
    code: int
    seconds: float

    @property
    def succeeded(self) -> bool:
        """Whether it ended by itself, with exit code 0."""
        return self.stop is Stop.EXITED and self.code == 0

    def __str__(self) -> str:
        """What happened, as the rest of a sentence that begins with "it"."""
        took = f"{self.seconds / 60:.0f} minutes" if self.seconds >= 120 else f"{self.seconds:.0f} seconds"
        match self.stop:
            case Stop.EXITED:
                return f"ended with exit code {self.code}"
            case Stop.SIGNAL:
                return f"was ended by signal {self.code}"
            case Stop.TIMEOUT:
                return f"was stopped after {took}"
            case Stop.SILENCE:
                return f"went silent and was stopped after {took}"


@dataclass(frozen=True, slots=True)
class Unavailability:
    """Why an agent cannot work now, whatever the task.

    ``message`` says what happened and what the user can do. ``until_ms`` (since 1970) is when a limit resets, if the
    agent said so.
    """

    cause: AttemptCause
    message: str
    until_ms: int | None = None


@dataclass(frozen=True, slots=True)
class Run:
    """One finished run of an agent's command.

    Attributes:
        reply: the agent's final message, without its tool calls and their output. For a plain command, the end of what
            it printed. It is not cleaned yet.
        conversational: the program answers in words, so an exit code alone is no verdict.
        error: an error with which the agent's own events say it ended, whatever its exit code.
        unavailable: the run ended with a login error, a limit or an outage. An error from which the agent recovered
            does not count. For a plain command, its last lines have a known message of that kind.
        structured: ``error`` and ``unavailable`` come from the agent's events, and are no guess from its text.
        unanswered: the request for which the program still waited when its time was up.
        denied: each command that the agent was not permitted to run, in one line, and as often as it has tried.
    """

    exit: Exit
    reply: str
    conversational: bool = False
    error: str | None = None
    unavailable: Unavailability | None = None
    structured: bool = False
    unanswered: AgentRequest | None = None
    denied: tuple[str, ...] = ()

    @property
    def succeeded(self) -> bool:
        """Whether neither its exit code nor its events report an error."""
        return self.exit.succeeded and self.error is None
