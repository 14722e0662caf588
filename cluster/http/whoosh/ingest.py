"""WHOOSH's route for issues and sources. An issue becomes a task on its project's board.

The sources of a project's content are those that a request lists, or else the repository. An issue is no source.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from functools import partial
from http import HTTPStatus
from typing import Any
from weakref import WeakValueDictionary

from aiohttp import web

from cluster.http import responses
from cluster.http.request import NODE, deadline
from cluster.http.whoosh import adapter, issues, reading, tasks
from cluster.http.whoosh.adapter import AlreadyDone, Call, Decision, Intent, IntentFor
from cluster.http.whoosh.issues import Issue
from cluster.network.repositories import place
from cluster.node.node import Node
from cluster.providers import lenient
from swoosh import limits
from swoosh.errors import Malformed
from swoosh.outcome import Code
from swoosh.state import Project, as_project

MORE_SOURCES = "more sources were named"
"""The reason given when a running build is stopped, to be restarted with more sources."""
SOURCE_LOCKS: web.AppKey[WeakValueDictionary[str, asyncio.Lock]] = web.AppKey("source_locks")
"""{project: held while this node changes its sources}. Such changes would make each other stale."""


async def post_ingest(request: web.Request) -> web.Response:
    """TASKS_ADDED for an issue, in the project that the body names by id or by repository. For new sources, first
    INGESTION_SOURCES_RESOLVED, or INGESTION_REINDEX_REQUESTED if the content is indexed already. What is there already
    is not proposed again."""
    call = await adapter.read(request, "service")
    said, node = call.document, request.app[NODE]
    missing = await node.reader.read("linearizable", deadline(request))
    if missing is not None:
        return responses.respond(missing)
    issue, listed, where = issues.read(said), listed_sources(said), issues.repositories(said)
    wanted = listed or where[:1]
    if issue is None and not wanted:
        raise Malformed("sources: name what to ingest, or give an issue with a title, an issue_url or a repository")
    named = lenient.get_text(said, "project_id", "council_id", "project")
    project_id = lenient.derive_project_id(named) if named else await by_repository(request, where)
    if project_id is None or node.machine.project(project_id) is None:
        reason = f"no project {named[:80] or 'with this repository'} exists"
        return responses.refuse(Code.NOT_FOUND, reason, help="create it first: POST /api/v1/projects")
    if issue is None:
        return await add_sources(request, call, project_id, wanted)
    if "TASKS_ADDED" not in node.chart.project.transitions:
        return await add_sources(request, call, project_id, listed or as_sources(issue))
    if not listed:
        await offer_repository(request, call, project_id, where)
    elif (resolved := await add_sources(request, call, project_id, listed)).status != HTTPStatus.OK:
        return resolved
    return await adapter.propose(request, call, project_id, partial(_added, node, issue, wanted), is_current=True)


def _added(node: Node, issue: Issue, sources: tuple[str, ...], project: Project) -> Decision:
    regions, kept = as_project(project.regions), issues.details(node, issue)
    name = issue.task_id(regions)
    says = {"project_id": project.id, "sources": list(sources), "task_id": f"{project.id}.{name}"}
    says |= adapter.warned(kept.warnings)
    if held := regions.tasks.entries.get(name):
        return already_added(name, says | tasks.removal(held))
    return addition(name, issue, issues.wording(node, issue, kept, outside=True), says)


def addition(name: str, issue: Issue, wording: Mapping[str, Any], says: Mapping[str, Any]) -> Intent:
    """TASKS_ADDED for an issue. Another request may bring the same issue at the same time."""
    inputs = {"tasks": [{"id": name, "source": issue.address, **wording}]}
    return Intent("TASKS_ADDED", inputs, ("task",), says=says, asked={"task": name}, may_be_overtaken=True)


def already_added(name: str, says: Mapping[str, Any]) -> AlreadyDone:
    """The board has the issue as the request describes it."""
    return AlreadyDone(says, [("task",)], asked={"task": name})


async def by_repository(request: web.Request, spelled: tuple[str, ...]) -> str | None:
    """The project with one of these addresses, however they are spelled. Projects that have not ended come
    first, then those that spell the address the same way."""
    index = await reading.projects(request)

    def rank(name: str) -> tuple[bool, bool, str]:
        regions = index.regions(name)
        return regions.lifecycle.phase == "TERMINATED", regions.meta.repository not in spelled, name

    return min({name for address in spelled for name in index.find_by_repository(address)}, key=rank, default=None)


# --- sources ----------------------------------------------------------------------------------------------------------


def listed_sources(said: Mapping[str, Any]) -> tuple[str, ...]:
    """The sources that a body lists."""
    longest = limits.ADDRESS_CHARS_MAX
    return lenient.get_text_list(said, "sources", "source_urls", max_count=limits.SOURCES_MAX, max_chars=longest)


def as_sources(issue: Issue) -> tuple[str, ...]:
    """The addresses of an issue and its repository. A statechart without boards has no other place for an issue."""
    return tuple(filter(None, (issue.address, *issue.repositories[:1])))


async def add_sources(request: web.Request, call: Call, project_id: str, wanted: tuple[str, ...]) -> web.Response:
    """Let the project's content have these sources, too. The caller has just done a linearizable read."""
    return await _change_sources(request, call, project_id, partial(_resolved, wanted))


async def offer_repository(request: web.Request, call: Call, project_id: str, where: tuple[str, ...]) -> None:
    """Let the repository of an issue be a source, if it can become one now. A refusal need not stop the issue, since
    the next one brings the repository again. The caller has just done a linearizable read."""
    project = request.app[NODE].machine.project(project_id)
    if project is None or _needs_repository(project, where):
        await add_repository(request, call, project_id, where)


async def add_repository(
    request: web.Request, call: Call, project_id: str, where: tuple[str, ...], warnings: Sequence[str] = ()
) -> web.Response:
    """Do what ``offer_repository`` does, for a request that asks for nothing else, and answer it."""
    says = {"project_id": project_id, "sources": list(where[:1]), **adapter.warned(warnings)}

    def intent_for(project: Project) -> Decision:
        if not _needs_repository(project, where):
            return _already_a_source(where[:1], project, says)
        return _resolved(where[:1], project)._replace(says=says)

    return await _change_sources(request, call, project_id, intent_for)


def _already_a_source(wanted: tuple[str, ...], project: Project, says: Mapping[str, Any]) -> AlreadyDone:
    generations = ((epoch,) for epoch in adapter.epochs_before(project, "Ingestion"))
    return AlreadyDone(says, generations, asked={"sources": list(wanted)})


async def _change_sources(request: web.Request, call: Call, project_id: str, intent_for: IntentFor) -> web.Response:
    async with request.app[SOURCE_LOCKS].setdefault(project_id, asyncio.Lock()):
        return await adapter.propose(request, call, project_id, intent_for, is_current=True)


def _needs_repository(project: Project, where: tuple[str, ...]) -> bool:
    """Whether the sources lack this repository and have room for it. While a plan runs, the content stays as it is."""
    regions = as_project(project.regions)
    held = regions.ingestion
    if not where or regions.execution.phase not in ("IDLE", "PLAN"):
        return False
    has_room = len(held.source_set) < limits.SOURCES_MAX
    if held.phase == "DISCOVER":
        return has_room or where[0] in held.source_set or held.last_error != MORE_SOURCES
    return (
        has_room and where[0] not in held.source_set and set(map(place, where)).isdisjoint(map(place, held.source_set))
    )


def _resolved(wanted: tuple[str, ...], project: Project) -> Intent | AlreadyDone:
    """The next transition towards ingesting the wanted sources.

    Raises:
        Malformed: together with the earlier ones they are too many.
    """
    regions = as_project(project.regions)
    says = {"project_id": project.id, "sources": list(wanted)}
    held, epoch = regions.ingestion, regions.epoch.get("Ingestion", 0)
    if held.phase != "DISCOVER" and set(wanted) <= set(held.source_set):
        return _already_a_source(wanted, project, says)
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
