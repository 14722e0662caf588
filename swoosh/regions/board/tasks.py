"""Finds and stores tasks, and makes the small changes to a task that the rules of many subjects need."""

from collections.abc import Iterable

from msgspec import UNSET, UnsetType
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, Verdict, refused
from swoosh.inputs import HasTask
from swoosh.state import BoardTask, TaskRules, Tasks


def refuse_unknown_task(name: str) -> Verdict:
    """Refuse a step that names a task which is not on the board."""
    return refused(f"there is no task {name[:80]} on the board")


def get_proposal_task(c: Context[HasTask]) -> BoardTask:
    """Return the task whose id is in the proposal's input ``task``, as it was before the transition.

    A guard must already have checked that the task exists.
    """
    return c.regions.tasks.entries[c.inputs.task]


def store_proposal_task(c: Context[HasTask], task: BoardTask) -> Tasks:
    """Store ``task`` under the id in the proposal's input ``task``, and return the updated board."""
    return replace_tasks(c.regions.tasks, [(c.inputs.task, task)])


def replace_tasks(board: Tasks, tasks: Iterable[tuple[str, BoardTask]]) -> Tasks:
    """Return a copy of ``board`` in which each of ``tasks`` is stored under its id, replacing any task with the
    same id.
    """
    return replace(board, entries=board.entries.update(tasks))


def change_task_state(task: BoardTask, state: str, now_ms: int) -> BoardTask:
    """Return a copy of ``task`` that has been in ``state`` since ``now_ms``.

    Any recorded reason for a delayed merge is cleared.
    """
    return replace(task, state=state, since_ms=now_ms, delay="")


def clear_owner(task: BoardTask) -> BoardTask:
    """Return the task without its owner, and without the owner's lease, note and report."""
    return replace(task, owner="", agent="", expires_ms=0, note="", result_report=UNSET)


def reopen(task: BoardTask, reason: str, now_ms: int) -> BoardTask:
    """Return a copy of ``task`` that is open and has no owner.

    ``reason`` is stored in the task for later attempts to read.
    """
    opened = clear_owner(change_task_state(task, "OPEN", now_ms))
    return replace(opened, reasons=append_reopen_reason(task, reason), reason_report=UNSET)


def append_reopen_reason(task: BoardTask, reason: str) -> tuple[str, ...]:
    """Return the task's stored reasons for being reopened, with ``reason`` appended.

    An earlier copy of the same reason is removed, and the oldest reasons are dropped if there are too many.
    """
    others = (each for each in task.reasons if each != reason)
    return (*others, reason)[-limits.REJECTIONS_KEPT :]


def count_failed_attempt(task: BoardTask, rules: TaskRules) -> BoardTask:
    """Return a copy of ``task`` with one more failed attempt.

    The task becomes stuck if it has reached the retry limit in ``rules``.
    """
    failures = task.failures + 1
    return replace(task, failures=failures, state="STUCK" if failures >= rules.tries else task.state)


def collect_task_authors(task: BoardTask) -> dict[str, int] | UnsetType:
    """Return the task's authors, each with the number of its first claim, or UNSET if there are none.

    The current owner is always included, because a claim from before statechart version 5 did not record its owner as
    an author.
    """
    owner = {task.owner: task.claims} if task.owner else {}
    return owner | (task.authors or {}) or UNSET


def append_names_keeping_latest(earlier: Iterable[str], new: Iterable[str], most: int) -> tuple[str, ...]:
    """Append the names ``new`` to ``earlier``, and return the last ``most`` names.

    A name that occurs again is kept only at its latest position.
    """
    newest_first = dict.fromkeys(reversed([*earlier, *new]))
    return tuple(reversed(newest_first))[-most:]
