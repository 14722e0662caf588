"""Computes the order in which the unfinished tasks of a board should start.

1. Priority comes first. A task is as urgent as the most urgent task that waits for it, directly or indirectly.
2. Next is the length of the longest chain of tasks that wait for it, since that chain determines when all work is done.
3. Last is ``effective_order``, which is the order in the plan, or else the order of addition.

Computing this examines every unfinished task, so an index caches the result until a change can affect it.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from itertools import chain
from typing import NamedTuple

from swoosh.state import BoardTask


class TaskRank(NamedTuple):
    """Holds a task's ``place`` in the order in which tasks start, and the two values that determine that place.

    They are the task's ``priority``, and ``chain``, the length of the longest chain of tasks that wait for it.
    """

    place: int
    priority: int
    chain: int


def compute_start_order_ranks(tasks: Mapping[str, BoardTask], unfinished: Iterable[str]) -> dict[str, TaskRank]:
    """Compute the rank of each unfinished task. It takes linear time, apart from the sorting."""
    tasks = {name: tasks[name] for name in unfinished}  # a lookup in a board costs more
    priorities = {name: task.effective_priority for name, task in tasks.items()}
    lengths = dict.fromkeys(priorities, 1)
    dependents_left = Counter(chain.from_iterable(task.after for task in tasks.values()))
    settled = [name for name in priorities if name not in dependents_left]
    while settled:
        name = settled.pop()
        for needed in filter(priorities.__contains__, tasks[name].after):
            priorities[needed] = min(priorities[needed], priorities[name])
            lengths[needed] = max(lengths[needed], lengths[name] + 1)
            dependents_left[needed] -= 1
            if not dependents_left[needed]:
                settled.append(needed)
    order = sorted(priorities, key=lambda name: (priorities[name], -lengths[name], tasks[name].effective_order))
    return {name: TaskRank(place, priorities[name], lengths[name]) for place, name in enumerate(order)}


def is_start_order_unaffected(old: BoardTask | None, new: BoardTask, tasks: Mapping[str, BoardTask]) -> bool:
    """Return whether changing a task from ``old`` to ``new`` leaves the start order of all other tasks unchanged.

    That is the case for claims, reviews and merges.
    """
    if old is None or (old.after, old.priority, old.order) != (new.after, new.priority, new.order):
        return False
    if old.is_finished == new.is_finished:
        return True
    return new.is_finished and all(name in tasks and tasks[name].is_finished for name in new.after)
