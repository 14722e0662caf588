"""Copies projects, councils and tasks between a WHOOSH and a cluster, in either direction.

Both sides speak WHOOSH's protocol. So each item that the target lacks becomes a request to the target. Each round
requests only the items that are still missing, so a repeated run creates no duplicates. Nothing is ever removed or
replaced.

A task goes to the board of its project, with its issue, claim and result. If the operator asks for Design Briefs, open
tasks become items of those instead, and `swoosh worker run --brief-file` makes them the first plan.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from enum import Enum, auto
from typing import Any, NamedTuple
from urllib.parse import quote

from cluster.from_whoosh import legacy
from cluster.from_whoosh.golden import HttpExchange, RequestSender
from cluster.from_whoosh.legacy import DocumentReader, ListedTask, read_all_pages
from cluster.from_whoosh.task_matching import format_brief_item, format_markdown_line, match_tasks
from cluster.network.repositories import normalize_repository_address
from cluster.providers import lenient
from swoosh.errors import Malformed
from swoosh.hlc import format_timestamp
from swoosh.state import ProjectRegions
from swoosh.task_ids import derive_task_id

COPY_ROUNDS_MAX = 5
"""Agents, projects, roles, tasks and results need one round each, because each depends on the one before."""
UNKNOWN_AGENT = "unknown"
"""This agent completes a task that is listed as completed without an agent. Otherwise the task would be done again."""
_ISSUE_ADDRESS_PATTERN = re.compile(r"/issues/.|[-/=#][0-9]+$")


class TaskDestination(Enum):
    """Says where missing tasks are copied to."""

    BOARD = auto()
    BRIEF = auto()
    WHOOSH = auto()


class ProjectData(NamedTuple):
    """Holds one system's data about a project: the response about its council, the regions derived from that, and
    its tasks.
    """

    council: Mapping[str, Any]
    regions: ProjectRegions
    tasks: Sequence[ListedTask]


class SystemData(NamedTuple):
    """Holds the data of one system: its projects under its own ids, and the registration data of its agents.

    WHOOSH's ids may contain any characters. `lenient.derive_project_id` turns one into the cluster's id, and leaves the
    cluster's own ids as they are. So two ids mean the same project if it turns both into the same id.
    """

    projects: Mapping[str, ProjectData]
    agents: Mapping[str, Mapping[str, Any]]


class MigrationStep(NamedTuple):
    """Describes one missing item, what it becomes at the target, and the request that creates it.

    If there is no request, an operator has to act.

    ``adds`` is the task that the step adds.
    """

    project: str
    what: str
    becomes: str
    request: HttpExchange | None = None
    adds: ListedTask | None = None


StepResults = dict[MigrationStep, str]
"""Maps each step to its result."""


async def read_system_data(
    read: DocumentReader, *, like: SystemData | None = None, of_cluster: bool = False
) -> SystemData:
    """Read all data of one system, or only the projects that `like` also has.

    ``of_cluster`` says that the system is a cluster, where earlier releases may have stored issues only as sources.
    """
    wanted = None if like is None else set(map(lenient.derive_project_id, like.projects))
    agents = {lenient.get_text(each, "agent_id", "id"): each for each in await read_all_pages(read, "agents")}
    rows, projects = await read_all_pages(read, "tasks"), await read_all_pages(read, "projects")
    tasks, found = legacy.group_tasks_by_project(projects, rows), {}
    for document in projects:
        name = legacy.get_verbatim_id(document, *legacy.PROJECT_ID_FIELDS)
        if not name.strip() or (wanted is not None and lenient.derive_project_id(name) not in wanted):
            continue
        council = await read(f"/api/v1/councils/{quote(name, safe='')}") or {}
        project = ProjectData(council, legacy.build_project_regions(council, (), ()), tasks.get(name, ()))
        stored = _find_issues_without_task(await _read_ingested_sources(read, name), project) if of_cluster else ()
        found[name] = project._replace(tasks=[*project.tasks, *stored])
    return SystemData(found, agents)


async def _read_ingested_sources(read: DocumentReader, name: str) -> tuple[str, ...]:
    state = await read(f"/state?project={quote(name, safe='')}&projection=Ingestion") or {}
    return tuple(state.get("projection", {}).get("Ingestion", {}).get("SourceSet", ()))


def _find_issues_without_task(sources: Sequence[str], held: ProjectData) -> Iterator[ListedTask]:
    """Yield a task for each source that looks like an issue and has no task yet."""
    known = {task.issue_key for task in held.tasks}
    for key, source in {legacy.normalize_issue_address(each): each for each in sources}.items():
        if (
            key in known or source.startswith("git+") or not _ISSUE_ADDRESS_PATTERN.search(key)
        ):  # git+ is a commit of a worker
            continue
        has_issues = any(each.startswith(f"{key}/") for each in (*known, *sources) if each != source)
        if not has_issues and normalize_repository_address(source) != normalize_repository_address(
            held.regions.meta.repository
        ):
            yield ListedTask(id=source, name=lenient.derive_project_id(source), title=source, address=source)


async def copy_missing_items(
    held: SystemData, target: DocumentReader, ask: RequestSender, results: StepResults, to: TaskDestination
) -> None:
    """Create at the target the items that only the source has, until nothing more can be done.

    ``results`` is kept up to date, so that the caller knows which steps were done if this fails.
    """
    for _ in range(COPY_ROUNDS_MAX):
        due = list(plan_migration_steps(held, await read_system_data(target, like=held), to))
        new = [step for step in due if step.request is not None and results.get(step) != "done"]
        for step in due:
            results.setdefault(step, "for an operator" if step.request is None else "not done")
        for step in new:
            await _execute_step(step, ask, results)
        if not new:
            break
        changed = {step.project for step in new}
        held = held._replace(projects={name: each for name, each in held.projects.items() if name in changed})


async def _execute_step(step: MigrationStep, ask: RequestSender, results: StepResults) -> None:
    """Send a step's request. Give a new task its claim and result at once, so that agents hardly ever see it open."""
    assert step.request is not None
    answer = await ask(step.request)
    results[step] = (
        "done"
        if answer.status < 300
        else f"refused: {_read_response_field(answer, 'error')[:200] or f'status {answer.status}'}"
    )
    if _read_response_field(
        answer, "finished_at"
    ):  # the cluster has had the task, and has removed it after the retention period
        return
    if step.adds is not None and results[step] == "done" and (added := _read_response_field(answer, "task_id")):
        for later in _plan_progress_steps(step.project, step.adds, step.adds._replace(id=added, status="open")):
            await _execute_step(later, ask, results)


def _read_response_field(answer: HttpExchange, name: str) -> str:
    try:
        return legacy.get_verbatim_id(lenient.parse(answer.answer.encode(errors="replace")), name)
    except Malformed:
        return ""


# --- what is missing --------------------------------------------------------------------------------------------------


class _ProjectPair(NamedTuple):
    """Holds a project's data on both sides. ``name`` is its id at the source, and ``known`` is its id at the target."""

    name: str
    held: ProjectData
    known: str
    there: ProjectData


def plan_migration_steps(source: SystemData, target: SystemData, to: TaskDestination) -> Iterator[MigrationStep]:
    """Yield a step for each item that the target lacks, in an order in which the items can be created."""
    yield from _plan_agent_steps(source, target)
    ids = {lenient.derive_project_id(name): name for name in sorted(target.projects, key=_needs_derived_id)}
    for name, held in sorted(source.projects.items()):
        own = lenient.derive_project_id(name)
        there = target.projects[ids[own]] if own in ids else ProjectData({}, ProjectRegions(), ())
        pair = _ProjectPair(name, held, ids.get(own, own), there)
        if own not in ids:
            council = "with its council" if to is TaskDestination.WHOOSH else "whose council the cluster forms"
            yield MigrationStep(
                name,
                "project",
                f"a project {council}",
                _build_post_request("/api/v1/projects", _build_project_body(own, held)),
            )
        yield from _plan_role_claim_steps(pair)
        yield from _plan_task_steps(pair, to)


def _needs_derived_id(name: str) -> bool:
    """Return whether the cluster uses a different id for the project.

    If WHOOSH has a project under each id, this one is the original.
    """
    return lenient.derive_project_id(name) != name


def _plan_agent_steps(source: SystemData, target: SystemData) -> Iterator[MigrationStep]:
    """Yield a step for each missing agent that has registered or claims a role, since either side asks agents to
    join councils.
    """
    claiming = {claim.agent for held in source.projects.values() for claim in held.regions.council.claims.values()}
    for agent in sorted((claiming | source.agents.keys()) - target.agents.keys()):
        registration = {"capabilities": [], **source.agents.get(agent, {}), "agent_id": agent}
        yield MigrationStep(
            "", f"agent {agent}", "a registered agent", _build_post_request("/api/v1/agents/register", registration)
        )


def _plan_role_claim_steps(pair: _ProjectPair) -> Iterator[MigrationStep]:
    for role, claim in sorted(pair.held.regions.council.claims.items()):
        if role in pair.there.regions.council.claims:
            continue  # whoever has it there keeps it
        asked = {"agent_id": claim.agent, "role_name": role}
        path = f"/api/v1/councils/{quote(pair.known, safe='')}/claims"
        yield MigrationStep(pair.name, f"role {role}", f"a claim of {claim.agent}", _build_post_request(path, asked))


def _plan_task_steps(pair: _ProjectPair, to: TaskDestination) -> Iterator[MigrationStep]:
    matches, own = (
        match_tasks(pair.held.tasks, pair.there.tasks),
        normalize_repository_address(pair.held.regions.meta.repository),
    )
    numbers = {derive_task_id(each.name.removeprefix("issue-")) for each in pair.there.tasks}
    # Issues of several repositories may share a number. Those of the project's own go first, and keep theirs.
    for task in sorted(
        pair.held.tasks, key=lambda task: not normalize_repository_address(task.issue_key).startswith(f"{own}/")
    ):
        what = f"issue {task.address}" if task.id == task.address else f"task {task.id}"
        if task.id in matches:
            yield from _plan_progress_steps(pair.name, task, matches[task.id])
        elif task.status == "cancelled":
            continue
        elif to is not TaskDestination.BRIEF:
            body = {"project_id": pair.known, **_build_ingest_body(task, own, numbers)}
            yield MigrationStep(pair.name, what, "a task", _build_post_request("/api/v1/tasks/ingest", body), task)
        elif task.state != "DONE":
            yield MigrationStep(pair.name, what, "an open item of the Design Brief for `swoosh worker run`", adds=task)


def _build_ingest_body(task: ListedTask, own: str, numbers: set[str]) -> dict[str, Any]:
    """Build the request body that adds a task.

    ``own`` is the normalized address of the project's repository. ``numbers`` holds the issue numbers in use, and the
    task's number is added to it.
    """
    given = {"body": task.text, "url": task.address, "labels": task.labels, "priority": task.priority}
    issue = {
        "number": task.issue_number,
        "title": task.title,
        **{name: value for name, value in given.items() if value},
    }
    if own and task.repository and normalize_repository_address(task.repository) != own:  # it has numbers of its own
        return {"issue": issue, "repository": task.repository}
    number = (
        lenient.derive_project_id(task.address or f"task {task.id}")
        if derive_task_id(task.issue_number) in numbers
        else task.issue_number
    )
    numbers.add(derive_task_id(number))
    return {"issue": {**issue, "number": number}}


def _plan_progress_steps(project: str, task: ListedTask, there: ListedTask) -> Iterator[MigrationStep]:
    """Yield steps for the claim and the result that the task's counterpart at the target lacks."""
    agent = task.agent or (UNKNOWN_AGENT if task.state == "DONE" else "")
    if not agent or task.state == "OPEN" or there.state == "DONE" or there.status == "cancelled":
        return
    what, path = f"task {task.id}", f"/api/v1/tasks/{quote(there.id, safe='')}"
    if there.state == "OPEN":
        yield MigrationStep(
            project, what, f"a claim of {agent}", _build_post_request(f"{path}/claim", {"agent_id": agent})
        )
    if task.state == "DONE":
        is_artifact = task.evidence not in ("", task.result, legacy.hash_result_text(task.result))
        result = {"agent_id": agent, "result": task.result, "artifacts": [task.evidence] if is_artifact else []}
        yield MigrationStep(project, what, "a completed task", _build_post_request(f"{path}/complete", result))


def _build_project_body(name: str, held: ProjectData) -> dict[str, Any]:
    def roles(kind: str) -> list[dict[str, Any]]:
        described = ("agent_name", "description", "required_skills")
        return [
            {"role_name": role, **{field: each[field] for field in described if each.get(field)}}
            for each in lenient.get_object_list(held.council, kind)
            if (role := lenient.get_text(each, "role_name", "name"))
        ]

    meta, formation = held.regions.meta, held.regions.meta.formation
    asked = {
        "project_id": name,
        "project_name": lenient.get_text(held.council, "project_name") or name,
        "project_brief": meta.brief,
        "repository": meta.repository,
        "core_roles": roles("core_roles"),
        "optional_roles": roles("optional_roles"),
    }
    until = formation.until_ms if formation else 0
    return {**asked, "formation_deadline": format_timestamp(until)} if until else asked


def _build_post_request(path: str, said: Mapping[str, Any]) -> HttpExchange:
    return HttpExchange(path, "POST", json.dumps(said, ensure_ascii=False))  # escapes would double its size


# --- open tasks -------------------------------------------------------------------------------------------------------


def build_design_briefs(results: StepResults) -> dict[str, str]:
    """Build a Design Brief for each project that lacks open tasks.

    Return the briefs by the project's id in the cluster.
    """
    found: dict[str, list[str]] = {}
    for step in results:
        if step.adds is not None and step.request is None:
            lines = found.setdefault(
                lenient.derive_project_id(step.project), [f"# {format_markdown_line(step.project)}\n\n"]
            )
            lines.append(format_brief_item(step.adds))
    return {project_id: "".join(dict.fromkeys(lines)) for project_id, lines in found.items()}
