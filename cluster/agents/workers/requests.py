"""Carries the requests of a running program to the board, and a person's answers back."""

from dataclasses import dataclass
from functools import partial

from cluster.agents.interfaces import AgentExecution
from cluster.agents.policy.attempts import agent_requests
from cluster.agents.steps import is_refused_by_guard
from cluster.agents.workers.connection import AgentConnection
from swoosh.client import Accepted, Outcome
from swoosh.state import AgentInputRequest


@dataclass(frozen=True, slots=True)
class _PublishedRequest:
    """Holds a request of an agent's program, and the possibly redacted version of the request that the board shows."""

    execution: AgentExecution
    request: AgentInputRequest
    shown: AgentInputRequest


class AgentRequestRelay:
    """Puts the requests of an agent's program on the board, and passes people's answers back.

    It serves one attempt at ``task``.

    The relay translates request numbers. A program numbers the requests of its own run, while the board numbers those
    of all runs.
    """

    def __init__(self, connection: AgentConnection, task: str) -> None:
        self._connection = connection
        self._task = task
        self._seen: tuple[AgentExecution, int] | None = None
        self._open: _PublishedRequest | None = None
        self._count = 0

    @property
    def pending_request_number(self) -> int | None:
        """Return the board's number for the request whose answer has not been passed on yet, if there is one."""
        return self._count if self._open else None

    @property
    def is_request_withdrawn(self) -> bool:
        """Return whether the agent's program has stopped waiting for the answer to its pending request.

        The attempt's next heartbeat reports the withdrawal to the board.
        """
        return self._open is not None and self._open.execution.request is None

    def clear_withdrawn_request(self) -> None:
        """Clear the pending request, once the board has closed it as withdrawn."""
        self._open = None

    async def publish_new_request(self, execution: AgentExecution) -> None:
        """Put the request of the running ``execution`` on the board, if the request is new.

        If the board refuses the request, give the agent's program a default answer.
        """
        request = execution.request
        if request is None or self._seen == (execution, request.number):
            return
        self._seen = (execution, request.number)
        self._open = None
        for shown in agent_requests.iter_redacted_request_versions(request):
            outcome = await self._connection.propose_step(partial(self._propose_request, shown))
            if isinstance(outcome, Accepted):
                self._open = _PublishedRequest(execution, request, shown)
                self._count += 1
                return
            if is_refused_by_guard(outcome, "task_held"):
                return  # the attempt is about to be stopped
        execution.answer(request.number, agent_requests.choose_unattended_answer(request))

    def forward_answer(self, answer: str) -> None:
        """Pass the answer to the pending request on to the program."""
        if asked := self._open:
            self._open = None
            asked.execution.answer(
                asked.request.number, agent_requests.map_answer_to_original_choice(asked.request, asked.shown, answer)
            )

    async def _propose_request(self, shown: AgentInputRequest, key: str | None) -> Outcome:
        return await self._connection.board.request(
            self._task, shown.kind, shown.text, detail=shown.detail, choices=shown.choices, idem_key=key
        )
