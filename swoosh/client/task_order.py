"""The order in which the unfinished tasks of a board should begin.

1. By priority. A task is as urgent as the most urgent task that waits for it, directly or through others.
2. By the length of the longest chain of tasks that wait for it, since that chain decides when all is done.
3. By ``effective_order``: as in the plan, or else as they were added.

Computing this examines every unfinished task. So an index keeps the result until a change can affect it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from itertools import chain
from typing import NamedTuple

from swoosh.state import BoardTask


class Rank(NamedTuple):
    """A task's ``place`` in that order, and the ``priority`` and the length of the ``chain`` that it follows from."""

    place: int
    priority: int
    chain: int


def ranks(tasks: Mapping[str, BoardTask], unfinished: Iterable[str]) -> dict[str, Rank]:
    """The rank of each unfinished task. It takes linear time, apart from the sorting."""
    priorities = {name: tasks[name].effective_priority for name in unfinished}
    lengths = dict.fromkeys(priorities, 1)
    dependents_left = Counter(chain.from_iterable(tasks[name].after for name in priorities))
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
    return {name: Rank(place, priorities[name], lengths[name]) for place, name in enumerate(order)}


def keeps_order(old: BoardTask | None, new: BoardTask, tasks: Mapping[str, BoardTask]) -> bool:
    """Whether this change of a task leaves the order of all others as it is. Claims, reviews and merges do."""
    if old is None or (old.after, old.priority, old.order) != (new.after, new.priority, new.order):
        return False
    if old.is_finished == new.is_finished:
        return True
    return new.is_finished and all(name in tasks and tasks[name].is_finished for name in new.after)
