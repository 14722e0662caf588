"""Opens a task again after its merge has failed or because a person wants it, and limits free retries.

A retry is free if it does not count as a failure. After ``FREE_RETRIES_MAX`` of them, a task waits for a person.

A conflict counts as a failure only if an earlier attempt has had the same one. That attempt was told what to resolve,
so a target that keeps moving is not the cause.
"""

from collections.abc import Mapping
from typing import Annotated, Any, Protocol

from msgspec import UNSET, Meta
from msgspec.structs import replace

from swoosh import budgets, limits
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.guards import signed_by_operator
from swoosh.inputs import HasTask, HasTaskAndCommit, Inputs, Text, check_member
from swoosh.regions.board import attempts, removal, usage
from swoosh.regions.board.fields import check_commit_hashes, check_task_ids
from swoosh.regions.board.tasks import (
    append_names_keeping_latest,
    collect_task_authors,
    count_failed_attempt,
    get_proposal_task,
    refuse_unknown_task,
    reopen,
    replace_tasks,
    store_proposal_task,
)
from swoosh.state import BoardTask, ConflictCause, ConflictSource, Tasks, Wait, WaitCause

FREE_RETRIES_MAX = 30
"""Limits how often a task may be retried without counting a failed attempt.

The value allows for twenty agents that change the same line, so that the last task conflicts 19 times, and for that
task being blocked ten times as well.
"""


@inputs
class TaskReopening(Inputs, frozen=True):
    """Says why a task is reopened."""

    task: str
    """The id of a task that is neither ``OPEN`` nor ``CLAIMED``, or whose ``Wait.Outcome`` is ``blocked``: a key of
    ``Tasks.Entries``."""
    reason: Text
    """Why the task is reopened, as free text for the next attempt."""
    failed: bool = False
    """Whether to count a failed attempt. If an operator sets neither this nor ``conflict``, the task's failures are
    reset."""
    commit: str = ""
    """A copy of ``Tasks.Entries[task].Commit``, to reopen the task only while that commit is accepted and not merged.
    Empty sets no such condition."""
    conflict: bool = False
    """Whether the commit no longer merges cleanly. True requires ``commit``, and excludes ``failed``."""
    files: Annotated[tuple[Text, ...], Meta(max_length=limits.CONFLICTS_KEPT)] = ()
    """The paths of the conflicting files, as git reports them. Send them only with ``conflict``."""
    fails_with: str = ""
    """The id of a merged task in ``Tasks.Entries`` together with which the commit fails the check, although it passes
    alone, or empty. Send it only with ``failed``."""
    cause: str = ""
    """The kind of conflict: ``files``, ``discarded_work``, ``dropped_base``, ``pushed_commits``, or empty. It requires
    ``conflict`` and ``against``, and a repeat with the same ``against`` counts as a failed attempt."""
    against: str = ""
    """The full git hash of the other commit, required with ``cause`` and otherwise empty. It is the target branch's
    oldest change to the files that the submission lacks (``files``), the discarded tip (``discarded_work``), the base
    that the branch lacks (``dropped_base``), or a person's commit in the pull request (``pushed_commits``)."""

    def __post_init__(self) -> None:
        if self.commit:
            check_commit_hashes("commit", self.commit)
        if self.conflict and (self.failed or not self.commit):
            raise ValueError("conflict: name the commit that conflicts, and leave out failed")
        if self.files and not self.conflict:
            raise ValueError("files: name them only together with conflict")
        if self.fails_with:
            if not self.failed:
                raise ValueError("fails_with: name it only together with failed")
            check_task_ids("fails_with", self.fails_with)
        if self.cause or self.against:
            if not self.conflict:
                raise ValueError("cause: name it only together with conflict")
            check_member("cause", self.cause, ConflictCause)
            check_commit_hashes("against", self.against)


@guard
def task_reopenable(c: Context[HasTaskAndCommit]) -> Verdict:
    """Reads the task; refuses if it is being worked on, if it is open and its agent has not given up, or if the step
    names another commit than the accepted one."""
    sent, task = c.inputs, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return refuse_unknown_task(sent.task)
    if sent.commit and (task.state, task.commit) != ("ACCEPTED", sent.commit):
        return refused(f"task {sent.task} is {task.state}; it is not {sent.commit} that awaits its merge")
    if task.state in ("OPEN", "CLAIMED") and not task.has_given_up:
        return refused(f"task {sent.task} is {task.state}, so there is nothing to open again")
    return passed(f"task {sent.task} was {task.state}")


@effect
def reopen_task(c: Context[TaskReopening]) -> Mapping[str, Any]:
    """Reopen the task after a conflict, after a failure, or simply for another attempt.

    If the task fails in combination with another task, each of the two records the other's id. The caller need not have
    read the other task, because the id is added whatever that task's state is.
    """
    sent = c.inputs
    if sent.conflict:
        return {"tasks": store_proposal_task(c, _reopen_after_conflict(c))}
    if not sent.failed:
        return {"tasks": store_proposal_task(c, _reopen_without_counting_failure(c))}
    board = store_proposal_task(c, reopen_after_failure(c))
    if sent.fails_with in board.entries and sent.fails_with != sent.task:
        board = removal.keep_removed_tasks_empty(c, _record_tasks_fail_together(board, sent.task, sent.fails_with))
    return {"tasks": board}


def _reopen_after_conflict(c: Context[TaskReopening]) -> BoardTask:
    """Reopen the task named in the proposal, because its submission has a merge conflict. Return the reopened task.

    If an earlier attempt had the same conflict, count a failed attempt.
    """
    task, sent, rules = get_proposal_task(c), c.inputs, c.regions.tasks.rules
    source = ConflictSource(sent.cause, sent.against) if sent.cause else UNSET
    is_repeated = bool(source) and any(each.conflict == source for each in task.attempts or ())
    records = tuple(
        replace(each, conflict=source) if (each.role, each.number) == ("work", task.claims) else each
        for each in attempts.revise_submitting_attempt_outcome(
            task, "failed" if is_repeated else "conflict", sent.reason
        )
        or ()
    )
    opened = reopen_for_next_attempt(task, sent.reason, c.now_ms)
    opened = replace(opened, attempts=records or UNSET, conflicts=sent.files or UNSET)
    if is_repeated:
        return usage.mark_stuck_if_budget_spent(count_failed_attempt(opened, rules), rules, c.now_ms)
    waiting = replace(opened, wait=Wait("conflict", sent.reason))
    return count_free_retry(usage.mark_stuck_if_budget_spent(waiting, rules, c.now_ms), sent.reason)


def _reopen_without_counting_failure(c: Context[TaskReopening]) -> BoardTask:
    """Reopen the task named in the proposal without counting a failed attempt. Return the reopened task.

    If an operator signs, the task's counts of failures and of free retries are reset. A stuck or finished task that has
    spent its budget then also gets a new budget.
    """
    task, rules = get_proposal_task(c), c.regions.tasks.rules
    opened = replace(reopen_for_next_attempt(task, c.inputs.reason, c.now_ms), wait=UNSET)
    if signed_by_operator(c):
        opened = replace(opened, failures=0, free_retries=UNSET)
        if (task.state == "STUCK" or task.is_finished) and task.used and budgets.task_spent(rules, task):
            opened = replace(opened, budget_start=task.used.usage)
    return usage.mark_stuck_if_budget_spent(opened, rules, c.now_ms)


class _HasTaskAndReason(HasTask, Protocol):
    """Stands for any inputs that say why a task has failed."""

    @property
    def reason(self) -> str: ...


def reopen_after_failure(c: Context[_HasTaskAndReason]) -> BoardTask:
    """Count a failed attempt for the submission of the task named in the proposal, and return the updated task.

    The task is open again, or stuck if it has reached its retry limit or spent its budget.
    """
    task, reason, rules = get_proposal_task(c), c.inputs.reason, c.regions.tasks.rules
    failed = replace(
        count_failed_attempt(reopen_for_next_attempt(task, reason, c.now_ms), rules),
        attempts=attempts.revise_submitting_attempt_outcome(task, "failed", reason),
        wait=UNSET,
    )
    return usage.mark_stuck_if_budget_spent(failed, rules, c.now_ms)


def _record_tasks_fail_together(board: Tasks, one: str, other: str) -> Tasks:
    """Return a copy of ``board`` in which the tasks ``one`` and ``other`` list each other in ``fails_with``,
    because the check fails when both are merged.
    """
    for name, partner in (one, other), (other, one):
        task = board.entries[name]
        partners = append_names_keeping_latest(task.fails_with or (), [partner], limits.CONFLICTS_KEPT)
        board = replace_tasks(board, [(name, replace(task, fails_with=partners))])
    return board


def reopen_for_next_attempt(task: BoardTask, reason: str, now_ms: int) -> BoardTask:
    """Return a reopened copy of ``task``, with its last owner recorded as an author.

    If the task has an unmerged submission, keep the submission's summary for the next attempt, which continues that
    work.
    """
    is_continued = task.state in ("DONE", "ACCEPTED") and task.commit and task.note
    summary = task.note if is_continued else task.earlier_summary
    return replace(reopen(task, reason, now_ms), authors=collect_task_authors(task), earlier_summary=summary)


def count_free_retry(task: BoardTask, reason: str) -> BoardTask:
    """Count one more free retry for the open ``task``, and return the updated copy.

    A free retry is one that does not count as a failed attempt.

    A task that is not open is returned unchanged. At ``FREE_RETRIES_MAX``, the task becomes stuck and waits for a
    person. The count is then reset, so that the task has all its free retries again however it is reopened.
    """
    if task.state != "OPEN":
        return task
    if (count := (task.free_retries or 0) + 1) < FREE_RETRIES_MAX:
        return replace(task, free_retries=count)
    return replace(task, state="STUCK", wait=Wait(WaitCause.NO_PROGRESS.value, reason), free_retries=UNSET)
