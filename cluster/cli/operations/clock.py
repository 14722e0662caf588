"""Implements ``swoosh clock``, with which an admin makes the cluster accept the current time after the clocks of
all nodes were wrong (swoosh/log_time.py).
"""

from typing import Any

import click

from cluster.cli.common.connection import CommandConnection
from cluster.cli.common.errors import run_async_command
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.options import yes_option
from cluster.cli.common.queries import fetch_active_chart
from cluster.cli.common.questions import confirm_or_abort
from cluster.cli.operations.health_survey import HealthReport, fetch_health_of_members
from cluster.cli.projects.propose import ProposalToSign, register_proposal_command
from swoosh import log_time
from swoosh.hlc import duration_text, format_timestamp


@click.group()
def clock() -> None:
    """Recover after the clocks of all nodes were wrong."""


@register_proposal_command(clock, "An admin's key", epilog="Example: swoosh clock accept --key admin.pem")
@yes_option
def accept(connection: CommandConnection, yes: bool) -> ProposalToSign:
    """Accept the nodes' clocks as they are now.

    After the clocks of all nodes were wrong, the cluster refuses proposals with the code CLOCK. Either the clocks have
    just jumped, or the time of the newest log entry is ahead of the clocks. This command ends the refusals in both
    cases.

    The log's time never goes back. If it is ahead, it runs at half speed until real time has caught up.
    """
    seen = run_async_command(_fetch_clock_report(connection))
    ahead_ms = seen["log_ahead_ms"]
    print_message(
        f"The leader's clock shows {format_timestamp(seen['clock_ms'])}. "
        f"The log is {duration_text(ahead_ms)} ahead of it."
    )
    if not yes:
        confirm_or_abort("Does the leader's clock show the right time?")
    now = run_async_command(_fetch_clock_report(connection))  # the answer to the question may have taken a while
    return ProposalToSign(
        *log_time.build_clock_acceptance_step(
            connection.run_with_client(fetch_active_chart), now["clock_ms"], now["log_ahead_ms"]
        )
    )


async def _fetch_clock_report(connection: CommandConnection) -> dict[str, Any]:
    """Fetch the part of the leader's health report that has its clock readings.

    Use any other node's report if the leader does not respond.
    """
    found = await fetch_health_of_members(connection)
    reports: list[HealthReport] = sorted(found.reports.values(), key=lambda each: each["consensus"]["role"] != "leader")
    if not reports:
        exit_with_error("no node responds; see `swoosh status`")
    seen: dict[str, Any] = reports[0]["consensus"]
    return seen
