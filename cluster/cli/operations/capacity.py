"""Implements ``swoosh plan-capacity``, which estimates one cluster's capacity and the number of clusters needed.

The command contacts no node. Its constants come from the measurements in docs/figures.md, and a test checks that
they still match that page.
"""

import math
from typing import NamedTuple

import click
from humanize import naturalsize

from cluster.cli.common.messages import print_message
from cluster.cli.common.output import output_option, print_result
from cluster.common.durations import SecondsRange

MEASURED_TRANSITIONS_PER_SECOND = 691
"""Is the number of transitions per second that three nodes with 128 callers handled in `make bench`."""
MEASURED_PROJECT_TRANSITIONS_PER_SECOND = 662
"""Is the number of transitions per second that one project with 32 callers handled in `make bench`."""
TARGET_UTILIZATION = 0.5
"""Is the fraction of a cluster's measured throughput that the capacity estimate plans to use.

The spare capacity keeps responses quick, and lets a node catch up after a failure.
"""
NODE_BASE_MEMORY_MIB = 600
"""Is the memory that a node needs apart from the memory for its projects.

The value was measured after a million transitions, with full write buffers.
"""
PROJECT_MEMORY_KIB = 43
"""Is the memory that a node needs for a project with 20 tasks."""
PROJECT_CACHE_KIB = 56
"""Is what such a project counts toward ``project_cache_mib``, which includes room for the indexes of its board."""
TRANSITION_DISK_KIB = 2
"""Is the disk space that the record of a small transition takes on a node, until the record is removed after the
retention period.
"""
ARCHIVED_TRANSITION_BYTES = 337
"""Is the space that the record of a small transition takes in the archive."""
REMOVED_TASK_DISK_BYTES = 456
"""Is the size, before compression, of the row that stays in a node's store when a task is removed after the
retention period.
"""
REMOVED_TASK_MEMORY_BYTES = 2_000
"""Is the memory that a task which was removed after the retention period still takes, once a node has loaded the
task's project.
"""
RUNNER_MEMORY_MB = 152
"""Is the memory of the active runner in the aged project of `make bench NAME=idle`."""
DAY_SECONDS = 86_400
YEAR_DAYS = 365
GIB = 1 << 30


class RetentionStorageEstimate(NamedTuple):
    """Holds the storage that a cluster with a retention period needs, in GiB.

    All figures except the archive are per node.
    """

    disk_gib: float
    removed_tasks_disk_gib_per_year: float
    removed_tasks_memory_gib_per_year: float
    archive_gib_per_year: float


def estimate_retained_storage(
    steps_per_day: float, retention_days: float, steps_per_task: int
) -> RetentionStorageEstimate:
    """Estimate the storage that one cluster needs with a retention period of ``retention_days``.

    Assume that old records are removed late. The assumed delay is a fifth of the retention period, but at most 25
    hours.
    """
    days = retention_days + min(retention_days / 5, 25 / 24)
    tasks_per_year = steps_per_day * YEAR_DAYS / steps_per_task
    sizes = (
        steps_per_day * days * TRANSITION_DISK_KIB * 1024,
        tasks_per_year * REMOVED_TASK_DISK_BYTES,
        tasks_per_year * REMOVED_TASK_MEMORY_BYTES,
        steps_per_day * YEAR_DAYS * ARCHIVED_TRANSITION_BYTES,
    )
    return RetentionStorageEstimate(*(round(size / GIB, 6) for size in sizes))


@click.command(
    "plan-capacity", epilog="Example: swoosh plan-capacity --projects 20000 --agents 3000 --retention-days 30"
)
@click.option("--projects", type=click.IntRange(1), default=100, show_default=True, help="Projects in use.")
@click.option("--agents", type=click.IntRange(1), default=100, show_default=True, help="Agents that work at once.")
@click.option(
    "--every",
    type=SecondsRange(0.01),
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
    default=lambda: MEASURED_TRANSITIONS_PER_SECOND,  # a measurement, which is no promise of a release
    show_default=f"{MEASURED_TRANSITIONS_PER_SECOND:,}",
    help="Transitions per second that three nodes on your machines reached in `make bench`, with 128 callers.",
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
    """Estimate how many clusters and how much disk space your load needs."""
    if retention_days is not None and math.isnan(retention_days):
        raise click.BadParameter("expected a number of days", param_hint="--retention-days")
    planned = measured * TARGET_UTILIZATION
    needed = {"transitions_per_s": agents / every, "agents": agents, "projects": projects}
    carried = {
        "transitions_per_s": planned,
        "agents": int(planned * every),
        "projects": max(0, int((memory * 1024 - NODE_BASE_MEMORY_MIB) * 1024 / PROJECT_MEMORY_KIB)),
    }
    wanted = 0  # no number is enough if the nodes have too little memory
    if carried["projects"]:
        wanted = max(1, *(math.ceil(needed[each] / carried[each]) for each in ("transitions_per_s", "projects")))
    steps_per_day = needed["transitions_per_s"] / max(wanted, 1) * DAY_SECONDS
    day_bytes = steps_per_day * TRANSITION_DISK_KIB * 1024
    disk_gib = round(day_bytes / GIB, 1)
    stays = None if retention_days is None else estimate_retained_storage(steps_per_day, retention_days, steps_per_task)
    document = {"needed": needed, "one_cluster": carried, "clusters": wanted, "disk_gib_per_node_and_day": disk_gib}
    document["retention"] = stays and stays._asdict()
    rows = [
        ("transitions per second", f"{agents / every:,.1f}", f"{planned:,.0f}"),
        ("agents", f"{agents:,}", f"{carried['agents']:,}"),
        ("projects in use", f"{projects:,}", f"{carried['projects']:,}"),
    ]
    print_result(output, document, ("", "YOU NEED", "ONE CLUSTER CARRIES"), rows)
    if output == "json":
        return
    if wanted == 0:
        print_message(f"A node needs more than {NODE_BASE_MEMORY_MIB} MiB of memory.")
    elif wanted == 1:
        print_message("One cluster is enough.")
    else:
        print_message(f"Run {wanted} clusters, and give each project to one of them: docs/operations.md#plan-capacity.")
    if wanted:
        cache_mib = math.ceil(projects / wanted * PROJECT_CACHE_KIB / 1024)
        print_message(f"With 20 tasks in each project, project_cache_mib must be at least {cache_mib}.")
    print_message(f"Each node writes up to {naturalsize(day_bytes, binary=True)} a day.")
    if stays is None:
        yearly = naturalsize(day_bytes * YEAR_DAYS, binary=True)
        print_message(f"Without a retention period, that is {yearly} a year; see --retention-days.")
    else:
        disk, of_tasks, in_memory, archive = (naturalsize(gib * GIB, binary=True) for gib in stays)
        print_message(f"With the retention period, each node keeps about {disk} of that.")
        print_message(
            f"The ids and outcomes of removed tasks stay, and add {of_tasks} of disk a year. "
            f"In projects that remain in use, they also add up to {in_memory} of memory a year."
        )
        print_message(f"The archive of a cluster, if it has one, grows by {archive} a year.")
    print_message(
        "An idle runner adds no records. "
        f"With 2,500 finished tasks, it needs about {RUNNER_MEMORY_MB} MB of memory on its machine."
    )
    if agents / every / projects > MEASURED_PROJECT_TRANSITIONS_PER_SECOND:
        print_message(
            f"One project takes {MEASURED_PROJECT_TRANSITIONS_PER_SECOND} transitions per second at most, "
            "however many clusters there "
            "are. Divide the work into more projects."
        )
