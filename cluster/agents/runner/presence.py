"""Tells the board which agents this process runs, so that others can leave tasks to them, and see what is missing.

The agents of each pool and role are announced at their start, when they pause or go on, every ``RENEW_SECONDS``, and
when they leave.

Nothing depends on an announcement. A refusal is ignored, such as that of a cluster with statechart 4.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress

from cluster.agents.policy.attempts.pool import Presence, presence
from cluster.agents.runner.pool import Agent
from cluster.runtime.clock import within
from cluster.runtime.together import end_all
from swoosh.client import ClientError, Refused, Unknown
from swoosh.state import AttemptRole

PRESENT_SECONDS, RENEW_SECONDS = 900, 600
"""For how long an announcement holds, and after what time it is repeated."""
LOOK_SECONDS = 60.0
"""How soon a lost announcement is repeated, and the end of the machine's sleep is noticed."""
LEAVE_SECONDS = 2.0
"""How long agents that end wait for the cluster to take note."""


@asynccontextmanager
async def announced(agents: Sequence[Agent]) -> AsyncIterator[None]:
    """Keep the board informed of these agents while the block lasts. Those that only plan for one goal stay unknown."""
    teams: dict[object, list[Agent]] = {}
    for agent in agents:
        if agent.pool.options.only_goal is None:
            teams.setdefault((agent.pool, agent.role), []).append(agent)
    announcers = [_Announcer(team) for team in teams.values()]
    following = [asyncio.ensure_future(each.follow()) for each in announcers]
    try:
        yield
    finally:
        await end_all(following)
        await asyncio.gather(*(each.leave() for each in announcers))


class _Announcer:
    """The announcements for the agents of one pool and role. The first of them signs."""

    def __init__(self, agents: Sequence[Agent]) -> None:
        self._agents, self._first, self._pool = agents, agents[0], agents[0].pool
        self._told: Presence | None = Presence.GONE
        """What the board was told last. None if it is unknown whether that has arrived."""
        self._due_ms = 0
        self._is_listed = False
        """Whether the board may list the agents."""

    async def follow(self) -> None:
        """Announce each change, until this is cancelled."""
        while True:
            state = self._state()
            if state is Presence.GONE and not self._is_listed:
                self._told = state
            elif state is not self._told or self._first.connection.now_ms >= self._due_ms:
                await self._tell(state)
            if self._told is None:
                await self._pool.clock.sleep(LOOK_SECONDS)
            elif self._told is self._state():
                await self._pool.changed[self._first.role].rest(self._pool.clock, LOOK_SECONDS)

    async def leave(self) -> None:
        """Say that the agents are gone. If that fails, their announcement expires."""
        if self._is_listed:
            with suppress(TimeoutError):
                await within(self._pool.clock, LEAVE_SECONDS, self._tell(Presence.GONE))

    def _running(self) -> int:
        return len(set(self._agents).intersection(self._pool.shared.running))

    def _state(self) -> Presence:
        cooldown, now_ms = self._first.availability.cooldown, self._first.connection.now_ms
        return presence(self._running(), cooldown, self._pool.repository.shortage(), now_ms)

    async def _tell(self, state: Presence) -> None:
        first, was_listed = self._first, self._is_listed
        self._told, self._due_ms, self._is_listed = None, first.connection.now_ms + RENEW_SECONDS * 1000, True
        with suppress(ClientError):
            outcome = await first.connection.board.announce(
                self._pool.launcher.name,
                first.role,
                seconds=0 if state is Presence.GONE else PRESENT_SECONDS,
                size=self._running(),
                labels=self._pool.options.labels if first.role is AttemptRole.WORK else (),
                available=state is Presence.AVAILABLE,
            )
            if isinstance(outcome, Refused):
                self._told, self._is_listed = None if outcome.retryable else state, was_listed
            elif not isinstance(outcome, Unknown):
                self._told, self._is_listed = state, state is not Presence.GONE
