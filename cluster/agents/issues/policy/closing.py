"""Decides what happens to a task when its issue is closed, reopened or deleted.

Each closing drops the task only once, so that a person can retry the task on the board while the issue stays closed.
``is_pull_merged`` says that the task's pull request is merged, by the forge or by a push of its change.
"""

from cluster.agents.forges.policy.items import ForgeEvent, ForgeEventKind
from cluster.agents.issues.policy.issue_tasks import (
    CLOSED,
    REOPENED,
    IssueCloseAction,
    decide_action_on_issue_close,
    get_unmerged_pull_request,
    is_merged_at_forge,
)
from cluster.agents.issues.policy.issue_view import IssueView, select_unhandled_events
from cluster.agents.issues.policy.steps import SteerTask
from cluster.agents.policy.handled_events import build_undated_event_entry
from cluster.agents.policy.issue_notes import IssueNoteTopic, build_note_event, read_latest_issue_note
from swoosh.state import BoardTask, SteeringAction, TaskRules, TaskState

ISSUE_GONE_REASON = "its issue was deleted or moved"


def needs_pull_merge_status(view: IssueView | None, task: BoardTask) -> bool:
    """Return whether the decisions about this issue depend on ``is_pull_merged``."""
    if view is None or view.counts_as_closed(task):
        return True
    return bool(select_unhandled_events(task, view.reopen_event))


def decide_step_for_missing_issue(task: BoardTask, rules: TaskRules, *, is_pull_merged: bool) -> SteerTask | None:
    """Return the step that drops the task of a deleted or moved issue, if that is due."""
    if not _do_rules_allow_drop(task, rules, is_pull_merged=is_pull_merged):
        return None
    return _drop_once_without_event(task, "gone", ISSUE_GONE_REASON)


def decide_close_or_reopen_step(
    view: IssueView, task: BoardTask, rules: TaskRules, *, is_pull_merged: bool
) -> SteerTask | None:
    """Return the step that acts on the issue's last closing or reopening, if one is due."""
    rules_allow_drop = _do_rules_allow_drop(task, rules, is_pull_merged=is_pull_merged)
    may_drop = rules_allow_drop and not is_kept_for_open_pull_request(view, task)
    is_merge_unrecorded = is_pull_merged and get_unmerged_pull_request(task) is not None and not task.is_finished
    if is_merge_unrecorded and not may_drop:
        return None  # the board records the merge first

    if view.counts_as_closed(task) and not task.is_finished:
        return _decide_drop(view, task) if may_drop else None

    reopening = view.reopen_event
    new_events = select_unhandled_events(task, view.last_close_event, reopening)
    if reopening and reopening.id in new_events:
        return _decide_reopening_step(view, task, reopening, new_events)
    if new_events and not view.issue.is_open:
        return SteerTask(SteeringAction.NOTHING, new_events)
    return None


# --- closing ----------------------------------------------------------------------------------------------------------


def is_kept_for_open_pull_request(view: IssueView, task: BoardTask) -> bool:
    """Return whether the task is kept although its issue is closed.

    It is kept if it has an open pull request, and the issue was closed by an author without write access. Only people
    with write access decide about such a task. So it is also kept while the issue's events do not show who closed the
    issue.
    """
    if task.is_finished or not task.open_pull_request:
        return False
    if not view.is_author_outsider or not view.counts_as_closed(task):
        return False
    closings = [event for event in view.conversation.events if event.kind is ForgeEventKind.CLOSED]
    closings_by_others = [event for event in closings if event.by != view.issue.author]
    return not select_unhandled_events(task, *closings_by_others)


def _do_rules_allow_drop(task: BoardTask, rules: TaskRules, *, is_pull_merged: bool) -> bool:
    match decide_action_on_issue_close(task, rules):
        case IssueCloseAction.DROP:
            return True
        case IssueCloseAction.DROP_UNLESS_MERGED:
            return not is_pull_merged
        case IssueCloseAction.KEEP:
            return False


def _decide_drop(view: IssueView, task: BoardTask) -> SteerTask | None:
    """Drop the task of a closed issue, unless this closing has dropped it before."""
    closing = view.last_close_event
    is_closed_after_last_event = view.reopen_event is not None and not view.issue.is_open
    if closing is None or is_closed_after_last_event:  # the conversation does not show the closing yet
        return _drop_once_without_event(task, "closed", CLOSED)
    new_events = select_unhandled_events(task, closing, view.reopen_event)
    if closing.id not in new_events:
        return None
    return SteerTask(SteeringAction.DROP, new_events, closing.by, CLOSED)


def _drop_once_without_event(task: BoardTask, name: str, reason: str) -> SteerTask | None:
    """Drop the task for something that the forge shows no event for. A made-up event ``name`` marks it as handled."""
    events = build_undated_event_entry(task, name)
    if all(task.has_handled(event, at_ms) for event, at_ms in events.items()):
        return None
    return SteerTask(SteeringAction.DROP, events, text=reason)


# --- reopening --------------------------------------------------------------------------------------------------------


def _decide_reopening_step(
    view: IssueView, task: BoardTask, reopening: ForgeEvent, new_events: dict[str, int]
) -> SteerTask:
    """Retry the task if the ``reopening`` asks for that. Otherwise only record the events as handled."""
    is_open_again = view.issue.is_open and view.is_reopened_by_trusted_person(task)
    if is_open_again and _has_ended_before_reopening(task, reopening):
        return SteerTask(SteeringAction.RETRY, new_events, reopening.by, REOPENED)
    if task.is_finished:  # the note keeps SWOOSH from closing what a person has opened
        return SteerTask(SteeringAction.NOTHING, new_events | _build_sync_finished_note(task))
    return SteerTask(SteeringAction.NOTHING, new_events)


def _has_ended_before_reopening(task: BoardTask, reopening: ForgeEvent) -> bool:
    """Return whether the task was finished or stuck before the ``reopening``. If not, a webhook may have acted on it.

    The forge's clock is compared with the log's clock only if nothing else shows the order.
    """
    if task.state == TaskState.DROPPED and task.note == CLOSED:
        return True
    # A merge at the forge may be recorded long after it happened. But a helper that has followed the issue would
    # already have handled a reopening from before the merge.
    was_issue_followed = read_latest_issue_note(task, IssueNoteTopic.TEXT) is not None
    if is_merged_at_forge(task) and was_issue_followed:
        return True
    if not task.is_finished and task.state != TaskState.STUCK:
        return False
    return is_issue_sync_finished(task) or reopening.at_ms > task.since_ms


# --- the end of the sync ----------------------------------------------------------------------------------------------


def is_issue_sync_finished(task: BoardTask) -> bool:
    """Return whether a finished task's issue need not be read again until somebody changes it."""
    return bool(task.removed) or read_latest_issue_note(task, IssueNoteTopic.END) == str(task.since_ms)


def decide_sync_finished_step(view: IssueView | None, task: BoardTask | None) -> SteerTask | None:
    """Return the step that marks the sync of a task's issue as finished, or None if that step is not due.

    The step is due when the task is finished and its issue is closed or gone. Call this only when nothing is left to
    write on the issue.
    """
    if task is None or not task.is_finished or is_issue_sync_finished(task):
        return None
    if view and view.issue.is_open:
        return None
    return SteerTask(SteeringAction.NOTHING, _build_sync_finished_note(task))


def _build_sync_finished_note(task: BoardTask) -> dict[str, int]:
    return build_note_event(task, IssueNoteTopic.END, str(task.since_ms))
