"""Removes finished tasks after the retention period. ``swoosh.removed_tasks`` says which fields of a removed task stay.

A removed task is never opened again, since no agent could know what to do. So a step about one task either requires an
unfinished task, or has the guard ``task_kept``. An effect that may change other tasks too passes its result through
``keep_removed_tasks_empty``.
"""

from collections.abc import Iterator, Mapping
from typing import Annotated, Any

from msgspec import Meta
from msgspec.structs import replace

from swoosh import limits, retention
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.hlc import format_timestamp
from swoosh.inputs import HasTask, Inputs, check_distinct
from swoosh.regions.board.editing import Revisions
from swoosh.regions.board.fields import check_task_ids
from swoosh.regions.board.tasks import refuse_unknown_task, replace_tasks
from swoosh.removed_tasks import describe_removed_task_refusal, strip_task_after_retention
from swoosh.state import BoardTask, Tasks

# --- removing tasks ---------------------------------------------------------------------------------------------------


@inputs
class OldTasks(Inputs, frozen=True):
    """Lists the finished tasks to remove."""

    tasks: Annotated[tuple[str, ...], Meta(min_length=1, max_length=limits.REMOVED_TASKS_MAX)]
    """Distinct keys of ``Tasks.Entries``: finished tasks whose ``SinceMs`` is at least the retention period ago."""
    archived: bool = False
    """Whether the archive has the tasks as they are now. It must be true if the retention policy has ``Archive``."""

    def __post_init__(self) -> None:
        check_task_ids("tasks", *self.tasks)
        check_distinct("tasks", self.tasks)


def iter_removable_tasks(board: Tasks) -> Iterator[tuple[str, BoardTask]]:
    """Yield the ids and tasks that have ended and are no longer needed.

    Each may be removed once its ``since_ms`` is older than the retention period, which this function does not check.
    """
    answered = _list_tasks_with_rebuild_answers(board)
    return (
        each
        for each in board.entries.iter_matching(_is_ended_and_not_removed)
        if not _describe_reason_to_keep_task(*each, board, answered)
    )


def is_task_removable(name: str, task: BoardTask, board: Tasks) -> bool:
    """Return whether ``iter_removable_tasks`` yields this task."""
    answered = _list_tasks_with_rebuild_answers(board)
    return _is_ended_and_not_removed(task) and not _describe_reason_to_keep_task(name, task, board, answered)


def _is_ended_and_not_removed(task: BoardTask) -> bool:
    """Return whether ``task`` has ended and has not been removed yet.

    A task that a WHOOSH caller has completed without a commit counts as ended, because it has nothing to merge.
    """
    return not task.removed and (task.is_finished or (task.is_completed_by_caller and not task.commit))


def _list_tasks_with_rebuild_answers(board: Tasks) -> set[str]:
    """Return the ids of the tasks that a person has made a rebuild choice for.

    Such a choice says what the next rebuild of the target branch does with the task's work.
    """
    following = board.queue.following if board.queue else None
    return {each.task for each in following.answers} if following else set()


def _describe_reason_to_keep_task(name: str, task: BoardTask, board: Tasks, answered: set[str]) -> str | None:
    """Return why an ended task must not be removed yet, or None if it may be removed.

    ``answered`` has the tasks for which a person has made a choice about the next rebuild of the target branch.
    """
    if task.open_pull_request:
        return "its pull request is open"
    if name in answered:
        return "the target is to be rebuilt with an answer about it"
    if task.goal and any(board.entries[each].counts_against_limit for each in task.goal.added):
        return "it is the goal of unfinished tasks"
    if task.is_checklist_brief and board.unfinished_count:
        return "it is a brief that unfinished tasks may need"
    if task.brief and task.brief.verification_task and not board.entries[task.brief.verification_task].removed:
        return "its verification is still on the board"
    return None


@guard
def tasks_expired(c: Context[OldTasks]) -> Verdict:
    """Reads the current policy, the tasks and the time; refuses a task that has not been finished for the whole
    period or is still needed, and tasks that are not archived although the policy wants that."""
    board, policy = c.regions.tasks, retention.get_retention_policy(c.registry.cluster, c.regions)
    if not policy.period_ms:
        return refused(f"{c.project} keeps everything; an admin can set a period with `swoosh retention`")
    if policy.archive and not c.inputs.archived:
        return refused(f"the tasks of {c.project} must be archived before they are removed")
    answered = _list_tasks_with_rebuild_answers(board)
    for name in c.inputs.tasks:
        task = board.entries.get(name)
        if task is None:
            return refuse_unknown_task(name)
        if not _is_ended_and_not_removed(task):
            return refused(f"task {name} is {'already removed' if task.removed else f'{task.state}, and not finished'}")
        if why := _describe_reason_to_keep_task(name, task, board, answered):
            return refused(f"task {name} stays, because {why}")
        if task.since_ms + policy.period_ms > c.now_ms:
            return refused(f"task {name} stays until {format_timestamp(task.since_ms + policy.period_ms)}")
    return passed(f"{len(c.inputs.tasks)} tasks have been finished for {policy.period_ms} ms")


@effect
def remove_tasks(c: Context[OldTasks]) -> Mapping[str, Any]:
    """Remove the details of the named tasks, keeping only their ids, outcomes and commits."""
    board = c.regions.tasks
    return {
        "tasks": replace_tasks(
            board, ((name, strip_task_after_retention(board.entries[name])) for name in c.inputs.tasks)
        )
    }


# --- removed tasks stay removed ---------------------------------------------------------------------------------------


@guard
def task_kept(c: Context[HasTask | Revisions]) -> Verdict:
    """Reads the task or tasks that the step names; refuses one that was removed after the retention period."""
    sent = c.inputs
    for name in [sent.task] if hasattr(sent, "task") else [each.id for each in sent.tasks]:
        if (task := c.regions.tasks.entries.get(name)) and task.removed:
            return refused(describe_removed_task_refusal(name, task))
    return passed("no removed task is named")


def keep_removed_tasks_empty(c: Context[object], board: Tasks) -> Tasks:
    """Undo an effect's changes to tasks that were removed after the retention period, and return the corrected board.

    ``board`` is the effect's result. Delete any text that the effect has added to a removed task. If the effect has
    reopened such a task, drop it instead.
    """
    emptied = [
        (name, strip_task_after_retention(task if task.is_finished else replace(task, state="DROPPED")))
        for name, task in board.entries.iter_changes_since(c.regions.tasks.entries)
        if task and task.removed
    ]
    return replace_tasks(board, emptied)
