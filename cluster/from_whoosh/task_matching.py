"""Finds the same task on both sides, although WHOOSH and a cluster give it different ids.

The address of its issue decides. Where one side lists no address, the names decide, and last the title.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Hashable, Iterator, Sequence

from cluster.agents.plans.brief import plan_of
from cluster.from_whoosh.legacy import ListedTask
from swoosh.task_ids import task_id

_Key = Callable[[ListedTask], Hashable]


def counterparts(tasks: Sequence[ListedTask], others: Sequence[ListedTask]) -> dict[str, ListedTask]:
    """The counterpart among ``others`` of each task that has one, by the task's id. All are of one project."""
    by_address = {each.issue_key: each for each in others if each.address}
    found = {each.id: by_address[each.issue_key] for each in tasks if each.issue_key in by_address}

    def candidates(key: _Key) -> Iterator[tuple[ListedTask, ListedTask]]:
        left = [each for each in tasks if each.id not in found]
        groups: dict[Hashable, list[ListedTask]] = {}
        for other in others if left else ():
            groups.setdefault(key(other), []).append(other)
        for task in left if groups else ():
            yield from ((task, other) for other in groups.get(key(task), ()) if not (task.address and other.address))

    for key in (_name, _planned_name):
        for task, other in candidates(key):
            found.setdefault(task.id, other)
    taken = {each.id for each in found.values()}
    for key in (_number_and_title, _title):  # several tasks may share these, so each is paired only once
        for task, other in candidates(key):
            if task.id not in found and other.id not in taken:
                found[task.id] = other
                taken.add(other.id)
    return found


def _name(task: ListedTask) -> str:
    return task.name


def _planned_name(task: ListedTask) -> str:
    """The name that a task gets in a plan that is made from a Design Brief."""
    [planned] = plan_of(brief_item(task)).tasks
    return planned


def _number_and_title(task: ListedTask) -> str:
    return f"{task_id(task.number)} {task.title}"


def _title(task: ListedTask) -> str:
    return task.title


def brief_item(task: ListedTask) -> str:
    """A task as an open item of a Design Brief."""
    mark = re.sub(r"[\s{}]+", "-", task.name)
    return f"{in_line(f'- [ ] {task.title} {{#{mark}}}')}\n"


def in_line(text: str) -> str:
    """A text as one line of Markdown that begins no comment, which would hide the items below it."""
    return " ".join(text.split()).replace("<!--", "&lt;!--")
