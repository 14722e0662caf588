"""An agent's connection to the board and to the remote, either of which may be away for a while."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TypeVar

from cluster.agents.compatibility.board import CompatibleBoard
from cluster.agents.interfaces import RemoteUnavailable
from cluster.agents.steps import propose_with_text
from cluster.runtime.backoff import Backoff
from cluster.runtime.clock import Clock
from swoosh.client import Board, Client, Outcome, Refused, Rejected, Unavailable, Unknown
from swoosh.client.board_view import BoardView
from swoosh.client.tasks import Seen, Snapshot
from swoosh.outcome import Code

HEARTBEAT_SECONDS_MAX = 20.0
"""An agent is heard from this often, also while its project is paused: after a pause, claims last for 60 seconds."""

T = TypeVar("T")


class SharedView:
    """What the agents of one process know of the board. Each read by one of them brings it up to date for all."""

    def __init__(self) -> None:
        self.board = BoardView()
        self.latest: Snapshot | None = None

    async def read(self, client: Client, project: str) -> Snapshot:
        """Read the board, and keep it as the latest. Raises what ``Board.read`` raises."""
        self.latest = await Board(client, project, self.board).snapshot()
        return self.latest


class Connection:
    """Makes one agent's calls.

    Args:
        lease: for how many seconds a claim lasts without a heartbeat.
        waiting: is told what the agent waits for. With it, a call is repeated until it has a final answer, however long
            that takes. Without it, a call is made once, and raises or returns what it gets.
        view: the view of the board that it shares with other agents.
    """

    def __init__(
        self,
        client: Client,
        project: str,
        clock: Clock,
        lease: float,
        waiting: Callable[[str], None] | None = None,
        view: SharedView | None = None,
    ) -> None:
        self._view = view or SharedView()
        self.board, self.principal = CompatibleBoard(client, project, self._view.board), client.principal
        self.clock, self.lease, self._waiting = clock, lease, waiting

    @property
    def heartbeat_seconds(self) -> float:
        """The time between two heartbeats."""
        return min(HEARTBEAT_SECONDS_MAX, self.lease / 3)

    @property
    def now_ms(self) -> int:
        """The wall clock, in milliseconds since 1970."""
        return self.clock.wall_us() // 1000

    async def read(self) -> Seen:
        """The board."""
        return (await self.snapshot()).board

    async def snapshot(self) -> Snapshot:
        """The board, the merge queue and the usage."""
        return await self.call(lambda: self._view.read(self.board.client, self.board.project))

    @property
    def latest(self) -> Snapshot:
        """The newest snapshot that this agent, or one that shares its view, has read."""
        assert self._view.latest is not None, "an agent reads the board before it does anything"
        return self._view.latest

    async def step(self, take: Callable[[str | None], Awaitable[Outcome]]) -> Outcome:
        """Take a step. ``take`` gets the idempotency key, so that a repeated step is applied only once."""
        key: str | None = None

        async def again() -> Outcome:
            nonlocal key
            outcome = await take(key)
            key = outcome.idem_key if isinstance(outcome, Unknown) else key
            return outcome

        return await self.call(again)

    async def step_with_text(self, take: Callable[[str, str | None], Awaitable[Outcome]], text: str) -> Outcome:
        """As ``step``, for one that puts text from an agent on the board. ``take`` gets the text and the key."""
        return await propose_with_text(lambda allowed: self.step(lambda key: take(allowed, key)), text)

    async def call(self, call: Callable[[], Awaitable[T]]) -> T:
        """The answer of the cluster or the remote.

        Raises:
            Rejected: the project has ended.
        """
        if self._waiting is None:
            return await call()
        pauses = Backoff(1.0, self.heartbeat_seconds)
        while True:
            try:
                answer = await call()
                if isinstance(answer, Refused) and answer.code == Code.TERMINATED:
                    raise Rejected(answer.code, answer.reasons)
                if not isinstance(answer, Unknown | Refused) or _is_final(answer):
                    return answer
                why = f"the cluster: {answer.reason if isinstance(answer, Unknown) else answer}"
            except Unavailable as error:
                why = f"the cluster: {error}"
            except RemoteUnavailable as error:
                why = f"the remote: {error}"
            self._waiting(f"waits for {why}")
            await self.clock.sleep(pauses.failed())


def _is_final(answer: Outcome) -> bool:
    """Whether this is a refusal that holds until somebody changes the request or the board. A quarantine ends."""
    if not isinstance(answer, Refused) or (answer.code == Code.QUARANTINED and not answer.findings):
        return False
    return not answer.retryable or answer.code == Code.GUARD_REJECTED
