"""Bounds for the outcomes that cost a task no try. Statechart 6 adds these rules.

* A conflict costs a try if an earlier attempt has had the same one. That attempt was told what to resolve, so a target
  that keeps moving is not the cause.
* After ``FREE_RETRIES_MAX`` outcomes of any kind that cost no try, a task waits for a person. Causes that affect every
  task alike, such as an outage, are not counted: they would make the whole board stuck.

This is the same region as tasks.py.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from msgspec import UNSET
from msgspec.structs import replace

from swoosh.catalog import Context, effect, inputs
from swoosh.guards import signed_by_operator
from swoosh.inputs import check_member
from swoosh.regions import attempts, task_removal, tasks
from swoosh.state import AttemptCause, ConflictCause, ConflictSource, Wait, WaitCause

FREE_RETRIES_MAX = 30
"""If twenty agents change the same line, the last task conflicts 19 times. It may also be blocked ten times."""
_SHARED_CAUSES = (AttemptCause.LOGIN, AttemptCause.LIMIT, AttemptCause.OUTAGE, AttemptCause.BUDGET, AttemptCause.PAUSE)


@inputs
class SetbackWithCause(attempts.TaskSetback, frozen=True):
    """Why a task is open again. With ``commit``, only while that commit is accepted and not merged.

    ``failed`` counts it among the failures. ``conflict`` says that the commit no longer merges, ``files`` where,
    ``cause`` why, and ``against`` because of which other commit. ``fails_with`` is a merged task together with which it
    fails, although it passes alone.
    """

    cause: str = ""
    against: str = ""

    def __post_init__(self) -> None:
        super().__post_init__()
        if self.cause or self.against:
            if not self.conflict:
                raise ValueError("cause: name it only together with conflict")
            check_member("cause", self.cause, ConflictCause)
            tasks.check_commit("against", self.against)


@effect
def reopen_task_v3(c: Context) -> Mapping[str, Any]:
    """Open the task again. A conflict costs a try only if the task has had the same one before, and after 30 retries
    that cost none, the task waits for a person. Tasks that fail together name each other. An operator who opens a stuck
    or finished task that has spent its budget gives it a new one."""
    task, sent = tasks._task(c), c.inputs
    opened = task_removal.still_removed(c, with_summary_kept(c, attempts.reopen_task_v2(c)))
    if not sent.conflict:
        return attempts.amended(c, opened, free_retries=UNSET) if signed_by_operator(c) and not sent.failed else opened
    source = ConflictSource(sent.cause, sent.against) if sent.cause else UNSET
    is_repeated = bool(source) and any(each.conflict == source for each in task.attempts or ())
    records = tuple(
        replace(each, conflict=source) if (each.role, each.number) == ("work", task.claims) else each
        for each in attempts.set_back(task, "failed" if is_repeated else "conflict", sent.reason) or ()
    )
    if is_repeated:
        failed, authors = with_summary_kept(c, tasks._reopened(c, failed=True)), attempts.with_owner(task) or UNSET
        return attempts.amended(c, failed, attempts=records, authors=authors, conflicts=sent.files or UNSET)
    return _counted(c, attempts.amended(c, opened, attempts=records or UNSET))


def with_summary_kept(c: Context, opened: Mapping[str, Any]) -> Mapping[str, Any]:
    """The result of a step that opens a task again. The next attempt continues a submission, and gets its summary."""
    task = tasks._task(c)
    is_continued = task.state in ("DONE", "ACCEPTED") and task.commit and task.note
    return attempts.amended(c, opened, earlier_summary=task.note) if is_continued else opened


@effect
def return_task_v3(c: Context) -> Mapping[str, Any]:
    """Record the attempt, and open the task again, or let it wait for a person. It also waits after 30 retries that
    cost no try."""
    returned, (_, cause) = attempts.given_back(c), attempts._ending(c)
    is_reported = c.inputs.outcome and c.principal == tasks._task(c).owner  # a plain return may be repeated at will
    counts = cause == AttemptCause.LEASE or (is_reported and cause not in _SHARED_CAUSES)
    return _counted(c, returned) if counts else returned


def _counted(c: Context, changed: Mapping[str, Any]) -> Mapping[str, Any]:
    """The result of a step, with one more free retry if it has opened the task at no cost.

    The count starts over when the task becomes stuck, so every way of opening it again gives it all free retries.
    """
    before, after = tasks._task(c), changed["tasks"].entries[c.inputs.task]
    if after.state != "OPEN" or after.failures > before.failures:
        return changed
    if (count := (before.free_retries or 0) + 1) < FREE_RETRIES_MAX:
        return attempts.amended(c, changed, free_retries=count)
    wait = Wait(WaitCause.NO_PROGRESS.value, c.inputs.reason)
    return attempts.amended(c, changed, state="STUCK", wait=wait, free_retries=UNSET)
