"""Defines the context that the page server's handlers share. A handler gets it with ``request.app[PAGE_APP_KEY]``."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from aiohttp import web

from cluster.agents.home import RepositoryHome
from cluster.agents.policy.notices import UserNotice
from cluster.agents.policy.views.source import BoardViewInputs, LocalAgent
from cluster.agents.runner.status import AgentStatus
from cluster.runtime.clock import Clock
from swoosh.client import Board
from swoosh.client.tasks import FullBoardSnapshot

NAME_CACHE_SECONDS = 2.0
"""Sets how long the page server caches the registered names of keys."""


@dataclass(slots=True)
class PageContext:
    """Gives handlers the repository, its board, and the agents of this process.

    Attributes:
        board: signs with the user's key.
        log: writes a line to the log of `swoosh up`.
        agents: what each agent of this process is doing, by its name.
        agents_changed: is set at the next change of ``agents``, and then replaced by a new event.
        notices: collects the notices of the drivers of this process.
    """

    home: RepositoryHome
    board: Board
    clock: Clock
    log: Callable[[str], None]
    agents: dict[str, LocalAgent] = field(default_factory=dict)
    agents_changed: asyncio.Event = field(default_factory=asyncio.Event)
    notices: Callable[[], Sequence[UserNotice]] = tuple
    _statuses: dict[str, AgentStatus] = field(default_factory=dict)
    _names: Mapping[str, str] = field(default_factory=dict)
    _names_until: float = -math.inf

    @property
    def transcripts_folder(self) -> Path:
        """Return the folder that contains the transcripts."""
        return self.home.folder / "logs"

    @property
    def now_ms(self) -> int:
        """Return the current time in milliseconds since the epoch."""
        return self.clock.wall_us() // 1000

    async def read_snapshot(self) -> FullBoardSnapshot:
        """Return the current board. Fetch only what has changed since the last call.

        Raises:
            ClientError: the cluster does not respond. The server turns that into an error response.
        """
        return await self.board.snapshot()

    async def read_key_names(self) -> Mapping[str, str]:
        """Return the registered name of each key. Raise a ClientError if the cluster does not respond."""
        if self.clock.monotonic() >= self._names_until:
            self._names, self._names_until = await self.board.names(), self.clock.monotonic() + NAME_CACHE_SECONDS
        return self._names

    async def build_view_source(self, other: Board | None = None) -> BoardViewInputs:
        """Collect the data from which the page's views are built.

        Use this repository's board, unless ``other`` gives the board of another project.
        """
        board, names = other or self.board, await self.read_key_names()
        snapshot = await board.snapshot()
        if other:
            return BoardViewInputs(board.project, snapshot, self.now_ms, names=names)
        agents = tuple(self.agents.values())
        return BoardViewInputs(board.project, snapshot, self.now_ms, agents, names, self.notices())

    def record_agent_status(self, status: AgentStatus) -> None:
        """Record an agent's status, and notify the open tabs if it has changed. Each tab then reloads its view."""
        if self._statuses.get(status.agent) == status:
            return
        self._statuses[status.agent] = status
        since_ms = self.now_ms - round((self.clock.monotonic() - status.since) * 1000)
        self.agents[status.agent] = LocalAgent(
            status.agent, status.activity, since_ms, status.task, status.detail, status.reviews, status.cause
        )
        self.agents_changed.set()
        self.agents_changed = asyncio.Event()


PAGE_APP_KEY = web.AppKey("page", PageContext)
