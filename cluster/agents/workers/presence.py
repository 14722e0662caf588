"""Announces on the board which agents this process runs.

Other processes can then leave tasks to these agents, and see which agents are missing.

The agents of each pool and role are announced at their start, when they pause or continue, and when they leave. In
between, a heartbeat renews the announcement every ``RENEW_SECONDS``. A member of a council has one key, and therefore
makes only one announcement, for its workers.

Agents can work without an announcement. So a refusal is ignored.
"""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial

from cluster.agents.councils.policy import seats
from cluster.agents.leases import try_renew_lease
from cluster.agents.policy.attempts.pool import PoolPresenceStatus, decide_pool_presence
from cluster.agents.workers.pool import PoolAgent
from cluster.common.text import sanitize_text_beginning
from cluster.runtime.clock import WakeupSignal, run_with_timeout
from cluster.runtime.together import cancel_and_wait
from swoosh.client import Accepted, ClientError, Refused, Unknown
from swoosh.facts import LeaseHolder
from swoosh.state import AttemptRole, PoolPause

PRESENT_SECONDS, RENEW_SECONDS = 900, 600
"""For how long an announcement holds, and after what time it is repeated."""
PRESENCE_POLL_SECONDS = 60.0
"""An agent pool checks its announcement on the board at this interval.

Within this time, it repeats a lost announcement, and notices that the machine has woken from sleep.
"""
MEMBER_POLL_SECONDS = 5.0
"""A council member checks its announcement on the board at this interval.

The interval is shorter than for other agents, since a council's cycle waits only for the members that are announced.
"""
LEAVE_TIMEOUT_SECONDS = 2.0
"""Limits how long exiting agents wait for the cluster to record that they have left."""


@asynccontextmanager
async def keep_agents_announced(agents: Sequence[PoolAgent]) -> AsyncIterator[None]:
    """Keep the presence of ``agents`` announced on the board for the duration of the ``with`` block.

    Skip agents that are restricted to planning a single goal.
    """
    teams: dict[object, list[PoolAgent]] = {}
    for agent in agents:
        if agent.pool.options.only_goal is None and not (agent.member and agent.role is AttemptRole.REVIEW):
            teams.setdefault((agent.pool, agent.role, agent.member), []).append(agent)
    announcers = [_PresenceAnnouncer(team) for team in teams.values()]
    following = [asyncio.ensure_future(each.announce_presence_changes()) for each in announcers]
    try:
        yield
    finally:
        await cancel_and_wait(following)
        await asyncio.gather(*(each.announce_departure() for each in announcers))


class _PresenceAnnouncer:
    """Announces on the board that the agents of one pool and role are present.

    The first agent's key signs the announcements.
    """

    def __init__(self, agents: Sequence[PoolAgent]) -> None:
        self._agents = agents
        self._first = agents[0]
        self._pool = agents[0].pool
        self._told: PoolPresenceStatus | None = PoolPresenceStatus.GONE
        """What the board was told last. None if it is unknown whether that has arrived."""
        self._told_labels = self._first.labels
        self._told_size = 0
        self._told_pause_end_ms: int | None = None
        self._has_lease = False
        """Whether the last announcement was accepted. Only then may a heartbeat replace the next one."""
        self._due_ms = 0
        self._valid_seconds, self._renew_seconds, self._poll_seconds = (
            (seats.PRESENT_SECONDS, seats.RENEW_SECONDS, MEMBER_POLL_SECONDS)
            if self._first.member
            else (PRESENT_SECONDS, RENEW_SECONDS, PRESENCE_POLL_SECONDS)
        )
        self._is_listed = False
        """Whether the board may list the agents."""
        self._changed = WakeupSignal()
        self._pool.announcer_signals.append(self._changed)

    async def announce_presence_changes(self) -> None:
        """Announce each change of the agents' presence until cancelled."""
        while True:
            state = self._compute_presence()
            if state is PoolPresenceStatus.GONE and not self._is_listed:
                self._told = state
            elif not self._is_announcement_current():
                await self._send_announcement(state)
            elif self._first.connection.now_ms >= self._due_ms:
                await self._renew_announcement(state)
            if self._told is None:
                await self._pool.clock.sleep(self._poll_seconds)
            elif self._is_announcement_current():
                await self._changed.wait_for_wakeup(self._pool.clock, self._poll_seconds)

    async def announce_departure(self) -> None:
        """Announce that the agents are gone. If that fails, their earlier announcement expires by itself."""
        if self._is_listed:
            with suppress(TimeoutError):
                await run_with_timeout(
                    self._pool.clock, LEAVE_TIMEOUT_SECONDS, self._send_announcement(PoolPresenceStatus.GONE)
                )

    def _is_announcement_current(self) -> bool:
        if self._told is not self._compute_presence():
            return False
        if self._told is PoolPresenceStatus.GONE:
            return True
        pause = self._find_pause() if self._told is PoolPresenceStatus.PAUSED else None
        pause_end_ms = pause.until_ms if pause else None
        return self._told_labels == self._first.labels and self._told_pause_end_ms == pause_end_ms

    def _count_running_agents(self) -> int:
        return len(set(self._agents).intersection(self._pool.shared.running))

    def _compute_presence(self) -> PoolPresenceStatus:
        cooldown = self._first.availability.cooldown
        now_ms = self._first.connection.now_ms
        return decide_pool_presence(
            self._count_running_agents(), cooldown, self._find_shortage(), now_ms, is_member=bool(self._first.member)
        )

    def _find_shortage(self) -> str | None:
        budget = self._pool.shared.budget
        if self._first.member and budget and (hold := budget.find_reason_to_block_new_runs()):
            return hold.reason  # or the cycle would wait for the member until its deadline
        return self._pool.repository.shortage()

    def _find_pause(self) -> PoolPause | None:
        if shortage := self._find_shortage():
            return PoolPause(shortage)
        cooldown = self._first.availability.cooldown
        return PoolPause(cooldown.why.message, cooldown.until_ms) if cooldown else None

    async def _renew_announcement(self, state: PoolPresenceStatus) -> None:
        due_ms = self._first.connection.now_ms + round(self._renew_seconds * 1000)
        can_renew = self._has_lease and self._told_size == self._count_running_agents()
        with suppress(ClientError):
            if can_renew and await try_renew_lease(self._first.connection.board, LeaseHolder.POOL, self._valid_seconds):
                self._due_ms = due_ms
            else:
                await self._send_announcement(state)

    async def _send_announcement(self, state: PoolPresenceStatus) -> None:
        first = self._first
        was_listed = self._is_listed
        self._told = None
        self._due_ms = first.connection.now_ms + round(self._renew_seconds * 1000)
        self._is_listed = True
        self._told_labels = first.labels
        self._told_size = self._count_running_agents()
        self._has_lease = False
        pause = self._find_pause() if state is PoolPresenceStatus.PAUSED else None
        self._told_pause_end_ms = pause.until_ms if pause else None
        if pause:
            pause = PoolPause(sanitize_text_beginning(pause.reason) or "no reason was given", pause.until_ms)
        with suppress(ClientError):
            announce = partial(
                first.connection.board.announce,
                self._pool.launcher.name,
                first.role,
                seconds=0 if state is PoolPresenceStatus.GONE else self._valid_seconds,
                size=self._told_size,
                labels=first.labels if first.role is AttemptRole.WORK else (),
                available=state is PoolPresenceStatus.AVAILABLE,
                heartbeats=True,
            )
            outcome = await announce(pause=pause)
            # The statechart of 0.14.0 takes no reason, and a policy may forbid one.
            if pause and isinstance(outcome, Refused):
                outcome = await announce()
            self._has_lease = isinstance(outcome, Accepted)
            if isinstance(outcome, Refused):
                self._told = None if outcome.retryable or first.member else state
                self._is_listed = was_listed
            elif not isinstance(outcome, Unknown):
                self._told = state
                self._is_listed = state is not PoolPresenceStatus.GONE
