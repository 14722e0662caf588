"""Applies the changes of an issue that is ingested again.

The caller compares the issue with the version that its task has recorded, and sends what has changed. The changes and
the new version are one step, so that no other request can come between them.
"""

from collections.abc import Mapping
from enum import StrEnum
from typing import Any

from msgspec import UNSET, UnsetType
from msgspec.structs import asdict, replace

from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.inputs import Inputs, Text, check_member
from swoosh.regions.board import attempts, stopping, usage
from swoosh.regions.board.adding import IssueDetailsInput, IssueVersionInput
from swoosh.regions.board.fields import Body, Source
from swoosh.regions.board.retries import reopen_for_next_attempt
from swoosh.regions.board.tasks import get_proposal_task, refuse_unknown_task, store_proposal_task
from swoosh.state import ISSUE_CLOSED_REASON, ISSUE_REOPENED_REASON, BoardTask, IssueDetails, IssueVersion


class IssueAction(StrEnum):
    """Says what the state of an issue does to its task."""

    NOTHING = "nothing"
    DROP = "drop"
    REOPEN = "reopen"


@inputs
class IssueChange(Inputs, frozen=True):
    """Gives a new version of a task's issue, and what it changes in the task. A missing field stays as it is."""

    task: str
    """The id of the task: a key of ``Tasks.Entries``."""
    version: IssueVersionInput
    """The issue as it is now. It replaces the task's ``Ingested``."""
    action: str = IssueAction.NOTHING.value
    """``drop`` if the issue was closed, ``reopen`` if a finished task's issue was opened again, or ``nothing``."""
    title: Text | UnsetType = UNSET
    """The new title, as free text. After the action, the task must be ``OPEN``, ``STUCK`` or ``DROPPED``. It then
    counts as written by a stranger."""
    text: Body | UnsetType = UNSET
    """The whole new instructions, as free text, on the same terms as ``title``."""
    issue: IssueDetailsInput | UnsetType = UNSET
    """The issue's current labels and priority. They may change in any state of the task."""
    source: Source = ""
    """The issue's address, for a task that has none yet. A task that has one keeps it."""

    def __post_init__(self) -> None:
        check_member("action", self.action, IssueAction)

    @property
    def rewords_task(self) -> bool:
        """Return whether the step changes the task's title or text."""
        return self.title is not UNSET or self.text is not UNSET


def can_reword_with_action(task: BoardTask, action: str) -> bool:
    """Return whether no work follows the task's text once ``action`` is carried out."""
    return action != IssueAction.NOTHING or task.state in ("OPEN", "STUCK", "DROPPED")


@guard
def issue_change_fits(c: Context[IssueChange]) -> Verdict:
    """Reads the task; refuses a goal, to drop a task that is merged or dropped, to reopen one that is unfinished, and
    to reword one on which work has begun."""
    sent = c.inputs
    task = c.regions.tasks.entries.get(sent.task)
    if task is None:
        return refuse_unknown_task(sent.task)
    if task.goal:
        return refused(f"task {sent.task} is a goal, and follows no ingested issue; edit it on the board")
    if sent.action == IssueAction.DROP and task.state in ("MERGED", "DROPPED"):
        return refused(f"task {sent.task} is already {task.state}")
    if sent.action == IssueAction.REOPEN and not (task.is_finished or task.is_completed_by_caller):
        return refused(f"task {sent.task} is {task.state}, so there is nothing to open again")
    if sent.rewords_task and not can_reword_with_action(task, sent.action):
        return refused(
            f"task {sent.task} is {task.state}, and its work follows its present title and text; "
            "send the change again when the task is open, or as a new issue"
        )
    return passed(f"task {sent.task} is {task.state}")


@effect
def apply_issue_change(c: Context[IssueChange]) -> Mapping[str, Any]:
    """Record the issue's version, replace the fields that the step names, and drop or reopen the task."""
    sent = c.inputs
    task = replace(get_proposal_task(c), ingested=IssueVersion(**asdict(sent.version)))
    if sent.title is not UNSET:
        task = replace(task, title=sent.title, outside=True)
    if sent.text is not UNSET:
        task = replace(task, text=sent.text, outside=True)
    if sent.source and not task.source:
        task = replace(task, source=sent.source)
    if sent.issue is not UNSET:
        added_ms = task.issue.added_ms if task.issue else c.now_ms
        task = replace(task, issue=IssueDetails(added_ms, sent.issue.labels, sent.issue.priority))
    if sent.action == IssueAction.DROP:
        dropped = stopping.drop(task, ISSUE_CLOSED_REASON, c.now_ms)
        return {"tasks": attempts.store_task_and_interrupt_attempt(c, dropped, ISSUE_CLOSED_REASON)}
    if sent.action == IssueAction.REOPEN:
        task = replace(reopen_for_next_attempt(task, ISSUE_REOPENED_REASON, c.now_ms), wait=UNSET)
    return {"tasks": store_proposal_task(c, usage.mark_stuck_if_budget_spent(task, c.regions.tasks.rules, c.now_ms))}
