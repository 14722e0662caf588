"""Measures how long one pool takes for a given graph of tasks, in runs without faults."""

import time
from collections.abc import Mapping, Sequence
from contextlib import closing

import msgspec

from chaos.simulation.agents import plan as plans
from chaos.simulation.agents.run import AgentSimulation
from chaos.simulation.agents.world import Guarantee, TaskProfile, TaskTrait
from chaos.simulation.checks import Violation
from chaos.simulation.plan import HttpFaultRates, Plan, Step
from chaos.simulation.run import Result
from swoosh.state import TaskState

TASK_SECONDS = 100.0
CHECK_SECONDS = 1.0
FINISH_SECONDS, CONFLICTS = "seconds to finish", "conflicts"
"""These are the keys of the figures in ``Result.counts``."""


def build_graph_plan(
    seed: int, agents: int, after: Mapping[str, Sequence[str]], files: Mapping[str, Sequence[str]], *, hints: bool
) -> Plan:
    """Return a plan for tasks that have these dependencies and change these ``files``. ``hints`` tells the board so."""
    pool = {"role": "work", "machine": 0, "count": agents, "lease": 60, "adapter": False}
    steps = (
        Step(0.0, "rules", with_={"approvals": 0, "tries": 3}),
        Step(0.0, "pool", "agent", with_=pool),
        Step(0.0, "merger", "merger", with_={"machine": 0}),
        Step(0.0, "graph", with_={"after": after, "files": files, "hints": hints}),
    )
    return plans.build_plan_with_steps(seed, 1, HttpFaultRates(), steps)


def run_plan(plan: Plan) -> Result:
    """Run a plan from ``build_graph_plan``, and return its result."""
    began = time.perf_counter()
    with closing(_ScheduleSimulation(plan)) as simulation:
        result = simulation.build_result(simulation.run_all_phases(), time.perf_counter() - began)
        return msgspec.structs.replace(result, counts=simulation.figures)


class _ScheduleSimulation(AgentSimulation):
    def __init__(self, plan: Plan) -> None:
        super().__init__(plan)
        self.figures: dict[str, int] = {}

    async def _run_agents(self) -> None:
        world = self._world
        graph = self._context.plan.steps[-1].with_
        world.check_seconds = CHECK_SECONDS, CHECK_SECONDS
        await self._open_the_project()
        for terminal in self._terminals:
            terminal.start()
        await self._run_checks_for(0.0)
        tasks = []
        for name, after in graph["after"].items():
            files = tuple(graph["files"].get(name, ()))
            world.task_profiles[name] = TaskProfile(TaskTrait.PLAIN, tuple(after), files, TASK_SECONDS)
            tasks.append({"id": name, "title": name, "after": after, "files": files if graph["hints"] else ()})
        began_ms = world.now_ms
        for start in range(0, len(tasks), 40):  # a step has at most 1,000 fields
            await self._person.take_step(self._person.board.add, tasks[start : start + 40])
        await self._wait_until(lambda: world.finished_task_count == len(tasks))
        if len(merged := world.board.in_state(TaskState.MERGED)) < len(tasks):
            raise Violation(Guarantee.PROGRESS, f"only {len(merged)} of {len(tasks)} tasks are merged")
        last_ms = max(task.since_ms for task in world.board.tasks.values())
        self.figures = {FINISH_SECONDS: round((last_ms - began_ms) / 1000), CONFLICTS: len(world.runs) - len(tasks)}
