"""Computes the order in which the unfinished tasks of a board should start.

1. Priority comes first. A task is as urgent as the most urgent task that waits for it, directly or indirectly.
2. Next is the length of the longest chain of tasks that wait for it, since that chain determines when all work is done.
3. Last is ``effective_order``, which is the order in the plan, or else the order of addition.

Computing this examines every unfinished task, so an index caches the result until a change can affect it.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from itertools import batched, chain
from typing import NamedTuple

from swoosh.state import BoardTask

_TASKS_PER_STEP = 500


class TaskRank(NamedTuple):
    """Holds a task's ``place`` in the order in which tasks start, and the two values that determine that place.

    They are the task's ``priority``, and ``chain``, the length of the longest chain of tasks that wait for it.
    """

    place: int
    priority: int
    chain: int


def compute_start_order_ranks(tasks: Mapping[str, BoardTask], unfinished: Iterable[str]) -> dict[str, TaskRank]:
    """Compute the rank of each unfinished task. It takes linear time, apart from the sorting."""
    ranks: dict[str, TaskRank] = {}
    for _ in fill_ranks_in_steps(ranks, tasks, unfinished):
        pass
    return ranks


def fill_ranks_in_steps(
    ranks: dict[str, TaskRank], tasks: Mapping[str, BoardTask], unfinished: Iterable[str]
) -> Iterator[None]:
    """Compute the ranks, and yield now and then so that a server can do other work. The last step fills ``ranks``."""
    priorities: dict[str, int] = {}
    orders: dict[str, int] = {}
    dependencies: dict[str, tuple[str, ...]] = {}
    dependents_left = Counter[str]()
    for names in batched(unfinished, _TASKS_PER_STEP, strict=False):
        for name in names:
            task = tasks[name]
            priorities[name] = task.effective_priority
            orders[name] = task.effective_order
            dependencies[name] = task.after
        dependents_left.update(chain.from_iterable(map(dependencies.__getitem__, names)))
        yield
    lengths = dict.fromkeys(priorities, 1)
    settled = [name for name in priorities if name not in dependents_left]
    for number, name in enumerate(settled, 1):  # the list grows
        for needed in filter(priorities.__contains__, dependencies[name]):
            priorities[needed] = min(priorities[needed], priorities[name])
            lengths[needed] = max(lengths[needed], lengths[name] + 1)
            dependents_left[needed] -= 1
            if not dependents_left[needed]:
                settled.append(needed)
        if number % _TASKS_PER_STEP == 0:
            yield
    order = sorted(priorities, key=lambda name: (priorities[name], -lengths[name], orders[name]))
    found: dict[str, TaskRank] = {}
    for places in batched(enumerate(order), _TASKS_PER_STEP, strict=False):
        yield
        found |= {name: TaskRank(place, priorities[name], lengths[name]) for place, name in places}
    ranks.update(found)


def is_start_order_unaffected(old: BoardTask | None, new: BoardTask, tasks: Mapping[str, BoardTask]) -> bool:
    """Return whether changing a task from ``old`` to ``new`` leaves the start order of all other tasks unchanged.

    That is the case for claims, reviews and merges.
    """
    if old is None or (old.after, old.priority, old.order) != (new.after, new.priority, new.order):
        return False
    if old.is_finished == new.is_finished:
        return True
    return new.is_finished and all(name in tasks and tasks[name].is_finished for name in new.after)
