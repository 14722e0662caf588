"""`--agent 'acp COMMAND'`: starts the command word for word, and speaks the Agent Client Protocol with it."""

from __future__ import annotations

import shutil
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from cluster.agents.adapters.acp.conversation import AcpConversation
from cluster.agents.adapters.base import Invocation
from cluster.agents.adapters.structured import CodingAgent
from cluster.agents.interfaces import Job, Shell
from cluster.agents.names import word_of
from cluster.agents.policy.text import short_line
from swoosh.state import AttemptRole

ALLOW_COMMANDS = "--allow-commands"
_NOTES = {
    AttemptRole.WORK: "Other commands than the project's test command may have to wait for a person's permission, "
    "perhaps for hours. Use your tools for reading and editing files where they are enough.",
    AttemptRole.REVIEW: "Other commands than the project's test command may be refused. If so, judge without them.",
}


class Acp:
    """The adapter for the ``words`` after ``acp``. If the program is one of ``agents``, what is known of it applies.

    Raises:
        ValueError: the words are no command, or there is no such program.
    """

    def __init__(self, words: Sequence[str], agents: Mapping[str, type[CodingAgent]]) -> None:
        self._allows_commands = ALLOW_COMMANDS in words[:1]
        words = words[self._allows_commands :]
        if not words or words[0].startswith("-"):
            raise ValueError(
                f"--agent takes 'acp [{ALLOW_COMMANDS}] COMMAND', where COMMAND starts an agent that speaks the Agent "
                "Client Protocol, as in --agent 'acp gemini --acp'"
            )
        program = shutil.which(words[0])
        if program is None:
            raise ValueError(f"there is no program {short_line(words[0])}; install it, or give its path")
        self.words, self.name = (str(Path(program).absolute()), *words[1:]), word_of(program)
        self.known = agents[self.name](self.words[0]) if self.name in agents else None

    def shell(self, role: AttemptRole, check: str) -> Shell:
        """Unless all commands are allowed, it depends on the agent and on the person who answers."""
        return Shell.ANY if self._allows_commands else Shell.UNKNOWN

    def invocation(self, job: Job, scratch: Path, argument: str) -> Invocation:
        """The command as it was given. A known agent gets its usual variables, and may write its usual folders."""
        usual = self.known.invocation(job, scratch, argument) if self.known else Invocation(self.words)
        return replace(usual, words=self.words, note=None if self._allows_commands else _NOTES[job.role])

    def reader(self) -> AcpConversation:
        """The conversation of a new run."""
        return AcpConversation(self.name, self.known, allows_commands=self._allows_commands)
