"""Manages the agents that wait for work.

They share one timer and are woken one by one, so that many idle agents cause no more load than a single idle agent.
"""

import asyncio
from math import inf

from cluster.runtime.clock import Clock, TimerHandle

IDLE_POLL_SECONDS = 60.0
"""One of the idle agents reads the board at least this often, in case a change was missed."""


class IdleAgentQueue[AgentT]:
    """Holds the idle agents of one pool and role, in the order in which they became idle."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._resting: dict[AgentT, asyncio.Future[None]] = {}
        self._timer: TimerHandle | None = None
        self._due = inf
        self._needs_a_read = False
        """Whether ``wake_longest_idle_agent`` was called, and no agent has begun to read the board since."""

    @property
    def agents(self) -> list[AgentT]:
        """Return the agents that are waiting now."""
        return list(self._resting)

    async def wait_until_woken(self, agent: AgentT, seconds: float) -> None:
        """Suspend ``agent`` until it is woken.

        After ``seconds`` at the latest, a timer wakes one of the idle agents, though not necessarily this agent.
        """
        if self._needs_a_read:
            return
        woken = self._resting[agent] = asyncio.get_running_loop().create_future()
        self._schedule_wakeup_within(min(seconds, IDLE_POLL_SECONDS))
        try:
            await woken
        finally:
            self._resting.pop(agent, None)
            if not self._resting:
                self._stop_timer()

    def wake_agent(self, agent: AgentT) -> None:
        """Wake a waiting agent."""
        woken = self._resting.pop(agent)
        if not woken.cancelled():
            woken.set_result(None)

    def wake_longest_idle_agent(self) -> None:
        """Wake the agent that has been idle longest, so that it reads the board.

        If no agent is idle, the next agent that is about to wait reads the board instead.
        """
        if self._resting and not self._needs_a_read:
            self.wake_agent(next(iter(self._resting)))
        self._needs_a_read = True

    def mark_board_read_started(self) -> None:
        """Note that an agent begins to read the board. This satisfies all earlier calls of
        ``wake_longest_idle_agent``.
        """
        self._needs_a_read = False

    def wake_all_agents(self) -> None:
        """Wake every idle agent."""
        for agent in self.agents:
            self.wake_agent(agent)

    def _schedule_wakeup_within(self, seconds: float) -> None:
        due = self._clock.monotonic() + seconds
        if due < self._due:
            self._stop_timer()
            self._timer = self._clock.call_later(seconds, self._on_timer)
            self._due = due

    def _on_timer(self) -> None:
        self._stop_timer()
        self.wake_longest_idle_agent()
        if self._resting:
            self._schedule_wakeup_within(IDLE_POLL_SECONDS)

    def _stop_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = None
        self._due = inf
