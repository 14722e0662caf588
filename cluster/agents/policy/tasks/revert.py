"""The task that reverts a merged task: its id and text, and what the user is told about it.

Its ``source`` names the merge that it takes back. So a task that is merged a second time gets a second revert, and a
task that merely has the same id is not mistaken for one.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import count

from cluster.agents.policy.text import SHORT, head, listed, short_line
from swoosh.limits import TEXT_CHARS_MAX
from swoosh.state import BoardTask, TaskState

_ID_CHARS = 56
"""Leaves room for a number within the 64 characters of an id."""
_TASKS_NAMED = 10
_REASON = "\n\nThe reason for the revert: "


def source_for(name: str, task: BoardTask) -> str:
    """The ``source`` of the task that reverts the last merge of this one."""
    return f"revert:{name}:{task.first_merge}"


def reverted_by(revert: BoardTask) -> str | None:
    """The task that this one reverts; None if it is no revert."""
    kind, _, rest = revert.source.partition(":")
    return rest.partition(":")[0] if kind == "revert" else None


def first_revert_id(name: str) -> str:
    """The id that the first revert of a task gets. Later ones have a number appended."""
    return f"revert-{name}"[:_ID_CHARS].rstrip("-")


def revert_id(name: str, tasks: Mapping[str, BoardTask]) -> str:
    """The id of the task that reverts the last merge of ``name``. If there is none, the first id that is free."""
    stem, source = first_revert_id(name), source_for(name, tasks[name])
    ids = (stem if number == 1 else f"{stem}-{number}" for number in count(1))
    return next(each for each in ids if each not in tasks or tasks[each].source == source)


def title_for(task: BoardTask) -> str:
    """The title of the revert, in the form that git gives to such a commit."""
    return f'Revert "{short_line(task.title)}"'


def text_for(name: str, task: BoardTask, changes: tuple[str, str] | None, reason: str) -> str:
    """The instructions for an agent, in case the revert cannot be made without one.

    ``changes`` are the commits before and after the task's work, if they are known.
    """
    where = f"It was submitted as commit {task.commit}, and merged with {task.merged}."
    if changes:
        where = f"`git diff {' '.join(changes)}` shows these changes."
    return (
        f"Undo the changes of task {name}. {where} Keep the work that was merged since, and adapt it where it relies "
        "on those changes. Change nothing else." + (f"{_REASON}{reason}" if reason else "")
    )


def retry_reason(name: str, tasks: Mapping[str, BoardTask], reason: str) -> str:
    """The user's ``reason`` to open a task again. If its work was reverted, with the reason for that."""
    revert = tasks.get(revert_id(name, tasks)) if name in tasks else None
    if revert is None or revert.state != TaskState.MERGED:
        return reason
    why = revert.text.partition(_REASON)[2]
    return head(f"{reason}; its work was merged, and then reverted" + (f": {why}" if why else ""), TEXT_CHARS_MAX)


def is_reverted(name: str, tasks: Mapping[str, BoardTask]) -> bool:
    """Whether the work of a merged task was taken back by a merged revert, which was not reverted in turn."""
    reverted = False
    while (other := revert_id(name, tasks)) in tasks and tasks[other].state == TaskState.MERGED:
        if tasks[other].number <= tasks[name].number:  # anybody can write a source, so they may form a circle
            break
        name, reverted = other, not reverted
    return reverted


def revert_note(name: str, tasks: Mapping[str, BoardTask]) -> str | None:
    """For a merged task, whether it was reverted or is about to be."""
    other = revert_id(name, tasks)
    if other not in tasks or tasks[other].state == TaskState.DROPPED:
        return None
    if tasks[other].state != TaskState.MERGED:
        return f"To be reverted by task {other}, which is {tasks[other].state}"
    again = revert_id(other, tasks)
    if again in tasks and tasks[again].state == TaskState.MERGED:
        return f"Reverted by task {other}, which was then reverted by task {again}"
    return f"Reverted by task {other} in {tasks[other].merged[:SHORT]}; `swoosh task retry {name}` has it done again"


def dependents(names: set[str], tasks: Mapping[str, BoardTask]) -> list[str]:
    """The other tasks that come after one of these, directly or not, in the order of the board. Not dropped ones."""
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


def warnings(name: str, tasks: Mapping[str, BoardTask]) -> Iterator[str]:
    """What the revert of a task means for those that come after it."""
    after = dependents({name}, tasks)
    merged = [each for each in after if tasks[each].state == TaskState.MERGED]
    if kept := [each for each in merged if revert_id(each, tasks) not in tasks]:
        yield (
            f"These merged tasks come after {name} and may rely on it, but stay: {listed(kept, _TASKS_NAMED)}. "
            "Revert them too if they do."
        )
    if unfinished := [each for each in after if not tasks[each].is_finished]:
        yield (
            f"These unfinished tasks come after {name}, and go on without its work: "
            f"{listed(unfinished, _TASKS_NAMED)}. `swoosh task drop` takes one off the board."
        )
