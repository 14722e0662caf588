"""Implements ``swoosh tasks``, which lists the tasks of a project."""

from contextlib import suppress

import click
import msgspec
from click.core import ParameterSource

from cluster.agents.policy.reports import task_list
from cluster.agents.policy.scheduling.routing import PresentWorkerPools
from cluster.agents.policy.status import task_wording
from cluster.agents.policy.status.queue_status import format_elapsed_time, get_running_check
from cluster.agents.policy.views.source import BoardViewInputs
from cluster.cli.agents import council_tasks
from cluster.cli.agents.board import (
    find_current_repository,
    get_unix_time_ms,
    run_with_cluster_client,
)
from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.erased import fetch_erasure_notice
from cluster.cli.common.messages import print_message
from cluster.cli.common.output import print_json, print_table
from cluster.cli.common.project_options import project_option
from cluster.common.text import to_one_line
from swoosh.client import Board, Client
from swoosh.client.task_index import list_open_tasks_in_start_order
from swoosh.client.tasks import BoardExcerpt, FullBoardSnapshot


@click.command(epilog="Example: swoosh tasks --all")
@project_option
@click.option("--all", "everything", is_flag=True, help="List every task, including merged and dropped ones.")
@add_connection_options
def tasks(connection: CommandConnection, project: str, everything: bool) -> None:
    """List the tasks, with their state, their agent and what they wait for.

    Tasks that need you come first, and then tasks in progress. Open tasks follow, in the order in which agents will
    take them. On a large board, only the first tasks of each state are listed. The JSON output has all of them. Tasks
    that were removed after the retention period are only counted. A council's tasks are listed separately, including
    the tasks of its earlier cycles.

    SINCE is how long the task has been in its state. WHAT is its title, followed by what it waits for.
    """

    async def read(client: Client) -> BoardExcerpt:
        if not everything and not connection.is_json_output:
            return await Board(client, project).excerpt(each=task_list.TASKS_FETCHED_PER_STATE)
        seen, queue, usage, pools = await Board(client, project).snapshot()
        kept = (name for name, task in seen.tasks.items() if not task.removed)
        return BoardExcerpt(
            seen, list(dict.fromkeys([*list_open_tasks_in_start_order(seen.tasks), *kept])), queue, usage, pools
        )

    seen, names, queue, usage, pools = run_with_cluster_client(connection, read)
    if not seen.tasks and (erased := connection.run_with_client(lambda client: fetch_erasure_notice(client, project))):
        print_message(erased)
    limit = None if everything or connection.is_json_output else council_tasks.DEFAULT_LISTED_TASKS
    council = connection.run_with_client(lambda client: council_tasks.fetch_council_tasks(client, project, limit=limit))
    if connection.is_json_output:
        kept = {name: task for name, task in seen.tasks.items() if not task.removed}
        of_council = {"council_tasks": council.tasks} if council.tasks else {}
        print_json(
            msgspec.to_builtins({"rules": seen.rules, "tasks": kept, "removed": seen.totals.removed, **of_council})
        )
        return
    if council.total or council.removed:
        council_tasks.print_council_tasks(council)
        council_tasks.print_project_status(connection, project)
        if not seen.tasks:
            return
    elif not seen.tasks and council_tasks.has_council(connection, project):
        council_tasks.print_project_status(connection, project)
        return
    now = get_unix_time_ms()
    rows = []
    shown = (
        task_list.sort_tasks_by_urgency(seen, names) if everything else task_list.select_most_urgent_tasks(seen, names)
    )
    for name in shown:
        task = seen.tasks[name]
        what = task_wording.format_task_summary(
            name, seen, get_running_check(queue, now), PresentWorkerPools.from_announced_pools(pools, now)
        )
        rows.append((name, task.state, to_one_line(task.agent), format_elapsed_time(now - task.since_ms), what))
    print_table(("TASK", "STATE", "AGENT", "SINCE", "WHAT"), rows)
    if not everything and (rest := task_list.describe_hidden_tasks(seen, shown)):
        print_message(rest)
    if seen.totals.removed:
        print_message(task_wording.describe_removed_task_count(seen.totals.removed))
    for line in task_list.format_task_list_footer(
        _build_board_view_source(connection, project, FullBoardSnapshot(seen, queue, usage, pools), now), shown
    ):
        print_message(line)
    if seen.tasks and click.get_current_context().get_parameter_source("project") is ParameterSource.COMMANDLINE:
        print_message(f"Commands about these tasks need --project {project}.")


def _build_board_view_source(
    connection: CommandConnection, project: str, snapshot: FullBoardSnapshot, now: int
) -> BoardViewInputs:
    """Build the data from which views of the board are rendered.

    If the board belongs to the current repository, combine the board's ``snapshot`` with the local records of `swoosh
    up`.
    """
    from cluster.agents.local.records import build_board_view_source

    home = connection.own_nodes.home if connection.own_nodes else find_current_repository()
    with suppress(OSError, ValueError):  # the repository belongs to no cluster
        if home and set(home.read_membership().endpoints) & set(connection.endpoints):
            return build_board_view_source(home, project, snapshot, now)
    return BoardViewInputs(project, snapshot, now)
