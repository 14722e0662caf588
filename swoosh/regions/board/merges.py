"""Records that accepted work has been merged, or why it has to wait."""

from collections.abc import Mapping
from typing import Any

from msgspec import UNSET
from msgspec.structs import replace

from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.inputs import Count, HasTaskAndCommit, Inputs, OptionalText, Word
from swoosh.regions.board.fields import check_commit_hashes
from swoosh.regions.board.holding import build_approvals
from swoosh.regions.board.tasks import change_task_state, get_proposal_task, refuse_unknown_task, store_proposal_task
from swoosh.state import BoardTask, Check, PullState


@guard
def task_accepted(c: Context[HasTaskAndCommit]) -> Verdict:
    """Reads the task; refuses unless the step is about its accepted commit, which may have been held since."""
    name, task = c.inputs.task, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return refuse_unknown_task(name)
    if task.state != "ACCEPTED" and not task.is_held_after_acceptance:
        return refused(f"task {name} is {task.state}; only accepted work is merged")
    if task.commit != c.inputs.commit:
        return refused(f"the accepted commit of task {name} is {task.commit or 'none'}, not {c.inputs.commit}")
    return passed(f"{task.commit} was accepted")


@inputs
class TaskDelay(Inputs, frozen=True):
    """Says why a task's accepted commit is not merged yet."""

    task: str
    """The id of an ``ACCEPTED`` task: a key of ``Tasks.Entries``."""
    commit: str
    """The accepted commit. Copy it from ``Tasks.Entries[task].Commit``."""
    reason: OptionalText = ""
    """What delays the merge, as free text. Leave out this and ``cause`` once nothing delays it any more."""
    cause: Word | None = None
    """A reason code of your choice, such as ``target_checked_out``, or null for none."""


@effect
def delay_merge(c: Context[TaskDelay]) -> Mapping[str, Any]:
    """Record why the merge of the task's accepted commit is delayed."""
    delayed = replace(get_proposal_task(c), delay=c.inputs.reason, delay_cause=c.inputs.cause or UNSET)
    return {"tasks": store_proposal_task(c, delayed)}


@inputs
class TaskMerge(Inputs, frozen=True):
    """Reports the merge of a task's accepted commit."""

    task: str
    """The id of an ``ACCEPTED`` task: a key of ``Tasks.Entries``."""
    commit: str
    """The accepted commit. Copy it from ``Tasks.Entries[task].Commit``."""
    merged: str
    """The full git hash of the target branch's commit that contains the work."""
    check: Count = 0
    """The ``Number`` of a passed check in ``Tasks.Entries[task].Checks``. 0 records the merge as unchecked."""
    pull_request: Count = 0
    """``Tasks.Entries[task].PullRequest.Number`` if the forge has merged that pull request, and otherwise 0."""

    def __post_init__(self) -> None:
        check_commit_hashes("commit", self.commit)
        check_commit_hashes("merged", self.merged)


@guard
def check_passed(c: Context[TaskMerge]) -> Verdict:
    """Reads the task's checks; refuses a merge that names a check which the submission has not passed."""
    sent, task = c.inputs, c.regions.tasks.entries.get(c.inputs.task)
    if not sent.check:
        return passed("no check is named")
    if task is None or not _find_passed_check(task, sent.check):
        return refused(f"task {sent.task} has not passed check {sent.check}; record a check with CHECK_FINISHED first")
    return passed(f"it has passed check {sent.check}")


@effect
def record_merge(c: Context[TaskMerge]) -> Mapping[str, Any]:
    """Mark the task as merged, and record the commit of the target branch that contains its work.

    Of the task's checks, keep only the check that the step names. A merge has happened whatever the rules say by now,
    so an approval that it lacks is only recorded.

    If the step names the task's open pull request, mark that pull request as merged too.
    """
    task, sent = get_proposal_task(c), c.inputs
    merged = replace(
        change_task_state(task, "MERGED", c.now_ms),
        merged=sent.merged,
        accepted_commit=UNSET,
        unapproved=build_approvals(c).explain_missing_approval(task, c.regions.tasks.rules) or UNSET,
        checks=_find_passed_check(task, sent.check) or UNSET,
        check_failure=UNSET,
        conflicts=UNSET,
    )
    if task.open_pull_request and task.open_pull_request.number == sent.pull_request:
        merged = replace(merged, pull_request=replace(task.open_pull_request, state=PullState.MERGED.value))
    return {"tasks": store_proposal_task(c, merged)}


def _find_passed_check(task: BoardTask, number: int) -> tuple[Check, ...]:
    """Find the task's check with this ``number``.

    Return it in a tuple of one item if it has passed, and otherwise return an empty tuple.
    """
    return tuple(each for each in task.checks or () if each.number == number and each.passed)
