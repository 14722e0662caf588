"""Implements ``make sim-hours``, which checks that a node's memory does not grow as time passes.

Real nodes show within an hour what grows with each transition (bench/steady.py). What grows with each heartbeat,
license or snapshot shows only after many hours, which take minutes on virtual time. This module measures the Python
objects that a node can reach, with its tasks and timers. It cannot see into RocksDB, sockets or the variables of
modules.
"""

import gc
import sys
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import closing
from types import FunctionType, ModuleType

from chaos.simulation.node import NodeHost, NodeProcess
from chaos.simulation.plan import Plan, PlanBuilder, add_calls
from chaos.simulation.run import Simulation
from cluster.chaos.result import RunVerdict
from cluster.storage.kv import MemoryKeyValue

SEED = 1
NODES = 3
CALLS_A_SECOND = 0.1
MEASUREMENTS = 10
KIB = 1 << 10
GROWTH_BYTES_MAX = 256 * KIB
"""A node may grow this much in the second half of a run. Bounded lists, such as that of refused keys, still fill."""

BytesByType = Counter[str]
"""Counts bytes by the name of the objects' type."""


def check_memory_growth(hours: float) -> RunVerdict:
    """Run without faults, print each node's size from time to time, and return whether any node has grown."""
    plan = _build_plan(hours * 3600)
    seen: dict[str, list[BytesByType]] = {name: [] for name in plan.names}

    def measure_nodes(hosts: Mapping[str, NodeHost]) -> None:
        for name, host in hosts.items():
            assert host.process is not None
            seen[name].append(measure_reachable_bytes(host.process))
        sizes = ", ".join(f"{name} {each[-1].total() // KIB:,}" for name, each in seen.items())
        print(f"  after {hours * len(seen[plan.names[0]]) / MEASUREMENTS:g} h: {sizes} KiB", flush=True)

    with closing(Simulation(plan)) as simulation:
        for number in range(1, MEASUREMENTS + 1):
            simulation.schedule_inspection(plan.seconds * number / MEASUREMENTS, measure_nodes)
        violation = simulation.run_all_phases()
    wrong = (
        [str(violation)] if violation else [f"{name} {how}" for name in seen if (how := describe_growth(seen[name]))]
    )
    ending = RunVerdict.VIOLATED if wrong else RunVerdict.HELD
    print(*wrong, f"hours: {ending.name}", sep="\n")
    return ending


def _build_plan(seconds: float) -> Plan:
    builder = PlanBuilder(SEED, NODES)
    add_calls(builder, CALLS_A_SECOND, seconds)
    steps = tuple(builder.steps)
    return Plan(
        SEED, NODES, seconds=seconds, heartbeat=0.15, snapshot_every=1_000, keep_entries=100, rarer=600, steps=steps
    )


def describe_growth(seen: Sequence[BytesByType]) -> str:
    """Describe what has grown in the second half of a run. Return an empty text if the growth is within the limit."""
    middle = seen[len(seen) // 2 - 1]
    last = seen[-1]
    if (more := last.total() - middle.total()) <= GROWTH_BYTES_MAX:
        return ""
    return f"grew by {more // KIB:,} KiB, most in: {', '.join(kind for kind, _ in (last - middle).most_common(3))}"


def measure_reachable_bytes(process: NodeProcess) -> BytesByType:
    """Measure all objects that a process can reach without passing through the simulation, its disk, or code."""
    held: BytesByType = Counter()
    known: set[int] = set()
    waiting = [*vars(process).values(), *(timer.callback for timer in process.clock.timers)]
    while waiting:
        each = waiting.pop()
        is_outside = type(each).__module__.startswith("chaos.") or isinstance(each, MemoryKeyValue | ModuleType | type)
        if id(each) not in known and not is_outside:
            known.add(id(each))
            held[type(each).__name__] += sys.getsizeof(each)
            waiting += (each.__closure__ or ()) if isinstance(each, FunctionType) else gc.get_referents(each)
    return held
