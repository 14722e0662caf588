"""WHOOSH's route for issues that are tasks: each becomes a task on its project's board, and a source of its content."""

from __future__ import annotations

from collections.abc import Mapping
from http import HTTPStatus
from typing import Any

from aiohttp import web

from cluster.agents.policy.forge.issue_tasks import id_in_project, issue_task_id
from cluster.http import responses
from cluster.http.request import NODE, deadline
from cluster.http.whoosh import adapter, reading
from cluster.http.whoosh.adapter import Call, Intent
from cluster.network.repositories import place
from cluster.node.node import Node
from cluster.providers import lenient
from swoosh import limits
from swoosh.errors import Malformed
from swoosh.outcome import Code
from swoosh.state import Project, ProjectRegions, as_project
from swoosh.task_ids import task_id

_ADDRESSES = ("clone_url", "html_url", "ssh_url", "git_http_url", "web_url", "git_ssh_url")
"""Members of a repository; the last three are GitLab's."""
MORE_SOURCES = "more sources were named"
"""The reason given when a running build is stopped, to be restarted with more sources."""


async def post_ingest(request: web.Request) -> web.Response:
    """TASKS_ADDED for an issue, after INGESTION_SOURCES_RESOLVED for the project that the body names, by id or by
    repository. If its content is indexed already, INGESTION_REINDEX_REQUESTED; while a plan runs, an issue only becomes
    a task. What is there already is not proposed again."""
    call = await adapter.read(request, "service")
    said, node = call.document, request.app[NODE]
    missing = await node.reader.read("linearizable", deadline(request))
    if missing is not None:
        return responses.respond(missing)
    wanted, task = sources(said), task_of(said)
    named = lenient.text(said, "project_id", "council_id", "project")
    project_id = await by_repository(node, repositories(said)) if not named else lenient.project_id(named)
    if project_id is None or node.machine.project(project_id) is None:
        reason = f"no project {named[:80] or 'with this repository'} exists"
        return responses.refuse(Code.NOT_FOUND, reason, help="create it first: POST /api/v1/projects")
    is_task = bool(task) and "TASKS_ADDED" in node.chart.project.transitions
    if not is_task or _listed(said) or not _has_plan(node, project_id):
        resolved = await add_sources(request, call, project_id, wanted)
        if resolved.status != HTTPStatus.OK or not is_task:
            return resolved
    return await adapter.propose(request, call, project_id, lambda project: _added(project, said, task, wanted))


def _has_plan(node: Node, project_id: str) -> bool:
    """Whether a plan runs, under which the content stays as it is."""
    project = node.machine.project(project_id)
    return project is not None and as_project(project.regions).execution.phase not in ("IDLE", "PLAN")


async def add_sources(request: web.Request, call: Call, project_id: str, wanted: tuple[str, ...]) -> web.Response:
    """Let the project's content have these sources, too. The caller has just done a linearizable read."""
    return await adapter.propose(request, call, project_id, lambda project: _resolved(project, wanted), is_current=True)


def task_of(said: Mapping[str, Any], *, outside: bool = True) -> dict[str, Any]:
    """The task for the issue in a body; empty if it has no title. ``outside``: a stranger may have written the text.

    Raises:
        Malformed: a text is too long to be kept.
    """
    issue = {**said, **lenient.member(said, "task"), **lenient.member(said, "issue")}
    title = lenient.text(issue, "title", "task_title", longest=limits.TEXT_CHARS_MAX)
    if not title:
        return {}
    number = lenient.text(issue, "number", "iid", "issue_number")
    return {
        "id": issue_task_id(number) if number else task_id(lenient.bare(title)),
        "title": title,
        "text": lenient.text(issue, "body", "description", longest=limits.BRIEF_CHARS_MAX),
        "source": lenient.text(issue, "html_url", "issue_url", "url", longest=limits.ADDRESS_CHARS_MAX),
        "outside": outside,
    }


def called_in(regions: ProjectRegions, task: Mapping[str, Any], where: tuple[str, ...]) -> dict[str, Any]:
    """A task with the id that it has on the board of a project. ``where`` are the addresses of its repository."""
    return {**task, "id": id_in_project(task["id"], place(regions.meta.repository), [place(each) for each in where])}


def _added(
    project: Project, said: Mapping[str, Any], task: Mapping[str, Any], wanted: tuple[str, ...]
) -> Intent | web.Response:
    regions = as_project(project.regions)
    new = called_in(regions, task, repositories(said))
    says = {"project_id": project.id, "sources": list(wanted), "task_id": f"{project.id}.{new['id']}"}
    if new["id"] in regions.tasks.entries:
        return adapter.already_done(project, says)
    return Intent("TASKS_ADDED", {"tasks": [new]}, ("task",), says=says, asked={"task": new["id"]})


def _resolved(project: Project, wanted: tuple[str, ...]) -> Intent | web.Response:
    """The next transition towards ingesting the wanted sources.

    Raises:
        Malformed: together with the earlier ones they are too many.
    """
    regions = as_project(project.regions)
    says = {"project_id": project.id, "sources": list(wanted)}
    held, epoch = regions.ingestion, regions.epoch.get("Ingestion", 0)
    if held.phase != "DISCOVER" and set(wanted) <= set(held.source_set):
        return adapter.already_done(project, says)
    if held.phase == "DISCOVER" and held.last_error != MORE_SOURCES:
        return Intent("INGESTION_SOURCES_RESOLVED", {"sources": list(wanted)}, (epoch,), says=says)
    every = sorted({*held.source_set, *wanted})
    if len(every) > limits.SOURCES_MAX:
        raise Malformed(f"sources: {project.id} would have {len(every)}, and {limits.SOURCES_MAX} are allowed")
    asked, reason = {"sources": list(wanted)}, {"reason": MORE_SOURCES}
    match held.phase:
        case "DISCOVER":
            return Intent("INGESTION_SOURCES_RESOLVED", {"sources": every}, (epoch,), says=says, asked=asked)
        case "READY":
            inputs = {**reason, "sources": every}
            return Intent("INGESTION_REINDEX_REQUESTED", inputs, (epoch,), says=says, asked=asked)
        case _:
            return Intent("INGESTION_FAILED", reason, (epoch,), asked={"ended": epoch}, prepares=True)


def sources(said: Mapping[str, Any]) -> tuple[str, ...]:
    """The sources of the content: those listed, else the issue and its repository.

    Raises:
        Malformed: the body names none.
    """
    issue = {**lenient.member(said, "issue"), "issue_url": said.get("issue_url")}
    one = lenient.text(issue, "issue_url", "html_url", "url", longest=limits.ADDRESS_CHARS_MAX)
    found = _listed(said) or tuple(filter(None, (one, *repositories(said)[:1])))
    if not found:
        raise Malformed("sources: name what to ingest, or give an issue_url or repository")
    return found


def _listed(said: Mapping[str, Any]) -> tuple[str, ...]:
    longest = limits.ADDRESS_CHARS_MAX
    return lenient.texts(said, "sources", "source_urls", most=limits.SOURCES_MAX, longest=longest)


def repositories(said: Mapping[str, Any]) -> tuple[str, ...]:
    """Every address of the repository in a body."""
    there = lenient.member(said, "repository")
    longest = limits.ADDRESS_CHARS_MAX
    spelled = [lenient.text(said, "repository", "repository_url", "repo_url", longest=longest)]
    spelled += [lenient.text(there, name, longest=longest) for name in _ADDRESSES]
    return tuple(dict.fromkeys(each for each in spelled if each))


async def by_repository(node: Node, spelled: tuple[str, ...]) -> str | None:
    """The project with one of these addresses, however they are spelled. Projects that have not ended come
    first, then those that spell the address the same way."""
    places, found = set(map(place, spelled)), []
    async for name, regions in reading.projects(node):
        where = regions.meta.repository
        if where and place(where) in places:
            found.append((regions.lifecycle.phase == "TERMINATED", where not in spelled, name))
    return min(found)[-1] if found else None
