"""WHOOSH's routes for tasks: list, claim, complete, review. Ids are `<project>.<task>`.

A project's tasks are those on its board, which any agent may take, and those of a plan that its council has locked.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from operator import itemgetter
from typing import Any, NamedTuple

from aiohttp import web

from cluster.http import responses
from cluster.http.request import NODE, context_of
from cluster.http.whoosh import adapter, agents, reading
from cluster.http.whoosh.adapter import Call, Generation, Intent
from cluster.node.node import Node
from cluster.providers import lenient
from cluster.providers.whoosh_settings import council_address
from swoosh import limits
from swoosh.errors import Malformed
from swoosh.hashing import digest, is_commit, names_result
from swoosh.outcome import Code
from swoosh.outlook import holds
from swoosh.state import BoardTask, Project, ProjectRegions, Task

AnyTask = Task | BoardTask
IntentForTask = Callable[[Call, Project, "Found", AnyTask], Intent | web.Response]
STATUS = {
    "OPEN": "open",
    "CLAIMED": "claimed",
    **dict.fromkeys(("DONE", "ACCEPTED", "MERGED"), "completed"),
    "STUCK": "blocked",
    "DROPPED": "cancelled",
}
LEASE_MS = 24 * 3600 * 1000
"""How long a claim lasts. The cluster gives a task back before, once its agent counts as gone."""


class Found(NamedTuple):
    """A task, and its project's state when the task was found."""

    project: str
    name: str
    regions: ProjectRegions


# --- reads ------------------------------------------------------------------------------------------------------------


@reading.reader
async def get_tasks(request: web.Request) -> web.Response:
    """All tasks, sorted by project and name, optionally filtered by `status`, `limit` and `offset`.

    Agents look for work with the status `open`, so it selects only what can be claimed now.
    """
    wanted = request.query.get("status", "")
    if wanted and wanted not in STATUS.values():
        words = ", ".join(dict.fromkeys(STATUS.values()))
        raise Malformed(f"status: expected {words}, got {wanted[:40]!r}")
    node = request.app[NODE]
    found = [
        (project_id, regions, name, task)
        async for project_id, regions in reading.projects(node)
        for name, task in (_claimable(node, project_id, regions) if wanted == "open" else _tasks(regions))
        if not wanted or STATUS[task.state] == wanted
    ]
    shown, counts = reading.page(request, found)
    return responses.ok({"tasks": [view(*row) for row in shown], **counts})


@reading.reader
async def get_task(request: web.Request) -> web.Response:
    """One task."""
    found = find(request.app[NODE], request.match_info["id"])
    if found is None:
        return unknown(request.match_info["id"])
    context_of(request).project = found.project
    task = _task(found.regions, found.name)
    assert task is not None, "it was just found"
    return responses.ok(view(found.project, found.regions, found.name, task))


def view(project_id: str, regions: ProjectRegions, name: str, task: AnyTask) -> dict[str, Any]:
    """A task in WHOOSH's format."""
    text, commit = (task.text, task.commit) if isinstance(task, BoardTask) else ("", "")
    return {
        "id": f"{project_id}.{name}",
        "title": task.title,
        "description": text or task.title,
        "status": STATUS[task.state],
        "priority": "normal",
        "repository": regions.meta.repository,
        "project_id": project_id,
        "issue_url": (task.source if isinstance(task, BoardTask) else "") or None,
        "labels": [],
        "claimed_by": reading.agent(task.owner) or None,
        "evidence": task.evidence or commit or None,
        "ucxl_address": council_address(project_id, task=name),
    }


def find(node: Node, named: str) -> Found | None:
    """Find a task by its id. Project and task names may both contain dots, so the first split that names a task counts.

    Each attempt reads from the store, so ids that are too long are rejected first.
    """
    if len(named) > limits.PROJECT_ID_CHARS_MAX + 1 + limits.NAME_CHARS_MAX:
        return None
    for position, letter in enumerate(named):
        if letter == "." and (project := reading.find(node, named[:position])) is not None:
            assert isinstance(project.regions, ProjectRegions)
            if _task(project.regions, named[position + 1 :]) is not None:
                return Found(project.id, named[position + 1 :], project.regions)
    return None


def _tasks(regions: ProjectRegions) -> list[tuple[str, AnyTask]]:
    return sorted([*regions.execution.tasks.items(), *regions.tasks.entries.items()], key=itemgetter(0))


def _claimable(node: Node, project_id: str, regions: ProjectRegions) -> list[tuple[str, AnyTask]]:
    """The open tasks that do not wait for others, of a project that is not on hold or over."""
    project, transitions = node.machine.project(project_id), node.chart.project.transitions
    found: list[tuple[str, AnyTask]] = []
    if project is not None and not any(holds(transitions["EXECUTION_TASK_CLAIMED"], project)):
        found += [(name, task) for name, task in regions.execution.tasks.items() if task.state == "OPEN"]
    if project is not None and not any(holds(transitions["TASK_CLAIMED"], project)):
        are_open = ((name, task) for name, task in regions.tasks.unfinished() if task.state == "OPEN")
        found += [(name, task) for name, task in are_open if not task.waits_for(regions.tasks.entries)]
    return sorted(found, key=itemgetter(0))


def _task(regions: ProjectRegions, name: str) -> AnyTask | None:
    return regions.execution.tasks.get(name) or regions.tasks.entries.get(name)


def unknown(named: str) -> web.Response:
    """The answer if there is no such task."""
    return responses.refuse(Code.NOT_FOUND, f"there is no task {named[:120]} on a board or in a plan that is locked")


# --- work -------------------------------------------------------------------------------------------------------------


async def post_claim(request: web.Request) -> web.Response:
    """TASK_CLAIMED or EXECUTION_TASK_CLAIMED: 200 also if the agent already has the task, 409 if another has it, 404 if
    unknown."""
    return await _of_task(request, _claim)


async def post_complete(request: web.Request) -> web.Response:
    """TASK_DONE or EXECUTION_TASK_COMPLETED. One reference is stored: the first artifact, or else the hash of the
    result."""
    return await _of_task(request, _complete)


async def post_review(request: web.Request) -> web.Response:
    """TASK_JUDGED or EXECUTION_APPROVAL_RECORDED, by an agent that did not do the task itself.

    WHOOSH had no such route. Without it, a council of agents without keys could never leave REVIEW.
    """
    return await _of_task(request, _review)


async def _of_task(request: web.Request, intent: IntentForTask) -> web.Response:
    call = await adapter.read_for_agent(request)
    if (failed := await agents.note_request(request, call)) is not None:
        return failed
    named = request.match_info["id"]
    found = find(request.app[NODE], named)
    if found is None:
        return unknown(named)

    def of(project: Project) -> Intent | web.Response:
        assert isinstance(project.regions, ProjectRegions)
        task = _task(project.regions, found.name)
        return unknown(named) if task is None else intent(call, project, found, task)

    return await adapter.propose(request, call, found.project, of, is_current=True)


def _claim(call: Call, project: Project, found: Found, task: AnyTask) -> Intent | web.Response:
    says = _says(found, call, "claimed")
    if task.state != "OPEN" and task.owner == call.principal:
        return adapter.already_done(project, {**says, "status": STATUS[task.state]})
    generation = _generation(project, task)
    if isinstance(task, BoardTask):
        inputs = {"task": found.name, "agent": call.agent, "lease_ms": LEASE_MS}
        return Intent("TASK_CLAIMED", inputs, generation, says=says)
    return Intent("EXECUTION_TASK_CLAIMED", {"task": found.name}, generation, says=says)


def _complete(call: Call, project: Project, found: Found, task: AnyTask) -> Intent | web.Response:
    reference = evidence(call.document)
    says = {**_says(found, call, "completed"), "evidence": reference}
    if STATUS[task.state] == "completed" and task.owner == call.principal and reference in _results(task):
        return adapter.already_done(project, says)
    generation = _generation(project, task)
    if isinstance(task, BoardTask):
        what = "commit" if is_commit(reference) else "evidence"
        return Intent("TASK_DONE", {"task": found.name, what: reference}, generation, says=says)
    return Intent("EXECUTION_TASK_COMPLETED", {"task": found.name, "evidence": reference}, generation, says=says)


def _review(call: Call, project: Project, found: Found, task: AnyTask) -> Intent | web.Response:
    verdict = lenient.text(call.document, "verdict", "decision", longest=limits.NAME_CHARS_MAX).lower()
    reason = lenient.text(call.document, "reason", "comment")
    says = {**_says(found, call, STATUS[task.state]), "claimed_by": reading.agent(task.owner), "verdict": verdict}
    given = task.verdicts.get(call.principal)
    if given is not None and (given.verdict, given.reason) == (verdict, reason):
        return adapter.already_done(project, says)
    read, results = lenient.text(call.document, "commit", "evidence"), _results(task)
    if read and not any(names_result(read, result) for result in results):
        return responses.conflict(f"the result is now {' '.join(results)}, not {read[:80]}; read it and judge again")
    generation = _generation(project, task)
    if isinstance(task, BoardTask):
        inputs = {"task": found.name, "commit": task.commit or task.evidence, "verdict": verdict, "reason": reason}
        return Intent("TASK_JUDGED", inputs, generation, says=says)
    epoch = project.regions.epoch.get("Execution", 0)
    named = {"verdict": verdict, "tasks": [found.name], "reason": reason}
    return Intent("EXECUTION_APPROVAL_RECORDED", named, (*generation, epoch), says=says)


def _results(task: AnyTask) -> tuple[str, ...]:
    """What its agent has handed in."""
    return tuple(filter(None, (task.evidence, task.commit if isinstance(task, BoardTask) else "")))


def _generation(project: Project, task: AnyTask) -> Generation:
    """How often the task was claimed on its board, or the plan and how often the task was released under it."""
    if isinstance(task, BoardTask):
        return ("board", task.claims)
    assert isinstance(project.regions, ProjectRegions)
    plan = project.regions.execution.plan
    return ("" if plan is None else plan.plan_hash, task.releases)


def _says(found: Found, call: Call, status: str) -> dict[str, Any]:
    return {
        "id": f"{found.project}.{found.name}",
        "task_id": f"{found.project}.{found.name}",
        "project_id": found.project,
        "status": status,
        "claimed_by": call.agent,
        "ucxl_address": council_address(found.project, call.agent, task=found.name),
    }


def evidence(said: Mapping[str, Any]) -> str:
    """The reference to the result: the first artifact that is short enough to be one, else the hash of the result's
    text, or of the first artifact."""
    made = lenient.objects(said, "artifacts")
    listed = [
        *lenient.texts(said, "artifacts")[:1],
        *(lenient.text(each, "ucxl_address", "address", "url", "cid", "path") for each in made),
        lenient.text(said, "ucxl_address", "evidence"),
    ]
    given = [each for each in listed if each]
    fitting = (each for each in given if len(each) <= limits.ADDRESS_CHARS_MAX)
    whole = lenient.text(said, "result", "summary", "output") or next(iter(given), "")
    return next(fitting, None) or digest("legacy-result", whole)
