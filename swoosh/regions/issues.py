"""Issues: tasks that WHOOSH's callers and the webhooks of forges bring. Statechart 6 adds these rules.

Such a task keeps the labels and the priority of its issue. Its agent sends no heartbeats while it works, and so may
lose the claim. Its result then still counts, unless somebody else has claimed the task since.

This is the same region as tasks.py.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any

from msgspec import UNSET, Meta, Struct
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.inputs import Word
from swoosh.regions import attempts, plans, tasks
from swoosh.state import IssueDetails, Tasks

# --- what is sent -----------------------------------------------------------------------------------------------------


class SentDetails(Struct, frozen=True, forbid_unknown_fields=True):
    """See ``IssueDetails``."""

    labels: Annotated[tuple[Word, ...], Meta(max_length=limits.ISSUE_LABELS_MAX)] = ()
    priority: Word | None = None


class AddedTask(plans.PlannedTask, frozen=True):
    """A task to add, which may come from an ``issue``."""

    issue: SentDetails | None = None


@inputs
class EditedTask(tasks.TaskText, frozen=True):
    """What a task says from now on. Without ``issue``, it keeps the labels and the priority of its issue."""

    issue: SentDetails | None = None


# --- labels and priority ----------------------------------------------------------------------------------------------


def with_details(c: Context, board: Tasks) -> Tasks:
    """The board to which the sent tasks were just added, with the details of their issues."""
    detailed = (
        (sent.id, replace(board.entries[sent.id], issue=IssueDetails(c.now_ms, sent.issue.labels, sent.issue.priority)))
        for sent in c.inputs.tasks
        if sent.issue
    )
    return replace(board, entries=board.entries.update(detailed))


@effect
def edit_task_v2(c: Context) -> Mapping[str, Any]:
    """Replace the title and the text, and the details of the issue if the task has some."""
    edited, held, sent = tasks.edit_task(c), tasks._task(c).issue, c.inputs.issue
    if not (held and sent):
        return edited
    return attempts.amended(c, edited, issue=replace(held, labels=sent.labels, priority=sent.priority))


# --- late results -----------------------------------------------------------------------------------------------------


@guard
def task_held_last(c: Context) -> Verdict:
    """Reads the task; refuses unless it is open, and its last claim was that of this agent."""
    name, task = c.inputs.task, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return tasks._no_task(name)
    last = task.ended_claim
    if task.state != "OPEN" or last is None or last.owner != c.principal:
        return refused(f"task {name} is {task.state}; a late result counts only if it is open and you claimed it last")
    return passed(f"task {name} is open, and {last.agent} claimed it last")


@guard
def signed_for_caller(c: Context) -> Verdict:
    """Reads the signer; refuses an agent that has a key of its own, since that can renew its claim."""
    if c.signer == c.principal:
        return refused("only a node hands in a late result, for a caller of WHOOSH's routes; claim the task again")
    return passed(f"a node signs for {c.principal}")


@effect
def finish_task_late(c: Context) -> Mapping[str, Any]:
    """Record the work as the result of the last attempt. It awaits its verdicts, if the rules want any."""
    task = tasks._task(c)
    last = task.ended_claim
    assert last is not None, "task_held_last saw it"
    submitted = replace(last, outcome="submitted", cause="", reason="", ended_ms=c.now_ms)
    return attempts.amended(
        c,
        tasks.finish_task(c),
        owner=last.owner,
        agent=last.agent,
        attempts=attempts._replaced(task, last, submitted),
        wait=UNSET,
        checks=UNSET,
        check_failure=UNSET,
        signature=UNSET,
        findings=UNSET,
        runs=UNSET,
        base=UNSET,
        change=UNSET,
        carried_from=UNSET,
    )
