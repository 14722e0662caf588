"""Defines the context that the page server's handlers share. A handler gets it with ``get_requested_page``."""

import asyncio
import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from http import HTTPStatus
from pathlib import Path

from aiohttp import web

from cluster.agents.page.clones import match_clone
from cluster.agents.page.responses import PageError
from cluster.agents.policy.views.routes import PageCommand
from cluster.agents.policy.views.source import BoardViewInputs, LocalAgent
from cluster.agents.project_repository import read_project_repository
from cluster.agents.workers.status import AgentStatus
from cluster.common.text import to_one_line
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.clock import Clock
from swoosh.client import Board
from swoosh.client.tasks import FullBoardSnapshot
from swoosh.status.problems import Problem

NAME_CACHE_SECONDS = 2.0
"""Sets how long the page server caches the registered names of keys."""
_CACHED_PROJECTS_MAX = 8


@dataclass(slots=True)
class PageContext:
    """Gives handlers a project's board and repository, and the agents of this process.

    Attributes:
        home: the repository in which the server was started, if any. It need not be a clone of this project's.
        board: signs with the user's key.
        log: writes a line to the log of the server.
        agents: what each agent of this process is doing, by its name.
        agents_changed: is set at the next change of ``agents``, and then replaced by a new event.
        notices: collects the notices of the drivers of this process.
        is_own_project: whether ``home`` has joined this project, and so keeps the transcripts of its agents here.
        command: the command that serves the page.
    """

    home: RepositoryHome | None
    board: Board
    clock: Clock
    log: Callable[[str], None]
    agents: dict[str, LocalAgent] = field(default_factory=dict)
    agents_changed: asyncio.Event = field(default_factory=asyncio.Event)
    notices: Callable[[], Sequence[Problem]] = tuple
    is_own_project: bool = True
    command: PageCommand = PageCommand.UP
    _clone: RepositoryHome | None = None
    _others: dict[str, PageContext] = field(default_factory=dict)
    _statuses: dict[str, AgentStatus] = field(default_factory=dict)
    _names: Mapping[str, str] = field(default_factory=dict)
    _names_until: float = -math.inf

    @property
    def transcripts_folder(self) -> Path | None:
        """Return the folder with the transcripts of this project's agents, if they can have run here."""
        return self.home.folder / "logs" if self.home and self.is_own_project else None

    def for_project(self, project: str) -> PageContext:
        """Return the context for any project of the cluster."""
        if project == self.board.project:
            return self
        board = Board(self.board.client, project)
        page = self._others.pop(project, None) or PageContext(
            self.home, board, self.clock, self.log, is_own_project=False
        )
        self._others = dict([*self._others.items(), (project, page)][-_CACHED_PROJECTS_MAX:])
        return page

    async def find_clone(self) -> RepositoryHome | None:
        """Return the server's repository if it is a clone of the project's, with the remote that has its branches."""
        if self.is_own_project or self.home is None:
            return self.home
        self._clone = self._clone or await match_clone(self.home, (await read_project_repository(self.board)).addresses)
        return self._clone

    async def require_clone(self) -> RepositoryHome:
        """Return what ``find_clone`` finds, or raise a ``PageError`` that says how to get it."""
        if (clone := await self.find_clone()) is None:
            raise PageError(HTTPStatus.CONFLICT, await self.explain_missing_clone())
        return clone

    async def explain_missing_clone(self) -> str:
        """Tell the user where the page must be opened to have the project's code."""
        if not (addresses := (await read_project_repository(self.board)).addresses):
            return "This needs the project's code, but the project names no repository."
        return f"This needs the code. Run the same `swoosh open` command in a clone of {to_one_line(addresses[-1])}"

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
            self._names = await self.board.names()
            self._names_until = self.clock.monotonic() + NAME_CACHE_SECONDS
        return self._names

    async def build_view_source(self) -> BoardViewInputs:
        """Collect the data from which the page's views are built."""
        names = await self.read_key_names()
        snapshot = await self.read_snapshot()
        if not (self.is_own_project and self.command is PageCommand.UP):
            return BoardViewInputs(self.board.project, snapshot, self.now_ms, names=names)
        agents = tuple(self.agents.values())
        return BoardViewInputs(self.board.project, snapshot, self.now_ms, agents, names, self.notices())

    def record_agent_status(self, status: AgentStatus) -> None:
        """Record an agent's status, and notify the open tabs if it has changed. Each tab then reloads its view."""
        if self._statuses.get(status.agent) == status:
            return
        self._statuses[status.agent] = status
        since_ms = self.now_ms - round((self.clock.monotonic() - status.since) * 1000)
        self.agents[status.agent] = status.to_local_agent(since_ms)
        self.agents_changed.set()
        self.agents_changed = asyncio.Event()


PAGE_APP_KEY = web.AppKey("page", PageContext)


def get_requested_page(request: web.Request) -> PageContext:
    """Return the context for the query parameter ``project``, or else for the server's own project."""
    page = request.app[PAGE_APP_KEY]
    return page.for_project(request.query.get("project") or page.board.project)
