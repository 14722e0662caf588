"""Implements ``swoosh leader``, which moves leadership away from a machine that is slow or about to be taken down.

A leader that is stopped with SIGTERM transfers its leadership by itself. This command is for a leader that keeps
running.
"""

import click

from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.errors import run_async_command
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.output import print_json
from cluster.cli.common.project_options import create_key_option
from cluster.cli.operations.health_survey import add_remaining_members, fetch_health_of_endpoints
from cluster.runtime.clock import SystemClock
from swoosh.client import Key

POLL_INTERVAL_SECONDS = 0.1


@click.group()
def leader() -> None:
    """Make another node the leader, for example before maintenance."""


@leader.command(epilog="Example: swoosh leader transfer --to node-2 --key admin.pem")
@click.option("--to", "successor", help="The new leader. Default: the most up-to-date member.")
@create_key_option("An admin's key")
@add_connection_options
def transfer(connection: CommandConnection, successor: str | None, key: Key) -> None:
    """Make another node the leader.

    Nothing is lost, and callers wait a few milliseconds at most.
    """
    before, after = run_async_command(_transfer_leadership(connection, key, successor))
    if connection.is_json_output:
        print_json({"from": before, "leader": after})
    else:
        print_message(f"leadership moved from {before} to {after}")


async def _transfer_leadership(connection: CommandConnection, key: Key, successor: str | None) -> tuple[str, str]:
    """Transfer the leadership, and return the names of the old and the new leader."""
    before, endpoint = await find_leader(connection)
    if before == successor:
        exit_with_error(f"{before} is already the leader")
    async with connection.to_node(before, endpoint).create_client(key) as client:
        await client.order("transfer-leadership", before, endpoint, to=successor)
    clock = SystemClock()
    deadline = clock.monotonic() + connection.timeout
    while clock.monotonic() < deadline:
        after = (
            await fetch_health_of_endpoints(connection.endpoints, connection.timeout, cluster_id=connection.cluster_id)
        ).leader
        if after not in (None, before):
            return before, after
        await clock.sleep(POLL_INTERVAL_SECONDS)
    exit_with_error(f"{before} stepped down, but no new leader is known yet; see swoosh status")


async def find_leader(connection: CommandConnection) -> tuple[str, str]:
    """Return the leader of the newest term, and an endpoint that leads to it. End the command if there is none."""
    found = await fetch_health_of_endpoints(connection.endpoints, connection.timeout, cluster_id=connection.cluster_id)
    if found.leader is None:  # a balancer may have chosen a node that is cut off
        found = await add_remaining_members(found, connection.timeout, connection.token)
    if (name := found.leader) is None:
        exit_with_error("no leader is known; see swoosh status")
    follower = next(node for node, report in found.reports.items() if report["consensus"]["leader"] == name)
    return name, found.endpoints.get(name, found.endpoints[follower])
