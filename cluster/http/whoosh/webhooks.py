"""Receives the webhooks of Gitea, GitHub and GitLab, which keep a project's board in sync with the issues of its
repository.

An issue becomes a task when a person with rights releases it, by putting the configured label on it, or by writing it
as one of ``issues.authors``. The task has the text that was released. A stranger's later edits do not reach the board
until the label is put on again. Closing an issue drops its task, and reopening the issue reopens the task. `swoosh
helper` does the same by polling if it has a token for the forge. cluster/agents/issues/policy/issue_tasks.py has the
code that webhooks and polling share.

In Gitea, an issue can also be a Design Brief, and the label ``bzzz-task`` also makes the issue's repository an
ingestion source of the project. That label creates the project if the repository has none.

A forge waits only seconds for the response and does not resend an event by itself. So this node keeps processing an
event that the cluster could not decide in time, and issue_events.py puts the events of all nodes into order. A person
may have the forge deliver an event again. The repeated event has the same body, so it gets the first response again.
Irrelevant events get a 200, however long they are, because GitLab disables a webhook after four errors. A task keeps
the beginning of an issue that is too long for it.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import nullcontext, suppress
from functools import cache, cached_property, partial
from http import HTTPStatus
from typing import Any, NamedTuple
from weakref import WeakValueDictionary

import structlog
from aiohttp import web

from cluster.agents.forges.policy.material import Part
from cluster.agents.forges.policy.trust import TextTrust, decide_agent_text
from cluster.agents.forges.webhooks import WEBHOOK_READERS, IssueEvent
from cluster.agents.issues.policy.issue_tasks import (
    BRIEF_ISSUE_LABEL,
    CLOSED,
    REOPENED,
    IssueCloseAction,
    build_label_change_note,
    can_change_task_text,
    decide_action_on_issue_close,
    hash_title_and_text,
)
from cluster.agents.policy.issue_notes import IssueNoteTopic, read_latest_issue_note
from cluster.agents.policy.lenient_json import LenientJson
from cluster.common import derived_ids, lenient
from cluster.common.received_text import sanitize_text
from cluster.http import responses
from cluster.http.access import read_and_verify_webhook
from cluster.http.authorisation import requires
from cluster.http.fatal_errors import exit_if_error_is_fatal
from cluster.http.request import NODE_APP_KEY, check_media_type, get_request_context, get_request_deadline
from cluster.http.whoosh import adapter, arrival, briefs, ingest, issue_events, issues, repositories
from cluster.http.whoosh.adapter import IntentResolver, TransitionIntent, WhooshRequest
from cluster.http.whoosh.ingest import GITEA_TASK_LABEL
from cluster.http.whoosh.ingested_issues import build_add_task_intent, build_already_added_decision
from cluster.http.whoosh.issue_content import TaskContent, prepare_task_content
from cluster.http.whoosh.issue_events import RecordedIssueEvent
from cluster.http.whoosh.issue_order import EventStanding, IssueSnapshot
from cluster.http.whoosh.issue_owners import find_issue_projects
from cluster.http.whoosh.issues import ReceivedIssue
from cluster.http.whoosh.lateness import IssueReopening, Lateness, SendTime, judge_lateness
from cluster.node.node import Node
from cluster.providers.issue_settings import IssueSettings
from cluster.runtime.clock import wait_for_future_or_deadline
from cluster.security.bearer_tokens import BearerCaller
from cluster.security.permissions import Permission
from swoosh import limits
from swoosh.errors import Malformed
from swoosh.outcome import Code
from swoosh.removed_tasks import describe_removed_task
from swoosh.state import BoardTask, Project, ProjectOutline, as_project
from swoosh.status.issue_stops import is_followed_with_token

RESPONSE_TIMEOUT_SECONDS = 4.0
"""A webhook gets its response within this time. Gitea disconnects after five seconds, and the other forges after
ten.
"""
BACKGROUND_RETRY_SECONDS_MAX = 3_600.0
"""This node keeps retrying a webhook event that the cluster has not decided for at most this many seconds."""
RETRY_INTERVAL_SECONDS = 2.0
ISSUE_LOCKS: web.AppKey[WeakValueDictionary[str, asyncio.Lock]] = web.AppKey("turns")
"""Holds a lock for each issue while an event about it is being decided."""
SHORT_TEXT_CHARS = 4_000
TEXT_FILTER_LOCK = web.AppKey("text_filter", asyncio.Lock)
"""Lets one longer text be filtered at a time, since each takes memory, and processor time from the event loop."""
LATE_RESPONSE_KEY: web.RequestKey[asyncio.Future[web.Response]] = web.RequestKey("late", asyncio.Future)
"""A webhook request has this key set if its event was acknowledged before the cluster had decided it.

The future resolves to the response that the event would have got.
"""
NO_PROJECT_ADVICE = (
    "run `swoosh up` in the repository, set up a runner with `swoosh invite NAME --repository URL`, "
    "or name the project in the webhook's address: ?project=NAME"
)
REPLACED_LABELS_ADVICE = (
    "If a program has set the label with PUT .../labels, Gitea's event does not show it. "
    "Add the label with POST .../labels, or take it off and put it on again"
)

EventProcessor = Callable[[], Awaitable[web.Response]]
_log = structlog.get_logger(__name__)


@requires(Permission.SIGNED_BODY, before_catch_up=True, any_host=True)  # a forge sends each event only once
async def post_webhook(request: web.Request) -> web.Response:
    """Update the board for an issue's event, with TASKS_ADDED, TASK_EDITED, TASK_DROPPED or TASK_REOPENED.

    For a Design Brief in Gitea, propose PROJECT_CREATED.
    """
    arrival.record_arrival(request)
    name = request.path.rpartition("/")[2]
    forge = WEBHOOK_READERS[name]
    is_about_issue = request.headers.get(forge.event_header, "") in forge.issue_events
    check_media_type(request, responses.JSON_MEDIA_TYPE)
    body = bytearray()

    def keep(piece: bytes) -> None:
        if len(body) + len(piece) > limits.BATCH_BODY_BYTES_MAX:
            raise Malformed(f"an event about an issue may have {limits.BATCH_BODY_BYTES_MAX} bytes", Code.TOO_LARGE)
        body.extend(piece)

    await read_and_verify_webhook(request, name, keep if is_about_issue else lambda _: None)
    if not is_about_issue:
        return responses.build_ignored_response("only events about issues change anything")
    node = request.app[NODE_APP_KEY]
    whole = bytes(body)
    parse = partial(_parse_event, name, whole)
    call, event = await adapter.compute_from_body(node, whole, parse, adapter.QUICKLY_PARSED_BYTES)
    is_brief = name == "gitea" and briefs.is_design_brief(event)
    person = f"{call.principal}:{event.sender}"  # whom the history names
    if not is_brief and lenient.is_valid_name(person):
        call = call._replace(principal=person)
    process = partial(_record_and_apply_event, request, call, event, is_brief=is_brief)
    return await _process_event_with_timeout(request, event, process)


def _parse_event(forge: str, body: bytes) -> tuple[WhooshRequest, IssueEvent]:
    call = WhooshRequest.parse(BearerCaller(forge, frozenset({"service"})), body)
    return call, WEBHOOK_READERS[forge].parse_issue_event(LenientJson(call.document))


async def _record_and_apply_event(
    request: web.Request, call: WhooshRequest, event: IssueEvent, *, is_brief: bool
) -> web.Response:
    """Record an event among the others of its issue, and then do what no newer event contradicts."""
    node = request.app[NODE_APP_KEY]

    def classify() -> tuple[_ClassifiedIssueEvent, IssueSnapshot]:
        meaning = _ClassifiedIssueEvent.from_event(node.config.issues, call.caller.name, event)
        return meaning, _build_issue_snapshot(call, event, meaning, is_brief=is_brief)

    meaning, snapshot = await adapter.compute_from_body(node, call.body, classify, adapter.QUICKLY_PARSED_BYTES)
    delivery = WEBHOOK_READERS[call.caller.name].read_delivery_id(request.headers)
    order = RecordedIssueEvent(request, event, snapshot, delivery)
    if (failed := await order.record()) is not None:
        return failed
    if is_brief:
        response = await briefs.create_project_from_brief(request, call, event, order)
    else:
        response = await _sync_board_with_issue(request, call, event, meaning, order)
    await order.record_outcome()
    return response


def _build_issue_snapshot(
    call: WhooshRequest, event: IssueEvent, meaning: _ClassifiedIssueEvent, *, is_brief: bool
) -> IssueSnapshot:
    return IssueSnapshot(
        id=call.body_digest[:16],
        updated_ms=issues.read_update_time_ms(event.issue),
        is_open=event.is_open,
        labels=event.labels & {*meaning.labels, BRIEF_ISSUE_LABEL},
        text=meaning.text_hash if meaning.releases or is_brief else None,
        reopens=meaning.reopens,
        implies_reopening=meaning.releases and (meaning.is_inside or event.sender != event.author),
    )


# --- the board --------------------------------------------------------------------------------------------------------


class _ClassifiedIssueEvent(NamedTuple):
    """Says what a forge's event about an issue means under the settings of this node.

    - ``releases``: The issue's current text may become the text of a task.
    - ``reopens``: Somebody with rights has reopened the issue.
    - ``needs_label``: The issue becomes a task only because of its label.
    - ``is_inside``: The issue's author has rights, or is in ``issues.authors``.
    - ``collaborators``: The event or ``issues.authors`` proves that these accounts may be trusted.
    - ``authors``: These accounts have written the text, or may just have edited it.
    - ``source``: This is the issue's text before any cleaning, which could change what it displays.
    - ``text_hash``: This is the hash of the issue's cleaned title and text.
    - ``is_label_unsure``: The labels of a stranger's issue have changed, and the forge does not say which labels.
    - ``labels``: These labels turn issues into tasks at this forge.
    """

    releases: bool
    reopens: bool
    needs_label: bool
    is_inside: bool
    is_label_unsure: bool
    labels: frozenset[str]
    collaborators: frozenset[str]
    authors: frozenset[str]
    source: str
    text_hash: str

    @classmethod
    def from_event(cls, rules: IssueSettings, forge: str, event: IssueEvent) -> _ClassifiedIssueEvent:
        labels = frozenset({rules.label, GITEA_TASK_LABEL} if forge == "gitea" else {rules.label})
        is_listed = rules.trusts_author(forge, event.author)
        is_inside = is_listed or event.has_role
        is_labelled = not labels.isdisjoint(event.labels if is_inside else event.added_labels)
        authors = frozenset({event.author, event.sender} if event.is_edited else {event.author})
        source = LenientJson(event.issue.get("body") or event.issue.get("description")).text
        return cls(
            releases=event.is_open and (is_listed or is_labelled),
            reopens=event.is_reopened and (is_inside or event.sender != event.author),
            needs_label=not is_listed,
            is_inside=is_inside,
            labels=labels,
            collaborators=frozenset(
                each for each in authors if event.proves_write_access or rules.trusts_author(forge, each)
            ),
            authors=authors,
            source=source,
            text_hash=hash_title_and_text(lenient.get_first_text_field(event.issue, "title"), sanitize_text(source)),
            is_label_unsure=event.hides_label and not is_inside,
        )


async def _sync_board_with_issue(
    request: web.Request,
    call: WhooshRequest,
    event: IssueEvent,
    meaning: _ClassifiedIssueEvent,
    order: RecordedIssueEvent,
) -> web.Response:
    """Update the board so that it matches the issue."""
    node = request.app[NODE_APP_KEY]
    forge = call.caller.name
    is_source = forge == "gitea" and GITEA_TASK_LABEL in event.labels and event.is_open
    if event.is_open and not (meaning.releases or meaning.reopens or is_source or meaning.is_label_unsure):
        return responses.build_ignored_response(_explain_why_issue_gets_no_task(node.config.issues.label, event))
    missing = await node.reader.read("linearizable", get_request_deadline(request))
    if missing is not None:
        return responses.build_outcome_response(missing)
    named = request.query.get("project", "")
    found = await find_issue_projects(request, event)
    where = found.addresses
    if found.moved_here and not named:
        return responses.build_ignored_response(
            f"the runners of {found.moved_here} report that their repository has moved here. With --forge, they find "
            "its issues by themselves; otherwise add ?project= and the project's name to the webhook's URL"
        )
    owner = found.owner
    project_id = owner.project if owner else found.for_tasks
    if named:
        project_id = derived_ids.derive_project_id(named)
    if owner and (owner.is_brief or (owner.is_polled and owner.project != project_id)):
        return responses.build_ignored_response(owner.reason)
    if project_id is None and meaning.releases and not _may_add_task(order.standing, meaning):
        return issue_events.build_late_event_response()
    if project_id is None and where and is_source and meaning.releases:
        project_id = ingest.derive_repository_project_id(where[0])
        if event.identity and repositories.has_taken_name(node, event, project_id):
            project_id = derived_ids.derive_project_id(f"{project_id} {event.identity.id}")
        if (
            created := await ingest.create_repository_project(request, call, where[0], project_id)
        ).status != HTTPStatus.OK:
            return created
    if project_id is None or not node.machine.has_project(project_id):
        reason = f"no project {named[:80] or 'with this repository'} exists"
        if forge == "gitea" and (meaning.releases or is_source):  # a 404 lets WHOOSH answer, which may have the project
            return responses.build_refusal_response(Code.NOT_FOUND, reason, help=NO_PROJECT_ADVICE)
        return responses.build_ignored_response(f"{reason}; {NO_PROJECT_ADVICE}")
    if repositories.has_taken_name(node, event, project_id):
        return responses.build_ignored_response(
            f"{project_id} is the project of another repository, which had this name; give this one its own project"
        )
    if event.identity:
        decide = partial(repositories.decide_on_repository, event, adds_task=meaning.releases)
        response = await adapter.propose_and_respond(request, call, project_id, decide, is_current=True)
        if response.status != HTTPStatus.OK:
            return response
    is_source = is_source and order.standing.has_state and order.standing.has_labels
    if is_source and not (meaning.releases or meaning.reopens):
        return await ingest.add_repository_source(
            request, call, project_id, where, [_explain_why_issue_gets_no_task(GITEA_TASK_LABEL, event)]
        )
    if is_source:
        await ingest.try_add_repository_source(request, call, project_id, where)
    had_task = _has_issue_task(node, project_id, event)
    response = await _sync_task_with_issue(request, call, project_id, event, meaning, order)
    has_task = _has_issue_task(node, project_id, event)
    has_only_added_task = has_task and not had_task and not order.standing.reopens  # its key then marks the event
    order.note_outcome(has_task=has_task, is_processed=response.status == HTTPStatus.OK and not has_only_added_task)
    return response


def _has_issue_task(node: Node, project_id: str, event: IssueEvent) -> bool:
    outline = node.machine.read_outline(project_id)
    return outline is not None and _find_issue_task(event, outline)[1] is not None


def _may_add_task(standing: EventStanding, meaning: _ClassifiedIssueEvent) -> bool:
    return standing.has_state and standing.has_text and (standing.has_labels or not meaning.needs_label)


async def _sync_task_with_issue(
    request: web.Request,
    call: WhooshRequest,
    project_id: str,
    event: IssueEvent,
    meaning: _ClassifiedIssueEvent,
    order: RecordedIssueEvent,
) -> web.Response:
    """Propose the steps that an event requires for the issue's task."""
    node = request.app[NODE_APP_KEY]

    def is_allowed(transition: str) -> bool:
        standing = order.standing
        return {
            "TASK_STEERED": standing.has_labels,
            "TASK_DROPPED": standing.has_state,
            "TASK_REOPENED": standing.reopens,
            "TASKS_ADDED": _may_add_task(standing, meaning),
            "TASK_EDITED": standing.has_text,
        }[transition]

    async def propose(decide: IntentResolver, *, is_current: bool = True) -> web.Response:
        return await adapter.propose_and_respond(
            request,
            call,
            project_id,
            lambda project: order.restrict(decide(project), is_allowed),
            is_current=is_current,
        )

    if meaning.is_label_unsure:
        response = await propose(partial(_decide_on_label_change, event, meaning))
        if response.status != HTTPStatus.OK:
            return response
    if not event.is_open:
        return await propose(partial(_decide_on_closed_issue, event))
    reopens = meaning.reopens or order.standing.reopens
    if not (meaning.releases or reopens):
        return responses.build_ignored_response(_explain_why_issue_gets_no_task(node.config.issues.label, event))
    reopening = None
    if reopens:
        sent = arrival.estimate_send_time(request)
        sent = sent._replace(latest_ms=min(sent.latest_ms, order.standing.reopened_ms))
        reopening = await propose(partial(_decide_on_reopened_issue, event, sent))
        if reopening.status != HTTPStatus.OK or not meaning.releases:
            return reopening
    texts = _IssueTexts(node, event, meaning)
    async with request.app[TEXT_FILTER_LOCK] if len(meaning.source) > SHORT_TEXT_CHARS else nullcontext():
        await node.compute(texts.prepare)

    def decide_on_text(project: Project) -> adapter.RequestDecision:
        decision = _decide_on_eligible_issue(meaning, texts, project)
        has_same_text = isinstance(decision, adapter.AlreadyDoneDecision)
        if has_same_text and reopening is not None and adapter.IS_APPLIED_KEY in reopening:
            return reopening  # the event has changed the task, so it is no duplicate
        return decision

    return await propose(decide_on_text, is_current=not (meaning.is_label_unsure or reopens))


class _IssueTexts:
    """Remembers what a task would keep of an event's issue. Even within its budget, the filter can take seconds."""

    def __init__(self, node: Node, event: IssueEvent, meaning: _ClassifiedIssueEvent) -> None:
        self._node = node
        self._event = event
        self._meaning = meaning
        self.read_text = cache(self._read_text)
        self.fit_text = cache(self._fit_text)

    def prepare(self) -> None:
        """Do all the work whose cost grows with the issue, so that the event loop finds the results."""
        readings = {self._meaning.collaborators, self._meaning.authors}
        for collaborators in readings:
            self.read_text(collaborators)
        _ = self.source_hash
        with suppress(Malformed):  # the decision raises it again if it needs that text
            for each in (None, *readings):
                self.fit_text(each)

    @cached_property
    def issue(self) -> ReceivedIssue:
        if (issue := issues.parse_issue(_build_ingest_request_body(self._event))) is None:
            raise Malformed("the issue has neither a title nor an address")
        return issue

    @cached_property
    def source_hash(self) -> str:
        return hash_title_and_text(self.issue.title, self.issue.text)

    def _read_text(self, collaborators: frozenset[str]) -> Part:
        """Return what agents get of the issue if the given accounts are collaborators."""
        return decide_agent_text(self._meaning.source, self._meaning.authors, collaborators, title=self.issue.title)

    def _fit_text(self, collaborators: frozenset[str] | None) -> TaskContent:
        """Return what a task keeps of ``read_text``, or with None, of the unfiltered issue."""
        issue = self.issue
        if collaborators is not None:
            text = self.read_text(collaborators)
            issue = issue._replace(title=text.title, text=sanitize_text(text.text))
        return prepare_task_content(self._node, issue, can_refuse=False)


def _build_ingest_request_body(event: IssueEvent) -> dict[str, Any]:
    """Return the event's issue in the format of `POST /api/v1/tasks/ingest`.

    Labels keep the spelling that the issue has.
    """
    labels = event.labels and (event.issue.get("labels") or sorted(event.labels))
    return {"issue": {**event.issue, "labels": labels or []}, "repository": event.repository}


def _explain_why_issue_gets_no_task(label: str, event: IssueEvent) -> str:
    """Explain why an open issue does not become a task."""
    if label not in event.labels:
        reason = f"issue {event.number} is not labelled {label}, and its author is not in issues.authors"
        return f"{reason}. {REPLACED_LABELS_ADVICE}" if event.hides_label else reason
    return (
        f"nothing shows that somebody with rights put the label {label} on issue {event.number} as it is now; "
        "a collaborator can take it off and put it on again"
    )


def _decide_on_reopened_issue(event: IssueEvent, sent: SendTime, project: Project) -> TransitionIntent | web.Response:
    """Return the transition TASK_REOPENED if the task of a reopened issue was finished or dropped.

    Otherwise, return a response that ignores the event.
    """
    name, task = _find_issue_task(event, project)
    if task is None or not (task.state in ("DROPPED", "MERGED") or task.is_completed_by_caller):
        return responses.build_ignored_response(f"there is no finished task {name}")
    if task.removed:
        return _build_removed_task_response(name, task)
    if judge_lateness(IssueReopening(task), sent).lateness is Lateness.LATE:
        return issue_events.build_late_event_response()
    if task.outside and is_followed_with_token(name, as_project(project.regions).tasks.rules):
        return _build_left_to_polling_response(name)
    inputs = {"task": name, "reason": REOPENED}
    return TransitionIntent(
        "TASK_REOPENED", inputs, ("reopened",), says=_build_task_id_fields(project, name), asked={"reopened": name}
    )


def _decide_on_label_change(
    event: IssueEvent, meaning: _ClassifiedIssueEvent, project: Project
) -> TransitionIntent | web.Response:
    """Decide whether to record that a task label was removed from an issue or added again.

    If so, return the transition TASK_STEERED with a note about the change. Otherwise, return a response that ignores
    the event. The note is needed because Gitea's events do not say which label has changed.
    """
    name, task = _find_issue_task(event, project)
    events = (
        task and not task.removed and build_label_change_note(task, event.labels, meaning.labels, meaning.text_hash)
    )
    if not events:
        return responses.build_ignored_response("the label is as it was")
    inputs = {"task": name, "action": "nothing", "by": "gitea", "events": events}
    return TransitionIntent(
        "TASK_STEERED", inputs, ("label",), says=_build_task_id_fields(project, name), asked={"label": name}
    )


def _decide_on_closed_issue(event: IssueEvent, project: Project) -> TransitionIntent | web.Response:
    """Return the transition TASK_DROPPED for the task of a closed issue.

    Return a response that ignores the event if there is no such task, if the task's work must be kept, or if the merge
    of its pull request may have closed the issue.
    """
    name, task = _find_issue_task(event, project)
    if task is None:
        return responses.build_ignored_response(f"there is no task {name}")
    match decide_action_on_issue_close(task, as_project(project.regions).tasks.rules):
        case IssueCloseAction.KEEP:
            return responses.build_ignored_response(f"task {name} is {task.state}")
        case IssueCloseAction.DROP_UNLESS_MERGED:
            return responses.build_ignored_response(
                f"task {name} has a pull request; its helper drops it unless that is merged"
            )
        case IssueCloseAction.DROP:
            inputs = {"task": name, "reason": CLOSED}
            return TransitionIntent(
                "TASK_DROPPED", inputs, ("task",), says=_build_task_id_fields(project, name), asked={"task": name}
            )


def _decide_on_eligible_issue(
    meaning: _ClassifiedIssueEvent, texts: _IssueTexts, project: Project
) -> adapter.RequestDecision:
    """Decide what to do with an issue that may become a task: propose TASKS_ADDED or TASK_EDITED, or leave the board as
    it is.

    If the forge does not say which labels have changed, an edited text is accepted only if the issue had that text when
    its label was last removed and added again.
    """
    regions = as_project(project.regions)
    issue = texts.issue
    name = issue.derive_task_id(regions)
    task = regions.tasks.entries.get(name)
    is_followed = is_followed_with_token(name, regions.tasks.rules)
    will_be_checked = is_followed and task is None
    collaborators = meaning.authors if will_be_checked and meaning.is_inside else meaning.collaborators
    text = texts.read_text(collaborators)
    if text.trust is TextTrust.ONLY_HIDDEN:
        return responses.build_ignored_response("the issue has only hidden text, which agents do not get")
    outside = text.is_outside
    kept = texts.fit_text(None)
    if task and (task.title, task.text) == (kept.title, kept.text):  # it keeps its reading
        outside = task.outside or not (is_followed or meaning.is_inside)
    else:
        kept = texts.fit_text(collaborators)
    wording = kept.build_inputs(outside=outside)
    says = _build_task_id_fields(project, name) | adapter.build_warnings_field(kept.warnings)
    if task is None:
        return build_add_task_intent(name, issue, wording, says)
    if task.removed:
        return _build_removed_task_response(name, task)
    if (task.title, task.text, task.outside) == (kept.title, kept.text, task.outside or outside):
        if not kept.has_other_details(task):
            return build_already_added_decision(name, says)
        if not can_change_task_text(task):
            warning = f"labels: task {name} is {task.state}, so the board keeps its earlier labels"
            return build_already_added_decision(name, says | adapter.build_warnings_field([*kept.warnings, warning]))
    elif outside and is_followed:
        return _build_left_to_polling_response(name)
    elif meaning.is_label_unsure and read_latest_issue_note(task, IssueNoteTopic.LABEL) != texts.source_hash:
        return responses.build_ignored_response(
            f"task {name} keeps its text; take the label off and put it on again for the new one"
        )
    elif not can_change_task_text(task):
        return responses.build_ignored_response(f"task {name} is {task.state}, so the board keeps its first text")
    return TransitionIntent("TASK_EDITED", {"task": name, **wording}, ("task",), says=says, asked={"task": name})


def _build_left_to_polling_response(name: str) -> web.Response:
    return responses.build_ignored_response(
        f"this event does not prove write access, so the process with --forge checks it and updates task {name}"
    )


def _build_removed_task_response(name: str, task: BoardTask) -> web.Response:
    return responses.build_ignored_response(f"{describe_removed_task(name, task)}; for more work, open a new issue")


def _find_issue_task(event: IssueEvent, project: ProjectOutline) -> tuple[str, BoardTask | None]:
    """Return the id of an issue's task, and the task if the board has it."""
    regions = as_project(project.regions)
    address = lenient.get_first_text_field(event.issue, "html_url", "url")
    name = issues.derive_task_id_from_issue_number(
        regions, event.number, address, issues.list_repository_urls(_build_ingest_request_body(event))
    )
    return name, regions.tasks.entries.get(name)


def _build_task_id_fields(project: Project, name: str) -> dict[str, str]:
    return {"project_id": project.id, "task_id": f"{project.id}.{name}"}


# --- time -------------------------------------------------------------------------------------------------------------


async def _process_event_with_timeout(request: web.Request, event: IssueEvent, take: EventProcessor) -> web.Response:
    """Process a webhook event with ``take``, and return the response.

    If the event is not decided within `RESPONSE_TIMEOUT_SECONDS`, respond with 202 and keep processing it in the
    background.
    """
    node = request.app[NODE_APP_KEY]
    issue = lenient.get_first_text_field(event.issue, "html_url", "url")
    issue_lock = request.app[ISSUE_LOCKS].setdefault(issue, asyncio.Lock())
    outcome: asyncio.Future[web.Response] = asyncio.get_running_loop().create_future()
    _ = node.spawn(_process_event_in_order(request, issue_lock, take, outcome))
    if await wait_for_future_or_deadline(node.clock, node.clock.monotonic() + RESPONSE_TIMEOUT_SECONDS, outcome):
        return outcome.result()
    request[LATE_RESPONSE_KEY] = outcome
    return responses.build_queued_response(
        "this node goes on with the event for an hour; if it is stopped, edit the issue to send it again"
    )


async def _process_event_in_order(
    request: web.Request, turn: asyncio.Lock, take: EventProcessor, told: asyncio.Future[web.Response]
) -> None:
    """Process an event once this node's earlier events about its issue are decided. That also orders events without a
    time.
    """
    clock = request.app[NODE_APP_KEY].clock
    until = clock.monotonic() + BACKGROUND_RETRY_SECONDS_MAX
    async with turn:
        while True:
            get_request_context(request).due = clock.monotonic() + RESPONSE_TIMEOUT_SECONDS
            try:
                response = await take()
            except Malformed as error:
                response = responses.build_refusal_response(error.code, error.reason)
            except Exception as error:
                if LATE_RESPONSE_KEY not in request:
                    told.set_exception(error)
                    return
                exit_if_error_is_fatal(error, request.path)
                _log.exception("handler raised", method=request.method, path=request.path)
                response = responses.build_internal_error_response(request)
            if response.status != HTTPStatus.SERVICE_UNAVAILABLE or clock.monotonic() >= until:
                break
            await clock.sleep(RETRY_INTERVAL_SECONDS)
    if LATE_RESPONSE_KEY in request:
        _log.info("webhook decided late", status=response.status)
    told.set_result(response)
