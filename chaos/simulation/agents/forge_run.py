"""Simulates a run in which helpers deliver pull requests, and a maintainer acts on them.

After the faults, the maintainer merges all but drafts, and the user helps, until all tasks are finished.
"""

import time
from collections import Counter
from contextlib import closing
from dataclasses import dataclass, field
from functools import partial

import msgspec

from chaos.simulation.agents.forge import FakeForge, ForgeState
from chaos.simulation.agents.forge_checks import ForgeChecks
from chaos.simulation.agents.maintainer import Maintainer
from chaos.simulation.agents.mergers import MergerProcess, MergerTerminal
from chaos.simulation.agents.processes import Process
from chaos.simulation.agents.run import AgentSimulation
from chaos.simulation.agents.world import PROJECT, Guarantee, TaskProfile, TaskTrait
from chaos.simulation.checks import Violation
from chaos.simulation.plan import Plan, Step
from chaos.simulation.run import Result
from cluster.agents.git.branches import format_task_branch_name
from cluster.agents.merger import Merger
from cluster.agents.policy.scheduling import scheduler
from cluster.agents.policy_board import PolicyAdoptingBoard
from swoosh.state import Delivery, ForgeKind

QUIET_SECONDS = 130.0
"""Helpers poll the forge and the remote once a minute. After twice that time without a change, they are idle."""
ROUNDS_A_TASK = 6


def run_plan(plan: Plan) -> Result:
    """Run a plan with agents, with or without a forge, and return its result."""
    began = time.perf_counter()
    kind = ForgeSimulation if any(x.do == "forge" for x in plan.steps) else AgentSimulation
    with closing(kind(plan)) as simulation:
        return simulation.build_result(simulation.run_all_phases(), time.perf_counter() - began)


@dataclass(eq=False)
class HelperTerminal(MergerTerminal):
    """Simulates the terminal in which a user runs `swoosh helper --forge`."""

    checks: ForgeChecks
    forge_state: ForgeState = field(kw_only=True)

    def _create_process(self) -> HelperProcess:
        return HelperProcess(self)


class HelperProcess(MergerProcess):
    """Runs a merger that has a token for the forge. Its calls to the forge have the same faults as those to git."""

    terminal: HelperTerminal

    async def _run_main(self) -> None:
        board = PolicyAdoptingBoard(self._create_client(self.terminal.name), PROJECT)
        say = self._world.log_event
        forge = FakeForge(self.terminal.forge_state, self._simulate_git_call)
        await Merger(board, self._repository, self.clock, partial(say, self.terminal.name), forge=forge).run()

    def _on_move(self, branch: str, old: str, new: str) -> None:
        if branch.startswith(format_task_branch_name("")):
            self._world.log_event(self.terminal.name, f"moves {branch} from {old[:8] or 'nothing'} to {new[:8]}")
            self.terminal.checks.on_push(self.terminal.name, branch, old, new)


class ForgeSimulation(AgentSimulation):
    """Performs one run with a forge."""

    _merge_checks: ForgeChecks

    def __init__(self, plan: Plan) -> None:
        super().__init__(plan)
        self._forge_state = ForgeState(self._world)
        self._maintainer = Maintainer(self._world, self._forge_state)
        self._merge_checks = ForgeChecks(
            self._world, self._checks.report_violation, self._forge_state, self._maintainer
        )
        self._last_change: tuple[object, float] = None, 0.0

    async def _configure_project(self) -> None:
        await super()._configure_project()
        stacks = next(step.with_["stacks"] for step in self._context.plan.steps if step.do == "forge")
        await self._person.take_step(self._person.board.set_delivery, Delivery(ForgeKind.GITEA, stacks=stacks))

    async def _add_merger(self, name: str, machine: int) -> None:
        await self._register_keys([name], ("proposer:execution",))
        where = self._world, self._nodes, name, self._machines[machine]
        self._terminals.append(HelperTerminal(*where, self._merge_checks, forge_state=self._forge_state))

    def _perform_between_merger_calls(self, step: Step, merger: Process) -> None:
        if step.do in ("maintain", "forge_away"):
            self._perform_step(step)
        else:
            super()._perform_between_merger_calls(step, merger)

    def _perform_step(self, step: Step) -> None:
        world = self._world
        match step.do:
            case "forge":
                after = step.with_["after"]
                for name in after:
                    shared = ("shared",) if name in step.with_["sharing"] else ()
                    world.task_profiles[name] = TaskProfile(TaskTrait.PLAIN, tuple(after[name]), shared)
                tasks = [{"id": name, "title": f"Do {name}", "after": after[name]} for name in sorted(after)]
                if tasks:
                    self._start_in_background(self._person.take_step(self._person.board.add, tasks))
            case "maintain":
                self._maintainer.perform_action(step.with_["how"])
            case "forge_away":
                self._actions[step.do] += 1
                self._forge_state.is_away = True
                world.faults_end_at = max(world.faults_end_at, world.now + step.seconds)
                self._context.clock.call_later(step.seconds, partial(setattr, self._forge_state, "is_away", False))
            case _:
                super()._perform_step(step)

    async def _finish_the_tasks(self) -> None:
        world = self._world
        for _ in range(ROUNDS_A_TASK * len(world.task_profiles) + 1):
            await self._wait_until_idle()
            self._agent_checks.check_idle_state()
            self._merge_checks.check_idle_state()
            if world.finished_task_count == len(world.board.tasks):
                return
            needy = self._list_tasks_needing_person()
            for name in needy:
                await self._help_with_task(name)
            if not (needy or self._maintainer.merge_all()):
                raise Violation(
                    Guarantee.PROGRESS,
                    f"nothing can be merged, and nobody is needed: {self._describe_unfinished_tasks()}",
                )
            self._last_change = None, world.now
        raise Violation(
            Guarantee.NO_RERUNS, f"people have helped again and again, in vain: {self._describe_unfinished_tasks()}"
        )

    def _is_idle(self) -> bool:
        world = self._world
        state = world.board.tasks, dict(world.branches), [each.pull for each in self._forge_state.requests]
        if state != self._last_change[0] or any(each.is_running for each in world.runs):
            self._last_change = state, world.now
        return world.now > self._last_change[1] + QUIET_SECONDS and scheduler.is_automatic_work_exhausted(world.board)

    def build_result(self, violation: Violation | None, took: float) -> Result:
        result = super().build_result(violation, took)
        counts = Counter(result.counts) + self._maintainer.counts
        return msgspec.structs.replace(result, counts=dict(sorted(counts.items())))
