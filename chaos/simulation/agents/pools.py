"""The processes in which the real drivers run, as `swoosh agent` starts them.

All that a process waits for ends with a timer of its own clock. So stopping that clock freezes the process wherever it
is, and a killed one never gets to clean up.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from chaos.simulation.agents.nodes import Nodes
from chaos.simulation.agents.programs import Account, ScriptedLauncher
from chaos.simulation.agents.repository import FakeRepository
from chaos.simulation.agents.truth import PROJECT, Life, World, key_of
from chaos.simulation.virtual_time import NodeClock
from cluster.agents.interfaces import Identity, Job
from cluster.agents.runner.pool import Options, Pool
from cluster.agents.runner.reviewer import Reviewer
from cluster.agents.runner.worker import Worker
from cluster.runtime.randomness import SeededEntropy
from cluster.runtime.together import end_all
from swoosh.client import Board, Client, ClientError
from swoosh.client.transport import NotSent
from swoosh.regions.tasks import APPROVE
from swoosh.state import AttemptRole, TaskState

RESTART_SECONDS = 10.0
"""How soon the user starts a pool again that has crashed or stopped by itself."""
GIT_SECONDS = (0.01, 0.3)


@dataclass
class Machine:
    """A computer on which pools run. ``reviews`` are the places that its reviewers have taken."""

    number: int
    is_offline: bool = False
    reviews: list[tuple[str, Life]] = field(default_factory=list)


@dataclass(eq=False)
class Terminal:
    """Where a user runs one `swoosh agent`, and starts it again with the same names and keys."""

    world: World
    nodes: Nodes
    name: str
    machine: Machine
    role: AttemptRole
    count: int
    lease: float
    has_adapter: bool
    account: Account = field(default_factory=Account)
    process: PoolProcess | None = None
    starts: int = 0
    is_closed: bool = False

    @property
    def agents(self) -> list[str]:
        """The names of its agents."""
        return [f"{self.name}-{number}" for number in range(1, self.count + 1)]

    def start(self) -> None:
        """Start a process, unless one runs."""
        if self.process is None and not self.is_closed:
            self.starts += 1
            self.process = PoolProcess(self)


class PoolProcess:
    """One process with a pool of agents."""

    def __init__(self, terminal: Terminal) -> None:
        self._terminal, self._world, self._context = terminal, terminal.world, terminal.world.context
        self._name = f"{terminal.name}/{terminal.starts}"
        self.clone = self._world.clones[terminal.machine.number]
        self.clock = NodeClock(self._context.loop, lambda callback: callback())
        self.life = Life(terminal.machine.number, terminal.has_adapter)
        self._calls = 0
        self._strikes: dict[int, Callable[[], None]] = {}
        self._restart_seconds = RESTART_SECONDS
        self._is_stopping = False
        self._world.lives |= dict.fromkeys(terminal.agents, self.life)
        self.clone.running |= set(terminal.agents)
        self._main = self._context.loop.create_task(self._run())
        self._main.add_done_callback(self._on_end)

    async def _run(self) -> None:
        terminal, say = self._terminal, partial(self._world.note, self._terminal.name)
        launcher = ScriptedLauncher(
            self._world, self.life, terminal.account, self.clock, self.kill, self._approve_later
        )
        repository, entropy = (
            FakeRepository(self.clone, self._git_call),
            SeededEntropy(f"{self._context.plan.seed}/{self._name}"),
        )
        pool = Pool(launcher, repository, Options(terminal.lease), self.clock, entropy, say, reserve=self._reserve)
        identities = [Identity(name, name, Path(name)) for name in terminal.agents]
        kind = Reviewer if terminal.role is AttemptRole.REVIEW else Worker
        agents = [kind(each, self._client(each.name), PROJECT, pool) for each in identities]
        for sentence in await repository.recover(identities):
            say(sentence)
        listening = asyncio.ensure_future(pool.listen(self._client(identities[0].name, "news"), PROJECT))
        running = [asyncio.ensure_future(agent.run()) for agent in agents]
        try:
            for each in (await asyncio.wait(running, return_when=asyncio.FIRST_EXCEPTION))[0]:
                each.result()
        finally:
            await end_all(running)
            await end_all([listening])

    def _client(self, agent: str, purpose: str = "") -> Client:
        return self._terminal.nodes.client(f"{self._name}/{agent}/{purpose}", key_of(agent), self.clock, self._request)

    @contextmanager
    def _reserve(self, task: str, places: int) -> Iterator[bool]:
        taken = self._terminal.machine.reviews
        if sum(name == task and life.is_alive for name, life in taken) >= places:
            yield False
            return
        taken.append((task, self.life))
        try:
            yield True
        finally:
            taken.remove((task, self.life))

    def _approve_later(self, job: Job) -> None:
        """Approve each submission for the job's task at once, with the key that `swoosh` has in the workspace."""
        assert job.agent.key_file is not None
        board, seen = Board(self._client(job.agent.key_file.name, job.log_name), PROJECT), set[str]()

        async def approve(commit: str) -> None:
            with suppress(ClientError):
                await board.judge(job.task, commit, APPROVE)

        def look() -> None:
            task = self._world.board.tasks[job.task]
            if task.state == TaskState.DONE and task.commit not in seen:
                seen.add(task.commit)
                _ = self._context.loop.create_task(approve(task.commit))

        self._world.on_board.append(look)

    # --- calls, at each of which a fault may strike -------------------------------------------------------------------

    def strike_within(self, calls: int, fault: Callable[[], None]) -> None:
        """Let a fault strike just before the so-many-th call to git or to the cluster from now."""
        self._strikes[self._calls + calls] = fault

    def spare(self) -> None:
        """Forget the faults that have not struck yet."""
        self._strikes.clear()

    async def _call(self, seconds: float) -> None:
        self._calls += 1
        if fault := self._strikes.pop(self._calls, None):
            fault()
        await self.clock.sleep(seconds)

    async def _git_call(self) -> None:
        await self._call(self._context.chance.between(*GIT_SECONDS, "git", self._name, self._calls))

    async def _request(self) -> None:
        await self._call(0.0)
        if self._terminal.machine.is_offline:
            raise NotSent("the network is unreachable")

    # --- its end ------------------------------------------------------------------------------------------------------

    def stop(self, restart_seconds: float) -> None:
        """Press Ctrl-C, once."""
        if not self._is_stopping:
            self._is_stopping, self._restart_seconds = True, restart_seconds
            self.clock.call_later(0.0, self._cancel)

    def _cancel(self) -> None:
        self._main.cancel()

    def kill(self, restart_seconds: float = RESTART_SECONDS) -> None:
        """End the process now. Its workspaces stay as they are."""
        if self.life.is_alive:
            self._world.note(self._terminal.name, "has ended")
            self.life.is_alive, self._terminal.process = False, None
            self.clock.kill()
            self.clone.running -= set(self._terminal.agents)
            self._context.clock.call_later(restart_seconds, self._terminal.start)

    def _on_end(self, main: asyncio.Task[None]) -> None:
        self.kill(self._restart_seconds)
        if not main.cancelled():
            main.result()  # an exception in a driver is a violation
