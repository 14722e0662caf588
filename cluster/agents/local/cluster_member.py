"""Implements `swoosh agent --key`, which takes a seat in the councils of a cluster's projects, using one key for all
projects.

The command needs no checkout. Each project gets a clone in the user's cache, and agents of its own. Those agents start
once the project has work and a seat for the key.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from cluster.agents.active_statechart import require_supported_statechart
from cluster.agents.councils.policy.seats import NoSeatAvailable, decide_seat_action
from cluster.agents.forges.tracking import follow_recorded_address
from cluster.agents.git.branches import SharedBranches
from cluster.agents.project_repository import read_project_repository
from cluster.git.errors import RepositoryError
from cluster.identities import read_identities
from cluster.local_cluster.home import ClusterMembershipFile, RepositoryHome, open_cached_clone
from cluster.network.repositories import parse_repository_address
from cluster.runtime.clock import Clock, run_with_timeout
from cluster.runtime.together import cancel_and_wait, run_until_first_ends
from swoosh.client import Board, Client, ClientError, Key, Rejected, Unavailable
from swoosh.client.client import RESYNC_EVENT_ID
from swoosh.client.tokens import (
    ReadCredential,
)

LOOK_SECONDS, RETRY_SECONDS = 60.0, 2.0
"""How often the councils without a seat for this key are read again, and how soon after the cluster was away."""
_MEMBER_NEEDED_TRANSITION_PREFIXES = ("BRIEF_", "COUNCIL_", "TASKS_ADDED", "TASK_REOPENED")
"""Lists the prefixes of the transitions after which a project may newly need a council member."""


@dataclass(frozen=True, slots=True)
class ClusterAccess:
    """Says how to reach a cluster, and which of its projects to serve.

    If ``projects`` is empty, all projects are served.
    """

    endpoints: tuple[str, ...]
    key: Key
    token: ReadCredential = field(default=None, repr=False)
    projects: Collection[str] = ()


@dataclass(slots=True)
class ClusterCouncilMember:
    """Serves the councils of one cluster.

    Attributes:
        role: the only role that it takes, or None for any.
        list_projects: gives the rows of ``GET /projects``.
        run_agents: runs the member's agents in the clone of a project, whose ``RepositoryHome`` has this key.
    """

    access: ClusterAccess
    role: str | None
    list_projects: Callable[[Client], AsyncIterator[Mapping[str, Any]]]
    run_agents: Callable[[RepositoryHome], Awaitable[object]]
    clock: Clock
    say: Callable[[str], None]
    _candidates: set[str] = field(default_factory=set, init=False)
    """Holds the projects that may need this council member later, and in which the member's agents are not running."""
    _to_check: set[str] = field(default_factory=set, init=False)
    _has_missed_events: bool = field(default=True, init=False)
    _changed: asyncio.Event = field(default_factory=asyncio.Event, init=False)
    _serving: dict[str, asyncio.Future[None]] = field(default_factory=dict, init=False)

    async def run(self) -> None:
        """Serve councils until this is cancelled. The agents then save their work, and give their tasks back.

        Raises:
            PermissionError: the key is not registered as an agent.
            ClientError: no node responded at the start, or the cluster does not let this caller read.
        """
        async with Client(self.access.endpoints, key=self.access.key, token=self.access.token) as client:
            name = await _read_own_agent_name(client)
            await require_supported_statechart(client)
            self.say(f"{name} waits for a council that has {f'the role {self.role}' if self.role else 'a role'} free.")
            try:
                await run_until_first_ends(self._watch_project_events(client), self._join_councils(client, name))
            finally:
                await cancel_and_wait(list(self._serving.values()))

    async def _watch_project_events(self, client: Client) -> None:
        async for event in client.watch("*", after=RESYNC_EVENT_ID):
            if not event.id:  # the stream has just begun, or has a gap
                self._has_missed_events = True
                self._changed.set()
            elif event.transition.startswith(_MEMBER_NEEDED_TRANSITION_PREFIXES):
                self._to_check.add(event.project)
                self._changed.set()

    async def _join_councils(self, client: Client, name: str) -> None:
        next_look = self.clock.monotonic() + LOOK_SECONDS
        while True:
            self._changed.clear()
            if self.clock.monotonic() >= next_look:
                self._to_check |= self._candidates
                next_look = self.clock.monotonic() + LOOK_SECONDS
            try:
                await self._start_agents_where_needed(client, name)
            except Unavailable:
                await self.clock.sleep(RETRY_SECONDS)
                continue
            with suppress(TimeoutError):
                await run_with_timeout(self.clock, next_look - self.clock.monotonic(), self._changed.wait())

    async def _start_agents_where_needed(self, client: Client, name: str) -> None:
        if self._has_missed_events:
            rows = [row async for row in self.list_projects(client)]
            self._to_check |= {row["project"] for row in rows if _has_council(row["phases"])}
            self._has_missed_events = False
        while self._to_check:
            project = self._to_check.pop()
            is_wanted = not self.access.projects or project in self.access.projects
            try:
                if (
                    is_wanted
                    and project not in self._serving
                    and await self._should_join_project_council(client, project, name)
                ):
                    self._serving[project] = asyncio.ensure_future(self._run_project_agents(client, project))
            except Unavailable:
                self._to_check.add(project)
                raise

    async def _should_join_project_council(self, client: Client, project: str, name: str) -> bool:
        """Return whether ``project`` has unfinished work, and a council seat that this key can take.

        If the project has work but no free seat, remember it as a candidate to check again later.
        """
        self._candidates.discard(project)
        try:
            excerpt = await Board(client, project).excerpt()
        except Rejected:  # it was erased, or this key may not read it
            return False
        if excerpt.queue.runners and project not in self.access.projects:  # its runner fills the seats
            return False
        board = excerpt.board
        totals = excerpt.board.totals
        if board.council is None or 0 < totals.finished >= sum(totals.counts.values()) + totals.removed:
            return False
        if isinstance(decide_seat_action(board.council, client.principal, name, self.role), NoSeatAvailable):
            self._candidates.add(project)
            return False
        return True

    async def _run_project_agents(self, client: Client, project: str) -> None:
        """Run this member's agents for one project.

        After an error, the project is checked again later. Agents that end by themselves are not restarted.
        """
        try:
            await self.run_agents(await self._open_project_clone(client, project))
        except (RepositoryError, OSError, ValueError, ClientError) as error:
            self.say(f"{project}: {error}")
            await self.clock.sleep(LOOK_SECONDS)
            self._candidates.add(project)
            del self._serving[project]

    async def _open_project_clone(self, client: Client, project: str) -> RepositoryHome:
        repository = await read_project_repository(Board(client, project))
        if not repository.first:
            raise ValueError("the project names no repository, so no agent can work on it")
        first, current = map(parse_repository_address, (repository.first, repository.current))
        home = await open_cached_clone(first, moved_to=current, owner=f"{project} {client.principal}")
        # The files at HEAD show which tools the agents may run, as a user's checkout does.
        branches = SharedBranches(home.git_folder, home.remote)
        rules = (await Board(client, project).excerpt()).board.rules
        follow_recorded_address(Board(client, project), branches.git, home.remote)
        if tip := await branches.read_branch_tip(rules.base or await branches.find_default_branch()):
            await branches.git("update-ref", "--no-deref", "HEAD", tip)
        given_token = self.access.token if isinstance(self.access.token, str) else None
        home.store_cluster_membership(
            ClusterMembershipFile(self.access.endpoints, project), self.access.key, given_token
        )
        home.add_to_known_repositories()
        return home


def _has_council(phases: Mapping[str, str]) -> bool:
    return phases.get("Council", "PLAN_ROLES") != "PLAN_ROLES" and phases.get("Lifecycle") != "TERMINATED"


async def _read_own_agent_name(client: Client) -> str:
    identity = (await read_identities(client)).get(client.principal)
    if identity is None or identity.revoked or "agent" not in identity.roles:
        command = f"swoosh identity add NAME {client.principal} --role agent --key admin.pem"
        raise PermissionError(f"this key is not registered as an agent. To register it, an admin runs: {command}")
    return identity.name
