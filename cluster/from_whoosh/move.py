"""Moves projects, councils and tasks between a WHOOSH and a cluster, in either direction.

Both sides speak WHOOSH's protocol. So what one side holds and the other lacks becomes a request to the other, and each
round asks only for what is still missing: a repeated run makes nothing twice. Nothing is ever removed or replaced.

A task goes to the board of its project, with its issue, claim and result. If the operator asks for Design Briefs, open
tasks become their items instead, and `swoosh worker run --brief-file` makes them the first plan.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from enum import Enum, auto
from typing import Any, NamedTuple
from urllib.parse import quote

from cluster.from_whoosh import legacy
from cluster.from_whoosh.golden import Ask, Exchange
from cluster.from_whoosh.legacy import ListedTask, Read, pages
from cluster.from_whoosh.task_matching import brief_item, counterparts, in_line
from cluster.network.repositories import place
from cluster.providers import lenient
from swoosh.errors import Malformed
from swoosh.hlc import time_text
from swoosh.state import ProjectRegions
from swoosh.task_ids import task_id

ROUNDS = 5
"""Agents, projects, roles, tasks, results: each becomes possible with the one before."""
UNKNOWN_AGENT = "unknown"
"""Completes a task that is listed as completed by nobody. Otherwise it would be done again."""
_ISSUE = re.compile(r"/issues/.|[-/=#][0-9]+$")


class Destination(Enum):
    """Where missing tasks go."""

    BOARD = auto()
    BRIEF = auto()
    WHOOSH = auto()


class Project(NamedTuple):
    """A project on one side: the response about its council, what that means, and its tasks."""

    council: Mapping[str, Any]
    regions: ProjectRegions
    tasks: Sequence[ListedTask]


class Side(NamedTuple):
    """What one side holds: its projects, by the ids that it gives them, and what its agents said when they registered.

    WHOOSH's ids may hold any characters. `lenient.derive_project_id` turns one into the cluster's id, and leaves the
    cluster's own ids as they are. So two ids mean the same project if it turns both into the same one.
    """

    projects: Mapping[str, Project]
    agents: Mapping[str, Mapping[str, Any]]


class Step(NamedTuple):
    """One thing that is missing, what it becomes, and the request for it. Without one, an operator has to act.

    ``adds`` is the task that it adds.
    """

    project: str
    what: str
    becomes: str
    request: Exchange | None = None
    adds: ListedTask | None = None


Results = dict[Step, str]
"""{step: what came of it}."""


async def side(read: Read, *, like: Side | None = None, of_cluster: bool = False) -> Side:
    """Read everything that one side holds, or only the projects that `like` holds as well.

    ``of_cluster`` says that it is a cluster, where earlier releases may have stored issues only as sources.
    """
    wanted = None if like is None else set(map(lenient.derive_project_id, like.projects))
    agents = {lenient.get_text(each, "agent_id", "id"): each for each in await pages(read, "agents")}
    rows, projects = await pages(read, "tasks"), await pages(read, "projects")
    tasks, found = legacy.tasks_by_project(projects, rows), {}
    for document in projects:
        name = legacy.written_id(document, *legacy.PROJECT_IDS)
        if not name.strip() or (wanted is not None and lenient.derive_project_id(name) not in wanted):
            continue
        council = await read(f"/api/v1/councils/{quote(name, safe='')}") or {}
        held = Project(council, legacy.regions(council, (), ()), tasks.get(name, ()))
        stored = _issues_among(await _sources(read, name), held) if of_cluster else ()
        found[name] = held._replace(tasks=[*held.tasks, *stored])
    return Side(found, agents)


async def _sources(read: Read, name: str) -> tuple[str, ...]:
    state = await read(f"/state?project={quote(name, safe='')}&projection=Ingestion") or {}
    return tuple(state.get("projection", {}).get("Ingestion", {}).get("SourceSet", ()))


def _issues_among(sources: Sequence[str], held: Project) -> Iterator[ListedTask]:
    """The sources that look like an issue and have no task."""
    known = {task.issue_key for task in held.tasks}
    for key, source in {legacy.issue_key(each): each for each in sources}.items():
        if key in known or source.startswith("git+") or not _ISSUE.search(key):  # git+ is a commit of a worker
            continue
        has_issues = any(each.startswith(f"{key}/") for each in (*known, *sources) if each != source)
        if not has_issues and place(source) != place(held.regions.meta.repository):
            yield ListedTask(id=source, name=lenient.derive_project_id(source), title=source, address=source)


async def move(held: Side, target: Read, ask: Ask, results: Results, to: Destination) -> None:
    """Request at the target what only the source holds, until nothing more can be done.

    ``results`` is kept up to date, so that the caller knows what was done if this fails.
    """
    for _ in range(ROUNDS):
        due = list(steps(held, await side(target, like=held), to))
        new = [step for step in due if step.request is not None and results.get(step) != "done"]
        for step in due:
            results.setdefault(step, "for an operator" if step.request is None else "not done")
        for step in new:
            await _take(step, ask, results)
        if not new:
            break
        changed = {step.project for step in new}
        held = held._replace(projects={name: each for name, each in held.projects.items() if name in changed})


async def _take(step: Step, ask: Ask, results: Results) -> None:
    """Send a step's request. A new task gets its claim and result at once, so that agents hardly see it open."""
    assert step.request is not None
    answer = await ask(step.request)
    results[step] = (
        "done" if answer.status < 300 else f"refused: {_field(answer, 'error')[:200] or f'status {answer.status}'}"
    )
    if _field(answer, "finished_at"):  # the cluster has had the task, and has removed it after the retention period
        return
    if step.adds is not None and results[step] == "done" and (added := _field(answer, "task_id")):
        for later in _progress(step.project, step.adds, step.adds._replace(id=added, status="open")):
            await _take(later, ask, results)


def _field(answer: Exchange, name: str) -> str:
    try:
        return legacy.written_id(lenient.parse(answer.answer.encode(errors="replace")), name)
    except Malformed:
        return ""


# --- what is missing --------------------------------------------------------------------------------------------------


class _Pair(NamedTuple):
    """A project on both sides. ``name`` is its id at the source, ``known`` that at the target."""

    name: str
    held: Project
    known: str
    there: Project


def steps(source: Side, target: Side, to: Destination) -> Iterator[Step]:
    """What the target lacks, in the order in which it can be made."""
    yield from _agents(source, target)
    ids = {lenient.derive_project_id(name): name for name in sorted(target.projects, key=_is_other)}
    for name, held in sorted(source.projects.items()):
        own = lenient.derive_project_id(name)
        there = target.projects[ids[own]] if own in ids else Project({}, ProjectRegions(), ())
        pair = _Pair(name, held, ids.get(own, own), there)
        if own not in ids:
            council = "with its council" if to is Destination.WHOOSH else "whose council the cluster forms"
            yield Step(name, "project", f"a project {council}", _post("/api/v1/projects", _project(own, held)))
        yield from _seats(pair)
        yield from _tasks(pair, to)


def _is_other(name: str) -> bool:
    """Whether the cluster has another id for a project. If WHOOSH has one under each id, this is the original."""
    return lenient.derive_project_id(name) != name


def _agents(source: Side, target: Side) -> Iterator[Step]:
    """All that registered or claim a role, since either side asks agents to join councils."""
    claiming = {claim.agent for held in source.projects.values() for claim in held.regions.council.claims.values()}
    for agent in sorted((claiming | source.agents.keys()) - target.agents.keys()):
        told = {"capabilities": [], **source.agents.get(agent, {}), "agent_id": agent}
        yield Step("", f"agent {agent}", "a registered agent", _post("/api/v1/agents/register", told))


def _seats(pair: _Pair) -> Iterator[Step]:
    for role, claim in sorted(pair.held.regions.council.claims.items()):
        if role in pair.there.regions.council.claims:
            continue  # whoever has it there keeps it
        asked = {"agent_id": claim.agent, "role_name": role}
        path = f"/api/v1/councils/{quote(pair.known, safe='')}/claims"
        yield Step(pair.name, f"role {role}", f"a claim of {claim.agent}", _post(path, asked))


def _tasks(pair: _Pair, to: Destination) -> Iterator[Step]:
    found, own = counterparts(pair.held.tasks, pair.there.tasks), place(pair.held.regions.meta.repository)
    numbers = {task_id(each.name.removeprefix("issue-")) for each in pair.there.tasks}
    # Issues of several repositories may share a number. Those of the project's own go first, and keep theirs.
    for task in sorted(pair.held.tasks, key=lambda task: not place(task.issue_key).startswith(f"{own}/")):
        what = f"issue {task.address}" if task.id == task.address else f"task {task.id}"
        if task.id in found:
            yield from _progress(pair.name, task, found[task.id])
        elif task.status == "cancelled":
            continue
        elif to is not Destination.BRIEF:
            said = {"project_id": pair.known, **_issue(task, own, numbers)}
            yield Step(pair.name, what, "a task", _post("/api/v1/tasks/ingest", said), task)
        elif task.state != "DONE":
            yield Step(pair.name, what, "an open item of the Design Brief for `swoosh worker run`", adds=task)


def _issue(task: ListedTask, own: str, numbers: set[str]) -> dict[str, Any]:
    """The body that adds a task. ``own`` is the place of the project's repository. ``numbers`` are those in use, and
    get the task's."""
    given = {"body": task.text, "url": task.address, "labels": task.labels, "priority": task.priority}
    issue = {"number": task.number, "title": task.title, **{name: value for name, value in given.items() if value}}
    if own and task.repository and place(task.repository) != own:  # it has numbers of its own
        return {"issue": issue, "repository": task.repository}
    number = (
        lenient.derive_project_id(task.address or f"task {task.id}") if task_id(task.number) in numbers else task.number
    )
    numbers.add(task_id(number))
    return {"issue": {**issue, "number": number}}


def _progress(project: str, task: ListedTask, there: ListedTask) -> Iterator[Step]:
    """The claim and the result that a task's counterpart lacks."""
    agent = task.agent or (UNKNOWN_AGENT if task.state == "DONE" else "")
    if not agent or task.state == "OPEN" or there.state == "DONE" or there.status == "cancelled":
        return
    what, path = f"task {task.id}", f"/api/v1/tasks/{quote(there.id, safe='')}"
    if there.state == "OPEN":
        yield Step(project, what, f"a claim of {agent}", _post(f"{path}/claim", {"agent_id": agent}))
    if task.state == "DONE":
        is_artifact = task.evidence not in ("", task.result, legacy.result_hash(task.result))
        result = {"agent_id": agent, "result": task.result, "artifacts": [task.evidence] if is_artifact else []}
        yield Step(project, what, "a completed task", _post(f"{path}/complete", result))


def _project(name: str, held: Project) -> dict[str, Any]:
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
    return {**asked, "formation_deadline": time_text(until)} if until else asked


def _post(path: str, said: Mapping[str, Any]) -> Exchange:
    return Exchange(path, "POST", json.dumps(said, ensure_ascii=False))  # escapes would double its size


# --- open tasks -------------------------------------------------------------------------------------------------------


def briefs(results: Results) -> dict[str, str]:
    """{id of a project in the cluster: a Design Brief with the open tasks that it lacks}, for projects with some."""
    found: dict[str, list[str]] = {}
    for step in results:
        if step.adds is not None and step.request is None:
            lines = found.setdefault(lenient.derive_project_id(step.project), [f"# {in_line(step.project)}\n\n"])
            lines.append(brief_item(step.adds))
    return {project_id: "".join(dict.fromkeys(lines)) for project_id, lines in found.items()}
