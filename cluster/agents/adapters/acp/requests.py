"""Queues an agent's questions and permission requests.

An agent may make several requests at once, but a person sees only one request at a time.
"""

import asyncio
from collections.abc import Sequence
from itertools import count

from swoosh.regions.board.questions import CHOICES_MAX
from swoosh.state import AgentInputRequest, Choice, RequestKind


class AgentRequestQueue:
    """Holds an agent's unanswered requests, oldest first."""

    def __init__(self) -> None:
        self._numbers = count(1)
        self._waiting: dict[AgentInputRequest, asyncio.Future[str]] = {}

    @property
    def current_request(self) -> AgentInputRequest | None:
        """Return the oldest unanswered request, which a person should answer next."""
        return next((request for request, answer in self._waiting.items() if not answer.done()), None)

    async def ask_person_to_choose(
        self, kind: RequestKind, text: str, detail: str, choices: Sequence[tuple[str, bool]]
    ) -> int:
        """Wait until a person has picked a choice, and return its index.

        Each choice is a label and whether it grants permission.
        """
        offered = (Choice(str(number), *each) for number, each in enumerate(choices[:CHOICES_MAX], start=1))
        return (
            int(
                await self._wait_for_answer(
                    AgentInputRequest(next(self._numbers), kind.value, text, detail, tuple(offered))
                )
            )
            - 1
        )

    async def ask_question(self, text: str, detail: str) -> str:
        """Wait for a person's answer to a question."""
        return await self._wait_for_answer(
            AgentInputRequest(next(self._numbers), RequestKind.QUESTION.value, text, detail)
        )

    def answer_request(self, number: int, answer: str) -> str | None:
        """Answer the oldest unanswered request, which must have the given ``number``.

        Return the answer's text or the label of the chosen option. Return None if the number or the answer does not fit
        that request.
        """
        request = self.current_request
        if request is None or request.number != number:
            return None
        words = {each.id: each.label for each in request.choices}.get(answer) if request.choices else answer
        if words is not None:
            self._waiting[request].set_result(answer)
        return words

    async def _wait_for_answer(self, request: AgentInputRequest) -> str:
        self._waiting[request] = asyncio.get_running_loop().create_future()
        try:
            return await self._waiting[request]
        finally:
            del self._waiting[request]
