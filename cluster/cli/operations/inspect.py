"""Implements ``swoosh status``, ``health``, ``projects`` and ``state``, which print reports about a cluster."""

import asyncio
from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from typing import Any

import click

from cluster.cli.common.command_key import KEY_FILE_META_KEY
from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.erased import describe_erasure, extract_erasure_record
from cluster.cli.common.errors import run_async_command
from cluster.cli.common.formatting import shorten_hash
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.output import print_json, print_table
from cluster.cli.common.project_options import project_option
from cluster.cli.common.project_status import (
    format_projects_needing_attention,
    format_status_lines,
    parse_project_status,
    summarize_wait_reasons,
)
from cluster.cli.common.queries import iter_project_rows, resolve_log_position
from cluster.cli.operations.disks import print_disk_table
from cluster.cli.operations.health_survey import (
    ClusterHealth,
    ClusterHealthSurvey,
    add_remaining_members,
    build_survey_if_nodes_stopped,
    fetch_first_page_of_projects,
    fetch_health_of_endpoints,
    fetch_health_of_members,
    fetch_member_reports,
)
from cluster.cli.operations.reminders import iter_backup_failure, iter_reminder_lines
from cluster.runtime.clock import SystemClock
from swoosh.client import Client
from swoosh.proposal import CLUSTER, DEFAULT_PROJECT
from swoosh.status.wait_reasons import ProjectCondition

WATCH_INTERVAL_SECONDS = 1.0
STATUS_TIMEOUT_SECONDS = 1.8
"""Is the time that ``swoosh status`` waits for a node.

A frozen node never responds, and this time is long enough for the other nodes to have noticed that it is frozen.
"""
STATUS_COLUMNS = (
    "NODE",
    "ROLE",
    "TERM",
    "COMMIT",
    "APPLIED",
    "LAG",
    "LAST-CONTACT",
    "STATE-HASH",
    "VERSION",
    "PROBLEM",
)
_NO_CREDENTIAL_ADVICE = "Give --key, --token-file or SWOOSH_TOKEN."


@click.command(epilog="Example: swoosh status --endpoint http://127.0.0.1:8101 --endpoint http://127.0.0.1:8102")
@click.option("--watch", is_flag=True, help="Repeat every second, until interrupted.")
@partial(add_connection_options, reports_other_cluster=True)
def status(connection: CommandConnection, watch: bool) -> None:
    """Show each node with its problems and its disk, and how many more nodes may fail.

    It also shows the age of the last backup, and what will expire or run out. It lists each project that is on hold, is
    degraded or waits for a person, and tells you which command to run.

    TERM rises with each election. COMMIT is the last log index that the node knows a majority to have stored, and
    APPLIED is the last one in the node's state. LAG is the number of entries by which the node is behind. LAST-CONTACT
    is the time since the leader last heard from the node. STATE-HASH is the same on all nodes with the same APPLIED.

    The second table shows what uses each disk. KEYS are idempotency keys, LOG is Raft's log, and HISTORY has the old
    proposals for `swoosh state --at`. OTHER is mainly the newest writes. LIVE estimates the size without deleted and
    overwritten data.

    Exit 2 without a majority, 3 if nodes disagree, 4 if no node answers.
    """
    patience = min(connection.timeout, STATUS_TIMEOUT_SECONDS)

    async def look() -> ClusterHealthSurvey:
        first, (members, refusal) = await asyncio.gather(
            fetch_health_of_endpoints(
                connection.endpoints, patience, cluster_id=connection.cluster_id, token=connection.token
            ),
            fetch_member_reports(connection.endpoints, patience, connection.token),
        )
        found = await add_remaining_members(first.exclude_removed_members(), patience, connection.token)
        answering = [each for each in connection.endpoints if each not in found.silent]
        if found.has_other_cluster_responded:
            members, refusal = await fetch_member_reports(answering, patience, connection.token)
        if found.reports.keys() - first.reports.keys():
            members = (await fetch_member_reports(found.endpoints, patience, connection.token))[0] or members
        page = await fetch_first_page_of_projects(answering, patience, connection.token) if found.leader else {}
        return replace(found, members=members, refusal=refusal, projects=page)

    async def show() -> ClusterHealth:
        clock = SystemClock()
        while True:
            found = build_survey_if_nodes_stopped(connection) or await look()
            if watch and not connection.is_json_output:
                click.clear()
            advice = _suggest_other_credential(connection)
            print_cluster_status(found, as_json=connection.is_json_output, refusal_advice=advice)
            if not watch:
                return found.overall_health
            await clock.sleep(WATCH_INTERVAL_SECONDS)

    verdict = run_async_command(show())
    if verdict in (ClusterHealth.NO_LEADER, ClusterHealth.DIVERGED, ClusterHealth.UNREACHABLE):
        raise click.exceptions.Exit(int(verdict))


def _suggest_other_credential(connection: CommandConnection) -> str:
    """Say what to read with if the nodes refuse the command's key or token, or if the command has neither."""
    if isinstance(connection.token, str):
        return "Give another token with --token-file."
    if key_file := click.get_current_context().meta.get(KEY_FILE_META_KEY):
        return f"In place of {key_file}, give a key that may read, or a token with --token-file."
    return _NO_CREDENTIAL_ADVICE


def print_cluster_status(
    found: ClusterHealthSurvey, *, as_json: bool = False, refusal_advice: str = _NO_CREDENTIAL_ADVICE
) -> None:
    """Print the output of ``swoosh status`` for the survey ``found``: the table of nodes, any warnings, and a
    summary.
    """
    agreement = found.compare_states()
    projects = found.projects.get("projects", [])
    if as_json:
        agree = agreement._asdict() if agreement else None
        said = {"nodes": found.reports, "members": found.members, "silent": found.silent, "leader": found.leader}
        overall = {"verdict": found.overall_health.name.lower(), "faults_left": found.fault_tolerance, "agree": agree}
        statuses = {row["project"]: status for row in projects if (status := parse_project_status(row))}
        print_json({**said, **overall, "warnings": list(found.iter_warnings()), "projects": statuses})
        return
    if rows := list(found.iter_table_rows()):
        print_table(STATUS_COLUMNS, rows)
    print_disk_table(found.reports)
    for endpoint, reason in found.silent.items():
        print_message(f"{endpoint} is unavailable: {reason}")
    if found.refusal:
        print_message(
            f"The column PROBLEM is incomplete, because the members' reports cannot be read: {found.refusal}. "
            f"{refusal_advice}"
        )
    for warning in found.iter_warnings():
        print_message(warning)
    for line in format_projects_needing_attention(projects):
        print_message(line)
    if found.projects.get("next"):
        print_message(
            f"Only the first {len(projects)} of {found.projects['total']} projects were checked; see `swoosh projects`."
        )
    for line in found.describe_work_refusal():
        print_message(line)
    if found.overall_health is ClusterHealth.NO_LEADER:
        missing = f": {', '.join(found.unreachable_members)} cannot be reached" if found.unreachable_members else " yet"
        print_message(f"NO MAJORITY{missing}. Nothing can be written until a majority of the members is connected.")
        print_message("If their disks are empty or lost, see docs/recovery.md.")
    if found.overall_health is ClusterHealth.UNREACHABLE:
        click.echo("leader: unknown, because no member responds")
        return
    if codes := found.list_problem_codes():
        click.echo(f"problems: {', '.join(codes)}; `swoosh events` says since when")
    for line in iter_reminder_lines(found.reports.values()):
        click.echo(line)
    click.echo(f"leader: {found.leader or 'no leader'}")
    click.echo(f"fault tolerance: {found.fault_tolerance}")
    click.echo(f"agree: {agreement or 'no node has verified its state yet'}")


@click.command(epilog="Example: swoosh health --project atlas")
@project_option
@partial(add_connection_options, reports_other_cluster=True)
def health(connection: CommandConnection, project: str) -> None:
    """Print the cluster's health in one word, for scripts and monitoring.

    Exit 0 if it is healthy, 1 if degraded, 2 if it has no leader, 3 if nodes have diverged, and 4 if it is unreachable.
    Print `refusing` and exit 5 if it has a leader but accepts no work, as with full disks or without a license.
    """
    found = run_async_command(fetch_health_of_members(connection, project))
    if connection.is_json_output:
        print_json({"verdict": found.overall_health.name.lower(), "nodes": found.reports, "silent": found.silent})
    else:
        click.echo(found.overall_health.name.lower())
    for endpoint, reason in found.silent.items():
        print_message(f"{endpoint} is unavailable: {reason}")
    for node, report in sorted(found.reports.items()):
        if report.get("reason"):
            print_message(f"{node}: {report['reason']}")
    for remark in (
        *found.describe_work_refusal(),
        *found.describe_member_changes(),
        *found.describe_setting_differences(),
        *iter_backup_failure(found.reports.values()),
    ):
        print_message(remark)
    newest = max(found.reports.values(), key=lambda report: int(report["consensus"]["last_applied"]), default={})
    if (state := parse_project_status(newest)) and (
        project != DEFAULT_PROJECT or state.condition is not ProjectCondition.RUNNING
    ):
        print_message("\n".join(format_status_lines(project, state)))
    if found.overall_health:
        raise click.exceptions.Exit(int(found.overall_health))
    if project != CLUSTER and all(report["state_hash"] is None for report in found.reports.values()):
        is_restricted = newest.get("readers", {}).get("state") == "token"
        advice = " that you may read; name a key for it with --key" if is_restricted else ""
        exit_with_error(f"the cluster is healthy, but there is no project {project}{advice}")


@click.command(epilog="Example: swoosh projects --endpoint http://127.0.0.1:8101")
@add_connection_options
def projects(connection: CommandConnection) -> None:
    """List all projects with their phases, and what each waits for.

    `swoosh explain --project NAME` says more, and which command to run.
    """

    async def ask(client: Client) -> list[dict[str, Any]]:
        return [row async for row in iter_project_rows(client)]

    found = connection.run_with_client(ask)
    rows = (
        (
            *(
                row["project"],
                _get_lifecycle_phase(row["phases"]),
                row["phases"].get("Execution"),
                shorten_hash(row["state_hash"]),
            ),
            *(row.get("condition"), summarize_wait_reasons(parse_project_status(row))),
        )
        for row in found
    )
    connection.show(found, ("PROJECT", "LIFECYCLE", "EXECUTION", "STATE-HASH", "CONDITION", "WAITS FOR"), rows)
    if not connection.is_json_output:
        for line in format_projects_needing_attention(found):
            print_message(line)


def _get_lifecycle_phase(phases: Mapping[str, str]) -> str | None:
    return "ERASED" if phases.get("Retention") == "ERASED" else phases.get("Lifecycle")


@click.command(epilog="Example: swoosh state --project atlas --projection Council,Execution")
@project_option
@click.option("--projection", default="", help="Show only these regions, separated by commas. Default: all.")
@click.option(
    "--consistency",
    type=click.Choice(["linearizable", "local"]),
    default="linearizable",
    show_default=True,
    help="'linearizable' includes every acknowledged step. 'local' is the node's own copy, which may be behind.",
)
@click.option(
    "--at", help="Show the state as it was after this log index, or at this time, such as 2026-10-19T01:23:45Z."
)
@add_connection_options
def state(connection: CommandConnection, project: str, projection: str, consistency: str, at: str | None) -> None:
    """Show a project's state: the phase and hash of each region.

    A region is one part of the state, such as tasks or council. See docs/reference/statechart.md.
    """

    async def ask(client: Client) -> Any:
        query = {"project": project, "consistency": consistency} | ({"projection": projection} if projection else {})
        query |= {} if at is None else {"at": await resolve_log_position(client, project, at)}
        found = await client.get("/state", **query)
        if erasure := extract_erasure_record(found["projection"]):
            print_message(await describe_erasure(client, project, erasure))
        return found

    found = connection.run_with_client(ask, attempt=connection.timeout)
    rows = (
        (
            region,
            body.get("Phase") if isinstance(body, dict) else None,
            shorten_hash(found["region_hashes"].get(region)),
        )
        for region, body in found["projection"].items()
    )
    last = f"{found['state_hash']} at index {found['index']}, {found['hlc_last']}, from {found['node']}"
    connection.show(found, ("REGION", "PHASE", "HASH"), rows, last)
