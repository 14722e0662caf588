"""Serves `POST /api/v1/tasks/ingest`, WHOOSH's route for adding issues and ingestion sources to a project.

An issue becomes a task on its project's board, which follows the issue when that is ingested again.

The sources from which a project's content is ingested are the addresses that a request lists, or else the repository.
An issue is not a source.
"""

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from functools import lru_cache, partial
from http import HTTPStatus
from typing import Any
from weakref import WeakValueDictionary

from aiohttp import web

from cluster.common import derived_ids, lenient
from cluster.http import responses
from cluster.http.authorisation import requires
from cluster.http.request import NODE_APP_KEY, get_request_deadline
from cluster.http.whoosh import adapter, arrival, issues, reading
from cluster.http.whoosh.adapter import (
    AlreadyDoneDecision,
    IntentResolver,
    RequestDecision,
    TransitionIntent,
    WhooshRequest,
)
from cluster.http.whoosh.ingested_issues import decide_on_ingested_issue
from cluster.http.whoosh.issue_content import TaskContent, prepare_task_content
from cluster.network.repositories import normalize_repository_address
from cluster.node.indexes import ProjectIndex
from cluster.node.node import Node
from cluster.security.permissions import Permission
from swoosh import limits
from swoosh.errors import Malformed
from swoosh.outcome import Code
from swoosh.state import Project, as_project

GITEA_TASK_LABEL = "bzzz-task"
"""As in WHOOSH, this label turns an issue into a task, even if its repository has no project."""
MORE_SOURCES_REASON = "more sources were named"
"""This reason is recorded when a project's running ingestion is stopped so that it can restart with more sources."""
SOURCE_LOCKS: web.AppKey[WeakValueDictionary[str, asyncio.Lock]] = web.AppKey("source_locks")
"""Holds a lock for each project whose ingestion sources this node is changing.

Without the lock, concurrent proposals would make each other stale.
"""


@requires(Permission.WHOOSH_ROLE, "service")
async def post_ingest(request: web.Request) -> web.Response:
    """Propose TASKS_ADDED or TASK_ISSUE_CHANGED for an issue, in the project that the body names by id or repository.

    For new sources, first propose INGESTION_SOURCES_RESOLVED, or INGESTION_REINDEX_REQUESTED if the content is already
    indexed. Do not propose anything that already exists.
    """
    call = await adapter.read_whoosh_request(request)
    fields = call.document
    node = request.app[NODE_APP_KEY]
    missing = await node.reader.read("linearizable", get_request_deadline(request))
    if missing is not None:
        return responses.build_outcome_response(missing)
    parse = partial(_parse_ingestion, node, fields, can_refuse=arrival.IMPORT_HEADER not in request.headers)
    issue, content, listed = await adapter.compute_from_body(node, call.body, parse)
    where = issues.list_repository_urls(fields)
    wanted = listed or where[:1]
    if issue is None and not wanted:
        raise Malformed("sources: name what to ingest, or give an issue with a title, an issue_url or a repository")
    named = lenient.get_first_text_field(fields, "project_id", "council_id", "project")
    project_id = derived_ids.derive_project_id(named) if named else await find_project_by_repository(request, where)
    if (
        project_id is None
        and where
        and issue
        and (GITEA_TASK_LABEL in issue.labels or arrival.IMPORT_HEADER in request.headers)
    ):
        project_id = derive_repository_project_id(where[0])
        if (created := await create_repository_project(request, call, where[0], project_id)).status != HTTPStatus.OK:
            return created
    if project_id is None or not node.machine.has_project(project_id):
        reason = f"no project {named[:80] or 'with this repository'} exists"
        return responses.build_refusal_response(Code.NOT_FOUND, reason, help="create it first: POST /api/v1/projects")
    if issue is None:
        return await add_ingestion_sources(request, call, project_id, wanted)
    if not listed:
        await try_add_repository_source(request, call, project_id, where)
    elif (resolved := await add_ingestion_sources(request, call, project_id, listed)).status != HTTPStatus.OK:
        return resolved
    assert content is not None, "it is prepared for every issue"
    decide = partial(decide_on_ingested_issue, request, issue, content, wanted)
    return await adapter.propose_and_respond(request, call, project_id, decide, is_current=True)


def _parse_ingestion(
    node: Node, fields: Mapping[str, Any], *, can_refuse: bool
) -> tuple[issues.ReceivedIssue | None, TaskContent | None, tuple[str, ...]]:
    """Return a request's issue, what a task keeps of it, and the listed sources."""
    issue = issues.parse_issue(fields)
    if node.chart.version != "12":  # nodes of 0.14.0 may still serve, and ignore what they cannot read
        issues.check_nothing_is_unread(fields, issue)
    content = prepare_task_content(node, issue, can_refuse=can_refuse) if issue else None
    return issue, content, read_listed_sources(fields)


async def find_project_by_repository(request: web.Request, spelled: tuple[str, ...]) -> str | None:
    """Return the id of the project whose repository has an address in ``spelled``, in whatever spelling, or None."""
    index = await reading.refresh_project_index(request)
    return choose_repository_project(index, index.find_by_repository(spelled), spelled)


def choose_repository_project(index: ProjectIndex, names: Iterable[str], spelled: tuple[str, ...]) -> str | None:
    """Choose one of a repository's projects, or return None if it has none.

    Prefer those that have not ended, then the one that was made for the repository's tasks, and then those with exactly
    an address in ``spelled``.
    """

    def rank(name: str) -> tuple[bool, bool, bool, str]:
        project = index.get_entry(name)
        return (
            project.is_closed,
            name != derive_repository_project_id(project.repository),
            project.repository not in spelled,
            name,
        )

    return min(names, key=rank, default=None)


@lru_cache(maxsize=1_024)
def derive_repository_project_id(repository: str) -> str:
    """Return the id of the project that holds the tasks of a repository which had no project."""
    return derived_ids.derive_project_id(f"tasks {normalize_repository_address(repository)}")


async def create_repository_project(
    request: web.Request, call: WhooshRequest, repository: str, project_id: str
) -> web.Response:
    """Create a project without a council for the tasks of ``repository``. The response is 200 if it exists now."""
    inputs = {"brief": f"The issues of {repository}", "repository": repository}

    def intent_for(project: Project) -> RequestDecision:
        if as_project(project.regions).meta.phase != "ABSENT":
            return AlreadyDoneDecision({}, ())
        return TransitionIntent("PROJECT_CREATED", inputs, ("project",), asked=inputs, prepares=True)

    create = partial(adapter.propose_and_respond, request, call, project_id, intent_for)
    response = await create()
    # A request about another issue may have created the project at the same time.
    return await create() if response.status == HTTPStatus.CONFLICT else response


# --- sources ----------------------------------------------------------------------------------------------------------


def read_listed_sources(said: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the sources that a request body lists."""
    longest = limits.ADDRESS_CHARS_MAX
    return lenient.get_text_list_field(said, "sources", "source_urls", max_count=limits.SOURCES_MAX, max_chars=longest)


async def add_ingestion_sources(
    request: web.Request, call: WhooshRequest, project_id: str, wanted: tuple[str, ...]
) -> web.Response:
    """Add the addresses in ``wanted`` to the project's ingestion sources, and return the HTTP response.

    The caller must have just done a linearizable read.
    """
    return await _propose_source_change(request, call, project_id, partial(_decide_next_ingestion_step, wanted))


async def try_add_repository_source(
    request: web.Request, call: WhooshRequest, project_id: str, where: tuple[str, ...]
) -> None:
    """Add an issue's repository to the project's ingestion sources, if that is needed and possible now.

    ``where`` holds the repository's addresses.

    A refusal is ignored and does not keep the issue from becoming a task, since the next issue names the repository
    again. The caller must have just done a linearizable read.
    """
    project = await request.app[NODE_APP_KEY].projects.load(project_id)
    if project is None or _should_add_repository_source(project, where):
        await add_repository_source(request, call, project_id, where)


async def add_repository_source(
    request: web.Request, call: WhooshRequest, project_id: str, where: tuple[str, ...], warnings: Sequence[str] = ()
) -> web.Response:
    """Add a repository to the project's ingestion sources if that is needed and possible now, and return the HTTP
    response.

    ``where`` holds the repository's addresses. The caller must have just done a linearizable read.
    """
    says = {"project_id": project_id, "sources": list(where[:1]), **adapter.build_warnings_field(warnings)}

    def intent_for(project: Project) -> RequestDecision:
        if not _should_add_repository_source(project, where):
            return _build_sources_already_added_decision(where[:1], project, says)
        return _decide_next_ingestion_step(where[:1], project)._replace(says=says)

    return await _propose_source_change(request, call, project_id, intent_for)


def _build_sources_already_added_decision(
    wanted: tuple[str, ...], project: Project, says: Mapping[str, Any]
) -> AlreadyDoneDecision:
    generations = ((epoch,) for epoch in adapter.list_recent_epochs(project, "Ingestion"))
    return AlreadyDoneDecision(says, generations, asked={"sources": list(wanted)})


async def _propose_source_change(
    request: web.Request, call: WhooshRequest, project_id: str, intent_for: IntentResolver
) -> web.Response:
    async with request.app[SOURCE_LOCKS].setdefault(project_id, asyncio.Lock()):
        return await adapter.propose_and_respond(request, call, project_id, intent_for, is_current=True)


def _should_add_repository_source(project: Project, where: tuple[str, ...]) -> bool:
    """Return whether a repository should be added to the project's ingestion sources.

    ``where`` holds the repository's addresses.

    It should be added if the sources lack it and have room for it. Return False while the council's plan is being
    carried out, because the ingested content must not change then.
    """
    regions = as_project(project.regions)
    ingestion = regions.ingestion
    if not where or regions.execution.phase not in ("IDLE", "PLAN"):
        return False
    has_room = len(ingestion.source_set) < limits.SOURCES_MAX
    if ingestion.phase == "DISCOVER":
        return has_room or where[0] in ingestion.source_set or ingestion.last_error != MORE_SOURCES_REASON
    return (
        has_room
        and where[0] not in ingestion.source_set
        and set(map(normalize_repository_address, where)).isdisjoint(
            map(normalize_repository_address, ingestion.source_set)
        )
    )


def _decide_next_ingestion_step(wanted: tuple[str, ...], project: Project) -> TransitionIntent | AlreadyDoneDecision:
    """Return the next transition towards ingesting the ``wanted`` sources, or an ``AlreadyDoneDecision`` if the project
    already has them.

    Raise ``Malformed`` if the project would have too many sources.
    """
    regions = as_project(project.regions)
    says = {"project_id": project.id, "sources": list(wanted)}
    ingestion = regions.ingestion
    epoch = regions.epoch.get("Ingestion", 0)
    if ingestion.phase != "DISCOVER" and set(wanted) <= set(ingestion.source_set):
        return _build_sources_already_added_decision(wanted, project, says)
    copies = ((each,) for each in adapter.list_recent_epochs(project, "Ingestion"))
    asked = {"sources": list(wanted)}
    step = partial(TransitionIntent, generation=(epoch,), says=says, copies=copies)
    if ingestion.phase == "DISCOVER" and ingestion.last_error != MORE_SOURCES_REASON:
        return step("INGESTION_SOURCES_RESOLVED", asked)
    every = sorted({*ingestion.source_set, *wanted})
    if len(every) > limits.SOURCES_MAX:
        raise Malformed(f"sources: {project.id} would have {len(every)}, and {limits.SOURCES_MAX} are allowed")
    reason = {"reason": MORE_SOURCES_REASON}
    match ingestion.phase:
        case "DISCOVER":
            return step("INGESTION_SOURCES_RESOLVED", {"sources": every}, asked=asked)
        case "READY":
            inputs = {**reason, "sources": every}
            return step("INGESTION_REINDEX_REQUESTED", inputs, asked=asked)
        case _:
            # Under the epoch alone, the next step would take this one for a copy of the whole request.
            return step("INGESTION_FAILED", reason, generation=("ended", epoch), asked={"ended": epoch}, prepares=True)
