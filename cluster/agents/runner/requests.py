"""Carries the requests of a running program to the board, and a person's answers back."""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial

from cluster.agents.interfaces import Execution
from cluster.agents.policy.attempts import agent_requests
from cluster.agents.runner.connection import Connection
from cluster.agents.steps import is_refused_by
from swoosh.client import Accepted, Outcome
from swoosh.state import AgentRequest


@dataclass(frozen=True, slots=True)
class _Published:
    """A program's request, and how the board shows it."""

    execution: Execution
    request: AgentRequest
    shown: AgentRequest


class Requests:
    """The requests of one attempt at ``task``. A program numbers those of its run, and the board those of all runs."""

    def __init__(self, connection: Connection, task: str) -> None:
        self._connection, self._task = connection, task
        self._seen: tuple[Execution, int] | None = None
        self._open: _Published | None = None
        self._count = 0

    @property
    def awaited(self) -> int | None:
        """The board's number for the request whose answer has not been passed on yet."""
        return self._count if self._open else None

    @property
    def is_withdrawn(self) -> bool:
        """Whether the program no longer waits for the awaited answer. A heartbeat tells the board."""
        return self._open is not None and self._open.execution.request is None

    def forget(self) -> None:
        """Note that the board has closed the withdrawn request."""
        self._open = None

    async def publish(self, execution: Execution) -> None:
        """Put the program's request on the board, if it has a new one. If the board takes none, the program is told."""
        request = execution.request
        if request is None or self._seen == (execution, request.number):
            return
        self._seen, self._open = (execution, request.number), None
        for shown in agent_requests.wordings(request):
            outcome = await self._connection.step(partial(self._send, shown))
            if isinstance(outcome, Accepted):
                self._open, self._count = _Published(execution, request, shown), self._count + 1
                return
            if is_refused_by(outcome, "task_held"):
                return  # the attempt is about to be stopped
        execution.answer(request.number, agent_requests.unattended_answer(request))

    def answer(self, answer: str) -> None:
        """Pass on the answer to the awaited request."""
        if asked := self._open:
            self._open = None
            asked.execution.answer(asked.request.number, agent_requests.answer_for(asked.request, asked.shown, answer))

    async def _send(self, shown: AgentRequest, key: str | None) -> Outcome:
        return await self._connection.board.request(
            self._task, shown.kind, shown.text, detail=shown.detail, choices=shown.choices, idem_key=key
        )
