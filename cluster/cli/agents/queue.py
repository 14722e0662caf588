"""Implements ``swoosh queue``, which shows the work that is being checked or waits to be merged."""

import click

from cluster.agents.policy.reports.task_list import TASKS_FETCHED_PER_STATE
from cluster.agents.policy.status.queue_status import (
    CHECKS_SHOWN,
    WAITING_SHOWN,
    MergeQueueStatus,
    build_queue_status,
    describe_check_subject,
    format_elapsed_time,
    format_target_status,
)
from cluster.cli.agents.board import (
    get_unix_time_ms,
    run_with_cluster_client,
)
from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.output import print_json, print_table
from cluster.cli.common.project_options import project_option
from swoosh.client import Board, Client
from swoosh.state import TaskState


@click.command(epilog="Example: swoosh queue")
@project_option
@add_connection_options
def queue(connection: CommandConnection, project: str) -> None:
    """Show what is being checked, and what waits to be merged.

    It also shows the latest checks, and the recent moves of the target (the branch that work is merged into). The JSON
    output has the complete lists.
    """

    async def read(client: Client) -> MergeQueueStatus:
        board = Board(client, project)
        seen, _, recorded, *_ = await board.excerpt(each=TASKS_FETCHED_PER_STATE)
        if seen.count_in(TaskState.ACCEPTED) > TASKS_FETCHED_PER_STATE:
            seen, recorded = await board.read_with_queue()
        return build_queue_status(seen, recorded, get_unix_time_ms())

    status = run_with_cluster_client(connection, read)
    if connection.is_json_output:
        print_json(status)
        return
    click.echo("\n".join(format_target_status(status)) + "\n")
    if status.waiting:
        rows = ((each.task, format_elapsed_time(each.age_ms), each.why) for each in status.waiting[:WAITING_SHOWN])
        print_table(("TASK", "WAITING", "WHY"), rows)
    else:
        click.echo("No task waits to be merged.")
    if len(status.waiting) > WAITING_SHOWN:
        click.echo(f"and {len(status.waiting) - WAITING_SHOWN:,} more; `swoosh tasks --all` lists them")
    if status.checks:
        click.echo()
        checks = (
            (
                each.number,
                f"{format_elapsed_time(each.age_ms)} ago",
                describe_check_subject(each.purpose, (), each.tasks),
                each.result,
            )
            for each in status.checks[:CHECKS_SHOWN]
        )
        print_table(("CHECK", "ENDED", "OF", "RESULT"), checks)
