"""``swoosh plan-capacity``: how much one cluster carries, from measured figures, and how many clusters a plan needs.

It asks no node. The figures are those of docs/benchmarks.md; a test compares them.
"""

from __future__ import annotations

import math
from typing import NamedTuple

import click

from cluster.cli.formatting import size_text
from cluster.cli.messages import say
from cluster.cli.output import output_option, show

MEASURED_RATE = 531
"""Transitions a second of three nodes with 128 callers (`make bench`)."""
MEASURED_PROJECT_RATE = 392
"""Transitions a second of 32 callers on one project (`make bench`)."""
PLANNED_SHARE = 0.5
"""The part of a measured rate to plan with. The rest keeps answers quick, and lets a node catch up after a failure."""
NODE_MIB = 600
"""A node's memory without its projects: measured after a million transitions, with its write buffers full."""
PROJECT_KIB = 26
"""Memory of a project with 20 tasks. Each further task takes less than 1 KiB."""
TRANSITION_KIB = 2
"""Disk that a small transition takes until its record is removed."""
ARCHIVED_BYTES = 270
"""What a small transition takes in the archive."""
REMOVED_TASK_BYTES = 450
"""The row that a removed task leaves in the store, before compression."""
REMOVED_TASK_MEMORY_BYTES = 1_400
"""Memory of a removed task, once a node has read its project."""
DAY_SECONDS, YEAR_DAYS, GIB = 86_400, 365, 1 << 30


class Kept(NamedTuple):
    """What a cluster with a retention period keeps, in GiB. All but the archive is on each of its nodes."""

    disk_gib: float
    removed_tasks_disk_gib_per_year: float
    removed_tasks_memory_gib_per_year: float
    archive_gib_per_year: float


def kept(steps_per_day: float, retention_days: float, steps_per_task: int) -> Kept:
    """The estimate for one cluster. Removal may come a fifth of the period late, but at most 25 hours."""
    days, tasks_per_year = retention_days + min(retention_days / 5, 25 / 24), steps_per_day * YEAR_DAYS / steps_per_task
    sizes = (
        steps_per_day * days * TRANSITION_KIB * 1024,
        tasks_per_year * REMOVED_TASK_BYTES,
        tasks_per_year * REMOVED_TASK_MEMORY_BYTES,
        steps_per_day * YEAR_DAYS * ARCHIVED_BYTES,
    )
    return Kept(*(round(size / GIB, 6) for size in sizes))


@click.command(
    "plan-capacity", epilog="Example: swoosh plan-capacity --projects 20000 --agents 3000 --retention-days 30"
)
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
@click.option(
    "--retention-days",
    type=click.FloatRange(0, 36_600, min_open=True),
    help="Plan for this retention period. Default: keep everything.",
)
@click.option(
    "--steps-per-task",
    type=click.IntRange(1),
    default=60,
    show_default=True,
    help="Steps that an agent takes for one task, on average. It matters with --retention-days.",
)
@output_option
def plan_capacity(
    *,
    projects: int,
    agents: int,
    every: float,
    memory: float,
    measured: float,
    retention_days: float | None,
    steps_per_task: int,
    output: str,
) -> None:
    """Estimate the load that one cluster can carry, how many clusters you need, and their disk space."""
    if retention_days is not None and math.isnan(retention_days):
        raise click.BadParameter("expected a number of days", param_hint="--retention-days")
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
    steps_per_day = needed["transitions_per_s"] / max(wanted, 1) * DAY_SECONDS
    day_bytes = steps_per_day * TRANSITION_KIB * 1024
    disk_gib = round(day_bytes / GIB, 1)
    stays = None if retention_days is None else kept(steps_per_day, retention_days, steps_per_task)
    document = {"needed": needed, "one_cluster": carried, "clusters": wanted, "disk_gib_per_node_and_day": disk_gib}
    document["retention"] = stays and stays._asdict()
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
    if stays is None:
        say(f"Without a retention period, that is {size_text(day_bytes * YEAR_DAYS)} a year; see --retention-days.")
    else:
        disk, of_tasks, in_memory, archive = (size_text(gib * GIB) for gib in stays)
        say(f"With the retention period, each node keeps about {disk} of that.")
        say(f"Removed tasks add {of_tasks} of disk and up to {in_memory} of memory a year.")
        say(f"The archive of a cluster, if it has one, grows by {archive} a year.")
    if agents / every / projects > MEASURED_PROJECT_RATE:
        say(
            f"One project takes {MEASURED_PROJECT_RATE} transitions per second at most, however many clusters there "
            "are. Divide the work into more projects."
        )
