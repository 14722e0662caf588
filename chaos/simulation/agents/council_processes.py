"""Runs the real drivers of a council: its members with their seats, and the helpers that take its project's steps."""

from collections.abc import Awaitable, Callable, Coroutine, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

from chaos.simulation.agents.git import Link
from chaos.simulation.agents.mergers import MergerProcess, MergerTerminal
from chaos.simulation.agents.pools import PoolProcess, PoolTerminal
from chaos.simulation.agents.repository import Clone
from chaos.simulation.agents.world import BASE, PROJECT, TARGET, World
from cluster.agents.councils.driver import CouncilDriver
from cluster.agents.councils.policy.seats import PRESENT_SECONDS
from cluster.agents.councils.seats import CouncilSeatKeeper, LocalCouncilMember
from cluster.agents.interfaces import AgentIdentity, RemoteUnavailable, SetupFailed
from cluster.agents.workers.pool import LocalAgentPool, PoolAgent
from cluster.agents.workers.reviewer import Reviewer
from cluster.agents.workers.worker import Worker
from cluster.runtime.together import run_until_first_ends
from cluster.shhh.policy import BUILT_IN
from cluster.shhh.scanner import Scanner, SecretFinding
from swoosh.client import Board
from swoosh.hashing import digest
from swoosh.state import TaskRules

SOURCE_PREFIX = "git+https://git.example/atlas.git@"
_SCANNER = Scanner(BUILT_IN)


@dataclass(eq=False)
class MemberTerminal(PoolTerminal):
    """Runs `swoosh agent` in a project with a council. Its workers and its reviewer sign with the terminal's key."""

    wanted_role: str | None = field(default=None, kw_only=True)

    @property
    def agents(self) -> list[str]:
        """Return the names of the member's workers, followed by the name of its reviewer."""
        return [*super().agents, f"{self.name}-review"]

    def _create_process(self) -> MemberProcess:
        return MemberProcess(self)


class MemberProcess(PoolProcess):
    """Runs one member."""

    terminal: MemberTerminal

    def __init__(self, terminal: MemberTerminal) -> None:
        super().__init__(terminal)
        self._member = LocalCouncilMember(terminal.name, terminal.wanted_role)
        self._world.members |= dict.fromkeys(terminal.agents, terminal.name)

    def _create_agents(self, pool: LocalAgentPool) -> list[PoolAgent]:
        key = self.terminal.name
        names = self.terminal.agents
        kinds: list[type[Worker | Reviewer]] = [*[Worker] * (len(names) - 1), Reviewer]
        identities = (AgentIdentity(name, name, Path(key), kind=self.terminal.kind) for name in names)
        return [
            kind(identity, self._create_client(key, identity.name), PROJECT, pool, self._member)
            for kind, identity in zip(kinds, identities, strict=True)
        ]

    def _list_background_work(self, pool: LocalAgentPool) -> list[Coroutine[Any, Any, None]]:
        key = self.terminal.name
        board = Board(self._create_client(key, "seat"), PROJECT, pool.shared.view.board)
        return [
            pool.shared.relay_board_changes(self._create_client(key, "news"), PROJECT, self.clock),
            self._create_client(key, "presence").announce(key, valid_ms=PRESENT_SECONDS * 1000),
            CouncilSeatKeeper(self._member, board, self.clock, pool.say, pool.shared.handle_council_role_change).run(),
        ]


@dataclass(eq=False)
class CouncilHelperTerminal(MergerTerminal):
    """Runs `swoosh helper` for a project with a council."""

    def _create_process(self) -> CouncilHelperProcess:
        return CouncilHelperProcess(self)


class CouncilHelperProcess(MergerProcess):
    """Runs a merger and a council's driver."""

    async def _run_main(self) -> None:
        name = self.terminal.name
        content = FakeContent(self._world, self.clone, partial(self._simulate_call, 0.05))
        board = Board(self._create_client(name, "council"), PROJECT)
        driver = CouncilDriver(board, content, self.clock, partial(self._world.log_event, name))
        await run_until_first_ends(super()._run_main(), driver.run())


class FakeContent:
    """Implements ``CouncilRepository`` on the simulated git. It scans with the real scanner."""

    poll_seconds = 120.0

    def __init__(self, world: World, clone: Clone, call: Callable[[], Awaitable[None]]) -> None:
        self._world = world
        self._clone = clone
        self._simulate_call = call

    async def find_default_branch(self) -> str:
        return BASE

    async def find_start_commit_address(self, rules: TaskRules) -> str:
        await self._simulate_fetch()
        return SOURCE_PREFIX + (self._world.branches.get(TARGET) or self._world.branches[BASE])

    async def fetch_and_hash_commit_files(self, source: str) -> str:
        await self._simulate_fetch()
        return digest("content", self._world.objects.commits[source.removeprefix(SOURCE_PREFIX)].tree)

    async def scan_for_secrets(self, source: str) -> Sequence[SecretFinding]:
        await self._simulate_call()
        files = self._world.objects.read_files(source.removeprefix(SOURCE_PREFIX))
        texts = ((path, text) for path, text in files.items() if not isinstance(text, Link))
        return [finding for path, text in texts for finding in _SCANNER.scan_lines(text, path)]

    async def run_setup_trial(self, rules: TaskRules) -> None:
        await self._simulate_call()
        if self._clone.is_setup_broken:
            raise SetupFailed("the setup command has failed")

    async def _simulate_fetch(self) -> None:
        await self._simulate_call()
        if self._clone.is_remote_away:
            raise RemoteUnavailable("the remote is away")
