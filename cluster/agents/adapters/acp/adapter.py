"""`--agent 'acp COMMAND'`: starts the command word for word, and speaks the Agent Client Protocol with it."""

from __future__ import annotations

import shutil
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from cluster.agents.adapters.acp.conversation import AcpConversation
from cluster.agents.adapters.base import Access, Account, Invocation
from cluster.agents.adapters.structured import CodingAgent
from cluster.agents.interfaces import AgentJob, ShellAccess
from cluster.agents.names import to_agent_name
from cluster.agents.policy.attempts.permissions import ALLOW_COMMANDS
from cluster.agents.policy.text import short_line
from swoosh.state import AttemptRole

_NOTES = {
    AttemptRole.WORK: "Other commands than {} may have to wait for a person's permission, "
    "perhaps for hours. Use your tools for reading and editing files where they are enough.",
    AttemptRole.REVIEW: "Other commands than {} may be refused. If so, judge without them.",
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
        self.words, self.name = (str(Path(program).absolute()), *words[1:]), to_agent_name(program)
        self.known = agents[self.name](self.words[0]) if self.name in agents else None

    def shell(self, offered: ShellAccess) -> ShellAccess:
        """Unless all commands are allowed, it depends on the agent and on the person who answers."""
        return ShellAccess.ANY if self._allows_commands or offered is ShellAccess.ANY else ShellAccess.UNKNOWN

    def invocation(self, job: AgentJob, scratch: Path, argument: str, access: Access) -> Invocation:
        """The command as it was given. A known agent gets its usual variables, and may write its usual folders."""
        usual = self.known.invocation(job, scratch, argument, access) if self.known else Invocation(self.words)
        granted = "the project's test command" + (", its tools and local git commands" if access.tools else "")
        note = None if self.shell(access.shell) is ShellAccess.ANY else _NOTES[job.role].format(granted)
        if note and job.plan_file:
            note += " The same holds for the agents that do the tasks."
        return replace(usual, words=self.words, note=note)

    def account(self, checkout: Path | None) -> Account:
        """Who pays, if the program is a known one."""
        return self.known.account(checkout) if self.known else Account()

    def own_sandbox(self, checkout: Path | None) -> None:
        """The protocol does not tell."""

    def reader(self) -> AcpConversation:
        """The conversation of a new run."""
        return AcpConversation(self.name, self.known, allows_commands=self._allows_commands)
