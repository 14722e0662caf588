"""The requests for which an agent waits. It may make several at once; a person sees one at a time."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from itertools import count

from swoosh.regions.board.questions import CHOICES_MAX
from swoosh.state import AgentRequest, Choice, RequestKind


class Requests:
    """A queue of requests, oldest first."""

    def __init__(self) -> None:
        self._numbers = count(1)
        self._waiting: dict[AgentRequest, asyncio.Future[str]] = {}

    @property
    def first(self) -> AgentRequest | None:
        """The request that a person should answer now."""
        return next((request for request, answer in self._waiting.items() if not answer.done()), None)

    async def choose(self, kind: RequestKind, text: str, detail: str, choices: Sequence[tuple[str, bool]]) -> int:
        """Wait until a person has chosen, and return the index. A choice is its label, and whether it allows."""
        offered = (Choice(str(number), *each) for number, each in enumerate(choices[:CHOICES_MAX], start=1))
        return int(await self._ask(AgentRequest(next(self._numbers), kind.value, text, detail, tuple(offered)))) - 1

    async def ask(self, text: str, detail: str) -> str:
        """Wait for a person's answer to a question."""
        return await self._ask(AgentRequest(next(self._numbers), RequestKind.QUESTION.value, text, detail))

    def answer(self, number: int, answer: str) -> str | None:
        """Answer the first request. Returns the answer in words, or None if it does not fit that request."""
        request = self.first
        if request is None or request.number != number:
            return None
        words = {each.id: each.label for each in request.choices}.get(answer) if request.choices else answer
        if words is not None:
            self._waiting[request].set_result(answer)
        return words

    async def _ask(self, request: AgentRequest) -> str:
        self._waiting[request] = asyncio.get_running_loop().create_future()
        try:
            return await self._waiting[request]
        finally:
            del self._waiting[request]
