"""Runs the real pools of agents in simulated processes, as `swoosh agent` starts them."""

import asyncio
from collections.abc import Coroutine, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

from chaos.simulation.agents.briefs import BriefLauncher
from chaos.simulation.agents.pre_review_tester import FakePreReviewTester
from chaos.simulation.agents.processes import Process, Terminal
from chaos.simulation.agents.programs import Account
from chaos.simulation.agents.pull_workspaces import FakeForgeRepository
from chaos.simulation.agents.pushes import ScanningRepository
from chaos.simulation.agents.world import PROJECT, UsageReporting
from cluster.agents.evidence.examiner import SubmissionExaminer
from cluster.agents.evidence.policy.conclusions import EvidenceMode
from cluster.agents.git.push_guard import guard_pushes
from cluster.agents.interfaces import AgentIdentity, AgentJob
from cluster.agents.workers.pool import LocalAgentPool, PoolAgent, PoolOptions
from cluster.agents.workers.presence import keep_agents_announced
from cluster.agents.workers.reviewer import Reviewer
from cluster.agents.workers.worker import Worker
from cluster.runtime.randomness import SeededEntropy
from cluster.runtime.together import cancel_and_wait
from swoosh.client import Board, ClientError
from swoosh.regions.board.verdicts import APPROVE
from swoosh.state import AttemptRole, TaskState

GIT_SECONDS = (0.01, 0.3)


@dataclass(eq=False)
class PoolTerminal(Terminal):
    """Simulates the terminal of `swoosh agent`.

    Without a ``kind``, the pool does not announce itself, like old ones.
    """

    role: AttemptRole
    count: int
    lease: float
    has_adapter: bool
    kind: str | None = None
    labels: tuple[str, ...] = ()
    evidence: EvidenceMode = EvidenceMode.OFF
    account: Account = field(default_factory=Account)

    @property
    def agents(self) -> list[str]:
        """Return the names of the pool's agents."""
        return [f"{self.name}-{number}" for number in range(1, self.count + 1)]

    def _create_process(self) -> PoolProcess:
        return PoolProcess(self)


async def _run_all(agents: Sequence[PoolAgent]) -> None:
    running = [asyncio.ensure_future(agent.run()) for agent in agents]
    try:
        for each in (await asyncio.wait(running, return_when=asyncio.FIRST_EXCEPTION))[0]:
            each.result()
    finally:
        await cancel_and_wait(running)


class PoolProcess(Process):
    """Runs one pool of agents."""

    terminal: PoolTerminal

    def __init__(self, terminal: PoolTerminal) -> None:
        super().__init__(terminal, has_adapter=terminal.has_adapter)
        if terminal.has_adapter:
            rng = self._context.rng
            kinds = [UsageReporting.DURING_THE_RUN] * 2 + [UsageReporting.AT_THE_END]
            self.instance.usage_reporting = rng.pick_one(kinds, "tells its usage", terminal.name)
            self.instance.takes_messages = rng.draw_fraction("takes messages", terminal.name) < 0.5
        self.instance.labels = terminal.labels
        self.instance.tests_first = terminal.evidence is not EvidenceMode.OFF
        self._world.instances |= dict.fromkeys(terminal.agents, self.instance)
        self.clone.running |= set(terminal.agents)

    async def _run_main(self) -> None:
        terminal = self.terminal
        say = partial(self._world.log_event, self.terminal.name)
        launcher = BriefLauncher(
            self._world,
            self.instance,
            terminal.account,
            self.clock,
            self.kill,
            self._approve_later,
            terminal.kind or "script",
        )
        make = partial(ScanningRepository, self._world) if self._world.scans_pushes else FakeForgeRepository
        repository = make(self.clone, self._simulate_git_call)
        entropy = SeededEntropy(f"{self._context.plan.seed}/{self._name}")
        options = PoolOptions(terminal.lease, labels=terminal.labels, evidence=terminal.evidence)
        examiner = SubmissionExaminer(
            FakePreReviewTester(self._world, repository, self.clock, self._name, self.instance), options.evidence
        )
        pool = LocalAgentPool(
            launcher,
            repository,
            options,
            self.clock,
            entropy,
            say,
            reserve=self._reserve_review_place,
            examiner=examiner,
        )
        agents = self._create_agents(pool)
        with guard_pushes(agents[0].connection.board):
            for sentence in await repository.recover_abandoned_workspaces([agent.identity for agent in agents]):
                say(sentence)
        background = [asyncio.ensure_future(each) for each in self._list_background_work(pool)]
        for each in background:
            each.add_done_callback(lambda ended: ended.cancelled() or ended.result())  # an exception is a violation
        try:
            async with keep_agents_announced(agents if terminal.kind else ()):
                await _run_all(agents)
        finally:
            await cancel_and_wait(background)

    def _create_agents(self, pool: LocalAgentPool) -> list[PoolAgent]:
        terminal = self.terminal
        identities = [AgentIdentity(name, name, Path(name), kind=terminal.kind) for name in terminal.agents]
        kind = Reviewer if terminal.role is AttemptRole.REVIEW else Worker
        return [kind(each, self._create_client(each.name), PROJECT, pool) for each in identities]

    def _list_background_work(self, pool: LocalAgentPool) -> list[Coroutine[Any, Any, None]]:
        return [
            pool.shared.relay_board_changes(self._create_client(self.terminal.agents[0], "news"), PROJECT, self.clock)
        ]

    def _release_resources(self) -> None:
        self.clone.running -= set(self.terminal.agents)

    @contextmanager
    def _reserve_review_place(self, task: str, places: int) -> Iterator[bool]:
        taken = self.terminal.machine.reviews
        if sum(name == task and instance.is_alive for name, instance in taken) >= places:
            yield False
            return
        taken.append((task, self.instance))
        try:
            yield True
        finally:
            taken.remove((task, self.instance))

    def _approve_later(self, job: AgentJob) -> None:
        """Approve each submission for the job's task at once, with the key that `swoosh` has in the workspace."""
        assert job.agent.key_file is not None
        board = Board(self._create_client(job.agent.key_file.name, job.log_name), PROJECT)
        seen = set[str]()

        async def send_approval(commit: str) -> None:
            with suppress(ClientError):
                await board.judge(job.task, commit, APPROVE)

        def approve_new_submission() -> None:
            task = self._world.board.tasks[job.task]
            if task.state == TaskState.DONE and task.commit not in seen:
                seen.add(task.commit)
                _ = self._context.loop.create_task(send_approval(task.commit))

        self._world.on_board.append(approve_new_submission)

    async def _simulate_git_call(self) -> None:
        await self._simulate_call(self._context.rng.draw_between(*GIT_SECONDS, "git", self._name, self._calls))
