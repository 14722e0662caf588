"""What `swoosh helper` does for the projects of a cluster: it merges accepted work, and serves councils.

`swoosh up` does the same for its own repository. Several helpers may run at once, on the same or different machines.
One stream of events serves all projects, so that a helper needs one connection however many there are.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Collection, Mapping
from dataclasses import dataclass
from enum import Enum
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

from cluster.agents.compatibility.merger_board import MergerBoard
from cluster.agents.forges import discovery
from cluster.agents.forges.discovery import LABEL, ForgeConnection, GitRemote
from cluster.agents.forges.tokens import HostChosenBy, TokenFinder
from cluster.agents.home import Home, find_home, open_cached_clone
from cluster.agents.interfaces import SandboxMode
from cluster.agents.issues.driver import IssueSync
from cluster.agents.merger import Merger
from cluster.agents.merging.repository import GitMergeRepository
from cluster.agents.policy.rules import CHECK_SECONDS
from cluster.network.repositories import repository_of
from cluster.runtime.clock import Clock
from cluster.runtime.together import end_all, until_one_ends
from cluster.worker.council import Council
from swoosh.client import Accepted, Client, Outcome, Unavailable
from swoosh.client.client import AT_ONCE
from swoosh.state import Delivery, ForgeKind

AGAIN_SECONDS = 60.0
"""How long to wait before a project whose service has failed is served again."""
PAUSE_SECONDS = 1.0
"""How long to wait before the cluster is asked for its projects again."""
REMIND_SECONDS = 3_600.0
"""How often a lasting failure is told again."""


@dataclass(frozen=True, slots=True)
class ForgeAccess:
    """How to reach the projects' forges. ``api`` is the address of the API, if it is not the usual one.

    ``only_pull_requests`` is the kind that ``--pull-requests`` names. Without it, issues are followed too.
    """

    tokens: TokenFinder
    api: str | None = None
    only_pull_requests: ForgeKind | None = None


@dataclass(frozen=True, slots=True)
class Settings:
    """Which projects to serve (all, if none is named), and how. With a ``forge``, pull requests replace merges."""

    projects: Collection[str] = ()
    check_seconds: float = CHECK_SECONDS
    sandbox: SandboxMode = SandboxMode.OFF
    forge: ForgeAccess | None = None


class Service(Enum):
    """What a project may need. The value begins the names of the steps that make it necessary."""

    MERGING = "TASK"
    COUNCIL = "COUNCIL"


class _SharedStreamBoard(MergerBoard):
    """A board whose changes come from the helper's one stream. It also tells of merges and reopened tasks."""

    def __init__(self, client: Client, project: str, clock: Clock, say: Callable[[str], None]) -> None:
        super().__init__(client, project, clock)
        self._say = say
        self._listeners: dict[asyncio.Event, tuple[str, ...]] = {}
        """What wakes each caller of ``changes``, and the steps that it ignores."""

    def tell(self, text: str) -> None:
        self._say(f"{self.project}: {text}")

    def notify(self, transition: str) -> None:
        for changed, ignored in self._listeners.items():
            if transition not in ignored:
                changed.set()

    async def changes(self, *but: str) -> AsyncIterator[None]:
        changed = asyncio.Event()
        self._listeners[changed] = but
        try:
            while True:
                yield
                await changed.wait()
                changed.clear()
        finally:
            del self._listeners[changed]

    async def merged(self, task: str, commit: str, merged: str, **how: Any) -> Outcome:
        return self._told(await super().merged(task, commit, merged, **how), f"{task} is merged as {merged}")

    async def reopen(self, task: str, reason: str, **how: Any) -> Outcome:
        return self._told(await super().reopen(task, reason, **how), f"{task} is open again: {reason}")

    def _told(self, outcome: Outcome, text: str) -> Outcome:
        if isinstance(outcome, Accepted):
            self.tell(text)
        return outcome


@dataclass(frozen=True, slots=True)
class Helper:
    """Serves the projects of one cluster. ``list_projects`` gives the rows of ``GET /projects``."""

    client: Client
    list_projects: Callable[[Client], AsyncIterator[Mapping[str, Any]]]
    settings: Settings
    clock: Clock
    say: Callable[[str], None]

    async def run(self) -> None:
        """Merge for each project from its first task on, and serve its council from the first election on."""
        boards: dict[str, dict[Service, _SharedStreamBoard]] = {}
        serving: list[asyncio.Future[None]] = []
        try:
            async for event in self.client.watch("*", after=AT_ONCE):
                if event.id:
                    needed = {event.project: [each for each in Service if event.transition.startswith(each.value)]}
                else:  # the stream has just begun, or has a gap
                    needed = await self._all_needed()
                for project, services in needed.items():
                    if self.settings.projects and project not in self.settings.projects:
                        continue
                    served = boards.setdefault(project, {})
                    for service in services:
                        if service not in served:
                            served[service] = _SharedStreamBoard(self.client, project, self.clock, self.say)
                            serving.append(asyncio.ensure_future(self._keep_serving(served[service], service)))
                    for board in served.values():
                        board.notify(event.transition)
        finally:
            await end_all(serving)

    async def _all_needed(self) -> dict[str, list[Service]]:
        """The services that each project needs. Asks until the cluster answers."""
        while True:
            try:
                return {row["project"]: _needed(row["phases"]) async for row in self.list_projects(self.client)}
            except Unavailable as error:
                self.say(str(error))
                await self.clock.sleep(max(PAUSE_SECONDS, error.retry_after))

    async def _keep_serving(self, board: _SharedStreamBoard, service: Service) -> None:
        said, remind_at = "", 0.0
        while True:
            try:
                home = await _home_of_project(self.client, board.project)
                if service is Service.MERGING:
                    await self._merge(board, home)
                else:
                    await Council(self.client, board, home.folder / "content", self.clock, board.tell).run()
            except Exception as error:  # whatever it is, the project is served again
                trouble = str(error) or repr(error)
                if trouble != said or self.clock.monotonic() >= remind_at:
                    said, remind_at = trouble, self.clock.monotonic() + REMIND_SECONDS
                    board.tell(trouble)
                await self.clock.sleep(AGAIN_SECONDS)

    async def _merge(self, board: _SharedStreamBoard, home: Home) -> None:
        """Merge accepted work, or open pull requests for it."""
        access, repository = self.settings.forge, GitMergeRepository(home, self.clock, self.settings.sandbox)
        merger = partial(Merger, board, repository, self.clock, board.tell, check_seconds=self.settings.check_seconds)
        if access is None:
            board.tell(f"merges in {home.top}")
            await merger().run()
            return
        remote, kind = GitRemote(home.git_folder, home.remote or "origin"), access.only_pull_requests
        connection = await self._connect(remote, access)
        forge, issues = connection.forge, list[IssueSync]()
        delivery = Delivery(forge.kind.value, reopens=True) if kind else Delivery(forge.kind.value, stacks=True)
        delivering = merger(forge=forge, delivery=delivery)
        if kind is None:
            found = await discovery.check_rights(connection)
            await discovery.check_push_access(connection, (await board.read()).rules.base, self.clock)
            await discovery.create_label(connection, found)
            issues.append(
                IssueSync(
                    board,
                    forge,
                    self.clock,
                    board.tell,
                    is_on_base_branch=delivering.base_branch.is_on_base_branch,
                    label=LABEL,
                )
            )
        board.tell(f"opens pull requests at {connection.address.url}, and checks them in {home.top}")
        await until_one_ends(delivering.run(), *(each.run() for each in issues))

    async def _connect(self, remote: GitRemote, access: ForgeAccess) -> ForgeConnection:
        """With ``--pull-requests``, the token is for the host of any project. It may lack the right to push."""
        kind = access.only_pull_requests
        named_by = HostChosenBy.USER if kind or access.api or self.settings.projects else HostChosenBy.PROJECT
        return await discovery.connect_to_forge(
            remote, kind, access.api, access.tokens, named_by, self.clock, for_git=kind is None
        )


def _needed(phases: Mapping[str, str]) -> list[Service]:
    has_council = phases.get("Council", "PLAN_ROLES") != "PLAN_ROLES"
    return [Service.MERGING] * ("Tasks" in phases) + [Service.COUNCIL] * has_council


async def _home_of_project(client: Client, project: str) -> Home:
    """The repository that a project names if it is on this machine, and else a clone of it.

    Raises:
        GitError: it cannot be reached.
        ValueError: the project names none that can be used.
    """
    state = await client.state(project, projection=["Meta"])
    named = state.projection["Meta"]["Repository"] if state else ""
    if not named:
        raise ValueError("the project names no repository, so the helper neither merges its work nor ingests content")
    address = repository_of(named)
    parts = urlsplit(address)
    return await find_home(Path(unquote(parts.path))) if parts.scheme == "file" else await open_cached_clone(address)
