"""Defines the launcher's interface to an adapter whose program accepts input while it runs."""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

from cluster.agents.adapters.base import AgentAccessGrant, AgentOutputReader
from cluster.agents.adapters.events import AgentEvent
from cluster.agents.interfaces import AgentJob
from cluster.agents.process import CommandPipes
from cluster.runtime.clock import Clock
from cluster.runtime.together import cancel_and_wait
from swoosh.state import AgentInputRequest


@dataclass(frozen=True, slots=True)
class ConversationContext:
    """Holds the job and the resources that a conversation needs.

    Attributes:
        prompt: the job's prompt with all additions.
        scratch: the workspace's scratch folder.
        emit: adds an event to the transcript.
    """

    job: AgentJob
    prompt: str
    access: AgentAccessGrant
    scratch: Path
    clock: Clock
    emit: Callable[[AgentEvent], None]


class Conversation(ABC):
    """Reads an agent's output like any ``AgentOutputReader``, and also writes to the program, beginning with the
    prompt.
    """

    pipes: CommandPipes

    @abstractmethod
    async def exchange_messages(self, context: ConversationContext) -> None:
        """Exchange messages with the program while it runs. Return soon after ``handle_program_exit`` is called."""

    def handle_program_exit(self) -> None:
        """Close the pipes. This is called once the agent's program has exited and all its output has been read."""
        self.pipes.close()

    @abstractmethod
    def send_message(self, text: str) -> bool:
        """Accept a person's message for delivery to the agent's program.

        Return False if the program does not accept messages yet, or no longer accepts them.
        """

    @property
    @abstractmethod
    def unread_messages(self) -> list[str]:
        """Return the accepted messages that the program has not read."""

    @property
    def pending_request(self) -> AgentInputRequest | None:
        """Return the request that the program is waiting for a person to answer, if there is one."""
        return None

    def answer_request(self, number: int, answer: str) -> str | None:
        """Pass a person's answer to the agent's request ``number``.

        Return the answer's text or label, or None if the agent is not waiting for that answer.
        """
        return None


@asynccontextmanager
async def open_conversation(
    reader: AgentOutputReader, context: ConversationContext
) -> AsyncIterator[CommandPipes | None]:
    """If the reader is a ``Conversation``, run it while the block runs the program, and yield its pipes.

    Otherwise yield None.
    """
    if not isinstance(reader, Conversation):
        yield None
        return
    talk = asyncio.ensure_future(reader.exchange_messages(context))
    try:
        yield reader.pipes
        reader.handle_program_exit()
        await talk
    finally:
        reader.pipes.close()
        await cancel_and_wait([talk])


def format_person_messages(*messages: str) -> str:
    """Wrap people's messages in instructions for the agent.

    The introductory sentence keeps the agent from running a message such as /clear as a command.
    """
    joined = "\n\n".join(messages)
    return (
        f"A person who follows your work has sent you this message:\n\n{joined}\n\n"
        "Take it into account, finish the task, and end as the task's instructions say."
    )
