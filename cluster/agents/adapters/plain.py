"""A command after `--`: any program, run word for word. All that is known about a run is its exit code and its text."""

from __future__ import annotations

import re
import shutil
from collections.abc import Sequence
from pathlib import Path, PurePath

from cluster.agents.adapters.base import Access, Account, Invocation
from cluster.agents.adapters.errors import KnownMessages, known_error
from cluster.agents.adapters.events import Event, Printed
from cluster.agents.adapters.registry import AGENTS, NAMES
from cluster.agents.interfaces import AgentJob, ShellAccess
from cluster.agents.names import to_agent_name
from cluster.agents.policy.runs import Exit, Run, Unavailability
from cluster.agents.policy.text import short_line
from swoosh.state import AttemptCause, Usage

PROMPT = "{}"
"""The word of a command that stands for the prompt. Without it, the prompt is the standard input."""
_CONVERSATIONAL = re.compile(rf"\b(?:{'|'.join(NAMES)}|aider|copilot|cursor-agent|qwen)\b")
_MESSAGES: tuple[KnownMessages, ...] = (
    *(agent.messages for agent in AGENTS.values()),
    {
        AttemptCause.LOGIN: r"Invalid API key(?:[.:,]| -| provided)|litellm\.AuthenticationError",
        AttemptCause.LIMIT: r"Usage limit (?:reached|exceeded)(?:[.:,;|]| [·∙-]|$)|litellm\.RateLimitError"
        r"|Rate limit (?:reached|exceeded)\W+(?:please )?(?:try again|retry|resets?) ",
    },
)


class Plain:
    """The adapter for a command.

    Raises:
        ValueError: there is no such program.
    """

    def __init__(self, words: Sequence[str]) -> None:
        program = shutil.which(words[0])
        if program is None:
            hint = "leave out the quotes around it" if " " in words[0] else "install it, or give its path"
            raise ValueError(f"there is no program {words[0]}; {hint}")
        self.words = (str(Path(program).absolute()), *words[1:])
        self.name = to_agent_name(program)
        named = {PurePath(word).name for word in " ".join(self.words).split()}
        self._agents = [agent(name) for name, agent in AGENTS.items() if name in named]

    @property
    def conversational(self) -> bool:
        """Whether the program answers in words. Others, such as `make test`, answer by their exit code."""
        words = " ".join(self.words).split()  # `sh -c` has a whole command in one word
        return PROMPT in self.words or any(_CONVERSATIONAL.search(PurePath(word).name) for word in words)

    def shell(self, offered: ShellAccess) -> ShellAccess:
        """SWOOSH cannot tell."""
        return ShellAccess.UNKNOWN

    def invocation(self, job: AgentJob, scratch: Path, argument: str, access: Access) -> Invocation:
        """The command as it was given."""
        words = tuple(argument if word == PROMPT else word for word in self.words)
        state = tuple(path for agent in self._agents for path in agent.state())
        return Invocation(words, writable=state, reads_stdin=PROMPT not in self.words)

    def account(self, checkout: Path | None) -> Account | None:
        """That of the coding agent which the command names, if it names one."""
        return self._agents[0].account(checkout) if self._agents else None

    def own_sandbox(self, checkout: Path | None) -> None:
        """SWOOSH cannot tell."""

    def reader(self) -> TextReader:
        """A reader for a new run."""
        return TextReader(self.conversational)


class TextReader:
    """Reads output that has no events."""

    def __init__(self, conversational: bool) -> None:
        self._conversational, self.usage = conversational, Usage()

    def read(self, line: str, now_ms: int) -> list[Event]:
        """The line as it is."""
        return [Printed(line)]

    def is_hopeless(self, now_ms: int) -> bool:
        """Never: a command is not stopped for what it prints."""
        return False

    def conclude(self, ended: Exit, tail: str, now_ms: int) -> Run:
        """The end of the output is the reply. It may end with a known message about a login or a limit."""
        error, unavailable = known_error(tail, _MESSAGES, now_ms), None
        if error and error.cause:
            advice = " (log in to the agent, or give it a valid key)" if error.cause is AttemptCause.LOGIN else ""
            unavailable = Unavailability(error.cause, short_line(error.message, 400) + advice, error.until_ms)
        return Run(ended, tail, self._conversational, unavailable=unavailable)
