"""Decides what an ingested issue does to the board: which task is the issue's, and what changes in that task.

An issue is known by its number, or else by its address, or else by its whole content, but never by its title. Only what
differs from the issue's last version reaches the task, so an unchanged issue undoes nothing on the board.
"""

import re
from collections.abc import Mapping
from typing import Any

from aiohttp import web
from msgspec.structs import asdict, replace

from cluster.agents.issues.policy.issue_tasks import IssueCloseAction, decide_action_on_issue_close
from cluster.http import responses
from cluster.http.request import NODE_APP_KEY
from cluster.http.whoosh import adapter, arrival, issue_events, issue_order, issue_versions, tasks
from cluster.http.whoosh.adapter import AlreadyDoneDecision, RequestDecision, TransitionIntent
from cluster.http.whoosh.issue_content import TaskContent
from cluster.http.whoosh.issue_versions import FirstWording
from cluster.http.whoosh.issues import ReceivedIssue
from cluster.http.whoosh.lateness import IssueReopening
from cluster.node.source_index import TaskSourceIndex
from swoosh.regions.board.issue_changes import IssueAction
from swoosh.removed_tasks import describe_removed_task, is_task_from_source
from swoosh.state import BoardTask, IssueVersion, Project, as_project
from swoosh.status.issue_stops import is_followed_with_token
from swoosh.task_ids import derive_distinct_task_id, derive_spare_task_id

SOURCE_INDEX = web.AppKey("tasks_by_source", TaskSourceIndex)
_NUMBERED_TASK_PATTERN = re.compile(r"issue-\d+(-[0-9a-f]{8})?")
_FIRST_GENERATION = ("task",)


def decide_on_ingested_issue(
    request: web.Request, issue: ReceivedIssue, content: TaskContent, sources: tuple[str, ...], project: Project
) -> RequestDecision:
    """Decide whether to add the issue's task, to change it, or to leave the board as it is."""
    return _IngestedIssue(request, issue, content, project).decide(sources)


def build_add_task_intent(
    name: str, issue: ReceivedIssue, wording: Mapping[str, Any], says: Mapping[str, Any]
) -> TransitionIntent:
    """Build the TASKS_ADDED transition for an issue. Another request may add the same issue at the same time."""
    inputs = {"tasks": [{"id": name, "source": issue.address, **wording}]}
    return TransitionIntent(
        "TASKS_ADDED", inputs, _FIRST_GENERATION, says=says, asked={"task": name}, may_be_overtaken=True
    )


def build_already_added_decision(name: str, says: Mapping[str, Any]) -> AlreadyDoneDecision:
    """Return the decision that nothing needs to be proposed, because the board already has the issue's task
    ``name`` as the request describes it.
    """
    return AlreadyDoneDecision(says, [_FIRST_GENERATION], asked={"task": name})


class _IngestedIssue:
    """Compares one request with one state of its project."""

    def __init__(self, request: web.Request, issue: ReceivedIssue, content: TaskContent, project: Project) -> None:
        self._request = request
        self._node = request.app[NODE_APP_KEY]
        self._issue = issue
        self._content = content
        self._project = project
        self._regions = as_project(project.regions)
        self._tasks = self._regions.tasks.entries
        self._version = issue_versions.describe_issue(project, issue, content)

    def decide(self, sources: tuple[str, ...]) -> RequestDecision:
        # Nodes of 0.14.0 may still serve. They go by the title, and change no task.
        is_last_release = self._node.chart.version == "12"
        name = self._issue.derive_task_id(self._regions) if is_last_release else self._choose_task_id()
        says = {"project_id": self._project.id, "sources": list(sources), "task_id": f"{self._project.id}.{name}"}
        says |= adapter.build_warnings_field(self._content.warnings)
        task = self._tasks.get(name)
        if task is None:
            wording = self._content.build_inputs(outside=True)
            if not is_last_release:
                received_ms = arrival.estimate_send_time(self._request).earliest_ms
                wording["ingested"] = _build_version_inputs(replace(self._version, received_ms=received_ms))
            return build_add_task_intent(name, self._issue, wording, says)
        if is_last_release or arrival.IMPORT_HEADER in self._request.headers:  # an import replaces nothing
            return build_already_added_decision(name, says | tasks.build_removal_fields(task))
        if task.removed:
            return self._decide_on_removed_task(name, task, says)
        return self._decide_on_changes(name, task, says)

    # --- which task ---------------------------------------------------------------------------------------------------

    def _choose_task_id(self) -> str:
        """Return the id of the issue's task, or an unused id if the issue has no task."""
        issue = self._issue
        usual = issue.derive_task_id(self._regions)
        if usual in self._tasks and self._is_own_task(usual):
            return usual
        stem = usual if issue.number else issue.derive_id_from_title(self._regions)
        distinct = derive_distinct_task_id(stem, self._version.key + self._version.repository)
        if distinct in self._tasks:
            return distinct
        if address := issue_versions.get_identifying_address(issue):
            found = self._request.app[SOURCE_INDEX].find_task(self._project.id, self._tasks, address)
            if found and not (issue.number and found.startswith("issue-")):  # two numbers are two issues
                return found
        is_reserved = not issue.number and _NUMBERED_TASK_PATTERN.fullmatch(usual)
        return distinct if usual in self._tasks or is_reserved else usual

    def _is_own_task(self, name: str) -> bool:
        """Return whether the task with the issue's usual id is the issue's task."""
        issue = self._issue
        task = self._tasks[name]
        address = issue_versions.get_identifying_address(issue)
        if address and is_task_from_source(task, address):
            return not task.goal
        if known := task.ingested:
            repositories = {known.repository, self._version.repository} - {""}
            return known.key == self._version.key and len(repositories) <= 1
        if issue.number:
            is_number_shown = derive_spare_task_id(name, issue.number.lstrip("#")) is None
            return is_number_shown or task.removed is True or self._has_had_wording(name, has_any_text=True)
        if task.goal or (task.source and issue.address and not is_task_from_source(task, issue.address)):
            return False
        if task.removed:
            return task.outside and not (task.source or task.origin or task.added_by or task.part_of)
        return self._has_had_wording(name, has_any_text=False)

    def _has_had_wording(self, name: str, *, has_any_text: bool) -> bool:
        """Return whether a task has the issue's title and text, or was added with them."""
        task = self._tasks[name]
        first = FirstWording(self._node, self._project, name).find(self._content)
        titles, texts = map(issue_versions.list_stored_spellings, (self._content.title, self._content.text))
        return any(each.title in titles and (has_any_text or each.text in texts) for each in (task, first or task))

    # --- what changes -------------------------------------------------------------------------------------------------

    def _decide_on_removed_task(self, name: str, task: BoardTask, says: dict[str, Any]) -> RequestDecision:
        issue = self._issue
        if task.ingested or issue.number or (issue.address and task.source):
            return build_already_added_decision(name, says | tasks.build_removal_fields(task))
        refusal = responses.build_conflict_response(
            f"{describe_removed_task(name, task)}, so nothing shows whether this is the same task",
            help="If it is new work, send it with a number.",
        )
        return build_add_task_intent(name, issue, {}, says | tasks.build_removal_fields(task))._replace(refusal=refusal)

    def _decide_on_changes(self, name: str, task: BoardTask, says: dict[str, Any]) -> RequestDecision:
        issue = self._issue
        sent = arrival.estimate_send_time(self._request)
        known, is_certain = (task.ingested, True) if task.ingested else self._recover_version(name, task)
        kept = {field: getattr(known, field) for field in self._list_missing_fields()}
        version = replace(
            self._version,
            key=known.key,
            repository=known.repository or self._version.repository,
            closed=known.closed if issue.is_closed is None else issue.is_closed,
            updated_ms=issue.updated_ms or known.updated_ms,
            received_ms=known.received_ms,
            revision=known.revision,
            **kept,
        )
        asked = {"task": name}
        earlier = [_FIRST_GENERATION, ("issue", known.revision)]
        brings_address = bool(issue.address and not task.source)
        if version == known and is_certain and not brings_address:
            return AlreadyDoneDecision(says, earlier, asked)
        changes = self._collect_changes(task, known, version)
        if brings_address:
            changes["source"] = issue.address
        if not is_certain:
            warning = f"task {name} keeps its title and text, which a person may have edited; later changes apply"
            says |= adapter.build_warnings_field([*self._content.warnings, warning])
        if not changes:
            says["duplicate"] = True
        version = replace(version, received_ms=sent.earliest_ms, revision=known.revision + 1)
        is_late = issue_order.is_overtaken(version.updated_ms, sent, known)
        is_reopening = changes.get("action") == IssueAction.REOPEN
        return TransitionIntent(
            "TASK_ISSUE_CHANGED",
            {"task": name, "version": _build_version_inputs(version), **changes},
            ("issue", version.revision),
            says=says,
            asked=asked,
            refusal=issue_events.build_late_event_response(says) if is_late else self._leave_to_polling(name, changes),
            ordered_as=IssueReopening(task) if is_reopening else None,
        )

    def _list_missing_fields(self) -> frozenset[str]:
        is_title_in_text = self._content.title != self._issue.title
        return self._issue.missing - {"text"} if is_title_in_text else self._issue.missing

    def _recover_version(self, name: str, task: BoardTask) -> tuple[IssueVersion, bool]:
        """Return the last version of the issue for a task that has recorded none, and whether that is certain.

        If the task differs from the issue, and nothing shows which of them was edited, the issue counts as unchanged.
        """
        present = issue_versions.read_task_content(task)
        sent = {field: getattr(self._content, field) for field in {"title", "text"} - self._list_missing_fields()}
        content = present._replace(**sent)
        is_certain = True
        if content != present:
            first = FirstWording(self._node, self._project, name)
            is_certain = first.is_known
            content = (first.find(self._content) or present) if is_certain else content
        closed = issue_versions.is_dropped_with_issue(task)
        return replace(self._version, closed=closed, updated_ms=0, **issue_versions.hash_fields(content)), is_certain

    def _collect_changes(self, task: BoardTask, known: IssueVersion, version: IssueVersion) -> dict[str, Any]:
        """Return the inputs for what has changed in the issue, and is not so in the task yet."""
        present = issue_versions.read_task_content(task)
        changed = {
            field: getattr(self._content, field)
            for field in issue_versions.HASHED_FIELDS
            if getattr(known, field) != getattr(version, field)
            and getattr(present, field) != getattr(self._content, field)
        }
        changes: dict[str, Any] = {field: changed[field] for field in ("title", "text") if field in changed}
        if changes != changed:
            changes["issue"] = present._replace(**changed).build_inputs(outside=True)["issue"]
        if version.closed and not known.closed:
            if decide_action_on_issue_close(task, self._regions.tasks.rules) is IssueCloseAction.DROP:
                changes["action"] = IssueAction.DROP.value
        elif known.closed and not version.closed and (task.is_finished or task.is_completed_by_caller):
            changes["action"] = IssueAction.REOPEN.value
        return changes

    def _leave_to_polling(self, name: str, changes: Mapping[str, Any]) -> web.Response | None:
        """Refuse to give agents new work from an issue whose editors a process with `--forge` checks."""
        gives_work = "title" in changes or "text" in changes or changes.get("action") == IssueAction.REOPEN
        if not (gives_work and self._tasks[name].source and is_followed_with_token(name, self._regions.tasks.rules)):
            return None
        return responses.build_conflict_response(
            f"the process with --forge follows the issue of task {name}, and checks who has changed it",
            help="Change the issue at the forge.",
        )


def _build_version_inputs(version: IssueVersion) -> dict[str, Any]:
    return {field: value for field, value in asdict(version).items() if value}
