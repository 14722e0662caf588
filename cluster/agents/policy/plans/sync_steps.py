"""Arranges changes to many tasks.

It assigns their order, keeps dependencies free of cycles, and splits the changes into steps that each fit into a
request.

The board is consistent after every step, since agents go on meanwhile and the next step may never come: no task is open
before its dependencies exist, and no task is dropped before its dependents wait for its replacement.
"""

from bisect import bisect_left
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from enum import Enum, auto
from typing import Any, NamedTuple

import msgspec

from swoosh import limits
from swoosh.state import TASK_ORDER_SPACING

DependencyGraph = Mapping[str, Sequence[str]]
"""This maps each task id to the ids of its dependencies."""
TaskInputs = dict[str, Any]
"""This holds a new task or a revision in the form that ``Board.add`` and ``Board.revise`` take."""

_STEP_JSON_VALUES_MAX = limits.MEMBERS_MAX - 50
_STEP_BYTES_MAX = limits.BODY_BYTES_MAX * 3 // 4
"""The tasks in one request of a plan sync may take at most this many bytes.

The rest of the request is left for its envelope.
"""


class SyncStepKind(Enum):
    ADD = auto()
    REVISE = auto()


class PlanSyncStep(NamedTuple):
    """Holds one request that adds or revises tasks on the board."""

    kind: SyncStepKind
    tasks: list[TaskInputs]


def build_sync_steps(
    additions: Sequence[TaskInputs], revisions: Sequence[TaskInputs] = (), graph: DependencyGraph | None = None
) -> list[PlanSyncStep]:
    """Split the ``additions`` and ``revisions`` of tasks into an ordered list of requests to the board.

    If there are revisions, ``graph`` must hold the dependencies of all tasks as they will be after the sync.
    """
    graph = graph or {task["id"]: task.get("after", ()) for task in additions}
    changes = {task["id"]: (SyncStepKind.ADD, task) for task in additions}
    changes |= {task["id"]: (SyncStepKind.REVISE, task) for task in revisions if "drop" not in task}
    rounds: dict[int, list[TaskInputs]] = {}
    round_of: dict[str, int] = {}
    for name in sort_dependencies_first(graph):  # even rounds revise, and odd ones add
        number = max((round_of.get(each, 0) for each in graph[name]), default=0)
        if name in changes:
            kind, task = changes[name]
            number += number % 2 != (kind is SyncStepKind.ADD)
            rounds.setdefault(number, []).append(task)
        round_of[name] = number
    steps = [
        PlanSyncStep(SyncStepKind.ADD if number % 2 else SyncStepKind.REVISE, tasks)
        for number in sorted(rounds)
        for tasks in _split_into_requests(rounds[number])
    ]
    drops = {task["id"]: task for task in revisions if "drop" in task}
    dependents_first = (
        [drops[name] for name in reversed(sort_dependencies_first(graph)) if name in drops] if drops else []
    )
    return steps + [PlanSyncStep(SyncStepKind.REVISE, tasks) for tasks in _split_into_requests(dependents_first)]


def _split_into_requests(tasks: Iterable[TaskInputs]) -> Iterator[list[TaskInputs]]:
    step = list[TaskInputs]()
    members = 0
    size = 0
    for task in tasks:
        more = 1 + len(task) + sum(len(each) for each in task.values() if isinstance(each, list | tuple | dict))
        length = len(msgspec.json.encode(task))
        if step and (members + more > _STEP_JSON_VALUES_MAX or size + length > _STEP_BYTES_MAX):
            yield step
            step = []
            members = 0
            size = 0
        step.append(task)
        members = members + more
        size = size + length
    if step:
        yield step


def sort_dependencies_first(graph: DependencyGraph) -> list[str]:
    """Sort the tasks of ``graph`` so that each comes after its dependencies, as far as cycles allow.

    Otherwise keep their given order.
    """
    seen = set[str]()
    order = list[str]()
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


def find_cycle_closing_edges(graph: DependencyGraph, optional: Collection[tuple[str, str]]) -> set[tuple[str, str]]:
    """Return the ``optional`` dependencies that must be left out of ``graph`` to avoid cycles.

    Each is a pair of a task and its dependency, and earlier pairs are kept if possible. The graph must have no cycle
    once all optional pairs are removed.
    """
    position = {name: number for number, name in enumerate(sort_dependencies_first(graph))}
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
        if _is_reachable(kept, other, name):
            left_out.add((name, other))
        else:
            kept[name].add(other)
    return left_out


def _is_reachable(graph: Mapping[str, set[str]], start: str, end: str) -> bool:
    found = {start}
    waiting = [start]
    while waiting and end not in found:
        new = graph.get(waiting.pop(), set()) - found
        found |= new
        waiting += new
    return end in found


def compute_changed_order_values(names: Sequence[str], orders: Mapping[str, int], end: int) -> dict[str, int]:
    """Return new ``order`` values that put the tasks into the sequence of ``names``.

    ``orders`` holds the current values. As many tasks as possible keep their value, and are left out of the result.
    Tasks that follow the last unmoved task get values above ``end``, the end of the board.
    """
    staying = _find_longest_increasing_subsequence([name for name in names if name in orders], orders)
    found = dict[str, int]()
    waiting = list[str]()
    low = 0
    for name in names:
        if name in staying and (distance := (orders[name] - low) // (len(waiting) + 1)) > 0:
            found |= {each: low + distance * number for number, each in enumerate(waiting, 1)}
            waiting = []
            low = orders[name]
        else:
            waiting.append(name)
    return found | {each: max(low, end) + TASK_ORDER_SPACING * number for number, each in enumerate(waiting, 1)}


def _find_longest_increasing_subsequence(names: Sequence[str], orders: Mapping[str, int]) -> set[str]:
    """Find a longest subsequence of tasks with increasing order values, by patience sorting."""
    ends = list[str]()
    previous = dict[str, str | None]()
    for name in names:
        length = bisect_left(ends, orders[name], key=orders.__getitem__)
        previous[name] = ends[length - 1] if length else None
        ends[length : length + 1] = [name]
    found = set[str]()
    last = ends[-1] if ends else None
    while last is not None:
        found.add(last)
        last = previous[last]
    return found
