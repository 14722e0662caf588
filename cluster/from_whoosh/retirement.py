"""Lists what would break if WHOOSH were retired now, from the nodes' traffic, configuration and data.

Whatever cannot be checked is listed too, so an empty list never hides a failed check.
"""

from collections.abc import Collection, Iterator, Sequence
from functools import partial
from itertools import islice
from typing import Any, Literal

import msgspec
from aiohttp import web

from cluster.common import lenient
from cluster.from_whoosh import accounting, inventory, lists, mesh, move, parts
from cluster.from_whoosh.accounting import format_names
from cluster.from_whoosh.inventory import MigrationSystemData, RowKind
from cluster.from_whoosh.legacy import DocumentReader, WhooshReadError
from cluster.from_whoosh.record import WhooshComparisonResults
from cluster.from_whoosh.traffic import OTHER_CALLS, CallCount, NodeTraffic, sum_tables
from cluster.http.request import NODE_APP_KEY
from cluster.http.whoosh import agents, build_whoosh_routes, reading, tasks
from cluster.http.whoosh.unserved import UNSERVED_ROUTES
from cluster.network.repositories import normalize_repository_address
from cluster.node.node import Node
from cluster.node.task_index import TaskFilter
from cluster.providers.whoosh_settings import WHOOSH_PRINCIPAL_PREFIX
from cluster.runtime.clock import Clock, run_with_timeout
from swoosh import settings
from swoosh.hlc import HLC, format_timestamp
from swoosh.state import as_project

DATA_TIMEOUT_SECONDS = 3.5
"""Limits the time for comparing WHOOSH's data with the cluster's, since a client waits five seconds for a response."""
COUNCIL_READS_PER_CHECK = 100
INGESTION_OVERDUE_MS = 60_000
_IMPORT_COMMAND = "`swoosh whoosh import`"
_PEERS_ADVICE = "save WHOOSH's GET /api/v1/bootstrap-peers in a file, and name it in whoosh.bootstrap_peers"
_REPOSITORY_FIELDS = ("repository_url", "clone_url", "html_url", "url", "full_name")
_SERVED_ROUTES = frozenset((route.method, route.path) for route in build_whoosh_routes())
_SETTINGS_FOR_CHORUS = (
    ("council_plan", settings.PLAN_FROM_BRIEF, "A council gets no tasks unless its repository has a BRIEF.md"),
    ("council_review", settings.REVIEW_OPTIONAL, "Results wait for reviews, which WHOOSH's agents never give"),
    ("council_tasks", settings.TASKS_IN_PLAN, "New councils are for coding agents, and not offered to WHOOSH's"),
)

RiskKind = Literal["part", "route", "caller", "work", "webhook", "mesh", "helper", "setting", "unchecked"]


class RetirementRisk(msgspec.Struct, frozen=True, omit_defaults=True):
    """Says what would break without WHOOSH, and what to do. A risk that was seen in the traffic has its ``calls``."""

    kind: RiskKind
    problem: str
    advice: str
    calls: CallCount | None = None


def find_traffic_risks(traffic: Sequence[NodeTraffic], members: Collection[str]) -> Iterator[RetirementRisk]:
    """Yield the risks that the nodes have seen in their calls."""
    if silent := set(members) - {each.node for each in traffic}:
        yield RetirementRisk(
            "unchecked",
            f"The calls on {format_names(silent)} are unknown",
            "start or upgrade these nodes, with whoosh.legacy_url",
        )
    for route, calls in sum_tables(each.only_whoosh for each in traffic):
        yield RetirementRisk("route", f"Only WHOOSH has answered {route}", _advise_on_route(route), calls)
    for route, calls in sum_tables(each.not_forwarded for each in traffic):
        advice = "if WHOOSH has this route, change its caller, which must call WHOOSH directly until then"
        yield RetirementRisk("route", f"The nodes neither serve nor forward {route}", advice, calls)
    for refusal, calls in sum_tables(each.refused for each in traffic):
        problem, _, advice = refusal.partition("; ")
        yield RetirementRisk("caller", f"SWOOSH refuses {problem}", advice or "see the nodes' logs", calls)
    if not any(each.has_helper for each in traffic):
        yield RetirementRisk("helper", "No helper is connected, so councils get no tasks", "start `swoosh helper`")


def _advise_on_route(route: str) -> str:
    if route == OTHER_CALLS:
        return "look for their paths in the load balancer's log"
    method, _, path = route.partition(" ")
    if unserved := UNSERVED_ROUTES.get((method, path)):
        return f"change its caller to use {unserved[1]}"
    if route in mesh.MESH_ROUTES:
        return f"{_PEERS_ADVICE}; if such calls go on, make sure that the agents can do with SWOOSH's response"
    if (method, path) in _SERVED_ROUTES:
        return f"run {_IMPORT_COMMAND}, and wait until nobody asks for WHOOSH's old ids and artifacts"
    if method == "POST" and path.endswith("/artifacts"):
        return "let its caller post its results to /api/v1/teams/{id}/submissions"
    return "SWOOSH lacks it, so change its caller, or make sure that it can do without"


def find_configuration_risks(node: Node) -> Iterator[RetirementRisk]:
    """Yield the risks in the cluster's routing and settings, and in this node's configuration."""
    whoosh = node.config.whoosh
    now_ms = node.signer.now_ms
    if waiting := [
        each for each in parts.WHOOSH_PARTS if parts.get_routing_mode(node.machine, each, now_ms) != "swoosh"
    ]:
        yield RetirementRisk("part", f"WHOOSH still answers {', '.join(waiting)}", "go on with `swoosh rollout switch`")
    if not any(profile.core for profile in whoosh.profiles.values()):
        advice = "name a role file in whoosh.roles, and add `core: true` to each role that a council needs"
        yield RetirementRisk("setting", "No core role is configured, so a design brief starts no council", advice)
    for name, value, problem in _SETTINGS_FOR_CHORUS:
        if node.machine.registry.setting(name) != value:
            inputs = msgspec.json.encode({"name": name, "value": value}).decode()
            yield RetirementRisk(
                "setting",
                problem,
                f"run `swoosh propose SETTING_SET --project @cluster --inputs '{inputs}' --key admin.pem`",
            )
    if not (whoosh.gitea_secret or node.config.issues.gitea_secret):
        yield RetirementRisk(
            "webhook", "No issue can arrive from Gitea", "add a webhook there, and set issues.gitea_secret"
        )
    present = [
        each
        for each in agents.list_agent_facts(node)
        if now_ms < each.expires_at and each.subject.startswith(WHOOSH_PRINCIPAL_PREFIX)
    ]
    unreachable = [reading.format_agent_name(each.subject) for each in present if not each.body.get("endpoint")]
    if not whoosh.discover and not (whoosh.agents and len(present) > len(unreachable)):
        advice = "set whoosh.discover, or whoosh.agents if they register with an endpoint"
        yield RetirementRisk("setting", "The nodes know no agent to which they can offer a council", advice)
    if unchecked := set(unreachable) - {move.UNKNOWN_AGENT}:
        yield RetirementRisk(
            "setting",
            f"The health of {format_names(unchecked)} cannot be checked, "
            f"so {whoosh.agent_seconds:,} s without a POST end their claims",
            "let them name their `endpoint`, or make sure that whoosh.agent_seconds exceeds their longest task",
        )


def find_comparison_risks(record: WhooshComparisonResults) -> Iterator[RetirementRisk]:
    """Yield the risks that the comparison with WHOOSH has found."""
    if unexplained := [each for each in record.examples if each.kind != "missing_there" and not each.cause]:
        yield RetirementRisk(
            "work",
            f"WHOOSH has changed {format_names({each.project for each in unexplained})}, last at "
            f"{format_timestamp(unexplained[-1].at_ms)}, and the nodes saw no request to WHOOSH that explains it",
            "see `swoosh shadow report`, point every caller at the nodes, and if WHOOSH polls Gitea, add the webhook",
        )
    if any(part.incomplete for part in record.summary.values()):
        yield RetirementRisk("unchecked", f"The comparison has a gap: {record.gap}", "fix that cause")


class CouncilCache:
    """Remembers WHOOSH's councils and their artifacts, which take two requests for each project.

    Each check reads those that are new, and the `COUNCIL_READS_PER_CHECK` oldest ones. So repeated checks come to
    cover a large WHOOSH.
    """

    def __init__(self, read: DocumentReader, clock: Clock) -> None:
        self._read = read
        self._clock = clock
        self._documents: dict[str, Any] = {}

    def forget_oldest(self) -> None:
        """Begin a check."""
        for path in list(islice(self._documents, COUNCIL_READS_PER_CHECK)):
            del self._documents[path]

    async def read(self, path: str) -> Any:
        """Read a path of WHOOSH, as a `DocumentReader` does."""
        if not path.startswith("/api/v1/councils/"):
            return await self._read(path)
        await self._clock.sleep(0)
        if path not in self._documents:
            self._documents[path] = await self._read(path)
        return self._documents[path]


async def find_data_risks(
    app: web.Application, read: DocumentReader, traffic: Sequence[NodeTraffic]
) -> list[RetirementRisk]:
    """Compare WHOOSH's present data with the cluster's, and return the risks."""
    node = app[NODE_APP_KEY]
    risks = list[RetirementRisk]()
    repositories = set[str]()

    async def check_repositories() -> None:
        rows = await lists.read_all_pages(read, "repositories")
        repositories.update(lenient.get_first_text_field(row, *_REPOSITORY_FIELDS) for row in rows)
        if "" in repositories:
            raise WhooshReadError("no address was found in a row of /api/v1/repositories")

    async def check_work() -> None:
        ours, stalled = await _read_own_data(app)
        if stalled:
            advice = "make sure that the helper runs, and that its git can read their repositories"
            risks.append(RetirementRisk("helper", f"Nothing was ingested for {format_names(stalled)}", advice))
        theirs = await inventory.read_lists(read, node.compute)
        for project in theirs.projects.values():
            repositories.update([project.repository], (each.repository for each in project.tasks))
        imported = (await node.compute(partial(inventory.match_projects, theirs, ours))).keys()
        theirs = await inventory.add_councils(read, theirs, theirs.projects.keys() - imported)
        theirs = await node.compute(partial(theirs.select_tasks_to_copy, node.config.whoosh.status_meanings))
        risks.extend(await node.compute(lambda: list(_find_missing_work(theirs, ours))))
        # This comes last, because its two requests for each project may use up the time.
        omissions = accounting.find_council_omissions(read, await inventory.add_councils(read, theirs, imported))
        risks.extend([RetirementRisk("work", *each) async for each in omissions])

    async def check_mesh() -> None:
        if mesh.knows_less(agents.build_bootstrap_peers_view(node), await read("/api/v1/bootstrap-peers") or {}):
            risks.append(RetirementRisk("mesh", "WHOOSH knows bootstrap peers that SWOOSH lacks", _PEERS_ADVICE))

    deadline = node.clock.monotonic() + DATA_TIMEOUT_SECONDS
    for subject, check, advice in (
        ("peers", check_mesh, _PEERS_ADVICE),
        ("repositories", check_repositories, "make sure yourself that each monitored one has a webhook"),
        ("projects and tasks", check_work, f"run {_IMPORT_COMMAND} with --dry-run"),
    ):
        try:
            await run_with_timeout(node.clock, max(0, deadline - node.clock.monotonic()), check())
        except (WhooshReadError, TimeoutError) as error:
            problem = f"WHOOSH's {subject} are unknown: {str(error) or 'reading them takes too long'}"
            risks.append(RetirementRisk("unchecked", problem, f"check whoosh.legacy_token, or {advice}"))
    return risks + await node.compute(lambda: list(_find_repositories_without_webhook(repositories, traffic)))


async def _read_own_data(app: web.Application) -> tuple[MigrationSystemData, list[str]]:
    """Return the cluster's projects and tasks, and the ids of the councils that wait in vain for their content."""
    node = app[NODE_APP_KEY]
    index = app[reading.PROJECT_INDEX]
    await index.reindex_changed_projects()
    projects = []
    stalled = []
    for name in list(index.ids):
        await node.clock.sleep(0)
        outline = node.machine.read_outline(name)
        assert outline is not None, "no project is ever deleted"
        regions = as_project(outline.regions)
        meta = regions.meta
        members = [{"role": role, "agent": claim.agent} for role, claim in regions.council.claims.items()]
        projects.append({"id": name, "brief": meta.brief, "repository": meta.repository, "members": members})
        is_overdue = node.signer.now_ms - HLC.parse(meta.created_hlc).ms > INGESTION_OVERDUE_MS
        if (
            is_overdue
            and meta.formation
            and meta.repository
            and not regions.ingestion.content_hash
            and not index.get_entry(name).is_closed
        ):
            stalled.append(name)
    rows: list[dict[str, Any]] = []
    while page := (await app[tasks.TASK_STATUS_INDEX].read_page(TaskFilter(), len(rows), reading.PAGE_MAX)).tasks:
        rows += [tasks.build_task_view(*each) for each in page]
        await node.clock.sleep(0)
    lists = {RowKind.PROJECTS: projects, RowKind.TASKS: rows}
    return await node.compute(partial(inventory.parse_lists, lists)), stalled


def _find_missing_work(theirs: MigrationSystemData, ours: MigrationSystemData) -> Iterator[RetirementRisk]:
    for kind in (RowKind.PROJECTS, RowKind.TASKS):
        if kind not in theirs.listed:
            yield RetirementRisk("unchecked", f"WHOOSH has no route /api/v1/{kind}", f"look for its {kind} yourself")
    steps = move.plan_migration_steps(theirs, ours, move.TaskDestination.BOARD)
    if missing := {step.label for step in steps if step.project}:
        yield RetirementRisk(
            "work", f"WHOOSH has work that SWOOSH lacks: {format_names(missing)}", f"run {_IMPORT_COMMAND}"
        )
    for reason, names in accounting.group_names_by_reason(row for row in theirs.left if row.is_wanted).items():
        problem, _, advice = reason.rpartition("; ")
        yield RetirementRisk("work", f"The import leaves {format_names(names)}: {problem}", advice)
    for omission in accounting.find_task_omissions(theirs):
        yield RetirementRisk("work", *omission)


def _find_repositories_without_webhook(addresses: set[str], traffic: Sequence[NodeTraffic]) -> Iterator[RetirementRisk]:
    hooked = {name for each in traffic for address in each.webhooks for name in (address, address.partition("/")[2])}
    if silent := set(map(normalize_repository_address, addresses - {""})) - hooked:
        silent -= {each.partition("/")[2] for each in silent}  # the same repositories without their host
        yield RetirementRisk(
            "webhook",
            f"No webhook has arrived for {format_names(silent)}, and nodes do not poll for issues",
            "point Gitea's webhook at the nodes' /webhooks/gitea, and test its delivery or edit an issue",
        )
