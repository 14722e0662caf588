"""Measures what TLS and restricted reads cost: the nodes' processor time behind HAProxy, against an open cluster's.

HAProxy speaks TLS to the secured nodes. Its own time is not counted, so the callers reach it without TLS. The secured
cluster, the open one and the last release's open one take short turns, and each turn gives one ratio.
"""

from collections.abc import Iterator
from functools import partial
from pathlib import Path

from chaos.bench.cpu_time import CpuRatio, Rounds, format_medians, measure_in_turns
from chaos.bench.nodes import Nodes
from chaos.bench.warm_servers import System
from chaos.bench.workloads import BALANCED_AGENTS, READS, Route
from chaos.live.tools import LAST_RELEASE, explain_missing_program, unpack_version
from chaos.output import markdown_table

SECURED = "secured"
OPEN = "open"
RATIOS_MAX = {(SECURED, OPEN): 1.15, (OPEN, LAST_RELEASE): 1.05}
"""Limits the processor time for an agent's step in one system, as a share of that in another."""
WORKLOADS = (BALANCED_AGENTS, READS._replace(title="32 readers through HAProxy", route=Route.HAPROXY))


async def run(rounds: int, seconds: float, directory: Path) -> Rounds:
    """Measure the agents' steps, and reads with a key's token."""
    if reason := explain_missing_program("haproxy"):
        print(f"A secured cluster is not measured: {reason}", flush=True)
        return {}
    directory.mkdir()
    nodes = partial(Nodes, trusts_proxy=True)
    release = unpack_version(LAST_RELEASE, directory / "release", "deploy/haproxy")
    systems: dict[str, System] = {
        SECURED: partial(nodes, is_secured=True),
        OPEN: nodes,
        LAST_RELEASE: partial(nodes, version=release),
    }
    return {each.title: await measure_in_turns(systems, each, rounds, seconds, directory) for each in WORKLOADS}


def format_table(rounds: Rounds) -> list[str]:
    """Format the median processor times, their ratios, and the refused requests."""
    rows = [
        [
            title,
            *map(format_medians, systems.values()),
            *(str(CpuRatio.of(systems, other, own) or "-") for own, other in RATIOS_MAX),
            " / ".join(f"{sum(each.retried for each in figures):,}" for figures in systems.values()),
        ]
        for title, systems in rounds.items()
    ]
    ratios = (f"{own} ÷ {other}" for own, other in RATIOS_MAX)
    head = ["CPU µs for a request (busiest node)", SECURED, OPEN, LAST_RELEASE, *ratios, "refusals retried"]
    return markdown_table(head, "<>>>>>>", rows)


def list_missed_limits(rounds: Rounds) -> Iterator[str]:
    """Describe the agents' ratios that are missing, or whose whole confidence interval is above their limit."""
    for (own, other), limit in RATIOS_MAX.items():
        if (ratio := CpuRatio.of(rounds[BALANCED_AGENTS.title], other, own)) is None:
            yield f"{own} ÷ {other}: there is no round in which both completed a request"
        elif ratio.low > limit:
            yield f"{own} ÷ {other}: a step takes {ratio.median:.2f} of the CPU time; the limit is {limit:g}"
