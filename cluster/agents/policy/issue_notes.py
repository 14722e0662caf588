"""Reads and builds the notes about the issue of a task.

Webhooks and polling have to remember a few facts about an issue, and the cluster's log is their only lasting
memory. A *note* stores such a fact among the task's handled events, under an id such as ``note-text-0002-9f86d081``.
Only the newest note on a topic applies.
"""

from enum import StrEnum
from typing import NamedTuple

from cluster.agents.policy.handled_events import build_undated_event_entry
from swoosh import limits
from swoosh.state import BoardTask, HandledEvents
from swoosh.status.issue_stops import ACCESS_TOPIC, CONTINUED_NOTE, STOP_TOPIC, TEXT_TOPIC, find_newest_note
from swoosh.status.problem_codes import ProblemCode


class IssueNoteTopic(StrEnum):
    """Lists the topics of the notes that are kept about an issue."""

    TEXT = TEXT_TOPIC
    """Holds the hash of the text that the task last got from its issue.

    If the task's text has a different hash now, a person has edited the task on the board.
    """
    LABEL = "label"
    """Holds a ``MissingLabelState``, or the hash of the issue's text at the time when the task label was put on again.

    This note is needed because Gitea's webhooks do not say which label has changed.
    """
    END = "end"
    """Holds the ``since_ms`` of a finished task whose issue has been completely synced.

    Any later event on the issue counts as a new change.
    """
    EDIT = "edit"
    """Holds a ``PassedEdit``."""
    MISSED_EDIT = "missed"
    """Says with ``yes`` or ``no`` whether the issue has a text that agents have not got."""
    STOP = STOP_TOPIC
    """Says whether agents are stopped. See swoosh/status/issue_stops.py."""
    ACCESS = ACCESS_TOPIC
    """Says that the forge has confirmed a task that a node has added."""


class PassedEdit(NamedTuple):
    """Says that the task's message with the number ``message`` has told agents of the issue's text with this hash."""

    text_hash: str
    message: int


def read_passed_edit(task: BoardTask) -> PassedEdit | None:
    """Return the last edit of the task's issue that has become a message, if any."""
    if (note := read_latest_issue_note(task, IssueNoteTopic.EDIT)) is None:
        return None
    text_hash, _, message = note.partition("-")
    return PassedEdit(text_hash, int(message)) if message.isdecimal() else None


def build_passed_edit_note(task: BoardTask, text_hash: str) -> dict[str, int]:
    """Build the event which notes that the task's next message tells of the text with this hash."""
    return build_note_event(task, IssueNoteTopic.EDIT, f"{text_hash}-{task.messages_sent + 1}")


def has_missed_edit(task: BoardTask) -> bool:
    """Return whether the task's issue has an edit that is neither in the task's text nor in a message."""
    return read_latest_issue_note(task, IssueNoteTopic.MISSED_EDIT) == "yes"


def build_missed_edit_note(task: BoardTask, *, is_missed: bool) -> dict[str, int]:
    """Build the event from which ``has_missed_edit`` reads."""
    return build_note_event(task, IssueNoteTopic.MISSED_EDIT, "yes" if is_missed else "no")


def build_stop_note(task: BoardTask, stop: ProblemCode | None) -> dict[str, int]:
    """Build the event after which ``read_stop`` returns ``stop``."""
    return build_note_event(task, IssueNoteTopic.STOP, stop or CONTINUED_NOTE)


def read_latest_issue_note(task: BoardTask, topic: IssueNoteTopic) -> str | None:
    """Return the value of the task's newest note on ``topic``.

    Return None if the task has no such note, or if hundreds of later events have pushed the note out of the task's
    handled events.
    """
    return find_newest_note(task, topic)[1]


def build_note_event(task: BoardTask, topic: IssueNoteTopic, value: str) -> dict[str, int]:
    """Build the event that stores a note about the task's issue. The step TASK_STEERED records that event."""
    return build_undated_event_entry(task, f"note-{topic}-{find_newest_note(task, topic)[0] + 1:04}-{value}")


def is_note_about_to_expire(task: BoardTask, topic: IssueNoteTopic) -> bool:
    """Return whether so many events have followed the note on ``topic`` that it must be written again to last."""
    events = (task.handled or HandledEvents()).latest
    noted_ms = max(at_ms for each, at_ms in events.items() if each.startswith(f"note-{topic}-"))
    return sum(at_ms > noted_ms for at_ms in events.values()) > limits.FORGE_EVENTS_KEPT // 4
