"""``make bench NAME=scheduling``: how soon simulated agents finish random graphs of tasks, and with how many conflicts.

The pools, the merger and the node are the real ones, on virtual time. So the figures do not depend on the machine.
The run fails if a mean time is more than ``EXCESS_MAX`` above its lower bound.
"""

import os
import random
import statistics
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import product

from chaos.output import append, markdown_table
from chaos.simulation.agents import schedules
from chaos.simulation.agents.schedules import CONFLICTS, FINISH_SECONDS, TASK_SECONDS
from chaos.simulation.parallel import run_in_parallel
from chaos.simulation.patching import wrap_attribute
from chaos.simulation.plan import Plan
from cluster.chaos.result import RunVerdict
from swoosh.client import task_order
from swoosh.state import PRIORITY_NORMAL

Graph = dict[str, list[str]]
"""The dependencies of each task. A task comes after those that it needs, as in a plan."""

TASKS = {5: 30, 20: 100}
"""How many tasks a graph has, by the number of agents."""
GRAPHS = 3
EXCESS_MAX = 0.15


def _draw_sparse_graph(chance: random.Random, size: int) -> Graph:
    """Each task needs up to two of all the tasks before it."""
    names = [f"t{number}" for number in range(size)]
    return {name: chance.sample(names[:at], min(at, chance.randint(0, 2))) for at, name in enumerate(names)}


def _draw_layered_graph(chance: random.Random, size: int) -> Graph:
    """Each task lies in one of five layers, and needs one to three tasks of the layer before."""
    depths = sorted(chance.randrange(5) for _ in range(size))
    graph: Graph = {}
    for number, depth in enumerate(depths):
        before = [f"t{other}" for other, each in enumerate(depths) if each == depth - 1]
        graph[f"t{number}"] = chance.sample(before, min(len(before), chance.randint(1, 3)))
    return graph


def _draw_chains(chance: random.Random, size: int) -> Graph:
    """Independent chains of one to six tasks."""
    graph: Graph = {}
    while (first := len(graph)) < size:
        for number in range(first, min(size, first + chance.choice([1, 1, 1, 2, 2, 3, 4, 6]))):
            graph[f"t{number}"] = [f"t{number - 1}"] if number > first else []
    return graph


FAMILIES: dict[str, Callable[[random.Random, int], Graph]] = {
    "sparse": _draw_sparse_graph,
    "layers": _draw_layered_graph,
    "chains": _draw_chains,
}


def lower_bound(graph: Graph, agents: int) -> float:
    """Return the longer of the critical path and the total work divided by the agents, in seconds."""
    lengths: dict[str, int] = {}
    for name, after in graph.items():
        lengths[name] = 1 + max((lengths[each] for each in after), default=0)
    return TASK_SECONDS * max(*lengths.values(), len(graph) / agents)


def _prepare_process(by_addition: bool) -> None:
    """Prepare a process. With ``by_addition``, all tasks seem equally urgent to it, and none seems to begin a chain."""

    def as_added(_tasks: object, unfinished: Iterable[str]) -> dict[str, task_order.TaskRank]:
        return {name: task_order.TaskRank(place, PRIORITY_NORMAL, 1) for place, name in enumerate(unfinished)}

    if by_addition:
        wrap_attribute(task_order, "compute_start_order_ranks", lambda _: as_added)


def _simulate_plans(plans: Sequence[Plan], *, by_addition: bool = False) -> list[Mapping[str, int]]:
    """Return the figures of each plan. Their seeds differ."""
    found = {}
    for result in run_in_parallel(
        schedules.run_plan, plans, os.cpu_count() or 1, prepare=(_prepare_process, by_addition)
    ):
        if result.violation:
            raise RuntimeError(f"the simulation has found a fault: {result.violation}")
        found[result.seed] = result.counts
    return [found[plan.seed] for plan in plans]


def _measure_times() -> Iterator[tuple[str, int, float, float]]:
    """For each family and number of agents: the mean excess over the lower bound, also in the order of addition."""
    cases = list(product(TASKS, FAMILIES, range(GRAPHS)))
    graphs = [FAMILIES[family](random.Random(f"{family}/{each}"), TASKS[agents]) for agents, family, each in cases]
    plans = [
        schedules.build_graph_plan(seed, cases[seed][0], graph, {}, hints=False) for seed, graph in enumerate(graphs)
    ]
    bounds = [lower_bound(graph, case[0]) for graph, case in zip(graphs, cases, strict=True)]
    orders = [_simulate_plans(plans), _simulate_plans(plans, by_addition=True)]
    for agents, family in product(TASKS, (*FAMILIES, "all")):
        seeds = [seed for seed, case in enumerate(cases) if case[0] == agents and family in (case[1], "all")]
        now, before = (statistics.mean(each[at][FINISH_SECONDS] / bounds[at] - 1 for at in seeds) for each in orders)
        yield family, agents, now, before


def _measure_conflicts() -> Iterator[tuple[int, int, int, int, int, int]]:
    """Return, for each number of agents: the tasks, and then conflicts and seconds, each with hints and without."""
    plans: list[Plan] = []
    for agents, size in TASKS.items():
        chance = random.Random(f"files/{agents}")
        files = {f"t{number}": [f"shared-{chance.randrange(size // 2)}"] for number in range(size)}
        for hints in (True, False):
            plans.append(
                schedules.build_graph_plan(len(plans), agents, {name: [] for name in files}, files, hints=hints)
            )
    found = _simulate_plans(plans)
    for (agents, size), hinted, plain in zip(TASKS.items(), found[::2], found[1::2], strict=True):
        yield agents, size, hinted[CONFLICTS], plain[CONFLICTS], hinted[FINISH_SECONDS], plain[FINISH_SECONDS]


def main() -> RunVerdict:
    """Measure, and print two tables."""
    began = time.monotonic()
    times = list(_measure_times())
    conflicts = list(_measure_conflicts())
    append("scheduling", {"times": times, "conflicts": conflicts})
    rows = [(family, str(agents), f"{now:.1%}", f"{before:.1%}") for family, agents, now, before in times]
    lines = markdown_table(("graphs", "agents", "above the lower bound", "in the order of addition"), "<>>>", rows)
    head = ("agents", "tasks", "conflicts with hints", "without", "seconds with hints", "without")
    lines += markdown_table(head, ">" * len(head), [[str(each) for each in row] for row in conflicts])
    print(*lines, f"This took {time.monotonic() - began:.0f} s.", sep="\n")
    return (
        RunVerdict.HELD
        if all(now <= EXCESS_MAX for family, _, now, _ in times if family == "all")
        else RunVerdict.VIOLATED
    )


if __name__ == "__main__":
    sys.exit(main())
