"""Opens a task again after its merge has failed or because a person wants it, and limits free retries.

A retry is free if it does not count as a failure. After ``FREE_RETRIES_MAX`` of them, a task waits for a person.

A conflict counts as a failure only if an earlier attempt has had the same one. That attempt was told what to resolve,
so a target that keeps moving is not the cause.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any

from msgspec import UNSET, Meta
from msgspec.structs import replace

from swoosh import budgets, limits
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.guards import signed_by_operator
from swoosh.inputs import Inputs, Text, check_member
from swoosh.regions.board import attempts, removal, usage
from swoosh.regions.board.fields import check_commits, check_ids
from swoosh.regions.board.tasks import (
    count_failure,
    get_named_task,
    keep_latest,
    list_authors,
    refuse_unknown_task,
    reopen,
    replace_named_task,
    replace_tasks,
)
from swoosh.state import BoardTask, ConflictCause, ConflictSource, Tasks, Wait, WaitCause

FREE_RETRIES_MAX = 30
"""If twenty agents change the same line, the last task conflicts 19 times. It may also be blocked ten times."""


@inputs
class SetbackWithCause(Inputs, frozen=True):
    """Says why a task is opened again. With ``commit``, that happens only while the commit is accepted and not merged.

    ``failed`` counts it among the failures. ``conflict`` says that the commit no longer merges, ``files`` where,
    ``cause`` why, and ``against`` because of which other commit. ``fails_with`` is a merged task together with which it
    fails, although it passes alone.
    """

    task: str
    reason: Text
    failed: bool = False
    commit: str = ""
    conflict: bool = False
    files: Annotated[tuple[Text, ...], Meta(max_length=limits.CONFLICTS_KEPT)] = ()
    fails_with: str = ""
    cause: str = ""
    against: str = ""

    def __post_init__(self) -> None:
        if self.commit:
            check_commits("commit", self.commit)
        if self.conflict and (self.failed or not self.commit):
            raise ValueError("conflict: name the commit that conflicts, and leave out failed")
        if self.files and not self.conflict:
            raise ValueError("files: name them only together with conflict")
        if self.fails_with:
            if not self.failed:
                raise ValueError("fails_with: name it only together with failed")
            check_ids("fails_with", self.fails_with)
        if self.cause or self.against:
            if not self.conflict:
                raise ValueError("cause: name it only together with conflict")
            check_member("cause", self.cause, ConflictCause)
            check_commits("against", self.against)


@guard
def task_reopenable(c: Context) -> Verdict:
    """Reads the task; refuses if it is open or being worked on, or if the step names another commit than the accepted
    one."""
    sent, task = c.inputs, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return refuse_unknown_task(sent.task)
    if sent.commit and (task.state, task.commit) != ("ACCEPTED", sent.commit):
        return refused(f"task {sent.task} is {task.state}; it is not {sent.commit} that awaits its merge")
    if task.state in ("OPEN", "CLAIMED"):
        return refused(f"task {sent.task} is {task.state}, so there is nothing to open again")
    return passed(f"task {sent.task} was {task.state}")


@effect
def reopen_task_v3(c: Context) -> Mapping[str, Any]:
    """Open the task again, after a conflict, after a failure, or simply for another attempt.

    Tasks that fail together name each other. The other task is not among what the caller must have seen, because a
    name is added to it whatever its state is.
    """
    sent = c.inputs
    if sent.conflict:
        return {"tasks": replace_named_task(c, _reopen_after_conflict(c))}
    if not sent.failed:
        return {"tasks": replace_named_task(c, _reopen_for_retry(c))}
    board = replace_named_task(c, reopen_after_failure(c))
    if sent.fails_with in board.entries and sent.fails_with != sent.task:
        board = removal.keep_removed_tasks_empty(c, _link_failing_tasks(board, sent.task, sent.fails_with))
    return {"tasks": board}


def _reopen_after_conflict(c: Context) -> BoardTask:
    """Return the named task after its submission has conflicted. A repeated conflict counts as a failure."""
    task, sent, rules = get_named_task(c), c.inputs, c.regions.tasks.rules
    source = ConflictSource(sent.cause, sent.against) if sent.cause else UNSET
    is_repeated = bool(source) and any(each.conflict == source for each in task.attempts or ())
    records = tuple(
        replace(each, conflict=source) if (each.role, each.number) == ("work", task.claims) else each
        for each in attempts.mark_last_attempt(task, "failed" if is_repeated else "conflict", sent.reason) or ()
    )
    opened = reopen_for_next_attempt(task, sent.reason, c.now_ms)
    opened = replace(opened, attempts=records or UNSET, conflicts=sent.files or UNSET)
    if is_repeated:
        return usage.enforce_budget(count_failure(opened, rules), rules, c.now_ms)
    waiting = replace(opened, wait=Wait("conflict", sent.reason))
    return count_free_retry(usage.enforce_budget(waiting, rules, c.now_ms), sent.reason)


def _reopen_for_retry(c: Context) -> BoardTask:
    """Return the named task open again, without a further failure.

    If an operator signs, its counts of failures and of free retries start over. A stuck or finished task then also gets
    a new budget if it has spent its own.
    """
    task, rules = get_named_task(c), c.regions.tasks.rules
    opened = replace(reopen_for_next_attempt(task, c.inputs.reason, c.now_ms), wait=UNSET)
    if signed_by_operator(c):
        opened = replace(opened, failures=0, free_retries=UNSET)
        if (task.state == "STUCK" or task.is_finished) and task.used and budgets.task_spent(rules, task):
            opened = replace(opened, budget_start=task.used.usage)
    return usage.enforce_budget(opened, rules, c.now_ms)


def reopen_after_failure(c: Context) -> BoardTask:
    """Return the named task open again or stuck, after its submission has failed for the step's reason."""
    task, reason, rules = get_named_task(c), c.inputs.reason, c.regions.tasks.rules
    failed = replace(
        count_failure(reopen_for_next_attempt(task, reason, c.now_ms), rules),
        attempts=attempts.mark_last_attempt(task, "failed", reason),
        wait=UNSET,
    )
    return usage.enforce_budget(failed, rules, c.now_ms)


def _link_failing_tasks(board: Tasks, one: str, other: str) -> Tasks:
    """Return the board in which each of the two tasks names the other as one that it fails with."""
    for name, partner in (one, other), (other, one):
        task = board.entries[name]
        partners = keep_latest(task.fails_with or (), [partner], limits.CONFLICTS_KEPT)
        board = replace_tasks(board, [(name, replace(task, fails_with=partners))])
    return board


def reopen_for_next_attempt(task: BoardTask, reason: str, now_ms: int) -> BoardTask:
    """Return the task open again, with its owner among its authors. If it has an unmerged submission, the next attempt
    continues that, and so gets its summary."""
    is_continued = task.state in ("DONE", "ACCEPTED") and task.commit and task.note
    summary = task.note if is_continued else task.earlier_summary
    return replace(reopen(task, reason, now_ms), authors=list_authors(task), earlier_summary=summary)


def count_free_retry(task: BoardTask, reason: str) -> BoardTask:
    """Count a free retry, if the task is open. After the last one, the task waits for a person.

    The count then starts over, so that every way of opening the task again gives it all its free retries.
    """
    if task.state != "OPEN":
        return task
    if (count := (task.free_retries or 0) + 1) < FREE_RETRIES_MAX:
        return replace(task, free_retries=count)
    return replace(task, state="STUCK", wait=Wait(WaitCause.NO_PROGRESS.value, reason), free_retries=UNSET)
