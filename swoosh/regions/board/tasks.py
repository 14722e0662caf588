"""Finds and stores tasks, and makes the small changes to a task that the rules of many subjects need."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import UNSET, UnsetType
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, Verdict, refused
from swoosh.state import BoardTask, TaskRules, Tasks


def refuse_unknown_task(name: str) -> Verdict:
    """Refuse a step that names a task which is not on the board."""
    return refused(f"there is no task {name[:80]} on the board")


def get_named_task(c: Context) -> BoardTask:
    """Return the task that the step names, as it was before the step. A guard must have seen that it exists."""
    return c.regions.tasks.entries[c.inputs.task]


def replace_named_task(c: Context, task: BoardTask) -> Tasks:
    """Return the board with this task in the place of the one that the step names."""
    return replace_tasks(c.regions.tasks, [(c.inputs.task, task)])


def replace_tasks(board: Tasks, tasks: Iterable[tuple[str, BoardTask]]) -> Tasks:
    """Return the board with these tasks, each under its id."""
    return replace(board, entries=board.entries.update(tasks))


def move_to_state(task: BoardTask, state: str, now_ms: int) -> BoardTask:
    """Return the task in another state. If its merge was delayed, that is over."""
    return replace(task, state=state, since_ms=now_ms, delay="")


def clear_owner(task: BoardTask) -> BoardTask:
    """Return the task without its owner, and without the owner's lease and note."""
    return replace(task, owner="", agent="", expires_ms=0, note="")


def reopen(task: BoardTask, reason: str, now_ms: int) -> BoardTask:
    """Return the task open again and without an owner. It keeps the reason for later attempts."""
    return replace(clear_owner(move_to_state(task, "OPEN", now_ms)), reasons=append_reason(task, reason))


def append_reason(task: BoardTask, reason: str) -> tuple[str, ...]:
    """Return the task's latest reasons, ending with this one. A reason that is given again is kept only once."""
    others = (each for each in task.reasons if each != reason)
    return (*others, reason)[-limits.REJECTIONS_KEPT :]


def count_failure(task: BoardTask, rules: TaskRules) -> BoardTask:
    """Return the task with one more failure. It is stuck if that was its last try."""
    failures = task.failures + 1
    return replace(task, failures=failures, state="STUCK" if failures >= rules.tries else task.state)


def list_authors(task: BoardTask) -> dict[str, int] | UnsetType:
    """Return the task's authors, including its owner. A claim from before statechart 5 has recorded no author."""
    owner = {task.owner: task.claims} if task.owner else {}
    return owner | (task.authors or {}) or UNSET


def keep_latest(earlier: Iterable[str], new: Iterable[str], most: int) -> tuple[str, ...]:
    """Return the last ``most`` of these names, newest last. A name that comes again moves to the end."""
    newest_first = dict.fromkeys(reversed([*earlier, *new]))
    return tuple(reversed(newest_first))[-most:]
