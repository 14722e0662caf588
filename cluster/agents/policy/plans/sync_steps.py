"""Arranges changes to many tasks: their places, dependencies without circles, and steps that each fit into a request.

The board is in good order after every step, since agents go on meanwhile and the next step may never come: no task is
open before the tasks that it waits for, and nothing is dropped before its dependents wait for its replacement.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from enum import Enum, auto
from typing import Any, NamedTuple

import msgspec

from swoosh import limits
from swoosh.state import ORDER_STEP

Graph = Mapping[str, Sequence[str]]
"""The dependencies of each task."""
Inputs = dict[str, Any]
"""A new task or a revision, as ``Board.add`` and ``Board.revise`` take it."""

_STEP_MEMBERS = limits.MEMBERS_MAX - 50
_STEP_BYTES = limits.BODY_BYTES_MAX * 3 // 4
"""The rest of a request is left for its envelope."""


class StepKind(Enum):
    ADD = auto()
    REVISE = auto()


class Step(NamedTuple):
    """One request to the board."""

    kind: StepKind
    tasks: list[Inputs]


def in_steps(additions: Sequence[Inputs], revisions: Sequence[Inputs] = (), graph: Graph | None = None) -> list[Step]:
    """The steps that make these changes. Revisions need the ``graph`` of the whole board as it will be afterwards."""
    graph = graph or {task["id"]: task.get("after", ()) for task in additions}
    changes = {task["id"]: (StepKind.ADD, task) for task in additions}
    changes |= {task["id"]: (StepKind.REVISE, task) for task in revisions if "drop" not in task}
    rounds: dict[int, list[Inputs]] = {}
    round_of: dict[str, int] = {}
    for name in dependencies_first(graph):  # even rounds revise, and odd ones add
        number = max((round_of.get(each, 0) for each in graph[name]), default=0)
        if name in changes:
            kind, task = changes[name]
            number += number % 2 != (kind is StepKind.ADD)
            rounds.setdefault(number, []).append(task)
        round_of[name] = number
    steps = [
        Step(StepKind.ADD if number % 2 else StepKind.REVISE, tasks)
        for number in sorted(rounds)
        for tasks in _cut(rounds[number])
    ]
    drops = {task["id"]: task for task in revisions if "drop" in task}
    dependents_first = [drops[name] for name in reversed(dependencies_first(graph)) if name in drops] if drops else []
    return steps + [Step(StepKind.REVISE, tasks) for tasks in _cut(dependents_first)]


def _cut(tasks: Iterable[Inputs]) -> Iterator[list[Inputs]]:
    step, members, size = list[Inputs](), 0, 0
    for task in tasks:
        more = 1 + len(task) + sum(len(each) for each in task.values() if isinstance(each, list | tuple | dict))
        length = len(msgspec.json.encode(task))
        if step and (members + more > _STEP_MEMBERS or size + length > _STEP_BYTES):
            yield step
            step, members, size = [], 0, 0
        step.append(task)
        members, size = members + more, size + length
    if step:
        yield step


def dependencies_first(graph: Graph) -> list[str]:
    """The tasks in their order, except that each comes behind its dependencies, as far as circles allow that."""
    seen, order = set[str](), list[str]()
    for first in graph:
        path = [] if first in seen else [(first, iter(graph[first]))]
        seen.add(first)
        while path:
            name = next((each for each in path[-1][1] if each not in seen and each in graph), None)
            if name is None:
                order.append(path.pop()[0])
            else:
                seen.add(name)
                path.append((name, iter(graph[name])))
    return order


def closing_circles(graph: Graph, optional: Collection[tuple[str, str]]) -> set[tuple[str, str]]:
    """Those ``optional`` pairs of a task and its dependency that must be left out; earlier ones are kept if possible.

    Without all of them, the graph must have no circle.
    """
    position = {name: number for number, name in enumerate(dependencies_first(graph))}
    backwards = [(position[name], position[each]) for name in graph for each in graph[name]]
    backwards = [(low, high) for low, high in backwards if low <= high]
    if not backwards:
        return set()
    last = max(high for _, high in backwards)  # a circle leads back to its latest task, so none is behind this one
    kept = {name: set(graph[name]) for name in graph if position[name] <= last}
    doubtful = [(name, other) for name, other in optional if name in kept and other in kept]
    for name, other in doubtful:
        kept[name].discard(other)
    left_out = set()
    for name, other in doubtful:
        if _leads_to(kept, other, name):
            left_out.add((name, other))
        else:
            kept[name].add(other)
    return left_out


def _leads_to(graph: Mapping[str, set[str]], start: str, end: str) -> bool:
    found, waiting = {start}, [start]
    while waiting and end not in found:
        new = graph.get(waiting.pop(), set()) - found
        found |= new
        waiting += new
    return end in found


def new_orders(names: Sequence[str], orders: Mapping[str, int], end: int) -> dict[str, int]:
    """The ``order`` of each task that needs another, or has none yet, so that these tasks are in this sequence.

    As many as possible keep theirs. Tasks behind the last of those are put behind ``end``, the end of the board.
    """
    staying = _longest_rising([name for name in names if name in orders], orders)
    found, waiting, low = dict[str, int](), list[str](), 0
    for name in names:
        if name in staying and (distance := (orders[name] - low) // (len(waiting) + 1)) > 0:
            found |= {each: low + distance * number for number, each in enumerate(waiting, 1)}
            waiting, low = [], orders[name]
        else:
            waiting.append(name)
    return found | {each: max(low, end) + ORDER_STEP * number for number, each in enumerate(waiting, 1)}


def _longest_rising(names: Sequence[str], orders: Mapping[str, int]) -> set[str]:
    """A longest increasing subsequence, by patience sorting."""
    ends, previous = list[str](), dict[str, str | None]()
    for name in names:
        length = bisect_left(ends, orders[name], key=orders.__getitem__)
        previous[name] = ends[length - 1] if length else None
        ends[length : length + 1] = [name]
    found, last = set[str](), ends[-1] if ends else None
    while last is not None:
        found.add(last)
        last = previous[last]
    return found
