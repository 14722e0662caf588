"""What the handlers of the page server share. A handler gets it with ``request.app[PAGE]``."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from aiohttp import web

from cluster.agents.home import Home
from cluster.agents.policy.notices import Notice
from cluster.agents.policy.views.source import LocalAgent, Source
from cluster.agents.runner.status import AgentStatus
from cluster.runtime.clock import Clock
from swoosh.client import Board
from swoosh.client.tasks import Snapshot

NAMES_SECONDS = 2.0
"""How long the names of the keys are remembered."""


@dataclass(slots=True)
class Page:
    """The repository, its board, and the agents of this process.

    Attributes:
        board: signs with the user's key.
        log: writes a line to the log of `swoosh up`.
        agents: what each agent of this process is doing, by its name.
        agents_changed: is set at the next change of ``agents``, and then replaced by a new event.
        notices: asks for the notices of the drivers of this process.
    """

    home: Home
    board: Board
    clock: Clock
    log: Callable[[str], None]
    agents: dict[str, LocalAgent] = field(default_factory=dict)
    agents_changed: asyncio.Event = field(default_factory=asyncio.Event)
    notices: Callable[[], Sequence[Notice]] = tuple
    _statuses: dict[str, AgentStatus] = field(default_factory=dict)
    _names: Mapping[str, str] = field(default_factory=dict)
    _names_until: float = -math.inf

    @property
    def logs(self) -> Path:
        """The folder with the transcripts."""
        return self.home.folder / "logs"

    @property
    def now_ms(self) -> int:
        """Milliseconds since the epoch."""
        return self.clock.wall_us() // 1000

    async def snapshot(self) -> Snapshot:
        """The board as it is now. Only what has changed since the last call is fetched.

        Raises:
            ClientError: the cluster does not answer. The server turns that into an error response.
        """
        return await self.board.snapshot()

    async def names(self) -> Mapping[str, str]:
        """The registered name of each key. It raises what ``snapshot`` raises."""
        if self.clock.monotonic() >= self._names_until:
            self._names, self._names_until = await self.board.names(), self.clock.monotonic() + NAMES_SECONDS
        return self._names

    async def source(self, other: Board | None = None) -> Source:
        """What the views of this board, or of that of an ``other`` project, are made from."""
        board, names = other or self.board, await self.names()
        snapshot = await board.snapshot()
        if other:
            return Source(board.project, snapshot, self.now_ms, names=names)
        agents = tuple(self.agents.values())
        return Source(board.project, snapshot, self.now_ms, agents, names, self.notices())

    def observe(self, status: AgentStatus) -> None:
        """Note what an agent is doing, and tell the open tabs if that is new. Each tab then reads its view again."""
        if self._statuses.get(status.agent) == status:
            return
        self._statuses[status.agent] = status
        since_ms = self.now_ms - round((self.clock.monotonic() - status.since) * 1000)
        self.agents[status.agent] = LocalAgent(
            status.agent, status.activity, since_ms, status.task, status.detail, status.reviews, status.cause
        )
        self.agents_changed.set()
        self.agents_changed = asyncio.Event()


PAGE = web.AppKey("page", Page)
