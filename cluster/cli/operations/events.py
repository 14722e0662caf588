"""Implements ``swoosh events``, which prints what has happened to the cluster."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import click

from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.errors import run_async_command
from cluster.cli.common.messages import exit_with_error, print_message, to_plain_text
from cluster.cli.common.output import print_json
from cluster.cli.common.times import TIME, TIME_HELP, format_local_time, require_ordered_period
from cluster.cli.operations.health_survey import fetch_health_of_members, get_once_or_error
from cluster.runtime.clock import SystemClock
from cluster.runtime.time_text import ParsedTime
from swoosh.client import Rejected

DEFAULT_PERIOD_US = 24 * 3_600 * 1_000_000
SURVEY_SECONDS = 4.0
"""A frozen node holds the command up for this long."""

EventsResponse = dict[str, Any]


@click.command(epilog="Example: swoosh events --since 8h")
@click.option("--since", type=TIME, help=f"{TIME_HELP} Default: 24 hours before --until.")
@click.option("--until", type=TIME, help="Leave out what began after this time. Default: now.")
@add_connection_options
def events(connection: CommandConnection, since: ParsedTime | None, until: ParsedTime | None) -> None:
    """Show what has happened: outages, stops, elections, problems and operations.

    The command merges the histories of all nodes that respond, and names the nodes that do not. The address of one node
    is enough, even if the cluster has no leader. If that node has no majority, the first line says since when. With the
    key of an operator or admin, the command also shows refused credentials.

    The list leaves out problems that last less than about two seconds, and what has happened within a project. If the
    histories that are present cannot tell whether there was an outage, the summary calls that time unknown. "For at
    least" means that no node could see the problem end, for example because its observer stopped. Options take
    durations such as 90s, 2min or 1h30min.

    A link is listed as slow if its round trips take over 250 ms, whether from delay or from lost packets. Nodes that
    are very slow are listed as slow, and not as an outage, even if callers give up. A broken link may be dated some
    seconds late. Events are dated by the clocks of the majority. If most clocks jump and are set right again, the
    events in between get their true times. Until then, or if a machine has rebooted in between, the times, the order
    and the lengths of outages around the jump can be wrong.

    Each node keeps its last 1,000 elections and its last 1,000 problems in the file events.log in its data directory.
    The file takes at most 4 MiB. Backups do not contain the file, and losing it does the node no harm.
    """
    require_ordered_period(since, until)
    end_us = until.unix_us if until else SystemClock().wall_us()
    since_us = since.unix_us if since else end_us - DEFAULT_PERIOD_US
    period = {"since_ms": str(max(0, since_us // 1000))}
    if until is not None:
        period["until_ms"] = str(until.end_us // 1000)
    found = run_async_command(_fetch_events(connection, period))
    if connection.is_json_output:
        print_json(found)
        return
    if (cut_off_ms := found.get("no_majority_since_ms")) is not None:
        node = to_plain_text(found["node"]).plain
        click.echo(f"{node} has had no contact with a majority since {format_local_time(cut_off_ms * 1000)}.")
    click.echo(f"{to_plain_text(found['summary']).plain}.")
    for line in _format_events(found["events"]):
        click.echo(to_plain_text(line).plain)
    if not found["events"]:
        print_message("There are no events in this period.")
    for line in _describe_gaps(found):
        print_message(line)


async def _fetch_events(connection: CommandConnection, period: dict[str, str]) -> EventsResponse:
    """Ask the node that reaches the most members. A node with an empty disk has no events."""
    survey = await fetch_health_of_members(replace(connection, timeout=min(connection.timeout, SURVEY_SECONDS)))
    reached = {
        node: sum(peer["reachable"] for peer in report["consensus"]["peers"])
        for node, report in survey.reports.items()
        if "empty_disk" not in report
    }
    errors = dict.fromkeys(survey.reports, "it has an empty disk") | survey.silent
    for node in sorted(reached, key=reached.__getitem__, reverse=True):
        found = await get_once_or_error(
            survey.endpoints[node], connection.timeout, "/members/events", connection.token, node, **period
        )
        if isinstance(found, dict):
            return found
        if isinstance(found, Rejected):
            raise found
        errors[node] = str(found)
    exit_with_error("no node has returned events: " + "; ".join(f"{node}: {why}" for node, why in errors.items()))


def _format_events(found: list[dict[str, Any]]) -> Iterator[str]:
    nodes = [event["node"] or "cluster" for event in found]
    width = max(map(len, nodes), default=0)
    for node, event in zip(nodes, found, strict=True):
        code = f" [{event['code']}]" if event["kind"] == "problem" else ""
        yield f"{format_local_time(event['at_ms'] * 1000)}  {node:{width}}  {event['text']}{code}"


def _describe_gaps(found: EventsResponse) -> Iterator[str]:
    for node, reason in found["silent"].items():
        yield f"The history of {node} is missing: it {reason}."
    for each in found["dropped"]:
        before = format_local_time(each["before_ms"] * 1000)
        yield f"{each['node']} has had too many {each['kind']} events, so some from before {before} may be missing."
    if found["credentials_hidden"]:
        yield "Refused credentials are left out. To see them, give the key of an operator or admin with --key."
