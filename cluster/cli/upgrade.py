"""``swoosh upgrade``: whether the next step of an upgrade is safe, and the activation of a new statechart.

Run it from the new version, with the address of every node: each node says for itself which charts it has.
"""

from __future__ import annotations

from collections.abc import Iterator

import click

from cluster.cli.connection import Connection, connected
from cluster.cli.errors import run
from cluster.cli.formatting import short
from cluster.cli.inspect import Report, Survey, Verdict, survey_cluster
from cluster.cli.messages import fail, say
from cluster.cli.propose import Step, signs
from cluster.config import packaged_chart
from cluster.http.health import VERSION
from cluster.runtime.clock import SystemClock
from swoosh import log_time
from swoosh.chart import Chart, lost_phases
from swoosh.hlc import duration_text

ASK_SECONDS = 1.0
COLUMNS = ("NODE", "VERSION", "IN FORCE", "HAS THE NEW CHART", "MISSING")


@click.group()
def upgrade() -> None:
    """Upgrade a running cluster to this version, node by node."""


@upgrade.command(epilog="Example: swoosh upgrade check")
@connected
def check(connection: Connection) -> None:
    """Show the next step of an upgrade.

    Exit 0 if that step is safe, and 1 if something must be fixed first.
    """
    chart, found = packaged_chart(), run(survey_cluster(connection))
    obstacles, step = list(_obstacles(found, chart)), next_step(found, chart)
    having = _having(found, chart)
    rows = (
        (name, said["version"], short(said["chart_hash"]), name in having, "; ".join(said["missing"]))
        for name, said in sorted(found.reports.items())
    )
    document = {"chart_hash": chart.hash, "supported_by": having, "obstacles": obstacles, "next": step}
    connection.show(document, COLUMNS, rows, "\n".join([f"Wait: {each}" for each in obstacles] or [f"Next: {step}"]))
    if obstacles:
        raise click.exceptions.Exit(1)


@signs(upgrade, "An admin's key", epilog="Example: swoosh upgrade activate --key admin.pem")
@click.option(
    "--wait", is_flag=True, help="First wait until every node is ready and has this version, however long that takes."
)
def activate(connection: Connection, wait: bool) -> Step:
    """Switch the cluster to this version's statechart.

    The statechart is the set of rules by which the nodes judge steps. Run this after every node has been upgraded.
    Afterwards no node can go back to a version that lacks this statechart.
    """
    chart = packaged_chart()
    found = run(_all_have(connection, chart) if wait else survey_cluster(connection))
    obstacles = list(_obstacles(found, chart))
    if obstacles:
        fail("; ".join(obstacles))
    inputs = {"chart_hash": chart.hash, "version": chart.version, "supported_by": _having(found, chart)}
    return Step("CHART_ACTIVATED", inputs)


async def _all_have(connection: Connection, chart: Chart) -> Survey:
    """Ask until nothing stands in the way of an activation, and say each new reason to wait."""
    said, clock = "", SystemClock()
    while True:
        found = await survey_cluster(connection)
        lacking = sorted(found.reports.keys() - set(_having(found, chart)))
        reasons = "; ".join([*_obstacles(found, chart), *(f"{name} lacks chart {chart.version}" for name in lacking)])
        if not reasons:
            return found
        if reasons != said:
            say(f"Wait: {reasons}")
        said = reasons
        await clock.sleep(ASK_SECONDS)


def next_step(found: Survey, chart: Chart) -> str:
    """What an operator does next if nothing stands in the way."""
    having = _having(found, chart)
    lacking = [name for name, said in sorted(found.reports.items()) if said["version"] != VERSION or name not in having]
    if lacking:
        return f"install this version on {lacking[0]} and restart it ({len(lacking)} of {len(found.reports)} lack it)"
    if any(said["chart_hash"] != chart.hash for said in found.reports.values()):
        return (
            f"`swoosh upgrade activate` switches the cluster to statechart {chart.version}; until then you can go back"
        )
    return "nothing: every node has this version, and its statechart is active"


def _obstacles(found: Survey, chart: Chart) -> Iterator[str]:
    """What makes it unsafe to stop another node or to activate the chart."""
    if found.verdict is Verdict.DIVERGED:
        yield "the nodes disagree about the state; see `swoosh status`"
    members = {peer["id"] for said in found.reports.values() for peer in said["consensus"]["peers"]}
    silent = sorted(members - found.reports.keys())
    if silent or not found.reports:
        yield f"{', '.join(silent) or 'every node'} did not answer; name the address of each node with --endpoint"
    for name, said in sorted(found.reports.items()):
        if said["missing"]:
            yield f"{name} is not ready: {'; '.join(said['missing'])}"
        ahead_ms = said["consensus"].get("log_ahead_ms", 0)
        if ahead_ms * 1000 > log_time.AHEAD_US:  # charts record an accepted clock in different places
            yield f"{name}: the log is {duration_text(ahead_ms)} ahead of the clock; wait until real time has caught up"
    for in_force in sorted({said["chart_hash"] for said in found.reports.values()}):
        old = chart.find(in_force)
        if old is None:
            yield f"chart {short(in_force)} is active, and this version lacks it; use a newer version"
        elif lost := lost_phases(old, chart):
            yield f"chart {chart.version} lacks {', '.join(lost)}, and projects may be in those phases"


def _having(found: Survey, chart: Chart) -> list[str]:
    return sorted(name for name, said in found.reports.items() if chart.hash in _charts(said))


def _charts(said: Report) -> list[str]:
    """The charts that a node has. The first release has one, and does not list it."""
    listed: list[str] = said.get("charts", [said["chart_hash"]])
    return listed
