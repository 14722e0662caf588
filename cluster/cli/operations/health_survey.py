"""Asks every node of a cluster for its health, and judges the whole.

The verdict uses each node's own response, and never relies on what a single node reports about the others. A member
that no endpoint leads to is asked through one that has responded.
"""

import asyncio
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import IntEnum
from typing import Any, NamedTuple
from urllib.parse import urlsplit

import msgspec

from cluster.cli.common.connection import CommandConnection
from cluster.cli.common.formatting import shorten_hash
from cluster.cli.common.member_transport import direct_to_node
from cluster.cli.common.queries import PROJECTS_PER_PAGE
from cluster.cli.operations.reminders import iter_backup_failure, iter_limit_warnings
from cluster.common.versions import explain_missed_activation, explain_outdated_statechart
from cluster.node.verdict import WorkVerdict
from cluster.runtime.clock import SystemClock
from cluster.runtime.version import VERSION
from swoosh.client import Client, ClientError, Policy, Rejected, dns
from swoosh.client.endpoints import describe_other_cluster
from swoosh.client.proxies import find_cluster_proxy
from swoosh.client.tokens import (
    ReadCredential,
)
from swoosh.client.transport import HttpTransport
from swoosh.proposal import DEFAULT_PROJECT

RELAY_TIMEOUT_SECONDS, RELAY_ATTEMPTS = 4.0, 10
"""A request for a member is repeated on new connections while it fails at once.

A balancer then chooses other nodes, and at last the member itself.
"""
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
_SLOW_PART_WARNINGS = {
    "disk": "The disk of {} is slow: a sync takes {} ms. Check its load, and the limits of its volume.",
    "link": "The link between {} is slow: messages take {} ms. Check its latency and bandwidth.",
    "processor": "The processor of {} is slow: the node waits {} ms for each turn. Check its load and CPU limit.",
}

HealthReport = dict[str, Any]
"""Holds one node's response to ``GET /health``."""


class ClusterHealth(IntEnum):
    """Classifies the cluster's health. Its value is also the exit code of ``swoosh health``."""

    HEALTHY = 0
    DEGRADED = 1
    NO_LEADER = 2
    DIVERGED = 3
    UNREACHABLE = 4
    REFUSING = 5
    """The cluster has a leader, but accepts no work, as with full disks or without a license."""


class StateHashAgreement(NamedTuple):
    """Says how many nodes have the same state.

    ``agreeing`` out of ``nodes`` report the state hash ``cluster_hash`` at the log index ``at_index``. A further
    ``at_other_index`` have answered at another moment, so that their hashes cannot be compared.
    """

    agreeing: int
    nodes: int
    at_index: int
    cluster_hash: str
    at_other_index: int = 0

    def __str__(self) -> str:
        others = f" ({self.at_other_index} more answered at another index)" if self.at_other_index else ""
        return f"{self.agreeing} of {self.nodes} at index {self.at_index} {self.cluster_hash}{others}"


@dataclass(frozen=True, slots=True)
class ClusterHealthSurvey:
    """Holds the result of asking every endpoint for its health report.

    ``reports`` has the reports of the nodes that responded. ``endpoints`` says through which endpoint. ``silent`` has
    the error of each endpoint that did not respond or leads to another cluster, and of each member that could not be
    reached through another. ``removed`` lists the former members that responded, whose reports do not count.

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
    endpoints: dict[str, str] = field(default_factory=dict)

    def exclude_removed_members(self) -> ClusterHealthSurvey:
        """Return a copy without the reports of former members, which no longer get updates from the cluster."""
        removed = tuple(sorted(node for node, report in self.reports.items() if report.get("removed")))
        reports = {node: report for node, report in self.reports.items() if node not in removed}
        endpoints = {node: endpoint for node, endpoint in self.endpoints.items() if node in reports}
        return replace(self, reports=reports, endpoints=endpoints, removed=removed)

    @property
    def member_ids(self) -> set[str]:
        """Return the nodes that have responded, and the members that they know."""
        return {*self.reports, *(peer["id"] for each in self.reports.values() for peer in each["consensus"]["peers"])}

    @property
    def joining_ids(self) -> set[str]:
        """Return the nodes that a change of members is adding."""
        return {node for each in self.reports.values() for node in (each.get("member_change") or {}).get("adding", ())}

    @property
    def overall_health(self) -> ClusterHealth:
        """Return the cluster's overall health, which is the most severe condition that the nodes' reports show."""
        if not self.reports:
            return ClusterHealth.UNREACHABLE
        if self._have_node_states_diverged():
            return ClusterHealth.DIVERGED
        if not any(report["consensus"]["leader"] and report["consensus"]["quorum"] for report in self.reports.values()):
            return ClusterHealth.NO_LEADER
        if self.work_refusal is not None:
            return ClusterHealth.REFUSING
        all_well = not self.silent and all(map(_is_fully_healthy, self.reports.values()))
        return ClusterHealth.HEALTHY if all_well else ClusterHealth.DEGRADED

    @property
    def leader(self) -> str | None:
        """Return the leader of the newest term, according to a node that reaches a majority."""
        heard = [said["consensus"] for said in self.reports.values() if said["consensus"]["quorum"]]
        newest = max(heard, key=lambda consensus: int(consensus["term"]), default={"leader": None})
        return newest["leader"] or None

    @property
    def work_refusal(self) -> WorkVerdict | None:
        """Return the leader's verdict if that refuses work. Without one from the leader, its followers' count."""
        verdicts = {
            node: msgspec.convert(report["work"], WorkVerdict)
            for node, report in sorted(self.reports.items())
            if report.get("work")
        }
        deciding = [verdicts[self.leader]] if verdicts and self.leader in verdicts else verdicts.values()
        return next((each for each in deciding if each.is_refused_by_leader), None)

    def list_problem_codes(self) -> list[str]:
        """List the current problems under the codes that `swoosh events` shows, each with its node."""
        reports = [each for each in self.reports.values() if each["consensus"]["quorum"]] or self.reports.values()
        problems = [problem for report in reports for problem in report.get("problems", ())]
        for node, report in self.reports.items():  # a node that is cut off is only believed about itself
            problems += [problem for problem in report.get("problems", ()) if problem["node"] == node]
        return sorted({f"{each['code']} ({each['node'] or 'cluster'})" for each in problems})

    def describe_work_refusal(self) -> Iterator[str]:
        if refusal := self.work_refusal:
            yield f"NO WORK IS ACCEPTED: {refusal.reason}. See docs/troubleshooting.md."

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
        yield from self.describe_bootstrap_differences()
        yield from self.describe_member_changes()
        yield from self.describe_setting_differences()
        yield from self.describe_slow_parts()
        yield from iter_backup_failure(self.reports.values())
        yield from iter_limit_warnings(self.reports.values())
        if self._has_outdated_active_chart():
            yield self.describe_needed_activation() or (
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

    def list_active_statecharts(self) -> list[str]:
        """List the versions of the nodes' active statecharts. Leave out those that this release lacks."""
        from cluster.storage.charts import packaged_chart  # `swoosh status` starts faster without the rules

        hashes = {report["chart_hash"] for report in self.reports.values() if "empty_disk" not in report}
        return [chart.version for chart in packaged_chart().list_all_charts() if chart.hash in hashes]

    def describe_needed_activation(self) -> str | None:
        """Return what to do if the nodes run this release under a statechart that is too old for it."""
        is_upgraded = all(report["version"] == VERSION for report in self.reports.values())
        reason = next(filter(None, map(explain_outdated_statechart, self.list_active_statecharts())), None)
        return f"Requests may be refused, because {reason}." if is_upgraded and reason else None

    def explain_missed_activation(self) -> str | None:
        """Return what to do if all members answer, run the last release, and have not activated its statechart."""
        if self.member_ids - self.reports.keys():
            return None
        versions = [report["version"] for report in self.reports.values()]
        return explain_missed_activation(versions, self.list_active_statecharts())

    def describe_bootstrap_differences(self) -> Iterator[str]:
        """Warn if the cluster was begun twice, and nodes of both beginnings run."""
        groups: dict[str | None, list[str]] = {}
        for node, report in sorted(self.reports.items()):
            if "empty_disk" not in report:
                groups.setdefault(report.get("bootstrap"), []).append(node)
        if len(groups) > 1:
            sides = " and of ".join(map(", ".join, groups.values()))
            yield (
                f"The stores of {sides} come from different bootstraps, and never link. "
                "Mount the disks that belong together; `swoosh verify` shows what each holds."
            )

    def describe_slow_parts(self) -> Iterator[str]:
        """Name each slow disk, link and processor. Both ends may report a link, and it is named once."""
        slowest: dict[tuple[str, str], float] = {}
        for node, report in self.reports.items():
            for each in report.get("slow", ()):
                key = (each["part"], " and ".join(sorted({node, each.get("peer", node)})))
                slowest[key] = max(each["seconds"], slowest.get(key, 0.0))
        for (part, nodes), seconds in sorted(slowest.items()):
            yield _SLOW_PART_WARNINGS[part].format(nodes, round(seconds * 1000))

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
        silent = self.silent.keys() & self.member_ids or self.silent  # a member may also be a silent endpoint
        return StateHashAgreement(agreeing, len(self.reports) + len(silent), index, cluster_hash)

    def compare_states(self) -> StateHashAgreement | None:
        """Return the largest agreeing group. Nodes that are only at another index do not count against it."""
        group = self.find_largest_agreeing_group()
        if group is None or self._have_node_states_diverged():
            return group
        indexes = [each["consensus"]["last_applied"] for each in self.reports.values() if each["cluster_hash"]]
        others = len(indexes) - indexes.count(group.at_index)
        return group._replace(nodes=group.nodes - others, at_other_index=others)

    def iter_table_rows(self) -> Iterator[tuple[Any, ...]]:
        """Yield one row of the status table for each node.

        For a node that did not respond, use what the other nodes report about it.
        """
        newest = max((report["consensus"]["commit_index"] for report in self.reports.values()), default=0)
        peers = self._get_leader_view_of_peers()
        for node in sorted(self.reports.keys() | peers.keys() | self.members.keys()):
            peer = peers.get(node, {})
            member = self.members.get(node, {})
            is_reached = (peer or member).get("reachable")
            details = member
            problem = member.get("trouble")
            if report := self.reports.get(node):
                consensus = report["consensus"]
                applied = consensus["last_applied"]
                role = "waiting" if "empty_disk" in report else consensus["role"]
                log = (role, consensus["term"], consensus["commit_index"], applied, newest - applied)
                details = report
                problem = report["reason"] if role == "waiting" else problem or report.get("reason")
            elif is_reached and member.get("role", "unknown") != "unknown":
                log = tuple(member[name] for name in ("role", "term", "commit_index", "applied_index", "lag"))
            else:
                # A leader sets this index to 0 when it is elected, and when its link to the node ends.
                known = peer if peer.get("match_index") else {}
                log = (None if is_reached else "unreachable", None, None, known.get("match_index"), known.get("lag"))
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
            index = report["consensus"]["last_applied"]
            found = report["cluster_hash"]
            if report["status"] == "diverged" or (found and at_index.setdefault(index, found) != found):
                return True
        return False


def _is_fully_healthy(report: HealthReport) -> bool:
    """Return whether a node's health ``report`` shows no problem with the node, its peers or the cluster's license.

    A missing license counts as a problem, because projects cannot proceed without a license.
    """
    return report["status"] == "healthy" and report["licensed"] is not False and not report["degraded"]


async def fetch_health_of_endpoints(
    endpoints: Sequence[str],
    timeout: float,
    project: str = DEFAULT_PROJECT,
    cluster_id: str | None = None,
    token: ReadCredential = None,
) -> ClusterHealthSurvey:
    """Request the health report of every endpoint once, concurrently. ``timeout`` is in seconds, for each endpoint.

    Only the nodes of ``cluster_id`` count. By default, that is the cluster to which most endpoints lead.
    """
    answers = await asyncio.gather(*(_fetch_health(endpoint, timeout, token, project) for endpoint in endpoints))
    clusters = [answer["cluster_id"] for answer in answers if isinstance(answer, dict)]
    cluster_id = cluster_id or max(clusters, key=clusters.count, default=None)
    reports = {}
    silent = {}
    reached_at = {}
    for endpoint, answer in zip(endpoints, answers, strict=True):
        if isinstance(answer, ClientError):
            silent[endpoint] = str(answer)
        elif (responder := answer["cluster_id"]) != cluster_id:
            silent[endpoint] = describe_other_cluster(responder, cluster_id)
        else:
            reports[answer["node"]] = answer
            reached_at[answer["node"]] = endpoint
    return ClusterHealthSurvey(
        reports, silent, has_other_cluster_responded=bool(set(clusters) - {cluster_id}), endpoints=reached_at
    )


async def _fetch_health(
    endpoint: str, timeout: float, token: ReadCredential, project: str
) -> HealthReport | ClientError:
    """Request the health report at ``endpoint``. If a former member responds, prefer that of a present member.

    A load balancer keeps choosing former members until they are stopped, but it also leads to the members by name.
    """
    answer = await get_once_or_error(endpoint, timeout, "/health", token, project=project)
    if isinstance(answer, ClientError) or not answer.get("removed"):
        return answer
    peers = [peer["id"] for peer in answer["consensus"]["peers"]]
    patience = min(timeout, RELAY_TIMEOUT_SECONDS)
    found = await fetch_health_through_endpoint(endpoint, peers, answer["cluster_id"], patience, token, project)
    return next(iter(found.reports.values()), answer)


async def add_remaining_members(
    found: ClusterHealthSurvey,
    timeout: float,
    token: ReadCredential,
    project: str = DEFAULT_PROJECT,
    *,
    with_joining: bool = False,
) -> ClusterHealthSurvey:
    """Complete a survey of the endpoints by the members that none of them has led to.

    If as many endpoints are silent as members are missing, those are their own addresses, and they have been asked.
    """
    missing = sorted(found.member_ids.union(found.joining_ids if with_joining else ()) - found.reports.keys())
    if len(missing) <= len(found.silent):
        return found
    entry = max(found.reports, key=lambda node: bool(found.reports[node]["consensus"]["quorum"]))
    endpoint = found.endpoints[entry]
    cluster_id = found.reports[entry]["cluster_id"]
    more = await fetch_health_through_endpoint(
        endpoint, missing, cluster_id, min(timeout, RELAY_TIMEOUT_SECONDS), token, project
    )
    reports = dict(sorted((found.reports | more.reports).items()))
    endpoints = dict.fromkeys(reports, endpoint) | found.endpoints
    return replace(found, reports=reports, silent=found.silent | more.silent, endpoints=endpoints)


async def fetch_health_through_endpoint(
    endpoint: str,
    nodes: Sequence[str],
    cluster_id: str,
    timeout: float,
    token: ReadCredential,
    project: str,
    *,
    attempts: int = RELAY_ATTEMPTS,
) -> ClusterHealthSurvey:
    """Request the health report of each of ``nodes`` at an address that leads to any. Leave out former members."""
    clock = SystemClock()
    retry_until = clock.monotonic() + timeout / 2

    async def ask(node: str, attempts: int = attempts) -> HealthReport | ClientError:
        answer = await get_once_or_error(endpoint, timeout, "/health", token, node, project=project)
        is_last = isinstance(answer, dict) or attempts == 1 or clock.monotonic() >= retry_until
        return answer if is_last else await ask(node, attempts - 1)

    reports = {}
    silent = {}
    for node, answer in zip(nodes, await asyncio.gather(*map(ask, nodes)), strict=True):
        if isinstance(answer, ClientError):
            silent[node] = str(answer)
        elif answer["cluster_id"] != cluster_id:
            silent[node] = describe_other_cluster(answer["cluster_id"], cluster_id)
        elif not answer.get("removed"):
            reports[node] = answer
    return ClusterHealthSurvey(reports, silent, endpoints=dict.fromkeys(reports, endpoint))


def build_survey_if_nodes_stopped(connection: CommandConnection) -> ClusterHealthSurvey | None:
    """If the repository's own nodes are stopped, return a survey in which no node responds. Otherwise return None.

    The endpoints of stopped nodes must not be contacted, because another program may now have their ports.
    """
    if not (connection.own_nodes and connection.is_local_cluster_stopped):
        return None
    why = f"the nodes of {connection.own_nodes.home.top} are stopped; `swoosh up` starts them"
    return ClusterHealthSurvey({}, dict.fromkeys(connection.endpoints, why))


async def fetch_health_of_members(
    connection: CommandConnection, project: str = DEFAULT_PROJECT, *, with_joining: bool = False
) -> ClusterHealthSurvey:
    """Fetch the health report of each member of the command's cluster. Leave out former members."""
    if stopped := build_survey_if_nodes_stopped(connection):
        return stopped
    found = (
        await fetch_health_of_endpoints(
            connection.endpoints, connection.timeout, project, connection.cluster_id, connection.token
        )
    ).exclude_removed_members()
    return await add_remaining_members(found, connection.timeout, connection.token, project, with_joining=with_joining)


async def fetch_health_at_any_address(addresses: Sequence[str], cluster_id: str) -> ClusterHealthSurvey:
    """Fetch the health report of each member, through whichever of the cluster's load balancers answers."""
    found = await fetch_health_of_endpoints(addresses, RELAY_TIMEOUT_SECONDS, cluster_id=cluster_id)
    return await add_remaining_members(replace(found.exclude_removed_members(), silent={}), RELAY_TIMEOUT_SECONDS, None)


async def fetch_member_reports(
    endpoints: Sequence[str] | Mapping[str, str], timeout: float, token: ReadCredential = None
) -> tuple[dict[str, HealthReport], str]:
    """Fetch `GET /members` from every endpoint, or from every node that is mapped to one.

    Return the merged report on each member by node id. Also return the reason why the nodes refused the request, which
    is empty if they did not.
    """
    targets = endpoints.items() if isinstance(endpoints, Mapping) else [(None, each) for each in endpoints]
    answers = await asyncio.gather(
        *(get_once_or_error(endpoint, timeout, "/members", token, node) for node, endpoint in targets)
    )
    told = [answer for answer in answers if isinstance(answer, dict) and not answer.get("removed")]
    refusal = "" if told else next((str(answer) for answer in answers if isinstance(answer, Rejected)), "")
    return merge_member_reports(
        {answer["node"]: {row["id"]: row for row in answer["members"]} for answer in told}
    ), refusal


async def fetch_first_page_of_projects(endpoints: Sequence[str], timeout: float, token: ReadCredential) -> HealthReport:
    """Return the response to `GET /projects`, which holds the first page of projects, from the first of
    ``endpoints`` that answers. Return an empty dict if no endpoint answers.
    """
    for endpoint in endpoints:
        page = await get_once_or_error(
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
    widest = max(found.values(), key=lambda rows: sum(row["role"] != "unknown" for row in rows.values()), default={})

    def trouble(member: str, row: HealthReport) -> str | None:
        away = [node for node, rows in sorted(found.items()) if rows.get(member, row)["role"] == "unknown"]
        problems = row.get("trouble")
        if problems or not away:
            return problems
        why = found[away[0]].get(member, row).get("trouble") or "no reason given"
        return f"{' and '.join(away)} cannot reach it ({why.removeprefix('cannot be reached: ')})"

    return {member: {**row, "trouble": trouble(member, row)} for member, row in widest.items()}


async def get_once_or_error(
    endpoint: str, timeout: float, path: str, token: ReadCredential = None, node: str | None = None, **query: str
) -> HealthReport | ClientError:
    # Ask only once, so that the report is current and does not wait for a node that is down.
    once = Policy(budget=timeout, attempt=timeout, pause_min=2 * timeout, pause_max=2 * timeout)
    async with Client([endpoint], token=token, policy=once, transport=direct_to_node(HttpTransport(), node)) as client:
        if not find_cluster_proxy(endpoint):
            await dns.wait_for_first_answer(urlsplit(endpoint).hostname or "")
        try:
            report: HealthReport = await client.get(path, **query)
        except ClientError as error:
            return error
        return report
