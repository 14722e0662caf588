"""``swoosh clock``: shows the clocks, and accepts them after all of them were wrong (swoosh/log_time.py)."""

from __future__ import annotations

from typing import Any

import click

from cluster.cli.connection import Connection
from cluster.cli.errors import run
from cluster.cli.inspect import Report, survey_cluster
from cluster.cli.messages import fail, say
from cluster.cli.options import yes_option
from cluster.cli.propose import Step, signs
from cluster.cli.queries import chart_in_force
from swoosh import log_time
from swoosh.hlc import duration_text, time_text


@click.group()
def clock() -> None:
    """Recover after the clocks of all nodes were wrong."""


@signs(clock, "An admin's key", epilog="Example: swoosh clock accept --key admin.pem")
@yes_option
def accept(connection: Connection, yes: bool) -> Step:
    """Accept the nodes' clocks as they are now.

    After all clocks were wrong, the cluster refuses proposals with CLOCK: because they have just jumped, or because the
    newest log entry is ahead of them. This command ends the refusals in both cases. A log that is ahead then runs at
    half speed until real time has caught up; no entry goes back in time.
    """
    seen = run(_seen(connection))
    ahead_ms = seen["log_ahead_ms"]
    say(f"The leader's clock shows {time_text(seen['clock_ms'])}. The log is {duration_text(ahead_ms)} ahead of it.")
    if not yes:
        click.confirm("Does the leader's clock show the right time?", abort=True, err=True)
    now = run(_seen(connection))  # the answer to the question may have taken a while
    return Step(*log_time.acceptance(connection.ask(chart_in_force), now["clock_ms"], now["log_ahead_ms"]))


async def _seen(connection: Connection) -> dict[str, Any]:
    """What the leader, or else any node, says about the clocks."""
    found = await survey_cluster(connection)
    reports: list[Report] = sorted(found.reports.values(), key=lambda each: each["consensus"]["role"] != "leader")
    if not reports:
        fail("no node answers; see swoosh status")
    seen: dict[str, Any] = reports[0]["consensus"]
    return seen
