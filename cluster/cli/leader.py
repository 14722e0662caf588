"""``swoosh leader``: moves leadership by hand, away from a machine that is slow or about to be taken down.

A node stopped with SIGTERM hands over by itself; this command is for a node that keeps running.
"""

from __future__ import annotations

import click

from cluster.cli.connection import Connection, connected
from cluster.cli.errors import run
from cluster.cli.inspect import survey
from cluster.cli.messages import fail, say
from cluster.cli.output import print_json
from cluster.cli.project_options import key_option
from cluster.runtime.clock import SystemClock
from swoosh.client import Key

ASK_SECONDS = 0.1


@click.group()
def leader() -> None:
    """Make another node the leader, for example before maintenance."""


@leader.command(epilog="Example: swoosh leader transfer --to node-2 --key admin.pem")
@click.option("--to", "successor", help="The new leader. Default: the most up-to-date member.")
@key_option("An admin's key")
@connected
def transfer(connection: Connection, successor: str | None, key: Key) -> None:
    """Make another node the leader.

    Nothing is lost, and callers wait a few milliseconds at most. The request is signed for the current leader, so one
    of the endpoints must be its own address, not a load balancer's.
    """
    before, after = run(_transfer(connection, key, successor))
    if connection.as_json:
        print_json({"from": before, "leader": after})
    else:
        say(f"{after} leads; {before} handed over")


async def _transfer(connection: Connection, key: Key, successor: str | None) -> tuple[str, str]:
    """Returns the old and the new leader."""
    before, endpoint = await find_leader(connection)
    if before == successor:
        fail(f"{before} leads already")
    async with connection.client(key) as client:
        await client.order("transfer-leadership", before, endpoint, to=successor)
    clock = SystemClock()
    deadline = clock.monotonic() + connection.timeout
    while clock.monotonic() < deadline:
        after = (await survey(connection.endpoints, connection.timeout)).leader
        if after not in (None, before):
            return before, after
        await clock.sleep(ASK_SECONDS)
    fail(f"{before} handed over, but no new leader is known yet; see swoosh status")


async def find_leader(connection: Connection) -> tuple[str, str]:
    """The leader of the newest known term, and its own endpoint, which must be one of those asked."""
    found = {endpoint: await survey([endpoint], connection.timeout) for endpoint in connection.endpoints}
    reports = {endpoint: report for endpoint, one in found.items() for report in one.reports.values()}
    newest = max(reports.values(), key=lambda report: int(report["consensus"]["term"]), default=None)
    name = newest["consensus"]["leader"] if newest else None
    if name is None:
        fail("no leader is known; see swoosh status")
    for endpoint, report in reports.items():
        if report["node"] == name:
            return str(name), endpoint
    fail(f"{name} is the leader, but none of the endpoints is its address; add it with --endpoint")
