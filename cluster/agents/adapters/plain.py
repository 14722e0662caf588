"""Runs any program given after `--`, word for word. SWOOSH knows only the exit code and the output of such a run."""

import re
import shutil
from collections.abc import Sequence
from pathlib import Path, PurePath

from cluster.agents.adapters.base import AgentAccessGrant, AgentInvocation, BillingAccount
from cluster.agents.adapters.errors import ErrorPatternsByCause, find_known_error
from cluster.agents.adapters.events import AgentEvent, PrintedLine
from cluster.agents.adapters.registry import ADAPTERS_BY_NAME, KNOWN_AGENT_NAMES
from cluster.agents.adapters.structured import list_named_files
from cluster.agents.interfaces import AgentJob, SandboxGrant, ShellAccess
from cluster.agents.names import to_agent_name
from cluster.agents.policy.runs import AgentUnavailability, CommandExit, FinishedAgentRun
from cluster.common.text import to_short_line
from swoosh.state import AttemptCause, Usage

PROMPT_PLACEHOLDER = "{}"
"""Marks the argument of a command that is replaced with the prompt.

A command without this placeholder gets the prompt on its standard input.
"""
_AGENT_PROGRAM_PATTERN = re.compile(rf"\b(?:{'|'.join(KNOWN_AGENT_NAMES)}|aider|copilot|cursor-agent|qwen)\b")
_KNOWN_ERROR_PATTERNS: tuple[ErrorPatternsByCause, ...] = (
    *(agent.messages for agent in ADAPTERS_BY_NAME.values()),
    {
        AttemptCause.LOGIN: r"Invalid API key(?:[.:,]| -| provided)|litellm\.AuthenticationError",
        AttemptCause.LIMIT: r"Usage limit (?:reached|exceeded)(?:[.:,;|]| [·∙-]|$)|litellm\.RateLimitError"
        r"|Rate limit (?:reached|exceeded)\W+(?:please )?(?:try again|retry|resets?) ",
    },
)


class PlainCommandAdapter:
    """Runs an arbitrary command as an agent.

    Raises:
        ValueError: the program does not exist.
    """

    def __init__(self, words: Sequence[str]) -> None:
        program = shutil.which(words[0])
        if program is None:
            hint = "leave out the quotes around it" if " " in words[0] else "install it, or give its path"
            raise ValueError(f"there is no program {words[0]}; {hint}")
        self.words = (str(Path(program).absolute()), *words[1:])
        self.name = to_agent_name(program)
        named = {PurePath(word).name for word in " ".join(self.words).split()}
        self._agents = [agent(name) for name, agent in ADAPTERS_BY_NAME.items() if name in named]

    @property
    def answers_with_text(self) -> bool:
        """Return whether the program gives its answer as text, like a coding agent.

        Other programs, such as `make test`, answer with their exit code.
        """
        words = " ".join(self.words).split()  # `sh -c` has a whole command in one word
        return PROMPT_PLACEHOLDER in self.words or any(
            _AGENT_PROGRAM_PATTERN.search(PurePath(word).name) for word in words
        )

    def resolve_shell_access(self, offered: ShellAccess) -> ShellAccess:
        """Return ``UNKNOWN``, because SWOOSH cannot tell what an arbitrary program may run."""
        return ShellAccess.UNKNOWN

    def build_invocation(
        self, job: AgentJob, scratch: Path, argument: str, access: AgentAccessGrant
    ) -> AgentInvocation:
        """Use the command as it was given, with the prompt in place of its placeholder."""
        words = tuple(argument if word == PROMPT_PLACEHOLDER else word for word in self.words)
        state = tuple(path for agent in self._agents for path in agent.list_state_paths())
        variables = tuple(name for agent in self._agents for name in agent.model_variables)
        grant = SandboxGrant(state, variables, list_named_files(self.words))
        return AgentInvocation(words, grant=grant, reads_stdin=PROMPT_PLACEHOLDER not in self.words)

    def detect_account(self, checkout: Path | None) -> BillingAccount | None:
        """Return the billing account of the coding agent that the command mentions, or None if the command mentions
        no known coding agent.
        """
        return self._agents[0].detect_account(checkout) if self._agents else None

    def detect_built_in_sandbox(self, checkout: Path | None) -> None:
        """Return None, because SWOOSH cannot tell whether an arbitrary program has a sandbox."""

    def create_output_reader(self) -> PlainTextReader:
        """Create an output reader for a new run."""
        return PlainTextReader(self.answers_with_text)


class PlainTextReader:
    """Reads output that contains no structured events."""

    def __init__(self, conversational: bool) -> None:
        self._conversational = conversational
        self.usage = Usage()

    def parse_line(self, line: str, now_ms: int) -> list[AgentEvent]:
        """Return the line unchanged, as a ``PrintedLine``."""
        return [PrintedLine(line)]

    def should_stop(self, now_ms: int) -> bool:
        """Return False, because a plain command is never stopped for what it prints."""
        return False

    def build_result(self, ended: CommandExit, tail: str, now_ms: int) -> FinishedAgentRun:
        """Build the run's result, with ``tail``, the end of the output, as the reply.

        Mark the agent as unavailable if ``tail`` has a known error message, such as one about a login or a limit.
        """
        error = find_known_error(tail, _KNOWN_ERROR_PATTERNS, now_ms)
        unavailable = None
        if error and error.cause:
            advice = " (log in to the agent, or give it a valid key)" if error.cause is AttemptCause.LOGIN else ""
            unavailable = AgentUnavailability(error.cause, to_short_line(error.message, 400) + advice, error.until_ms)
        return FinishedAgentRun(ended, tail, self._conversational, unavailable=unavailable)
