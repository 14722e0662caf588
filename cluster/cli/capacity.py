"""``swoosh plan-capacity``: how much one cluster carries, from measured figures, and how many clusters a plan needs.

It asks no node. The figures are those of docs/benchmarks.md; a test compares them.
"""

from __future__ import annotations

import math

import click

from cluster.cli.shared import output_option, say, show

MEASURED_RATE = 576
"""Transitions a second of three nodes with 128 callers (`make bench`)."""
MEASURED_PROJECT_RATE = 630
"""Transitions a second of 32 callers on one project (`make bench`)."""
PLANNED_SHARE = 0.5
"""The part of a measured rate to plan with. The rest keeps answers quick, and lets a node catch up after a failure."""
NODE_MIB = 600
"""A node's memory without its projects: measured after a million transitions, with its write buffers full."""
PROJECT_KIB = 26
"""Memory of a project with 20 tasks. Each further task takes less than 1 KiB."""
TRANSITION_KIB = 2
"""Disk that a small transition takes for good."""


@click.command("plan-capacity", epilog="Example: swoosh plan-capacity --projects 20000 --agents 3000")
@click.option("--projects", type=click.IntRange(1), default=100, show_default=True, help="Projects in use.")
@click.option("--agents", type=click.IntRange(1), default=100, show_default=True, help="Agents that work at once.")
@click.option(
    "--every",
    type=click.FloatRange(0.01),
    default=30.0,
    show_default=True,
    help="Seconds between two steps that an agent asks for, on average.",
)
@click.option(
    "--memory", type=click.FloatRange(0.5), default=4.0, show_default=True, help="Memory of each node, in GiB."
)
@click.option(
    "--measured",
    type=click.FloatRange(1),
    default=lambda: MEASURED_RATE,  # a measurement, which is no promise of a release
    show_default=f"{MEASURED_RATE:,}",
    help="Transitions per second that three nodes on your machines took in `make bench`, with 128 callers.",
)
@output_option
def plan_capacity(projects: int, agents: int, every: float, memory: float, measured: float, output: str) -> None:
    """Estimate the load that one cluster can carry, and how many clusters you need."""
    planned = measured * PLANNED_SHARE
    needed = {"transitions_per_s": agents / every, "agents": agents, "projects": projects}
    carried = {
        "transitions_per_s": planned,
        "agents": int(planned * every),
        "projects": max(0, int((memory * 1024 - NODE_MIB) * 1024 / PROJECT_KIB)),
    }
    wanted = 0  # no number is enough if the nodes have too little memory
    if carried["projects"]:
        wanted = max(1, *(math.ceil(needed[each] / carried[each]) for each in ("transitions_per_s", "projects")))
    disk_gib = round(needed["transitions_per_s"] / max(wanted, 1) * 86_400 * TRANSITION_KIB / (1 << 20), 1)
    document = {"needed": needed, "one_cluster": carried, "clusters": wanted, "disk_gib_per_node_and_day": disk_gib}
    rows = [
        ("transitions per second", f"{agents / every:,.1f}", f"{planned:,.0f}"),
        ("agents", f"{agents:,}", f"{carried['agents']:,}"),
        ("projects in use", f"{projects:,}", f"{carried['projects']:,}"),
    ]
    show(output, document, ("", "YOU NEED", "ONE CLUSTER CARRIES"), rows)
    if output == "json":
        return
    if wanted == 0:
        say(f"A node needs more than {NODE_MIB} MiB of memory.")
    elif wanted == 1:
        say("One cluster is enough.")
    else:
        say(f"Run {wanted} clusters, and give each project to one of them: docs/operations.md, Several clusters.")
    say(f"Each node writes up to {disk_gib:,} GiB a day.")
    if agents / every / projects > MEASURED_PROJECT_RATE:
        say(
            f"One project takes {MEASURED_PROJECT_RATE} transitions per second at most, however many clusters there "
            "are. Divide the work into more projects."
        )
