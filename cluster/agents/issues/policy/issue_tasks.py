"""Holds the rules that webhooks and polling must agree on: which task belongs to an issue, and what closing the issue
does to that task.
"""

from collections.abc import Mapping, Sequence
from enum import Enum, StrEnum, auto

from cluster.agents.policy.issue_notes import IssueNoteTopic, build_note_event, read_latest_issue_note
from swoosh.hashing import compute_hex_digest
from swoosh.state import (
    ISSUE_CLOSED_REASON,
    ISSUE_REOPENED_REASON,
    BoardTask,
    PullRequest,
    PullState,
    TaskRules,
    TaskState,
)
from swoosh.task_ids import derive_task_id

BRIEF_ISSUE_LABEL = "chorus-entrypoint"
"""This label makes an issue a design brief, which gets a project with a council instead of a task."""
CLOSED, REOPENED = ISSUE_CLOSED_REASON, ISSUE_REOPENED_REASON
"""These are the reasons with which a task is dropped and opened again."""


def derive_issue_task_id(number: int | str) -> str:
    """Return the id of the task for an issue of the project's own repository."""
    return derive_task_id(f"issue-{number}")


def qualify_issue_task_id(name: str, own: str, places: Sequence[str], tasks: Mapping[str, BoardTask]) -> str:
    """Return the task id for an issue. It is ``name`` if the issue is in the project's own repository.

    Otherwise a hash is appended, because different repositories use the same issue numbers. ``own`` is the normalized
    address of the project's repository. ``places`` are those that the issue's repository has had, oldest first.
    An issue keeps the newest of the ``tasks`` that an earlier release has made for it under any of them.
    """
    if not places or not own:
        return name
    hashed = (derive_task_id(f"{name}-{compute_hex_digest('repository', each.encode())[:8]}") for each in places)
    plain_ids = [name] if own in places else []
    ids = [*plain_ids, *hashed]
    existing = (each for each in ids if each in tasks)
    return max(existing, key=lambda each: tasks[each].number, default=ids[0])


class IssueCloseAction(Enum):
    """Says what happens to a task when its issue is closed."""

    KEEP = auto()
    DROP = auto()
    DROP_UNLESS_MERGED = auto()
    """Drop the task unless its pull request is merged, since that merge may be what closed the issue.

    Only the forge's API can tell whether the pull request is merged, so a webhook keeps the task.
    """


def decide_action_on_issue_close(task: BoardTask, rules: TaskRules) -> IssueCloseAction:
    """Decide whether a task is kept or dropped when its issue is closed.

    Keep accepted work, unless people decide about that work in a pull request at the forge. Also keep work that a
    caller of WHOOSH's task routes has completed, because such work needs no review.
    """
    if task.is_finished or (task.is_completed_by_caller and not (task.commit and rules.delivery)):
        return IssueCloseAction.KEEP
    if rules.delivery and not rules.delivery.reopens:
        return IssueCloseAction.DROP_UNLESS_MERGED if get_unmerged_pull_request(task) else IssueCloseAction.DROP
    return IssueCloseAction.KEEP if task.state == TaskState.ACCEPTED else IssueCloseAction.DROP


def get_unmerged_pull_request(task: BoardTask) -> PullRequest | None:
    """Return the task's pull request, unless the log has recorded its merge.

    A pull request that is recorded as closed is returned too, because people can reopen and merge it.
    """
    return task.pull_request if task.pull_request and task.pull_request.state != PullState.MERGED else None


def is_merged_at_forge(task: BoardTask) -> bool:
    """Return whether the task has ended with the merge of its pull request."""
    return task.state == TaskState.MERGED and bool(task.pull_request and task.pull_request.state == PullState.MERGED)


def can_change_task_text(task: BoardTask) -> bool:
    """Return whether the text of a task can change now."""
    return task.state in (TaskState.OPEN, TaskState.STUCK)


def hash_title_and_text(title: str, text: str) -> str:
    """Return a short hash of the title and text of an issue or a task."""
    return compute_hex_digest("issue", f"{title}\0{text}".encode())[:24]


# --- notes ------------------------------------------------------------------------------------------------------------


class MissingLabelState(StrEnum):
    """Says which labels an issue had when a Gitea webhook showed it without the task label."""

    OTHER_LABELS = "others"
    NO_LABELS = "none"
    """The webhook showed no labels.

    Gitea also shows no labels when a program has replaced all of an issue's labels, whatever the new labels are.
    """


def is_task_label_removed(task: BoardTask) -> bool:
    """Return whether the task label was missing from the issue in Gitea's last webhook about labels."""
    return read_latest_issue_note(task, IssueNoteTopic.LABEL) in tuple(MissingLabelState)


def build_label_change_note(
    task: BoardTask, labels: frozenset[str], releasing: frozenset[str], text: str
) -> dict[str, int]:
    """Build a note that records whether the issue has a task label, according to a Gitea webhook.

    Return an empty dict if that has not changed. ``labels`` are the issue's labels, and ``releasing`` are the labels
    that make an issue a task. ``text`` is the hash of the issue's text.
    """
    last = read_latest_issue_note(task, IssueNoteTopic.LABEL)
    if labels.isdisjoint(releasing):
        off = MissingLabelState.OTHER_LABELS if labels else MissingLabelState.NO_LABELS
        return {} if last == off else build_note_event(task, IssueNoteTopic.LABEL, off)
    if not is_task_label_removed(task):
        return {}
    was_off = last == MissingLabelState.OTHER_LABELS or len(labels) == 1
    return build_note_event(task, IssueNoteTopic.LABEL, text if was_off else hash_title_and_text(task.title, task.text))
