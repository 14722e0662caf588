"""Decides when the title and text of an issue replace those of its task.

A note on the task has the hash of the text that the task last got from its issue. If the task's text has another hash,
a person has edited it on the board, and the issue must not overwrite that.
"""

from collections.abc import Iterator

from cluster.agents.forges.policy.items import ForgeEventKind
from cluster.agents.forges.policy.trust import TextTrust
from cluster.agents.issues.policy.edit_messages import decide_edit_message
from cluster.agents.issues.policy.issue_tasks import can_change_task_text, hash_title_and_text, is_task_label_removed
from cluster.agents.issues.policy.issue_view import IssueView, select_unhandled_events
from cluster.agents.issues.policy.steps import EditTask, IssueStep, SteerTask
from cluster.agents.policy.issue_notes import IssueNoteTopic, build_note_event, read_latest_issue_note
from swoosh.state import BoardTask, SteeringAction


def decide_text_sync_steps(view: IssueView, task: BoardTask) -> Iterator[IssueStep]:
    """Yield the steps that bring the issue's present text to the task, or to the agent that works on it."""
    if task.is_finished or not view.has_task_label:
        return
    may_follow_issue = view.issue.is_open and not may_be_edited_on_board(view, task)
    has_text_note = read_latest_issue_note(task, IssueNoteTopic.TEXT) is not None

    to_record: dict[str, int] = {}
    if not has_text_note or not view.differs_from_task(task):
        to_record |= select_unhandled_events(task, view.trusted_label_event)
        to_record |= _build_text_note_if_outdated(view, task)
    elif may_follow_issue and view.is_text_approved and can_change_task_text(task):
        yield _build_edit(view)

    if may_follow_issue:
        yield from decide_edit_message(view, task)

    if is_task_label_removed(task):  # the label is on again, and a late webhook about that must not count as new
        to_record |= build_note_event(task, IssueNoteTopic.LABEL, _hash_task_text(task))
    if to_record:
        yield SteerTask(SteeringAction.NOTHING, to_record)


def may_be_edited_on_board(view: IssueView, task: BoardTask) -> bool:
    """Return whether a person may have edited the task's text on the board, so that the issue must not overwrite it."""
    noted_hash = read_latest_issue_note(task, IssueNoteTopic.TEXT)
    if noted_hash is None:
        return True
    if noted_hash == _hash_task_text(task):
        return False
    # Putting the task label on again asks for the issue's text to replace the task's text.
    is_labelled_again = bool(select_unhandled_events(task, view.trusted_label_event))
    return not is_labelled_again


def _build_text_note_if_outdated(view: IssueView, task: BoardTask) -> dict[str, int]:
    text_hash = view.text_hash if view.differs_from_task(task) else _hash_task_text(task)
    if read_latest_issue_note(task, IssueNoteTopic.TEXT) == text_hash:
        return {}
    return build_note_event(task, IssueNoteTopic.TEXT, text_hash)


def decide_access_check_step(view: IssueView, task: BoardTask) -> IssueStep | None:
    """Give a webhook's task the text and the trust that the forge confirms, and then let agents begin.

    Return None if agents must go on waiting.
    """
    confirmed = view.agent_text
    if view.counts_as_closed(task):
        return None
    if not confirmed.is_allowed and not _is_passed_on_without_task_label(view, task):
        return None
    has_other_text = (task.title, task.text) != (confirmed.title, confirmed.text)
    lacks_outside_mark = confirmed.is_outside and not task.outside
    if has_other_text or lacks_outside_mark:
        return _build_edit(view)
    return SteerTask(SteeringAction.NOTHING, build_note_event(task, IssueNoteTopic.ACCESS, "checked"))


def _is_passed_on_without_task_label(view: IssueView, task: BoardTask) -> bool:
    """Return whether the nodes' settings explain the task: ``issues.authors``, or another label from a collaborator."""
    has_ever_had_task_label = view.has_task_label or view.last_label_event is not None
    if has_ever_had_task_label or view.agent_text.trust is TextTrust.ONLY_HIDDEN:
        return False
    labellers = {event.by for event in view.conversation.events if event.kind is ForgeEventKind.LABELLED}
    are_all_labels_from_writers = labellers <= view.writers
    return view.is_author_outsider and are_all_labels_from_writers and not view.differs_from_task(task)


def _build_edit(view: IssueView) -> EditTask:
    text = view.agent_text
    return EditTask(text.title, text.text, text.is_outside)


def _hash_task_text(task: BoardTask) -> str:
    return hash_title_and_text(task.title, task.text)
