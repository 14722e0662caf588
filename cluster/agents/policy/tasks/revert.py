"""Builds the id and text of the task that reverts a merged task, and the messages for the user about it.

Its ``source`` names the merge that it reverts. So a task that is merged a second time gets a second revert, and a task
that merely has the same id is not mistaken for one.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import count

from cluster.agents.policy.text import SHORT_COMMIT_DIGITS, format_name_list, sanitize_head, to_short_line
from swoosh.limits import TEXT_CHARS_MAX
from swoosh.state import BoardTask, TaskState

_ID_STEM_CHARS_MAX = 56
"""This leaves room for a number within the 64 characters of an id."""
_LISTED_TASKS_MAX = 10
_REVERT_REASON_PREFIX = "\n\nThe reason for the revert: "


def build_revert_source(name: str, task: BoardTask) -> str:
    """Build the ``source`` of the task that reverts the last merge of this one."""
    return f"revert:{name}:{task.first_merge}"


def get_reverted_task_id(revert: BoardTask) -> str | None:
    """Return the id of the task that this one reverts, or None if it is not a revert."""
    kind, _, rest = revert.source.partition(":")
    return rest.partition(":")[0] if kind == "revert" else None


def build_first_revert_id(name: str) -> str:
    """Build the id of a task's first revert. Later reverts have a number appended."""
    return f"revert-{name}"[:_ID_STEM_CHARS_MAX].rstrip("-")


def find_revert_id(name: str, tasks: Mapping[str, BoardTask]) -> str:
    """Return the id of the task that reverts the last merge of ``name``. If there is none, return the first free id."""
    stem, source = build_first_revert_id(name), build_revert_source(name, tasks[name])
    ids = (stem if number == 1 else f"{stem}-{number}" for number in count(1))
    return next(each for each in ids if each not in tasks or tasks[each].source == source)


def format_revert_title(task: BoardTask) -> str:
    """Format the title of the revert in the form that git gives to such a commit."""
    return f'Revert "{to_short_line(task.title)}"'


def format_revert_instructions(name: str, task: BoardTask, changes: tuple[str, str] | None, reason: str) -> str:
    """Format the instructions for an agent, in case the revert cannot be made without one.

    ``changes`` are the commits before and after the task's work, if they are known.
    """
    where = f"It was submitted as commit {task.commit}, and merged with {task.merged}."
    if changes:
        where = f"`git diff {' '.join(changes)}` shows these changes."
    return (
        f"Undo the changes of task {name}. {where} Keep the work that was merged since, and adapt it where it relies "
        "on those changes. Change nothing else." + (f"{_REVERT_REASON_PREFIX}{reason}" if reason else "")
    )


def build_retry_reason(name: str, tasks: Mapping[str, BoardTask], reason: str) -> str:
    """Return the user's ``reason`` to reopen a task. If its work was reverted, append the reason for the revert."""
    revert = tasks.get(find_revert_id(name, tasks)) if name in tasks else None
    if revert is None or revert.state != TaskState.MERGED:
        return reason
    why = revert.text.partition(_REVERT_REASON_PREFIX)[2]
    return sanitize_head(
        f"{reason}; its work was merged, and then reverted" + (f": {why}" if why else ""), TEXT_CHARS_MAX
    )


def is_reverted(name: str, tasks: Mapping[str, BoardTask]) -> bool:
    """Return whether a merged task was undone by a merged revert that was not reverted in turn."""
    reverted = False
    while (other := find_revert_id(name, tasks)) in tasks and tasks[other].state == TaskState.MERGED:
        if tasks[other].number <= tasks[name].number:  # anybody can write a source, so they may form a circle
            break
        name, reverted = other, not reverted
    return reverted


def describe_revert_status(name: str, tasks: Mapping[str, BoardTask]) -> str | None:
    """Say whether a merged task was reverted or is about to be. Return None if it has no revert."""
    other = find_revert_id(name, tasks)
    if other not in tasks or tasks[other].state == TaskState.DROPPED:
        return None
    if tasks[other].state != TaskState.MERGED:
        return f"To be reverted by task {other}, which is {tasks[other].state}"
    again = find_revert_id(other, tasks)
    if again in tasks and tasks[again].state == TaskState.MERGED:
        return f"Reverted by task {other}, which was then reverted by task {again}"
    return (
        f"Reverted by task {other} in {tasks[other].merged[:SHORT_COMMIT_DIGITS]}; "
        f"`swoosh task retry {name}` has it done again"
    )


def list_transitive_dependents(names: set[str], tasks: Mapping[str, BoardTask]) -> list[str]:
    """List the other tasks that depend on one of these, directly or indirectly, in the order of the board.

    Leave out dropped tasks.
    """
    following: dict[str, list[str]] = {}
    for name, task in tasks.items():
        for earlier in task.after:
            following.setdefault(earlier, []).append(name)
    found, waiting = set(names), sorted(names)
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
    if kept := [each for each in merged if find_revert_id(each, tasks) not in tasks]:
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
