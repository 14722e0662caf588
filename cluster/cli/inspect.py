"""Implements ``swoosh status``, ``health``, ``projects`` and ``state``, which print read-only reports about a cluster.

The verdict on the cluster's health uses the responses of all endpoints, and never relies on what a single node reports
about the others.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import IntEnum
from typing import Any, NamedTuple
from urllib.parse import urlsplit

import click

from cluster.cli.connection import CommandConnection, add_connection_options
from cluster.cli.disks import print_disk_table
from cluster.cli.erased import describe_erasure, extract_erasure_record
from cluster.cli.errors import run_async_command
from cluster.cli.formatting import shorten_hash
from cluster.cli.messages import exit_with_error, print_message
from cluster.cli.output import print_json, print_table
from cluster.cli.project_options import project_option
from cluster.cli.project_status import (
    format_projects_needing_attention,
    format_status_lines,
    parse_project_status,
    summarize_wait_reasons,
)
from cluster.cli.queries import PROJECTS_PER_PAGE, iter_project_rows, resolve_log_position
from cluster.runtime.clock import SystemClock
from swoosh.client import Client, ClientError, Policy, Rejected, dns
from swoosh.client.endpoints import describe_other_cluster
from swoosh.client.local_reads import LoopbackTransport
from swoosh.client.proxies import find_cluster_proxy
from swoosh.proposal import CLUSTER, DEFAULT_PROJECT
from swoosh.wait_reasons import ProjectCondition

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
_OPEN_READ_WARNINGS = (
    (
        {"whoosh": "token", "state": "anybody"},
        "WHOOSH's routes need a token, but /state shows the same projects and tasks to anybody. To close it, set "
        'readers = "keys" under [http] in swoosh.toml, and restart the node.',
    ),
    (
        {"whoosh": "anybody", "state": "token"},
        "/state needs a token, but WHOOSH's routes show the same projects and tasks to anybody. To close them, give "
        "their callers tokens, and remove anonymous under [whoosh] in swoosh.toml.",
    ),
)
"""Lists the warnings for a node that requires a token on only one of two routes to the same data: ``/state`` or
WHOOSH's routes.

Each warning is paired with the value of `readers` in a node's health report that triggers it.
"""

HealthReport = dict[str, Any]
"""Holds one node's response to ``GET /health``."""


class ClusterHealth(IntEnum):
    """Classifies the cluster's health. Its value is also the exit code of ``swoosh health``."""

    HEALTHY = 0
    DEGRADED = 1
    NO_LEADER = 2
    DIVERGED = 3
    UNREACHABLE = 4


class StateHashAgreement(NamedTuple):
    """Says how many nodes have the same state.

    ``agreeing`` out of ``nodes`` report the state hash ``cluster_hash`` at the log index ``at_index``.
    """

    agreeing: int
    nodes: int
    at_index: int
    cluster_hash: str

    def __str__(self) -> str:
        return f"{self.agreeing} of {self.nodes} at index {self.at_index} {self.cluster_hash}"


@dataclass(frozen=True, slots=True)
class ClusterHealthSurvey:
    """Holds the result of asking every endpoint for its health report.

    ``reports`` has the reports of the nodes that responded. ``silent`` has the error of each endpoint that did not
    respond, or that leads to another cluster. ``removed`` lists the former members that responded, whose reports do not
    count.

    Only ``swoosh status`` fills the following. ``members`` holds the rows of `GET /members`, and ``refusal`` says
    why no node returned those rows. ``projects`` holds the first page of `GET /projects`.
    """

    reports: dict[str, HealthReport]
    silent: dict[str, str]
    members: dict[str, HealthReport] = field(default_factory=dict)
    refusal: str = ""
    removed: tuple[str, ...] = ()
    projects: HealthReport = field(default_factory=dict)
    has_other_cluster_responded: bool = False

    def exclude_removed_members(self) -> ClusterHealthSurvey:
        """Return a copy without the reports of former members, which no longer get updates from the cluster."""
        removed = tuple(sorted(node for node, report in self.reports.items() if report.get("removed")))
        reports = {node: report for node, report in self.reports.items() if node not in removed}
        return replace(self, reports=reports, removed=removed)

    @property
    def overall_health(self) -> ClusterHealth:
        """Return the cluster's overall health, which is the most severe condition that the nodes' reports show."""
        if not self.reports:
            return ClusterHealth.UNREACHABLE
        if self._have_node_states_diverged():
            return ClusterHealth.DIVERGED
        if not any(report["consensus"]["leader"] and report["consensus"]["quorum"] for report in self.reports.values()):
            return ClusterHealth.NO_LEADER
        all_well = not self.silent and all(map(_is_fully_healthy, self.reports.values()))
        return ClusterHealth.HEALTHY if all_well else ClusterHealth.DEGRADED

    @property
    def leader(self) -> str | None:
        """Return the leader of the newest term, according to a node that reaches a majority."""
        heard = [said["consensus"] for said in self.reports.values() if said["consensus"]["quorum"]]
        newest = max(heard, key=lambda consensus: int(consensus["term"]), default={"leader": None})
        return newest["leader"] or None

    @property
    def unreachable_members(self) -> list[str]:
        """List the members that did not respond, and that no responding member can reach."""
        peers = [peer for report in self.reports.values() for peer in report["consensus"]["peers"]]
        reached = {peer["id"] for peer in peers if peer["reachable"]} | self.reports.keys()
        return sorted({peer["id"] for peer in peers} - reached)

    @property
    def fault_tolerance(self) -> int:
        """Return how many more nodes may fail before the cluster loses its majority, according to the nodes that
        reach a majority.
        """
        heard = [r["consensus"]["faults_left"] for r in self.reports.values() if r["consensus"]["quorum"]]
        return max(heard, default=0)

    def iter_warnings(self) -> Iterator[str]:
        """Yield warnings about conditions that may be intended, and so do not affect the cluster's health.

        They cover membership changes, settings that differ between nodes, and an outdated statechart. They also cover
        data that seems to need a token, but that anybody can read.
        """
        yield from self.describe_member_changes()
        yield from self.describe_setting_differences()
        if self._has_outdated_active_chart():
            yield (
                "The cluster runs an older statechart than its nodes have, so newer features are off. "
                "Once you will not go back to an older release, run `swoosh upgrade activate`."
            )
        for readers, warning in _OPEN_READ_WARNINGS:
            if nodes := sorted(node for node, report in self.reports.items() if report.get("readers") == readers):
                yield f"Reads are open on {', '.join(nodes)}: {warning}"

    def _has_outdated_active_chart(self) -> bool:
        """Return whether every node has a newer statechart than the active one, as happens after a restore.

        Return False unless all nodes have responded.
        """
        newest = [each.get("charts", [None])[0] not in (None, each.get("chart_hash")) for each in self.reports.values()]
        return bool(newest) and all(newest) and not self.silent

    def describe_member_changes(self) -> Iterator[str]:
        """Describe a membership change in progress, and any former members that are still among the endpoints."""
        if change := next(filter(None, (report.get("member_change") for report in self.reports.values())), None):
            waiting = "".join(f"; {node} {reason}" for node, reason in change["waiting_for"].items())
            for node, settings in change.get("differences", {}).items():
                waiting += f"; {node} differs in {', '.join(settings)}" if settings else ""
            yield (
                f"The members are changing to {', '.join(change['members'])}{waiting}. "
                "If `swoosh member change` was interrupted, run it again."
            )
        for node in self.removed:
            yield f"{node} was removed from the cluster. Take it out of --endpoint or SWOOSH_ENDPOINTS."

    def describe_setting_differences(self) -> Iterator[str]:
        """Yield a warning for each setting that must be equal on all nodes but is not.

        The warning names the node whose value differs from the most other nodes.
        """
        differing_by_node = {node: report.get("settings_differ", {}) for node, report in sorted(self.reports.items())}
        for setting in sorted({setting for differing in differing_by_node.values() for setting in differing}):
            node = max(differing_by_node, key=lambda node: len(differing_by_node[node].get(setting, ())))
            yield (
                f"Settings differ: {node} has another {setting} than {' and '.join(differing_by_node[node][setting])}. "
                "Make it equal on all nodes; see docs/troubleshooting.md#settings-differ."
            )

    def find_largest_agreeing_group(self) -> StateHashAgreement | None:
        """Return the largest group of nodes that report the same verified state hash at the same log index.

        Return None if no node has verified its state yet.
        """
        found = Counter(
            (report["consensus"]["last_applied"], report["cluster_hash"])
            for report in self.reports.values()
            if report["cluster_hash"]
        )
        if not found:
            return None
        (index, cluster_hash), agreeing = max(found.items(), key=lambda entry: (entry[1], entry[0]))
        return StateHashAgreement(agreeing, len(self.reports) + len(self.silent), index, cluster_hash)

    def iter_table_rows(self) -> Iterator[tuple[Any, ...]]:
        """Yield one row of the status table for each node.

        For a node that did not respond, use what the other nodes report about it.
        """
        newest = max((report["consensus"]["commit_index"] for report in self.reports.values()), default=0)
        peers = self._get_leader_view_of_peers()
        for node in sorted(self.reports.keys() | peers.keys() | self.members.keys()):
            peer, member = peers.get(node, {}), self.members.get(node, {})
            is_reached = (peer or member).get("reachable")
            details, problem = member, member.get("trouble")
            if report := self.reports.get(node):
                consensus = report["consensus"]
                applied = consensus["last_applied"]
                log = (consensus["role"], consensus["term"], consensus["commit_index"], applied, newest - applied)
                details, problem = report, problem or report.get("reason")
            elif is_reached and member.get("role", "unknown") != "unknown":
                log = tuple(member[name] for name in ("role", "term", "commit_index", "applied_index", "lag"))
            else:
                log = (None if is_reached else "unreachable", None, None, peer.get("match_index"), peer.get("lag"))
                details = {}
            contact = f"{peer['last_contact_ms']} ms" if peer.get("last_contact_ms") is not None else None
            yield node, *log, contact, shorten_hash(details.get("cluster_hash")), details.get("version"), problem

    def _get_leader_view_of_peers(self) -> dict[str, Any]:
        for node, report in sorted(self.reports.items()):
            if report["consensus"]["leader"] == node:
                return {peer["id"]: peer for peer in report["consensus"]["peers"]}
        return {}

    def _have_node_states_diverged(self) -> bool:
        at_index: dict[int, str] = {}
        for report in self.reports.values():
            index, found = report["consensus"]["last_applied"], report["cluster_hash"]
            if report["status"] == "diverged" or (found and at_index.setdefault(index, found) != found):
                return True
        return False


def _is_fully_healthy(report: HealthReport) -> bool:
    """Return whether a node's health ``report`` shows no problem with the node, its peers or the cluster's license.

    A missing license counts as a problem, because projects cannot proceed without a license.
    """
    return report["status"] == "healthy" and report["licensed"] is not False and not report["degraded"]


async def fetch_health_of_endpoints(
    endpoints: Sequence[str], timeout: float, project: str = DEFAULT_PROJECT, cluster_id: str | None = None
) -> ClusterHealthSurvey:
    """Request the health report of every endpoint once, concurrently. ``timeout`` is in seconds, for each endpoint.

    Only the nodes of ``cluster_id`` count. By default, that is the cluster to which most endpoints lead.
    """
    answers = await asyncio.gather(
        *(_get_once_or_error(endpoint, timeout, "/health", project=project) for endpoint in endpoints)
    )
    clusters = [answer["cluster_id"] for answer in answers if isinstance(answer, dict)]
    cluster_id = cluster_id or max(clusters, key=clusters.count, default=None)
    reports, silent = {}, {}
    for endpoint, answer in zip(endpoints, answers, strict=True):
        if isinstance(answer, ClientError):
            silent[endpoint] = str(answer)
        elif (responder := answer["cluster_id"]) != cluster_id:
            silent[endpoint] = describe_other_cluster(responder, cluster_id)
        else:
            reports[answer["node"]] = answer
    return ClusterHealthSurvey(reports, silent, has_other_cluster_responded=bool(set(clusters) - {cluster_id}))


def _build_survey_if_nodes_stopped(connection: CommandConnection) -> ClusterHealthSurvey | None:
    """If the repository's own nodes are stopped, return a survey in which no node responds. Otherwise return None.

    The endpoints of stopped nodes must not be contacted, because another program may now have their ports.
    """
    if not (connection.own_nodes and connection.is_local_cluster_stopped):
        return None
    why = f"the nodes of {connection.own_nodes.home.top} are stopped; `swoosh up` starts them"
    return ClusterHealthSurvey({}, dict.fromkeys(connection.endpoints, why))


async def fetch_health_of_members(connection: CommandConnection, project: str = DEFAULT_PROJECT) -> ClusterHealthSurvey:
    """Fetch the health report from each endpoint of the command's cluster. Leave out former members."""
    return (
        _build_survey_if_nodes_stopped(connection)
        or (
            await fetch_health_of_endpoints(connection.endpoints, connection.timeout, project)
        ).exclude_removed_members()
    )


async def fetch_member_reports(
    endpoints: Sequence[str], timeout: float, token: str | None = None
) -> tuple[dict[str, HealthReport], str]:
    """Fetch `GET /members` from every endpoint.

    Return the merged report on each member by node id. Also return the reason why the nodes refused the request, which
    is empty if they did not.
    """
    answers = await asyncio.gather(
        *(_get_once_or_error(endpoint, timeout, "/members", token) for endpoint in endpoints)
    )
    told = [answer for answer in answers if isinstance(answer, dict) and not answer.get("removed")]
    refusal = "" if told else next((str(answer) for answer in answers if isinstance(answer, Rejected)), "")
    return merge_member_reports(
        {answer["node"]: {row["id"]: row for row in answer["members"]} for answer in told}
    ), refusal


async def fetch_first_page_of_projects(endpoints: Sequence[str], timeout: float, token: str | None) -> HealthReport:
    """Return the response to `GET /projects`, which holds the first page of projects, from the first of
    ``endpoints`` that answers. Return an empty dict if no endpoint answers.
    """
    for endpoint in endpoints:
        page = await _get_once_or_error(
            endpoint, timeout, "/projects", token, limit=PROJECTS_PER_PAGE, consistency="local"
        )
        if isinstance(page, dict):
            return page
    return {}


def merge_member_reports(found: Mapping[str, Mapping[str, HealthReport]]) -> dict[str, HealthReport]:
    """Merge several nodes' responses to `GET /members` into one report for each member.

    ``found`` maps each responding node to its rows by member.

    Use the response that knows the most members. In each member's row, note which nodes cannot reach that member,
    and why the first of them cannot.
    """

    def trouble(member: str, row: HealthReport) -> str | None:
        away = [node for node, rows in sorted(found.items()) if rows.get(member, row)["role"] == "unknown"]
        if row.get("trouble") or not away:
            return row.get("trouble") or None
        why = found[away[0]].get(member, row).get("trouble") or "no reason given"
        return f"{' and '.join(away)} cannot reach it ({why.removeprefix('cannot be reached: ')})"

    widest = max(found.values(), key=lambda rows: sum(row["role"] != "unknown" for row in rows.values()), default={})
    return {member: {**row, "trouble": trouble(member, row)} for member, row in widest.items()}


async def _get_once_or_error(
    endpoint: str, timeout: float, path: str, token: str | None = None, **query: str
) -> HealthReport | ClientError:
    # Ask only once, so that the report is current and does not wait for a node that is down.
    once = Policy(budget=timeout, attempt=timeout, pause_min=2 * timeout, pause_max=2 * timeout)
    async with Client([endpoint], policy=once, transport=LoopbackTransport(bearer=token)) as client:
        if not find_cluster_proxy(endpoint):
            await dns.wait_for_first_answer(urlsplit(endpoint).hostname or "")
        try:
            report: HealthReport = await client.get(path, **query)
        except ClientError as error:
            return error
        return report


# --- commands ---------------------------------------------------------------------------------------------------------


@click.command(epilog="Example: swoosh status --endpoint http://127.0.0.1:8101 --endpoint http://127.0.0.1:8102")
@click.option("--watch", is_flag=True, help="Repeat every second, until interrupted.")
@add_connection_options
def status(connection: CommandConnection, watch: bool) -> None:
    """Show each node with its problems and its disk, and how many more nodes may fail.

    It also lists the projects that are on hold or degraded, or wait for a person, with the command to run.

    Exit 2 without a majority, 3 if nodes disagree, 4 if no node answers.
    """
    patience = min(connection.timeout, STATUS_TIMEOUT_SECONDS)

    async def look() -> ClusterHealthSurvey:
        found, (members, refusal) = await asyncio.gather(
            fetch_health_of_endpoints(connection.endpoints, patience),
            fetch_member_reports(connection.endpoints, patience, connection.token),
        )
        answering = [each for each in connection.endpoints if each not in found.silent]
        if found.has_other_cluster_responded:
            members, refusal = await fetch_member_reports(answering, patience, connection.token)
        page = await fetch_first_page_of_projects(answering, patience, connection.token) if found.leader else {}
        return replace(found.exclude_removed_members(), members=members, refusal=refusal, projects=page)

    async def show() -> ClusterHealth:
        clock = SystemClock()
        while True:
            found = _build_survey_if_nodes_stopped(connection) or await look()
            if watch and not connection.is_json_output:
                click.clear()
            print_cluster_status(found, as_json=connection.is_json_output)
            if not watch:
                return found.overall_health
            await clock.sleep(WATCH_INTERVAL_SECONDS)

    verdict = run_async_command(show())
    if verdict >= ClusterHealth.NO_LEADER:
        raise click.exceptions.Exit(int(verdict))


def print_cluster_status(found: ClusterHealthSurvey, *, as_json: bool = False) -> None:
    """Print the output of ``swoosh status`` for the survey ``found``: the table of nodes, any warnings, and a
    summary.
    """
    agreement, projects = found.find_largest_agreeing_group(), found.projects.get("projects", [])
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
            "Give --token-file or SWOOSH_TOKEN."
        )
    for warning in found.iter_warnings():
        print_message(warning)
    for line in format_projects_needing_attention(projects):
        print_message(line)
    if found.projects.get("next"):
        print_message(
            f"Only the first {len(projects)} of {found.projects['total']} projects were checked; see `swoosh projects`."
        )
    if found.overall_health is ClusterHealth.NO_LEADER:
        missing = f": {', '.join(found.unreachable_members)} cannot be reached" if found.unreachable_members else " yet"
        print_message(f"NO MAJORITY{missing}. Nothing can be written until a majority of the members is connected.")
    if found.overall_health is ClusterHealth.UNREACHABLE:
        click.echo("leader: unknown, because no member responds")
        return
    click.echo(f"leader: {found.leader or 'no leader'}")
    click.echo(f"fault tolerance: {found.fault_tolerance}")
    click.echo(f"agree: {agreement or 'no node has verified its state yet'}")


@click.command(epilog="Example: swoosh health --project atlas")
@project_option
@add_connection_options
def health(connection: CommandConnection, project: str) -> None:
    """Print the cluster's health in one word, for scripts and monitoring.

    Exit 0 if it is healthy, 1 if degraded, 2 if it has no leader, 3 if nodes have diverged, and 4 if it is unreachable.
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
    for remark in (*found.describe_member_changes(), *found.describe_setting_differences()):
        print_message(remark)
    newest = max(found.reports.values(), key=lambda report: int(report["consensus"]["last_applied"]), default={})
    if (state := parse_project_status(newest)) and (
        project != DEFAULT_PROJECT or state.condition is not ProjectCondition.RUNNING
    ):
        print_message("\n".join(format_status_lines(project, state)))
    if found.overall_health:
        raise click.exceptions.Exit(int(found.overall_health))
    if project != CLUSTER and all(report["state_hash"] is None for report in found.reports.values()):
        exit_with_error(f"the cluster is healthy, but there is no project {project}")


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
