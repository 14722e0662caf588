"""Implements ``swoosh outbox``, which shows why records wait for delivery to outside systems or are blocked, and lets
an admin intervene.

Only the leader delivers records, so the command's requests are for that node.
"""

from typing import Any

import click

from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.errors import run_async_command
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.options import yes_option
from cluster.cli.common.output import print_json, print_table
from cluster.cli.common.project_options import create_key_option
from cluster.cli.common.questions import confirm_or_abort
from cluster.cli.operations.leader import find_leader
from swoosh.client import Key

OUTBOX_COLUMNS = ("OUTBOX", "SINK", "BACKLOG", "OLDEST", "DELIVERED", "FAILED", "REFUSED", "BLOCKED")
BLOCKED_RECORD_COLUMNS = ("OUTBOX", "PROJECT", "SEQ", "REASON")


@click.group()
def outbox() -> None:
    """Show and fix the delivery of records to other systems."""


@outbox.command(epilog="Example: swoosh outbox show")
@add_connection_options
def show(connection: CommandConnection) -> None:
    """Show the records that wait to be delivered.

    The leader has one outbox for each receiving system. This also shows which records block which projects.
    """
    found = run_async_command(_fetch_outboxes(connection))
    if connection.is_json_output:
        print_json(found)
        return
    outboxes = found["outboxes"].items()
    print_table(OUTBOX_COLUMNS, [_build_outbox_row(name, each) for name, each in outboxes])
    for title in ("held", "passed_over"):
        rows = [(name, row["project"], row["seq"], row["reason"]) for name, each in outboxes for row in each[title]]
        if rows:
            print_table(BLOCKED_RECORD_COLUMNS, rows, title=title.replace("_", " "))
    for name, each in outboxes:
        if each["trouble"]:
            print_message(f"{name}: {each['trouble']}")


@outbox.command(epilog="Example: swoosh outbox retry bubble --key admin.pem")
@click.argument("name", type=click.Choice(["bubble", "slurp"]))
@create_key_option("An admin's key")
@add_connection_options
def retry(connection: CommandConnection, name: str, key: Key) -> None:
    """Retry all waiting deliveries of an outbox now.

    Use it after the receiving system has been repaired.
    """
    run_async_command(_send_admin_order_to_leader(connection, key, "outbox-retry", name))
    print_message(f"{name}: retrying everything that waits")


@outbox.command(epilog="Example: swoosh outbox pass-over bubble atlas 17 --key admin.pem")
@click.argument("name", type=click.Choice(["bubble", "slurp"]))
@click.argument("project")
@click.argument("seq", type=click.IntRange(min=1))
@yes_option
@create_key_option("An admin's key")
@add_connection_options
def pass_over(connection: CommandConnection, name: str, project: str, seq: int, yes: bool, key: Key) -> None:
    """Skip a record that the receiving system refuses.

    That system will never get the record. The cluster keeps the record, and a permanent note that it was skipped.
    """
    if not yes:
        confirm_or_abort(f"{name} will never receive record {seq} of {project}. Continue?")
    run_async_command(_send_admin_order_to_leader(connection, key, "outbox-pass-over", f"{name}/{project}/{seq}"))
    print_message(f"{name}: record {seq} of {project} was skipped")


async def _fetch_outboxes(connection: CommandConnection) -> dict[str, Any]:
    async with connection.to_node(*await find_leader(connection)).create_client() as client:
        found: dict[str, Any] = await client.get("/outboxes")
    if found["outboxes"] is None:
        exit_with_error(f"{found['node']} is no longer the leader; try again")
    return found


async def _send_admin_order_to_leader(connection: CommandConnection, key: Key, order: str, target: str) -> None:
    leader, endpoint = await find_leader(connection)
    async with connection.to_node(leader, endpoint).create_client(key) as client:
        await client.order(order, leader, endpoint, to=target)


def _build_outbox_row(name: str, found: dict[str, Any]) -> tuple[Any, ...]:
    numbers = (found[key] for key in ("delivered", "failed", "refused", "blocked"))
    return (name, found["sink"], found["backlog"], f"{found['oldest_s']:.0f} s", *numbers)
