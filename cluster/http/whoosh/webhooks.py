"""Webhooks of Gitea, GitHub and GitLab: the board of a project follows the issues of its repository.

An issue becomes a task when a person with rights releases it: somebody puts the label on it, or one of
``issues.authors`` writes it. The task has the text that was released. What a stranger writes into the issue later does
not reach the board until the label is put on again. A closed issue drops its task, and one that is opened again opens
it. A helper with a token does the same by polling; cluster/agents/issues/policy/issue_tasks.py has what both share.

In Gitea, an issue can also be a Design Brief, and the label ``bzzz-task`` also makes its repository a source of the
project's content.

A forge waits only seconds for the answer and does not send an event again by itself, so this node goes on with one that
the cluster could not decide in time. Later ones about the same issue wait for it. People may repeat a delivery; it has
the same body, so it gets the first answer again. Events that concern nobody are answered with 200, however long
they are: GitLab disables a webhook after four errors, and then sends none of its events.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from http import HTTPStatus
from typing import Any, NamedTuple
from weakref import WeakValueDictionary

import structlog
from aiohttp import web

from cluster.agents.forges.documents import LenientJson
from cluster.agents.forges.webhooks import WEBHOOK_READERS, IssueEvent
from cluster.agents.issues.policy.issue_tasks import (
    CLOSED,
    REOPENED,
    OnClose,
    Topic,
    label_note,
    noted,
    on_close,
    takes_new_text,
    text_hash,
)
from cluster.http import responses
from cluster.http.access import verify_webhook
from cluster.http.fatal_errors import stop_if_fatal
from cluster.http.request import NODE, check_media, context_of, deadline
from cluster.http.whoosh import adapter, briefs, ingest, issues
from cluster.http.whoosh.adapter import Call, Intent
from cluster.http.whoosh.issues import Issue
from cluster.node.node import Node
from cluster.providers import lenient
from cluster.providers.issue_settings import IssueSettings
from cluster.providers.whoosh_settings import PREFIX
from cluster.runtime.clock import done_by
from cluster.security.bearer_tokens import Caller
from swoosh import limits
from swoosh.errors import Malformed
from swoosh.outcome import Code
from swoosh.removed_tasks import removal_text
from swoosh.state import BoardTask, Project, as_project

TASK = "bzzz-task"
"""A label that releases issues in Gitea, besides the configured one."""
ANSWER_SECONDS = 4.0
"""Gitea hangs up after five, the others after ten."""
KEPT_SECONDS = 3_600.0
"""How long this node goes on with an event that the cluster could not decide."""
RETRY_SECONDS = 2.0
TURNS: web.AppKey[WeakValueDictionary[str, asyncio.Lock]] = web.AppKey("turns")
"""{issue: held while an event about it is decided}."""
LATE: web.RequestKey[asyncio.Future[web.Response]] = web.RequestKey("late", asyncio.Future)
"""Set if an event was answered before it was decided: the answer that it would have got."""
NO_PROJECT = "run `swoosh up` in the repository, or name the project in the webhook's address: ?project=NAME"
NO_BOARD = "`swoosh upgrade activate` puts the new statechart into force"

Take = Callable[[], Awaitable[web.Response]]
_log = structlog.get_logger(__name__)


async def post_webhook(request: web.Request) -> web.Response:
    """Let the board follow an issue: TASKS_ADDED, TASK_EDITED, TASK_DROPPED or TASK_REOPENED. PROJECT_CREATED for a
    Design Brief in Gitea."""
    name = request.path.rpartition("/")[2]
    forge = WEBHOOK_READERS[name]
    is_about_issue = request.headers.get(forge.event_header, "") in forge.issue_events
    check_media(request, responses.JSON)
    body = bytearray()

    def keep(piece: bytes) -> None:
        if len(body) + len(piece) > limits.BATCH_BODY_BYTES_MAX:
            raise Malformed(f"an event about an issue may have {limits.BATCH_BODY_BYTES_MAX} bytes", Code.TOO_LARGE)
        body.extend(piece)

    await verify_webhook(request, name, keep if is_about_issue else lambda _: None)
    if not is_about_issue:
        return responses.ignored("only events about issues change anything")
    said = lenient.parse(bytes(body))
    call = Call(Caller(name, frozenset({"service"})), PREFIX + name, bytes(body), said)
    event = forge.read_event(LenientJson(said))
    if name == "gitea" and briefs.is_brief(event):
        return await _taken(request, event, partial(briefs.begin, request, call, event))
    person = f"{call.principal}:{event.sender}"  # whom the history names
    if lenient.is_name(person):
        call = call._replace(principal=person)
    return await _taken(request, event, partial(_follow, request, call, event))


# --- the board --------------------------------------------------------------------------------------------------------


class _Meaning(NamedTuple):
    """What an event means under the settings of this node.

    Attributes:
        releases: the issue's present text may become that of a task.
        reopens: somebody with rights has opened it again.
        is_inside: its author has rights, or is in ``issues.authors``.
        is_label_unsure: the labels of a stranger's issue have changed, and the forge does not say which.
        labels: those that release issues at this forge.
    """

    releases: bool
    reopens: bool
    is_inside: bool
    is_label_unsure: bool
    labels: frozenset[str]

    @classmethod
    def of(cls, rules: IssueSettings, forge: str, event: IssueEvent) -> _Meaning:
        labels = frozenset({rules.label, TASK} if forge == "gitea" else {rules.label})
        is_listed = rules.trusts_author(forge, event.author)
        is_inside = is_listed or event.is_member
        is_labelled = not labels.isdisjoint(event.labels if is_inside else event.added_labels)
        return cls(
            releases=event.is_open and (is_listed or is_labelled),
            reopens=event.is_reopened and (is_inside or event.sender != event.author),
            is_inside=is_inside,
            labels=labels,
            is_label_unsure=event.hides_label and not is_inside,
        )


async def _follow(request: web.Request, call: Call, event: IssueEvent) -> web.Response:
    """Make the board fit an issue."""
    node, forge = request.app[NODE], call.caller.name
    meaning = _Meaning.of(node.config.issues, forge, event)
    is_source = forge == "gitea" and TASK in event.labels and event.is_open
    if event.is_open and not (meaning.releases or meaning.reopens or is_source or meaning.is_label_unsure):
        return responses.ignored(_unreleased(node.config.issues.label, event))
    missing = await node.reader.read("linearizable", deadline(request))
    if missing is not None:
        return responses.respond(missing)
    where, named = issues.repositories(_as_body(event)), request.query.get("project", "")
    project_id = lenient.derive_project_id(named) if named else await ingest.by_repository(request, where)
    if project_id is None or node.machine.project(project_id) is None:
        reason = f"no project {named[:80] or 'with this repository'} exists"
        if forge == "gitea" and (meaning.releases or is_source):  # a 404 lets WHOOSH answer, which may have the project
            return responses.refuse(Code.NOT_FOUND, reason, help=NO_PROJECT)
        return responses.ignored(f"{reason}; {NO_PROJECT}")
    if not _has_board(node):
        if is_source and (issue := issues.read(_as_body(event))):
            return await ingest.add_sources(request, call, project_id, ingest.as_sources(issue))
        return responses.ignored(f"the statechart in force knows no tasks from issues; {NO_BOARD}")
    if is_source and not (meaning.releases or meaning.reopens):
        return await ingest.add_repository(request, call, project_id, where, [_unreleased(TASK, event)])
    if is_source:
        await ingest.offer_repository(request, call, project_id, where)
    return await _follow_task(request, call, project_id, event, meaning)


async def _follow_task(
    request: web.Request, call: Call, project_id: str, event: IssueEvent, meaning: _Meaning
) -> web.Response:
    """Take the steps for the task of an issue."""
    node, propose = request.app[NODE], partial(adapter.propose, request, call, project_id)
    needs_label_off = meaning.is_label_unsure and "TASK_STEERED" in node.chart.project.transitions
    if needs_label_off:
        response = await propose(partial(_label_noted, event, meaning.labels), is_current=True)
        if response.status != HTTPStatus.OK:
            return response
    if not event.is_open:
        return await propose(partial(_closed, event), is_current=True)
    if not (meaning.releases or meaning.reopens):
        return responses.ignored(_unreleased(node.config.issues.label, event))
    if meaning.reopens:
        response = await propose(partial(_opened_again, event), is_current=True)
        if response.status != HTTPStatus.OK or not meaning.releases:
            return response
    if (issue := issues.read(_as_body(event))) is None:
        raise Malformed("the issue has neither a title nor an address")
    released = partial(_released, node, issue, meaning, needs_label_off)
    return await propose(released, is_current=not (needs_label_off or meaning.reopens))


def _as_body(event: IssueEvent) -> dict[str, Any]:
    """The issue of an event, as `POST /api/v1/tasks/ingest` takes it. Labels keep the spelling that the issue has."""
    labels = event.labels and (event.issue.get("labels") or sorted(event.labels))
    return {"issue": {**event.issue, "labels": labels or []}, "repository": event.repository}


def _unreleased(label: str, event: IssueEvent) -> str:
    """Why an open issue is no task."""
    if label not in event.labels:
        return f"issue {event.number} is not labelled {label}, and its author is not in issues.authors"
    return (
        f"nothing shows that somebody with rights put the label {label} on issue {event.number} as it is now; "
        "a member can take it off and put it on again"
    )


def _has_board(node: Node) -> bool:
    return "TASK_EDITED" in node.chart.project.transitions


def _opened_again(event: IssueEvent, project: Project) -> Intent | web.Response:
    """TASK_REOPENED, if the task was finished or dropped."""
    name, held = _held(event, project)
    if held is None or not (held.state in ("DROPPED", "MERGED") or held.is_completed_by_caller):
        return responses.ignored(f"there is no finished task {name}")
    if held.removed:
        return _ignored_as_removed(name, held)
    inputs = {"task": name, "reason": REOPENED}
    return Intent("TASK_REOPENED", inputs, ("reopened",), says=_says(project, name), asked={"reopened": name})


def _label_noted(event: IssueEvent, releasing: frozenset[str], project: Project) -> Intent | web.Response:
    """TASK_STEERED with a note, if the label has gone off or has come on again. Gitea's events do not tell that."""
    name, held = _held(event, project)
    text = text_hash(lenient.get_text(event.issue, "title"), lenient.get_text(event.issue, "body"))
    if held is None or held.removed or not (events := label_note(held, event.labels, releasing, text)):
        return responses.ignored("the label is as it was")
    inputs = {"task": name, "action": "nothing", "by": "gitea", "events": events}
    return Intent("TASK_STEERED", inputs, ("label",), says=_says(project, name), asked={"label": name})


def _closed(event: IssueEvent, project: Project) -> Intent | web.Response:
    """TASK_DROPPED, unless the task's work is kept or its merge may have closed the issue."""
    name, held = _held(event, project)
    if held is None:
        return responses.ignored(f"there is no task {name}")
    match on_close(held, as_project(project.regions).tasks.rules):
        case OnClose.KEEP:
            return responses.ignored(f"task {name} is {held.state}")
        case OnClose.DROP_UNLESS_MERGED:
            return responses.ignored(f"task {name} has a pull request; its helper drops it unless that is merged")
        case OnClose.DROP:
            inputs = {"task": name, "reason": CLOSED}
            return Intent("TASK_DROPPED", inputs, ("task",), says=_says(project, name), asked={"task": name})


def _released(node: Node, issue: Issue, meaning: _Meaning, needs_label_off: bool, project: Project) -> adapter.Decision:
    """TASKS_ADDED or TASK_EDITED. With ``needs_label_off``, only a text with which the label came back counts."""
    regions, kept = as_project(project.regions), issues.details(node, issue)
    name, wording = issue.task_id(regions), issues.wording(node, issue, kept, outside=not meaning.is_inside)
    held, says = regions.tasks.entries.get(name), _says(project, name) | adapter.warned(kept.warnings)
    if held is None:
        return ingest.addition(name, issue, wording, says)
    if held.removed:
        return _ignored_as_removed(name, held)
    if (held.title, held.text, held.outside) == (issue.title, issue.text, wording["outside"]):
        if not (kept.differ_from(held) and takes_new_text(held)):
            return ingest.already_added(name, says)
    elif needs_label_off and noted(held, Topic.LABEL) != text_hash(issue.title, issue.text):
        return responses.ignored(f"task {name} keeps its text; take the label off and put it on again for the new one")
    elif not takes_new_text(held):
        return responses.ignored(f"task {name} is {held.state}, so the board keeps its first text")
    return Intent("TASK_EDITED", {"task": name, **wording}, ("task",), says=says, asked={"task": name})


def _ignored_as_removed(name: str, task: BoardTask) -> web.Response:
    return responses.ignored(f"{removal_text(name, task)}; for more work, open a new issue")


def _held(event: IssueEvent, project: Project) -> tuple[str, BoardTask | None]:
    """The id of an issue's task on the board, and the task if it is there."""
    regions = as_project(project.regions)
    address = lenient.get_text(event.issue, "html_url", "url")
    name = issues.numbered_id(regions, event.number, address, issues.repositories(_as_body(event)))
    return name, regions.tasks.entries.get(name)


def _says(project: Project, name: str) -> dict[str, str]:
    return {"project_id": project.id, "task_id": f"{project.id}.{name}"}


# --- time -------------------------------------------------------------------------------------------------------------


async def _taken(request: web.Request, event: IssueEvent, take: Take) -> web.Response:
    """Take an event, and answer in time. What cannot be decided by then goes on in the background."""
    node, issue = request.app[NODE], lenient.get_text(event.issue, "html_url", "url")
    turn = request.app[TURNS].setdefault(issue, asyncio.Lock())
    told: asyncio.Future[web.Response] = asyncio.get_running_loop().create_future()
    _ = node.spawn(_decide(request, turn, take, told))
    if await done_by(node.clock, node.clock.monotonic() + ANSWER_SECONDS, told):
        return told.result()
    request[LATE] = told
    return responses.queued(
        "this node goes on with the event for an hour; if it is stopped, edit the issue to send it again"
    )


async def _decide(request: web.Request, turn: asyncio.Lock, take: Take, told: asyncio.Future[web.Response]) -> None:
    """Take an event once all earlier ones about its issue are decided: an old text must not replace a newer one."""
    clock = request.app[NODE].clock
    until = clock.monotonic() + KEPT_SECONDS
    async with turn:
        while True:
            context_of(request).due = clock.monotonic() + ANSWER_SECONDS
            try:
                response = await take()
            except Malformed as error:
                response = responses.refuse(error.code, error.reason)
            except Exception as error:
                if LATE not in request:
                    told.set_exception(error)
                    return
                stop_if_fatal(error, request.path)
                _log.exception("handler raised", method=request.method, path=request.path)
                response = responses.internal(request)
            if response.status != HTTPStatus.SERVICE_UNAVAILABLE or clock.monotonic() >= until:
                break
            await clock.sleep(RETRY_SECONDS)
    if LATE in request:
        _log.info("webhook decided late", status=response.status)
    told.set_result(response)
