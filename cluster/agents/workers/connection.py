"""Connects an agent to the board and to the remote, either of which may be temporarily unavailable."""

from collections.abc import Awaitable, Callable

from cluster.agents.git.push_guard import guard_pushes
from cluster.agents.interfaces import RemoteUnavailable
from cluster.agents.policy_board import PolicyAdoptingBoard
from cluster.agents.steps import propose_with_text_or_placeholder
from cluster.common.refusals import is_refused_by_hold
from cluster.runtime.backoff import ExponentialBackoff
from cluster.runtime.clock import Clock
from swoosh.client import Client, Outcome, Refused, Rejected, Unavailable, Unknown
from swoosh.client.board_view import BoardCache
from swoosh.client.tasks import BoardSnapshot, FullBoardSnapshot
from swoosh.outcome import Code

HEARTBEAT_SECONDS_MAX = 20.0
"""An agent sends a heartbeat at least once in this many seconds.

It does so even while its project is paused, because claims last only 60 seconds after a pause ends.
"""


class SharedBoardView:
    """Holds the copy of the board that the agents of one process share. A read by any of them updates it for all."""

    def __init__(self) -> None:
        self.board = BoardCache()
        self.latest: FullBoardSnapshot | None = None

    async def read(self, client: Client, project: str) -> FullBoardSnapshot:
        """Read the board, and keep it as the latest snapshot. Raise the same errors as ``Board.read``."""
        self.latest = await PolicyAdoptingBoard(client, project, self.board).snapshot()
        return self.latest


class AgentConnection:
    """Makes one agent's calls to the cluster and the git remote.

    Args:
        lease: A claim lasts this many seconds without a heartbeat.
        waiting: This callback is told what the agent waits for. If it is given, calls are retried without limit.
        view: The agent shares this view of the board with other agents.

    With ``waiting``, a call is retried until it has a final response. Without it, a call is made once, and raises or
    returns what it gets.
    """

    def __init__(
        self,
        client: Client,
        project: str,
        clock: Clock,
        lease: float,
        waiting: Callable[[str], None] | None = None,
        view: SharedBoardView | None = None,
    ) -> None:
        self._view = view or SharedBoardView()
        self.board = PolicyAdoptingBoard(client, project, self._view.board)
        self.principal = client.principal
        self.clock = clock
        self.lease = lease
        self._waiting = waiting

    @property
    def heartbeat_interval_seconds(self) -> float:
        """Return the interval between two heartbeats."""
        return min(HEARTBEAT_SECONDS_MAX, self.lease / 3)

    @property
    def now_ms(self) -> int:
        """Return the current time in milliseconds since 1970."""
        return self.clock.wall_us() // 1000

    async def read_board(self) -> BoardSnapshot:
        """Read the current board from the cluster."""
        return (await self.read_snapshot()).board

    async def read_snapshot(self) -> FullBoardSnapshot:
        """Read the board, the merge queue and the usage from the cluster."""
        return await self.call_with_retries(lambda: self._view.read(self.board.client, self.board.project))

    @property
    def latest_snapshot(self) -> FullBoardSnapshot:
        """Return the newest snapshot that this agent, or one that shares its view, has read."""
        assert self._view.latest is not None, "an agent reads the board before it does anything"
        return self._view.latest

    async def propose_step(
        self, take: Callable[[str | None], Awaitable[Outcome]], *, waits_for_hold: bool = True
    ) -> Outcome:
        """Propose a step to the cluster by calling ``take``, and retry while the cluster is unavailable.

        ``take`` receives the idempotency key to use, so that a repeated step is applied only once.
        """
        key: str | None = None

        async def again() -> Outcome:
            nonlocal key
            outcome = await take(key)
            key = outcome.idem_key if isinstance(outcome, Unknown) else key
            return outcome

        return await self.call_with_retries(again, waits_for_hold=waits_for_hold)

    async def propose_step_with_text(
        self, take: Callable[[str, str | None], Awaitable[Outcome]], text: str, *, waits_for_hold: bool = True
    ) -> Outcome:
        """Propose a step that puts an agent's ``text`` on the board, with retries.

        Use a placeholder if the nodes' policy forbids the text.

        ``take`` sends the step, and receives the text and the idempotency key.
        """
        return await propose_with_text_or_placeholder(
            lambda allowed: self.propose_step(lambda key: take(allowed, key), waits_for_hold=waits_for_hold), text
        )

    async def call_with_retries[T](self, call: Callable[[], Awaitable[T]], *, waits_for_hold: bool = True) -> T:
        """Await ``call``, a request to the cluster or the git remote, and return its response.

        If the connection has a ``waiting`` callback, retry until the response is final. Without ``waits_for_hold``, a
        refusal because the project is on hold is final too.

        Raises:
            Rejected: The project has ended.
        """
        with guard_pushes(self.board):
            return await (self._retry_until_final(call, self._waiting, waits_for_hold) if self._waiting else call())

    async def _retry_until_final[T](
        self, call: Callable[[], Awaitable[T]], waiting: Callable[[str], None], waits_for_hold: bool
    ) -> T:
        pauses = ExponentialBackoff(1.0, self.heartbeat_interval_seconds)
        while True:
            try:
                answer = await call()
                if isinstance(answer, Refused) and answer.code == Code.TERMINATED:
                    raise Rejected(answer.code, answer.reasons)
                if not isinstance(answer, Unknown | Refused) or _is_final_refusal(answer):
                    return answer
                if not waits_for_hold and is_refused_by_hold(answer):
                    return answer
                why = f"the cluster: {answer.reason if isinstance(answer, Unknown) else answer}"
            except Unavailable as error:
                why = f"the cluster: {error}"
            except RemoteUnavailable as error:
                why = f"the remote: {error}"
            waiting(f"waits for {why}")
            await self.clock.sleep(pauses.advance_and_get_pause_seconds())


def _is_final_refusal(answer: Outcome) -> bool:
    """Return whether ``answer`` is a refusal that retrying cannot overcome.

    Such a refusal stands until somebody changes the request or the board. A refusal because the project is on
    hold is only temporary.
    """
    if not isinstance(answer, Refused) or is_refused_by_hold(answer):
        return False
    return not answer.retryable or answer.code == Code.GUARD_REJECTED
