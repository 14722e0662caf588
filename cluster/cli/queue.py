"""``swoosh queue``: what is being checked, and what waits to be merged."""

from __future__ import annotations

import click

from cluster.agents.policy.reports.task_list import FETCHED
from cluster.agents.policy.status.queue_status import (
    CHECKS_SHOWN,
    WAITING_SHOWN,
    QueueStatus,
    checked_text,
    elapsed,
    queue_status,
    target_lines,
)
from cluster.cli.board import OLDER_CHART, ask, now_ms, records_merges
from cluster.cli.connection import Connection, connected
from cluster.cli.messages import say
from cluster.cli.output import print_json, print_table
from cluster.cli.project_options import project_option
from swoosh.client import Board, Client
from swoosh.state import TaskState


@click.command(epilog="Example: swoosh queue")
@project_option
@connected
def queue(connection: Connection, project: str) -> None:
    """Show what is being checked, and what waits to be merged.

    It also shows the latest checks, and the recent moves of the target (the branch that work is merged into). The JSON
    output has the complete lists.
    """

    async def read(client: Client) -> QueueStatus:
        board = Board(client, project)
        seen, _, recorded, *_ = await board.excerpt(each=FETCHED)
        if seen.count_in(TaskState.ACCEPTED) > FETCHED:
            seen, recorded = await board.read_with_queue()
        if not await records_merges(client, recorded):
            say(f"Only the waiting tasks are shown: {OLDER_CHART}.")
        return queue_status(seen, recorded, now_ms())

    status = ask(connection, read)
    if connection.as_json:
        print_json(status)
        return
    click.echo("\n".join(target_lines(status)) + "\n")
    if status.waiting:
        rows = ((each.task, elapsed(each.age_ms), each.why) for each in status.waiting[:WAITING_SHOWN])
        print_table(("TASK", "WAITING", "WHY"), rows)
    else:
        click.echo("No task waits to be merged.")
    if len(status.waiting) > WAITING_SHOWN:
        click.echo(f"and {len(status.waiting) - WAITING_SHOWN:,} more; `swoosh tasks --all` lists them")
    if status.checks:
        click.echo()
        checks = (
            (each.number, f"{elapsed(each.age_ms)} ago", checked_text(each.purpose, (), each.tasks), each.result)
            for each in status.checks[:CHECKS_SHOWN]
        )
        print_table(("CHECK", "ENDED", "OF", "RESULT"), checks)
