"""Runs the real merger in a simulated process, and simulates the project's check for it."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import partial

from chaos.simulation.agents.defects import find_defects, is_flaky
from chaos.simulation.agents.merge_checks import MergeChecks
from chaos.simulation.agents.merge_repository import FakeMergeRepository
from chaos.simulation.agents.processes import Process, Terminal
from chaos.simulation.agents.world import PROJECT, CheckRun
from cluster.agents.checks.result import CheckResult, CheckStatus
from cluster.agents.interfaces import RemoteUnavailable
from cluster.agents.merger import Merger
from cluster.agents.policy_board import PolicyAdoptingBoard
from swoosh.hashing import digest
from swoosh.state import TaskRules

GIT_SECONDS = (0.002, 0.06)
FLAKY_SHARE = 0.4
"""With this probability, a flaky test fails on a tree that has never failed."""


@dataclass(eq=False)
class MergerTerminal(Terminal):
    """Simulates the terminal of `swoosh helper`. Its ``waiting_faults`` wait for the next call with a certain name."""

    checks: MergeChecks
    waiting_faults: list[tuple[str, Callable[[MergerProcess], None]]] = field(default_factory=list)

    def _create_process(self) -> MergerProcess:
        return MergerProcess(self)


class MergerProcess(Process):
    """Runs one merger. A fault can also occur after a call to git has taken effect, but before it returns."""

    terminal: MergerTerminal

    def __init__(self, terminal: MergerTerminal) -> None:
        super().__init__(terminal)
        self._repository = FakeMergeRepository(self.clone, self._simulate_git_call, self._run_check, self._report_move)
        self._last_call_ended = 0.0
        self._entries_known = 0
        """The log had this many entries when the last call to git ended. The merger may not know later entries."""
        self.loses_answer = False
        """If this is true, the next call to git takes effect, and then fails."""

    async def _run_main(self) -> None:
        board = PolicyAdoptingBoard(self._create_client(self.terminal.name), PROJECT)
        await Merger(board, self._repository, self.clock, partial(self._world.log_event, self.terminal.name)).run()

    def _release_resources(self) -> None:
        self._repository.release_merger_lock()

    @asynccontextmanager
    async def _simulate_git_call(self, name: str) -> AsyncIterator[None]:
        terminal = self.terminal
        for waiting_fault in [each for each in terminal.waiting_faults if each[0] == name]:
            terminal.waiting_faults.remove(waiting_fault)
            waiting_fault[1](self)
        terminal.checks.on_call(terminal.name)
        await self._simulate_call(self._context.rng.draw_between(*GIT_SECONDS, "git", self._name, self._calls))
        yield
        self._entries_known = len(self._world.boards)
        self._last_call_ended = self._world.now
        await self._simulate_call(0.0)
        if self.loses_answer and name != "forget":  # which ignores errors
            self.loses_answer = False
            raise RemoteUnavailable("the connection was reset")

    def _report_move(self, branch: str, old: str, new: str) -> None:
        self._on_move(branch, old, new)
        self._world.on_merger_move(branch, old, new, self._last_call_ended)

    def _on_move(self, branch: str, old: str, new: str) -> None:
        self._world.log_event(self.terminal.name, f"moves the target from {old[:8] or 'nothing'} to {new[:8]}")
        self.terminal.checks.on_move(self.terminal.name, old, new, self._entries_known)

    async def _run_check(self, commit: str, rules: TaskRules) -> CheckResult:
        world = self._world
        rng = self._context.rng
        tree = world.objects.commits[commit].tree
        files = world.objects.read_files(commit)
        draw = (self._name, len(world.check_runs))
        new = world.objects.find_reachable(commit) - world.objects.find_reachable(
            world.clones[0].get_start_commit(rules)
        )
        included = world.objects.with_originals(new)
        tasks = tuple(name for name, task in world.board.tasks.items() if task.commit in included)
        await self.clock.sleep(rng.draw_between(*world.check_seconds, "check", *draw))
        found = sorted(find_defects(files, rules))
        status = CheckStatus.FAILED
        incident = None
        has_failed = any(run.tree == tree and not run.passed for run in world.check_runs)
        if self.clone.is_setup_broken:
            machine = self.instance.machine
            status = CheckStatus.SETUP_FAILED
            incident = f"breakdown {world.breakdowns[machine]} of machine {machine}"
        elif world.outage:
            incident = world.outage
        elif not found and not has_failed and is_flaky(files) and rng.draw_fraction("flake", *draw) < FLAKY_SHARE:
            incident = "a flake"
        failure = incident or ", ".join(found)
        world.check_runs.append(CheckRun(world.now, tree, rules.check_hash, tasks, not failure, incident))
        world.log_event(self.terminal.name, f"checks tree {tree[:8]} with [{' '.join(tasks)}]: {failure or 'passed'}")
        return CheckResult(status if failure else CheckStatus.PASSED, failure, digest("output", failure))
