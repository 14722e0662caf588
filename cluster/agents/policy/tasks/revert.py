"""Builds the id and text of the task that reverts a merged task, and the messages for the user about the revert.

The ``source`` field of a revert task names the merge that it reverts. So a task that is merged a second time gets a
second revert, and a task that merely has the id of a revert is not mistaken for a revert.
"""

from collections.abc import Iterator, Mapping
from itertools import count

from cluster.common.text import SHORT_COMMIT_DIGITS, format_name_list, sanitize_text_beginning, to_short_line
from swoosh.limits import TEXT_CHARS_MAX
from swoosh.state import BoardTask, TaskState

_ID_STEM_CHARS_MAX = 56
"""The id of a revert task is cut to this many characters, which leaves room to append a number within the 64
characters of an id.
"""
_LISTED_TASKS_MAX = 10
_REVERT_REASON_PREFIX = "\n\nThe reason for the revert: "


def build_revert_source_field(name: str, task: BoardTask) -> str:
    """Build the ``source`` field that marks a task as the revert of the last merge of the task ``name``."""
    return f"revert:{name}:{task.first_merge}"


def get_reverted_task_id(revert: BoardTask) -> str | None:
    """Return the id of the task that ``revert`` undoes. Return None if ``revert`` is an ordinary task and not a
    revert.
    """
    kind, _, rest = revert.source.partition(":")
    return rest.partition(":")[0] if kind == "revert" else None


def build_first_revert_id(name: str) -> str:
    """Build the id of a task's first revert. Later reverts have a number appended."""
    return f"revert-{name}"[:_ID_STEM_CHARS_MAX].rstrip("-")


def find_or_choose_revert_task_id(name: str, tasks: Mapping[str, BoardTask]) -> str:
    """Return the id of the task that reverts the last merge of the task ``name``.

    If no such task exists yet, return the id that a new revert task would get.
    """
    stem = build_first_revert_id(name)
    source = build_revert_source_field(name, tasks[name])
    ids = (stem if number == 1 else f"{stem}-{number}" for number in count(1))
    return next(each for each in ids if each not in tasks or tasks[each].source == source)


def format_revert_title(task: BoardTask) -> str:
    """Format the title of the task that reverts ``task``, in git's form ``Revert "TITLE"``."""
    return f'Revert "{to_short_line(task.title)}"'


def format_revert_instructions(name: str, task: BoardTask, changes: tuple[str, str] | None, reason: str) -> str:
    """Format the text of a revert task, which instructs an agent in case the revert cannot be made automatically.

    ``changes`` holds the commits before and after the reverted task's work, or None if they are unknown.
    """
    where = f"It was submitted as commit {task.commit}, and merged with {task.merged}."
    if changes:
        where = f"`git diff {' '.join(changes)}` shows these changes."
    return (
        f"Undo the changes of task {name}. {where} Keep the work that was merged since, and adapt it where it relies "
        "on those changes. Change nothing else." + (f"{_REVERT_REASON_PREFIX}{reason}" if reason else "")
    )


def append_revert_note_to_retry_reason(name: str, tasks: Mapping[str, BoardTask], reason: str) -> str:
    """Return the ``reason`` that the user has given for retrying the task ``name``.

    If the task's work was merged and then reverted, append that fact and the reason for the revert.
    """
    revert = tasks.get(find_or_choose_revert_task_id(name, tasks)) if name in tasks else None
    if revert is None or revert.state != TaskState.MERGED:
        return reason
    why = revert.text.partition(_REVERT_REASON_PREFIX)[2]
    return sanitize_text_beginning(
        f"{reason}; its work was merged, and then reverted" + (f": {why}" if why else ""), TEXT_CHARS_MAX
    )


def is_task_reverted(name: str, tasks: Mapping[str, BoardTask]) -> bool:
    """Return whether the merged task ``name`` is currently undone.

    It is if a revert of it was merged, and that revert was not itself reverted.
    """
    reverted = False
    while (other := find_or_choose_revert_task_id(name, tasks)) in tasks and tasks[other].state == TaskState.MERGED:
        if tasks[other].number <= tasks[name].number:  # anybody can write a source, so they may form a circle
            break
        name = other
        reverted = not reverted
    return reverted


def describe_revert_status(name: str, tasks: Mapping[str, BoardTask]) -> str | None:
    """Say whether a merged task was reverted or is about to be. Return None if it has no revert."""
    other = find_or_choose_revert_task_id(name, tasks)
    if other not in tasks or tasks[other].state == TaskState.DROPPED:
        return None
    if tasks[other].state != TaskState.MERGED:
        return f"To be reverted by task {other}, which is {tasks[other].state}"
    again = find_or_choose_revert_task_id(other, tasks)
    if again in tasks and tasks[again].state == TaskState.MERGED:
        return f"Reverted by task {other}, which was then reverted by task {again}"
    return (
        f"Reverted by task {other} in {tasks[other].merged[:SHORT_COMMIT_DIGITS]}; "
        f"`swoosh task retry {name}` has it done again"
    )


def list_transitive_dependents(names: set[str], tasks: Mapping[str, BoardTask]) -> list[str]:
    """List the tasks that depend on any task in ``names``, directly or indirectly, in the order of the board.

    Leave out dropped tasks, and the tasks in ``names`` themselves.
    """
    following: dict[str, list[str]] = {}
    for name, task in tasks.items():
        for earlier in task.after:
            following.setdefault(earlier, []).append(name)
    found = set(names)
    waiting = sorted(names)
    while waiting:
        new = [name for name in following.get(waiting.pop(), ()) if name not in found]
        found.update(new)
        waiting += new
    return [
        name for name, task in tasks.items() if name in found and name not in names and task.state != TaskState.DROPPED
    ]


def format_revert_warnings(name: str, tasks: Mapping[str, BoardTask]) -> Iterator[str]:
    """Yield warnings about the tasks that depend on a reverted task."""
    after = list_transitive_dependents({name}, tasks)
    merged = [each for each in after if tasks[each].state == TaskState.MERGED]
    if kept := [each for each in merged if find_or_choose_revert_task_id(each, tasks) not in tasks]:
        yield (
            f"These merged tasks come after {name} and may rely on it, but stay: "
            f"{format_name_list(kept, _LISTED_TASKS_MAX)}. "
            "Revert them too if they do."
        )
    if unfinished := [each for each in after if not tasks[each].is_finished]:
        yield (
            f"These unfinished tasks come after {name}, and go on without its work: "
            f"{format_name_list(unfinished, _LISTED_TASKS_MAX)}. `swoosh task drop` takes one off the board."
        )
