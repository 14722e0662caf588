"""What the launcher needs from an adapter whose program takes input while it runs."""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

from cluster.agents.adapters.base import Access, Reader
from cluster.agents.adapters.events import Event
from cluster.agents.interfaces import AgentJob
from cluster.agents.process import Pipes
from cluster.runtime.clock import Clock
from cluster.runtime.together import end_all
from swoosh.state import AgentRequest


@dataclass(frozen=True, slots=True)
class Context:
    """What a conversation is about.

    Attributes:
        prompt: the job's prompt with all additions.
        scratch: that of the workspace.
        emit: adds an event to the transcript.
    """

    job: AgentJob
    prompt: str
    access: Access
    scratch: Path
    clock: Clock
    emit: Callable[[Event], None]


class Conversation(ABC):
    """A ``Reader`` that also writes to the program, beginning with the prompt."""

    pipes: Pipes

    @abstractmethod
    async def talk(self, context: Context) -> None:
        """Runs beside the program. It must return soon after ``hang_up``."""

    def hang_up(self) -> None:
        """The program has ended, and all its output has been passed on."""
        self.pipes.close()

    @abstractmethod
    def tell(self, text: str) -> bool:
        """Accept a person's message for the program. False if it takes none yet, or none any more."""

    @property
    @abstractmethod
    def unread(self) -> list[str]:
        """The accepted messages that the program has not taken."""

    @property
    def request(self) -> AgentRequest | None:
        """What the program waits for a person to answer, if anything."""
        return None

    def answer(self, number: int, answer: str) -> str | None:
        """Pass on the answer to a request. Returns it in words, or None if the program does not wait for it."""
        return None


@asynccontextmanager
async def talking(reader: Reader, context: Context) -> AsyncIterator[Pipes | None]:
    """If the reader is a conversation, hold that while the block runs the program, and yield its pipes."""
    if not isinstance(reader, Conversation):
        yield None
        return
    talk = asyncio.ensure_future(reader.talk(context))
    try:
        yield reader.pipes
        reader.hang_up()
        await talk
    finally:
        reader.pipes.close()
        await end_all([talk])


def introduced(*messages: str) -> str:
    """People's messages as an agent gets them. The words before them keep a message such as /clear from running."""
    told = "\n\n".join(messages)
    return (
        f"A person who follows your work has sent you this message:\n\n{told}\n\n"
        "Take it into account, finish the task, and end as the task's instructions say."
    )
