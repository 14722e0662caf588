"""What the handlers of the page server share. A handler gets it with ``request.app[PAGE]``."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from aiohttp import web

from cluster.agents.home import Home
from cluster.agents.runner.status import AgentStatus
from cluster.runtime.clock import Clock
from swoosh.client import Board
from swoosh.client.tasks import Snapshot


@dataclass(slots=True)
class Page:
    """The repository, its board, and the agents of this process.

    Attributes:
        board: signs with the user's key.
        log: writes a line to the log of `swoosh up`.
        agents: what each agent of this process is doing, by its name.
        agents_changed: is set at the next change of ``agents``, and then replaced by a new event.
    """

    home: Home
    board: Board
    clock: Clock
    log: Callable[[str], None]
    agents: dict[str, AgentStatus] = field(default_factory=dict)
    agents_changed: asyncio.Event = field(default_factory=asyncio.Event)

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

    def observe(self, status: AgentStatus) -> None:
        """Note what an agent is doing, and tell the open tabs."""
        if self.agents.get(status.agent) != status:
            self.agents[status.agent] = status
            self.agents_changed.set()
            self.agents_changed = asyncio.Event()


PAGE = web.AppKey("page", Page)
