"""Lays out the dependencies of tasks as a layered graph. Each task lies in a later layer than its dependencies.

A picture of thousands of tasks is unreadable, so a large graph is truncated. The truncated graph begins with the tasks
that are under way or can begin, follows their dependents, and adds finished tasks while there is room.
"""

from collections import defaultdict, deque
from collections.abc import Iterable, Mapping, Sequence
from graphlib import TopologicalSorter
from itertools import chain

import msgspec

from cluster.agents.policy.views.cards import TaskLink, build_task_link
from cluster.agents.policy.views.source import BoardViewInputs
from cluster.common.slices import TASKS_PER_SLICE, Sliced
from cluster.common.text import format_count_with_noun
from swoosh.state import BoardTask

GRAPH_NODES_MAX = 150
GRAPH_DISTANCE_MAX = 30
"""A truncated dependency graph follows a chain for at most this many tasks in each direction, starting from the
tasks in progress.
"""
_PRIORITY_START_NODES = GRAPH_NODES_MAX // 5


class GraphNode(TaskLink, frozen=True, kw_only=True):
    """Places a task in the dependency graph: ``layer`` counts from the left and ``row`` from the top.

    No two tasks share a position. ``hidden`` counts the task's dependencies and dependents that the graph leaves out.
    """

    layer: int
    row: int
    hidden: int


class DependencyEdge(msgspec.Struct, frozen=True):
    """Represents an edge of the dependency graph: the task ``to`` depends on the task ``source``.

    ``met`` says that ``source`` is finished.
    """

    source: str = msgspec.field(name="from")
    to: str
    met: bool


class GraphView(msgspec.Struct, frozen=True, kw_only=True):
    """Is the response to ``GET view/graph``.

    Attributes:
        layers: It is the width of the grid, and ``rows`` is its height.
        left_out: It counts the tasks with dependencies or dependents that are not shown.
        independent: It counts the tasks that have neither. They are never shown.
        note: It says in words which tasks are not shown.
    """

    project: str
    nodes: list[GraphNode]
    edges: list[DependencyEdge]
    layers: int
    rows: int
    left_out: int
    independent: int
    note: str | None


def build_graph_view(source: BoardViewInputs, focus: str | None = None) -> Sliced[GraphView]:
    """Build the dependency graph of a project. If it must be truncated, prefer the task ``focus`` and its
    neighbours.
    """
    tasks = source.board.tasks
    dependents: dict[str, list[str]] = {}
    for number, (name, task) in enumerate(tasks.items(), 1):
        for first in () if task.removed else task.after:
            dependents.setdefault(first, []).append(name)
        if number % TASKS_PER_SLICE == 0:
            yield
    connected = [name for name, task in tasks.items() if (task.after or name in dependents) and not task.removed]
    shown = (
        connected
        if len(connected) <= GRAPH_NODES_MAX
        else _choose_tasks_for_truncated_graph(source, connected, dependents, focus)
    )
    yield
    after = {name: [each for each in tasks[name].after if each in shown] for name in shown}
    places = compute_graph_positions(after, tasks)
    yield
    nodes = []
    for name, (layer, row) in places.items():
        hidden = sum(each not in after for each in chain(tasks[name].after, dependents.get(name, ())))
        nodes.append(
            GraphNode(*msgspec.structs.astuple(build_task_link(name, source)), layer=layer, row=row, hidden=hidden)
        )
    left_out = len(connected) - len(shown)
    independent = len(tasks) - source.board.totals.removed - len(connected)
    return GraphView(
        project=source.project,
        nodes=nodes,
        edges=[DependencyEdge(first, name, tasks[first].is_finished) for name in places for first in after[name]],
        layers=max((node.layer + 1 for node in nodes), default=0),
        rows=max((node.row + 1 for node in nodes), default=0),
        left_out=left_out,
        independent=independent,
        note=_describe_hidden_tasks(left_out, independent),
    )


def _describe_hidden_tasks(left_out: int, independent: int) -> str | None:
    parts = [f"{format_count_with_noun(left_out, 'task')} further from the present work"] if left_out else []
    parts += [f"{format_count_with_noun(independent, 'task')} without dependencies"] if independent else []
    return f"Not shown: {', and '.join(parts)}." if parts else None


# --- which tasks are shown --------------------------------------------------------------------------------------------


def _choose_tasks_for_truncated_graph(
    source: BoardViewInputs, connected: Sequence[str], dependents: Mapping[str, list[str]], focus: str | None
) -> list[str]:
    """Choose the tasks for a dependency graph that is too large to show in full.

    Prefer the tasks nearest to the task ``focus`` and to the active and ready tasks. If there are no such tasks, prefer
    those nearest to the newest tasks.
    """
    board = source.board
    tasks = source.board.tasks
    is_connected = set(connected)
    present = [name for name in (focus, *board.active, *board.ready) if name and name in is_connected]
    starts = [(name, 0) for name in (present or connected[::-1])[:GRAPH_NODES_MAX]]
    # Taken in this order: the first starting points and what is near them, finished tasks, more starting points.
    near = deque(starts[:_PRIORITY_START_NODES])
    finished = deque[tuple[str, int]]()
    later = deque(starts[_PRIORITY_START_NODES:])
    chosen: dict[str, None] = {}
    while len(chosen) < GRAPH_NODES_MAX and (waiting := near or finished or later):
        name, distance = waiting.popleft()
        if name in chosen or distance >= GRAPH_DISTANCE_MAX or tasks[name].removed:
            continue
        chosen[name] = None
        for other in chain(tasks[name].after, dependents.get(name, [])[:GRAPH_NODES_MAX]):
            (finished if distance and tasks[other].is_finished else near).append((other, distance + 1))
    return list(chosen)


# --- where they are drawn ---------------------------------------------------------------------------------------------


def compute_graph_positions(
    after: Mapping[str, list[str]], tasks: Mapping[str, BoardTask]
) -> dict[str, tuple[int, int]]:
    """Compute the layer and row of each task in the dependency graph ``after``.

    Unconnected groups of tasks are stacked vertically, and groups with unfinished tasks come first.
    """
    layers: dict[str, int] = {}
    for name in TopologicalSorter(after).static_order():
        layers[name] = max((layers[first] + 1 for first in after[name]), default=0)
    following: defaultdict[str, list[str]] = defaultdict(list)
    for name, firsts in after.items():
        for first in firsts:
            following[first].append(name)
    for name in sorted(layers, key=layers.__getitem__, reverse=True):  # short edges cross fewer others
        layers[name] = min((layers[each] - 1 for each in following[name]), default=layers[name])
    groups = _find_connected_components(sorted(after, key=lambda name: tasks[name].number), after, following)
    places: dict[str, tuple[int, int]] = {}
    top = 0
    for group in sorted(groups, key=lambda group: all(tasks[name].is_finished for name in group)):
        rows = _assign_graph_rows(group, layers, after)
        places |= {name: (layers[name], top + row) for name, row in rows.items()}
        top += max(rows.values()) + 1
    return places


def _find_connected_components(names: Iterable[str], *neighbours: Mapping[str, list[str]]) -> list[list[str]]:
    """Return the connected components of the graph whose nodes are ``names`` and whose edges are in ``neighbours``.

    Within a component, tasks with a common neighbour are listed close to each other.
    """
    groups = []
    seen = set()
    for start in names:
        group = []
        waiting = [start]
        while waiting:
            if (name := waiting.pop()) not in seen:
                seen.add(name)
                group.append(name)
                waiting += (each for kind in reversed(neighbours) for each in reversed(kind[name]))
        groups += [group] if group else []
    return groups


def _assign_graph_rows(
    group: Sequence[str], layers: Mapping[str, int], after: Mapping[str, list[str]]
) -> dict[str, int]:
    """Assign rows layer by layer. Each task gets the free row that is nearest to the mean row of its dependencies."""
    by_layer: defaultdict[int, list[str]] = defaultdict(list)
    for name in group:
        by_layer[layers[name]].append(name)
    rows: dict[str, int] = {}
    for _, names in sorted(by_layer.items()):
        wanted = {name: sum(rows[each] for each in after[name]) / len(after[name]) for name in names if after[name]}
        free = 0
        for name in sorted(names, key=lambda name: wanted.get(name, len(group))):
            rows[name] = max(free, int(wanted.get(name, 0)))
            free = rows[name] + 1
    return rows
