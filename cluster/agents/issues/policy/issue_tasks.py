"""What webhooks and polling must agree on: which task belongs to an issue, and what closing the issue does to it.

Both also have to remember a few facts about an issue, and the log is their only lasting memory. A *note* keeps such a
fact among the task's handled events, under an id such as ``note-text-0002-9f86d081``. The newest of a topic holds.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum, StrEnum, auto

from cluster.agents.forges.policy.handled_events import make_undated_event
from swoosh.hashing import digest_hex
from swoosh.state import BoardTask, HandledEvents, PullRequest, PullState, TaskRules, TaskState
from swoosh.task_ids import task_id

CLOSED, REOPENED = "its issue was closed", "its issue was opened again"
"""The reasons in the log. A webhook's drop records nothing else, so ``CLOSED`` is a stored value: never reword it."""
"""The reasons with which a task is dropped and opened again."""


def issue_task_id(number: int | str) -> str:
    """The id of the task for an issue of the project's own repository."""
    return task_id(f"issue-{number}")


def id_in_project(name: str, own: str, places: Sequence[str]) -> str:
    """The id of an issue's task in a project whose repository is at the place ``own``.

    ``places`` are those of the issue's repository. Other repositories use the same numbers, so their ids get a hash.
    """
    if not places or not own or own in places:
        return name
    return task_id(f"{name}-{digest_hex('repository', places[0].encode())[:8]}")


class OnClose(Enum):
    """What closing an issue does to its task."""

    KEEP = auto()
    DROP = auto()
    DROP_UNLESS_MERGED = auto()
    """The merge of its pull request may have closed the issue. Only the forge's API tells, so webhooks keep it."""


def on_close(task: BoardTask, rules: TaskRules) -> OnClose:
    """What happens to a task whose issue is closed. Accepted work is kept, unless people decide on it at the forge.
    So is the work of WHOOSH's callers, which nobody has to review."""
    if task.is_finished or (task.is_completed_by_caller and not (task.commit and rules.delivery)):
        return OnClose.KEEP
    if rules.delivery and not rules.delivery.reopens:
        return OnClose.DROP_UNLESS_MERGED if unmerged_pull(task) else OnClose.DROP
    return OnClose.KEEP if task.state == TaskState.ACCEPTED else OnClose.DROP


def unmerged_pull(task: BoardTask) -> PullRequest | None:
    """The task's pull request, unless the log has its merge. People can reopen and merge one that it has as closed."""
    return task.pull_request if task.pull_request and task.pull_request.state != PullState.MERGED else None


def is_merged_at_forge(task: BoardTask) -> bool:
    """Whether the task has ended with the merge of its pull request."""
    return task.state == TaskState.MERGED and bool(task.pull_request and task.pull_request.state == PullState.MERGED)


def takes_new_text(task: BoardTask) -> bool:
    """Whether the text of a task can change now."""
    return task.state in (TaskState.OPEN, TaskState.STUCK)


def text_hash(title: str, text: str) -> str:
    """A short hash that stands for the wording of an issue or a task."""
    return digest_hex("issue", f"{title}\0{text}".encode())[:24]


# --- notes ------------------------------------------------------------------------------------------------------------


class Topic(StrEnum):
    """What a note is about."""

    TEXT = "text"
    """The ``text_hash`` that the task last got from its issue. If it has another now, a person has edited it."""
    LABEL = "label"
    """A ``LabelOff``, or the ``text_hash`` of the issue when its label was put on again. Gitea's webhooks need it."""
    END = "end"
    """The ``since_ms`` of a finished task whose issue has been followed to its end. What happens next is news."""


class LabelOff(StrEnum):
    """What a webhook of Gitea has shown in place of the label that releases issues."""

    OTHER_LABELS = "others"
    NO_LABELS = "none"
    """Gitea also shows none when a program has replaced all labels, whatever the new ones are."""


def is_label_off(task: BoardTask) -> bool:
    """Whether the last webhook of Gitea about labels has shown the task's issue without the one that releases it."""
    return noted(task, Topic.LABEL) in tuple(LabelOff)


def label_note(task: BoardTask, labels: frozenset[str], releasing: frozenset[str], text: str) -> dict[str, int]:
    """The note for a webhook of Gitea that shows these ``labels`` and the ``text_hash``; empty if it tells no news."""
    last = noted(task, Topic.LABEL)
    if labels.isdisjoint(releasing):
        off = LabelOff.OTHER_LABELS if labels else LabelOff.NO_LABELS
        return {} if last == off else note(task, Topic.LABEL, off)
    if not is_label_off(task):
        return {}
    was_off = last == LabelOff.OTHER_LABELS or len(labels) == 1
    return note(task, Topic.LABEL, text if was_off else text_hash(task.title, task.text))


def noted(task: BoardTask, topic: Topic) -> str | None:
    """The newest note on a topic. None if there is none, or if hundreds of later events have pushed it out."""
    return _newest(task, topic)[1]


def note(task: BoardTask, topic: Topic, value: str) -> dict[str, int]:
    """The event with which TASK_STEERED makes a note."""
    return make_undated_event(task, f"note-{topic}-{_newest(task, topic)[0] + 1:04}-{value}")


def _newest(task: BoardTask, topic: Topic) -> tuple[int, str | None]:
    prefix = f"note-{topic}-"
    events = (task.handled or HandledEvents()).latest
    notes = (each.removeprefix(prefix).partition("-") for each in events if each.startswith(prefix))
    return max(((int(number), value) for number, _, value in notes if number.isdecimal()), default=(0, None))
