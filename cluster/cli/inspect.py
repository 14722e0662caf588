"""``swoosh status``, ``health``, ``projects`` and ``state``: read-only reports about a cluster.

The overall verdict uses the answers of all endpoints, never one node's report about the others.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import IntEnum
from typing import Any, NamedTuple

import click

from cluster.cli.connection import Connection, connected
from cluster.cli.disks import print_disks
from cluster.cli.erased import erasure_in, sentence_about
from cluster.cli.errors import run
from cluster.cli.formatting import short
from cluster.cli.messages import fail, say
from cluster.cli.output import print_json, print_table
from cluster.cli.project_options import project_option
from cluster.cli.project_status import attention_lines, status_in, status_lines, summary
from cluster.cli.queries import PROJECTS_READ, place, projects_of
from cluster.runtime.clock import SystemClock
from swoosh.client import Client, ClientError, Policy, Rejected
from swoosh.project_status import Condition
from swoosh.proposal import CLUSTER, DEFAULT_PROJECT

WATCH_SECONDS = 1.0
STATUS_SECONDS = 1.8
"""How long ``swoosh status`` waits for a node. A frozen one never answers, and the others know that by then."""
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
    "TROUBLE",
)
_OPEN_READS = (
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
"""Values of `readers` in a node's report with which only one of two ways to the same data is closed."""

Report = dict[str, Any]
"""One node's answer to ``GET /health``."""


class Verdict(IntEnum):
    """The state of the cluster; also the exit code of ``swoosh health``."""

    HEALTHY = 0
    DEGRADED = 1
    NO_LEADER = 2
    DIVERGED = 3
    UNREACHABLE = 4


class Agreement(NamedTuple):
    """How many nodes have the same state at the same index, out of all nodes."""

    agreeing: int
    nodes: int
    at_index: int
    cluster_hash: str

    def __str__(self) -> str:
        return f"{self.agreeing} of {self.nodes} at index {self.at_index} {self.cluster_hash}"


@dataclass(frozen=True, slots=True)
class Survey:
    """The reports of the endpoints that answered, and the errors of the others.

    ``members`` is what a node that answered knows of every member, from `GET /members`; only ``swoosh status`` asks.
    ``refusal`` is why no node told it. ``removed`` are former members that have answered; their reports do not count.
    ``projects`` is the first page of `GET /projects`, for which also only ``swoosh status`` asks.
    """

    reports: dict[str, Report]
    silent: dict[str, str]
    members: dict[str, Report] = field(default_factory=dict)
    refusal: str = ""
    removed: tuple[str, ...] = ()
    projects: Report = field(default_factory=dict)

    def without_removed(self) -> Survey:
        """The same without the reports of former members, which no longer hear of the cluster."""
        removed = tuple(sorted(node for node, report in self.reports.items() if report.get("removed")))
        reports = {node: report for node, report in self.reports.items() if node not in removed}
        return replace(self, reports=reports, removed=removed)

    @property
    def verdict(self) -> Verdict:
        """The worst state that is certain."""
        if not self.reports:
            return Verdict.UNREACHABLE
        if self._diverged():
            return Verdict.DIVERGED
        if not any(report["consensus"]["leader"] and report["consensus"]["quorum"] for report in self.reports.values()):
            return Verdict.NO_LEADER
        all_well = not self.silent and all(map(_is_well, self.reports.values()))
        return Verdict.HEALTHY if all_well else Verdict.DEGRADED

    @property
    def leader(self) -> str | None:
        """The leader of the newest term, according to a node that hears a majority."""
        heard = [said["consensus"] for said in self.reports.values() if said["consensus"]["quorum"]]
        newest = max(heard, key=lambda consensus: int(consensus["term"]), default={"leader": None})
        return newest["leader"] or None

    @property
    def unreachable(self) -> list[str]:
        """The members that did not answer, and that no member which did can reach."""
        peers = [peer for report in self.reports.values() for peer in report["consensus"]["peers"]]
        reached = {peer["id"] for peer in peers if peer["reachable"]} | self.reports.keys()
        return sorted({peer["id"] for peer in peers} - reached)

    @property
    def faults_left(self) -> int:
        """How many more nodes may fail, according to the nodes that hear a majority."""
        heard = [r["consensus"]["faults_left"] for r in self.reports.values() if r["consensus"]["quorum"]]
        return max(heard, default=0)

    def warnings(self) -> Iterator[str]:
        """Changes of members, settings that differ, and where anybody can read what seems to need a token. All may be
        intended, so the verdict ignores them."""
        yield from self.changes_of_members()
        yield from self.differences()
        for readers, warning in _OPEN_READS:
            if nodes := sorted(node for node, report in self.reports.items() if report.get("readers") == readers):
                yield f"Reads are open on {', '.join(nodes)}: {warning}"

    def changes_of_members(self) -> Iterator[str]:
        """A change that is in progress, and former members that are still among the endpoints."""
        if change := next(filter(None, (report.get("member_change") for report in self.reports.values())), None):
            waiting = "".join(f"; {node} {reason}" for node, reason in change["waiting_for"].items())
            yield (
                f"The members are changing to {', '.join(change['members'])}{waiting}. "
                "If `swoosh member change` was interrupted, run it again."
            )
        for node in self.removed:
            yield f"{node} was removed from the cluster. Take it out of --endpoint or SWOOSH_ENDPOINTS."

    def differences(self) -> Iterator[str]:
        """Each setting that must be equal on all nodes and is not, as the node sees it that differs from most."""
        said = {node: report.get("settings_differ", {}) for node, report in sorted(self.reports.items())}
        for setting in sorted({setting for differing in said.values() for setting in differing}):
            node = max(said, key=lambda node: len(said[node].get(setting, ())))
            yield (
                f"Settings differ: {node} has another {setting} than {' and '.join(said[node][setting])}. "
                "Make it equal on all nodes; see docs/troubleshooting.md#settings-differ."
            )

    def agreement(self) -> Agreement | None:
        """The largest group of verified nodes with the same hash at the same index; None if there is none."""
        found = Counter(
            (report["consensus"]["last_applied"], report["cluster_hash"])
            for report in self.reports.values()
            if report["cluster_hash"]
        )
        if not found:
            return None
        (index, cluster_hash), agreeing = max(found.items(), key=lambda entry: (entry[1], entry[0]))
        return Agreement(agreeing, len(self.reports) + len(self.silent), index, cluster_hash)

    def rows(self) -> Iterator[tuple[Any, ...]]:
        """The rows of the status table. A node that did not answer is shown as the others see it."""
        newest = max((report["consensus"]["commit_index"] for report in self.reports.values()), default=0)
        seen = self._seen_by_leader()
        for node in sorted(self.reports.keys() | seen.keys() | self.members.keys()):
            peer, member = seen.get(node, {}), self.members.get(node, {})
            is_reached = (peer or member).get("reachable")
            told, trouble = member, member.get("trouble")
            if report := self.reports.get(node):
                said = report["consensus"]
                applied = said["last_applied"]
                log = (said["role"], said["term"], said["commit_index"], applied, newest - applied)
                told, trouble = report, trouble or report.get("reason")
            elif is_reached and member.get("role", "unknown") != "unknown":
                log = tuple(member[name] for name in ("role", "term", "commit_index", "applied_index", "lag"))
            else:
                log = (None if is_reached else "unreachable", None, None, peer.get("match_index"), peer.get("lag"))
                told = {}
            contact = f"{peer['last_contact_ms']} ms" if peer.get("last_contact_ms") is not None else None
            yield node, *log, contact, short(told.get("cluster_hash")), told.get("version"), trouble

    def _seen_by_leader(self) -> dict[str, Any]:
        for node, report in sorted(self.reports.items()):
            if report["consensus"]["leader"] == node:
                return {peer["id"]: peer for peer in report["consensus"]["peers"]}
        return {}

    def _diverged(self) -> bool:
        at_index: dict[int, str] = {}
        for report in self.reports.values():
            index, found = report["consensus"]["last_applied"], report["cluster_hash"]
            if report["status"] == "diverged" or (found and at_index.setdefault(index, found) != found):
                return True
        return False


def _is_well(report: Report) -> bool:
    """Whether a node reports no problem with itself, the others or the license. Projects wait without a license."""
    return report["status"] == "healthy" and report["licensed"] is not False and not report["degraded"]


async def survey(endpoints: Sequence[str], timeout: float, project: str = DEFAULT_PROJECT) -> Survey:
    """Ask every endpoint once, at the same time; ``timeout`` in seconds for each."""
    answers = await asyncio.gather(*(_ask(endpoint, timeout, "/health", project=project) for endpoint in endpoints))
    reports = {report["node"]: report for report in answers if isinstance(report, dict)}
    pairs = zip(endpoints, answers, strict=True)
    silent = {endpoint: str(said) for endpoint, said in pairs if isinstance(said, ClientError)}
    return Survey(reports, silent)


def _stopped(connection: Connection) -> Survey | None:
    """The survey of a repository's own nodes if they are stopped. Whatever has their ports now must not be asked."""
    if not (connection.own_nodes and connection.is_stopped):
        return None
    why = f"the nodes of {connection.own_nodes.home.top} are stopped; `swoosh up` starts them"
    return Survey({}, dict.fromkeys(connection.endpoints, why))


async def survey_cluster(connection: Connection, project: str = DEFAULT_PROJECT) -> Survey:
    """The ``survey`` of a command's cluster."""
    return _stopped(connection) or (await survey(connection.endpoints, connection.timeout, project)).without_removed()


async def known_members(
    endpoints: Sequence[str], timeout: float, token: str | None = None
) -> tuple[dict[str, Report], str]:
    """What the nodes know of every member, or why they refused to tell."""
    answers = await asyncio.gather(*(_ask(endpoint, timeout, "/members", token) for endpoint in endpoints))
    told = [answer for answer in answers if isinstance(answer, dict) and not answer.get("removed")]
    refusal = "" if told else next((str(answer) for answer in answers if isinstance(answer, Rejected)), "")
    return combined({answer["node"]: {row["id"]: row for row in answer["members"]} for answer in told}), refusal


async def first_projects(endpoints: Sequence[str], timeout: float, token: str | None) -> Report:
    """Return the first page of projects from the first of these nodes that gives it, and otherwise no page."""
    for endpoint in endpoints:
        page = await _ask(endpoint, timeout, "/projects", token, limit=PROJECTS_READ, consistency="local")
        if isinstance(page, dict):
            return page
    return {}


def combined(found: Mapping[str, Mapping[str, Report]]) -> dict[str, Report]:
    """The answer that covers most members, and which nodes cannot reach a member that others can.

    ``found`` has the rows of each node that answered.
    """

    def trouble(member: str, row: Report) -> str | None:
        away = [node for node, rows in sorted(found.items()) if rows.get(member, row)["role"] == "unknown"]
        return row.get("trouble") or (f"{' and '.join(away)} cannot reach it" if away else None)

    widest = max(found.values(), key=lambda rows: sum(row["role"] != "unknown" for row in rows.values()), default={})
    return {member: {**row, "trouble": trouble(member, row)} for member, row in widest.items()}


async def _ask(
    endpoint: str, timeout: float, path: str, token: str | None = None, **query: str
) -> Report | ClientError:
    # Ask only once, so that the report is current and does not wait for a node that is down.
    once = Policy(budget=timeout, attempt=timeout, pause_min=2 * timeout, pause_max=2 * timeout)
    async with Client([endpoint], token=token, policy=once) as client:
        try:
            report: Report = await client.get(path, **query)
        except ClientError as error:
            return error
        return report


# --- commands ---------------------------------------------------------------------------------------------------------


@click.command(epilog="Example: swoosh status --endpoint http://127.0.0.1:8101 --endpoint http://127.0.0.1:8102")
@click.option("--watch", is_flag=True, help="Repeat every second, until interrupted.")
@connected
def status(connection: Connection, watch: bool) -> None:
    """Show each node with its problems and its disk, and how many more nodes may fail.

    It also lists the projects that are held or degraded, or wait for a person, with what to type.

    Exit 2 without a majority, 3 if nodes disagree, 4 if no node answers.
    """
    patience = min(connection.timeout, STATUS_SECONDS)

    async def look() -> Survey:
        found, (members, refusal) = await asyncio.gather(
            survey(connection.endpoints, patience),
            known_members(connection.endpoints, patience, connection.token),
        )
        answering = [each for each in connection.endpoints if each not in found.silent]
        page = await first_projects(answering, patience, connection.token) if found.leader else {}
        return replace(found.without_removed(), members=members, refusal=refusal, projects=page)

    async def show() -> Verdict:
        clock = SystemClock()
        while True:
            found = _stopped(connection) or await look()
            if watch and not connection.as_json:
                click.clear()
            print_status(found, as_json=connection.as_json)
            if not watch:
                return found.verdict
            await clock.sleep(WATCH_SECONDS)

    verdict = run(show())
    if verdict >= Verdict.NO_LEADER:
        raise click.exceptions.Exit(int(verdict))


def print_status(found: Survey, *, as_json: bool = False) -> None:
    """Print the status table and a summary."""
    agreement, projects = found.agreement(), found.projects.get("projects", [])
    if as_json:
        agree = agreement._asdict() if agreement else None
        said = {"nodes": found.reports, "members": found.members, "silent": found.silent, "leader": found.leader}
        overall = {"verdict": found.verdict.name.lower(), "faults_left": found.faults_left, "agree": agree}
        statuses = {row["project"]: status for row in projects if (status := status_in(row))}
        print_json({**said, **overall, "warnings": list(found.warnings()), "projects": statuses})
        return
    print_table(STATUS_COLUMNS, found.rows())
    print_disks(found.reports)
    for endpoint, reason in found.silent.items():
        say(f"{endpoint} is silent: {reason}")
    if found.refusal:
        say(
            f"The column TROUBLE is incomplete, because the members' reports cannot be read: {found.refusal}. "
            "Give --token-file or SWOOSH_TOKEN."
        )
    for warning in found.warnings():
        say(warning)
    for line in attention_lines(projects):
        say(line)
    if found.projects.get("next"):
        say(
            f"Only the first {len(projects)} of {found.projects['total']} projects were checked; see `swoosh projects`."
        )
    if found.verdict is Verdict.NO_LEADER:
        missing = f": {', '.join(found.unreachable)} cannot be reached" if found.unreachable else " yet"
        say(f"NO MAJORITY{missing}. Nothing can be written until a majority of the members is connected.")
    click.echo(f"leader: {found.leader or 'no leader'}")
    click.echo(f"faults left: {found.faults_left}")
    click.echo(f"agree: {agreement or 'no node has verified its state yet'}")


@click.command(epilog="Example: swoosh health --project atlas")
@project_option
@connected
def health(connection: Connection, project: str) -> None:
    """Print the cluster's health in one word, for scripts and monitoring.

    Exit 0 if it is healthy, 1 if degraded, 2 if it has no leader, 3 if nodes have diverged, and 4 if it is unreachable.
    """
    found = run(survey_cluster(connection, project))
    if connection.as_json:
        print_json({"verdict": found.verdict.name.lower(), "nodes": found.reports, "silent": found.silent})
    else:
        click.echo(found.verdict.name.lower())
    for endpoint, reason in found.silent.items():
        say(f"{endpoint} is silent: {reason}")
    for node, report in sorted(found.reports.items()):
        if report.get("reason"):
            say(f"{node}: {report['reason']}")
    for remark in (*found.changes_of_members(), *found.differences()):
        say(remark)
    newest = max(found.reports.values(), key=lambda report: int(report["consensus"]["last_applied"]), default={})
    if (state := status_in(newest)) and (project != DEFAULT_PROJECT or state.condition is not Condition.RUNNING):
        say("\n".join(status_lines(project, state)))
    if found.verdict:
        raise click.exceptions.Exit(int(found.verdict))
    if project != CLUSTER and all(report["state_hash"] is None for report in found.reports.values()):
        fail(f"the cluster is healthy, but there is no project {project}")


@click.command(epilog="Example: swoosh projects --endpoint http://127.0.0.1:8101")
@connected
def projects(connection: Connection) -> None:
    """List all projects with their phases, and what each waits for.

    `swoosh explain --project NAME` says more, and what to type.
    """

    async def ask(client: Client) -> list[dict[str, Any]]:
        return [row async for row in projects_of(client)]

    found = connection.ask(ask)
    rows = (
        (
            *(row["project"], _lifecycle(row["phases"]), row["phases"].get("Execution"), short(row["state_hash"])),
            *(row.get("condition"), summary(status_in(row))),
        )
        for row in found
    )
    connection.show(found, ("PROJECT", "LIFECYCLE", "EXECUTION", "STATE-HASH", "CONDITION", "WAITS FOR"), rows)
    if not connection.as_json:
        for line in attention_lines(found):
            say(line)


def _lifecycle(phases: Mapping[str, str]) -> str | None:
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
@connected
def state(connection: Connection, project: str, projection: str, consistency: str, at: str | None) -> None:
    """Show a project's state: the phase and hash of each region.

    A region is one part of the state, such as tasks or council. See docs/statechart.md.
    """

    async def ask(client: Client) -> Any:
        query = {"project": project, "consistency": consistency} | ({"projection": projection} if projection else {})
        query |= {} if at is None else {"at": await place(client, project, at)}
        found = await client.get("/state", **query)
        if erasure := erasure_in(found["projection"]):
            say(await sentence_about(client, project, erasure))
        return found

    found = connection.ask(ask, attempt=connection.timeout)
    rows = (
        (region, body.get("Phase") if isinstance(body, dict) else None, short(found["region_hashes"].get(region)))
        for region, body in found["projection"].items()
    )
    last = f"{found['state_hash']} at index {found['index']}, {found['hlc_last']}, from {found['node']}"
    connection.show(found, ("REGION", "PHASE", "HASH"), rows, last)
