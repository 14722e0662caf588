"""Measures what forwarding costs: the processor time for an agent's step to any node, against the same to the leader.

The agents' connections are spread evenly over the nodes, as a balancer of connections does it. Both ways take short
turns on the same cluster, and so does the last release on its own. Each turn gives one ratio.
"""

from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path

from chaos.bench.cpu_time import CpuRatio, format_medians
from chaos.bench.load import Figures, measure_until_answered
from chaos.bench.nodes import Nodes
from chaos.bench.systems import SWOOSH
from chaos.bench.warm_servers import System, start_warm_servers
from chaos.bench.workloads import AGENTS, callers
from chaos.live.tools import LAST_RELEASE, unpack_version
from chaos.output import markdown_table

RATIO_MAX = 1.35
RATIO_GOAL = 1.2
AGENT_COUNTS = (AGENTS.callers, 6)
ANY_NODE = "to any node"
LEADER = "to the leader"

Rounds = Mapping[str, Mapping[str, Sequence[Figures]]]
"""Holds the figures of each round, by row and way."""


def _name_row(system: str, agents: int) -> str:
    return f"{agents} agents, {system}"


async def run(rounds: int, seconds: float, directory: Path) -> Rounds:
    """Measure both ways for each number of agents."""
    directory.mkdir()
    release = partial(Nodes, version=unpack_version(LAST_RELEASE, directory / "release"))
    systems: dict[str, System] = {SWOOSH: Nodes, LAST_RELEASE: release}
    found: dict[str, dict[str, list[Figures]]] = {}
    for agents in AGENT_COUNTS:
        print(f"Forwarding: {agents} agents", flush=True)
        workload = AGENTS._replace(callers=agents)
        async with start_warm_servers(systems, workload, directory) as started:
            turns = [(name, way) for name in systems for way in (ANY_NODE, LEADER)]
            for number in range(rounds):
                for name, way in reversed(turns) if number % 2 else turns:
                    nodes = started[name].peer
                    assert isinstance(nodes, Nodes)
                    addresses = nodes.addresses if way == ANY_NODE else await nodes.leader()
                    async with callers(nodes, addresses, workload, ()) as requests:
                        figures = await measure_until_answered(requests, nodes.pids, seconds)
                    found.setdefault(_name_row(name, agents), {}).setdefault(way, []).append(figures)
    return found


def format_table(rounds: Rounds) -> list[str]:
    """Format the median processor times, their ratio, the rates, and the refused requests."""
    rows = [
        [
            title,
            *(format_medians(each) for each in ways.values()),
            str(CpuRatio.of(ways, LEADER, ANY_NODE) or "-"),
            " / ".join(f"{sum(each.rate for each in figures) / len(figures):,.0f}" for figures in ways.values()),
            " / ".join(f"{sum(each.retried for each in figures):,}" for figures in ways.values()),
        ]
        for title, ways in rounds.items()
    ]
    ratio = f"ratio (limit {RATIO_MAX:g}, goal {RATIO_GOAL:g})"
    head = ["CPU µs for a step (busiest node)", ANY_NODE, LEADER, ratio, "steps a second", "refusals retried"]
    return markdown_table(head, "<>>>>>", rows)


def list_missed_limits(rounds: Rounds) -> Iterator[str]:
    """Describe this version's rows that have no ratio, or whose whole confidence interval is above the limit."""
    for title in (_name_row(SWOOSH, agents) for agents in AGENT_COUNTS):
        if (ratio := CpuRatio.of(rounds[title], LEADER, ANY_NODE)) is None:
            yield f"{title}: there is no round in which both ways completed a request"
        elif ratio.low > RATIO_MAX:
            yield f"{title}: a step to any node takes {ratio.median:.2f} of the CPU time; the limit is {RATIO_MAX:g}"
