"""Implements ``swoosh upgrade``, which checks whether the next step of an upgrade is safe, and activates a new
statechart.

Run the command from the new version of SWOOSH. It asks every node, because each reports only its own statecharts.
"""

from collections.abc import Iterator

import click

from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.errors import run_async_command
from cluster.cli.common.formatting import shorten_hash
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.operations.closing_reads import WHO_NEEDS_A_TOKEN
from cluster.cli.operations.health_survey import (
    ClusterHealth,
    ClusterHealthSurvey,
    fetch_health_of_members,
)
from cluster.cli.projects.propose import ProposalToSign, register_proposal_command
from cluster.config import packaged_chart
from cluster.runtime.clock import SystemClock
from cluster.runtime.version import VERSION
from swoosh import log_time
from swoosh.chart import Chart, find_removed_phases
from swoosh.hlc import duration_text

POLL_INTERVAL_SECONDS = 1.0
UPGRADE_COLUMNS = ("NODE", "VERSION", "ACTIVE CHART", "HAS THE NEW CHART", "MISSING")


@click.group()
def upgrade() -> None:
    """Upgrade a running cluster to this version, node by node."""


@upgrade.command(epilog="Example: swoosh upgrade check")
@add_connection_options
def check(connection: CommandConnection) -> None:
    """Show the next step of an upgrade.

    Exit 0 if that step is safe, and 1 if something must be fixed first.
    """
    chart = packaged_chart()
    found = run_async_command(fetch_health_of_members(connection, with_joining=True))
    obstacles = list(_find_upgrade_obstacles(found, chart))
    step = describe_next_upgrade_step(found, chart)
    having = _list_nodes_with_chart(found, chart)
    rows = (
        (
            name,
            said["version"],
            shorten_hash(said["chart_hash"]),
            "yes" if name in having else "no",
            "; ".join(said["missing"]),
        )
        for name, said in sorted(found.reports.items())
    )
    document = {"chart_hash": chart.hash, "supported_by": having, "obstacles": obstacles, "next": step}
    connection.show(
        document, UPGRADE_COLUMNS, rows, "\n".join([f"Wait: {each}" for each in obstacles] or [f"Next: {step}"])
    )
    if obstacles:
        raise click.exceptions.Exit(1)


@register_proposal_command(upgrade, "An admin's key", epilog="Example: swoosh upgrade activate --key admin.pem")
@click.option(
    "--wait", is_flag=True, help="First wait until every node is ready and has this version, however long that takes."
)
def activate(connection: CommandConnection, wait: bool) -> ProposalToSign:
    """Switch the cluster to this version's statechart.

    The statechart is the set of rules by which the nodes judge steps. Run this after every node has been upgraded.
    Afterwards no node can go back to a version that lacks this statechart.
    """
    chart = packaged_chart()
    found = run_async_command(
        _wait_until_all_nodes_have_chart(connection, chart)
        if wait
        else fetch_health_of_members(connection, with_joining=True)
    )
    obstacles = list(_find_upgrade_obstacles(found, chart))
    if obstacles:
        exit_with_error("; ".join(obstacles))
    older = [report for report in found.reports.values() if report["chart_hash"] != chart.hash]
    if any(report.get("readers", {}).get("state") == "anybody" for report in older):
        print_message(
            'After the activation, reads need a key or a token, unless http.readers is set to "anybody". '
            + WHO_NEEDS_A_TOKEN
        )
    inputs = {"chart_hash": chart.hash, "version": chart.version, "supported_by": _list_nodes_with_chart(found, chart)}
    return ProposalToSign("CHART_ACTIVATED", inputs)


async def _wait_until_all_nodes_have_chart(connection: CommandConnection, chart: Chart) -> ClusterHealthSurvey:
    """Poll the nodes until all have the statechart ``chart`` and nothing prevents its activation.

    Print each new reason to wait, and return the last survey of the nodes.
    """
    last_reasons = ""
    clock = SystemClock()
    while True:
        found = await fetch_health_of_members(connection, with_joining=True)
        lacking = sorted(found.reports.keys() - set(_list_nodes_with_chart(found, chart)))
        reasons = "; ".join(
            [*_find_upgrade_obstacles(found, chart), *(f"{name} lacks statechart {chart.version}" for name in lacking)]
        )
        if not reasons:
            return found
        if reasons != last_reasons:
            print_message(f"Wait: {reasons}")
        last_reasons = reasons
        await clock.sleep(POLL_INTERVAL_SECONDS)


def describe_next_upgrade_step(found: ClusterHealthSurvey, chart: Chart) -> str:
    """Describe what the operator should do next in an upgrade to the statechart ``chart``, assuming that the next
    step is safe.
    """
    having = _list_nodes_with_chart(found, chart)
    lacking = [name for name, said in sorted(found.reports.items()) if said["version"] != VERSION or name not in having]
    if lacking:
        return f"install this version on {lacking[0]} and restart it ({len(lacking)} of {len(found.reports)} lack it)"
    if found.describe_needed_activation():
        return f"`swoosh upgrade activate` switches to statechart {chart.version}; until then, requests may be refused"
    if any(said["chart_hash"] != chart.hash for said in found.reports.values()):
        return (
            f"`swoosh upgrade activate` switches the cluster to statechart {chart.version}; until then you can go back"
        )
    return "nothing: every node has this version, and its statechart is active"


def _find_upgrade_obstacles(found: ClusterHealthSurvey, chart: Chart) -> Iterator[str]:
    """Yield the reasons why it is unsafe to continue an upgrade now, either by restarting the next node or by
    activating the statechart ``chart``.
    """
    if found.overall_health is ClusterHealth.DIVERGED:
        yield "the nodes disagree about the state; see `swoosh status`"
    if missed := found.explain_missed_activation():
        yield missed
    joining = found.joining_ids
    silent = sorted((found.member_ids | joining) - found.reports.keys())
    if silent or not found.reports:
        yield f"{', '.join(silent) or 'every node'} did not answer; `swoosh status` says why"
    for name, said in sorted(found.reports.items()):
        if said["missing"] and name not in joining:
            yield f"{name} is not ready: {'; '.join(said['missing'])}"
        ahead_ms = said["consensus"].get("log_ahead_ms", 0)
        if ahead_ms * 1000 > log_time.TOLERATED_LEAD_US:  # charts record an accepted clock in different places
            yield f"{name}: the log is {duration_text(ahead_ms)} ahead of the clock; wait until real time has caught up"
    for in_force in sorted({said["chart_hash"] for said in found.reports.values()}):
        old = chart.find_by_hash(in_force)
        if old is None:
            yield f"chart {shorten_hash(in_force)} is active, and this version lacks it; use a newer version"
        elif lost := find_removed_phases(old, chart):
            yield f"chart {chart.version} lacks {', '.join(lost)}, and projects may be in those phases"


def _list_nodes_with_chart(found: ClusterHealthSurvey, chart: Chart) -> list[str]:
    return sorted(name for name, report in found.reports.items() if chart.hash in report.get("charts", ()))
