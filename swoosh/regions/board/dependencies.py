"""Follows the dependencies between tasks, and finds cycles in them."""

from collections.abc import Mapping

from swoosh.state import BoardTask

DependencyGraph = Mapping[str, tuple[str, ...]]
"""Maps the id of each task to the ids of the tasks that it depends on."""


def is_or_depends_on_task(tasks: Mapping[str, BoardTask], name: str, other: str) -> bool:
    """Return whether the task ``name`` is the task ``other``, or depends on it directly or indirectly."""
    found, waiting = {name}, [name]
    while waiting:
        for each in tasks[waiting.pop()].after:
            if each not in found:
                found.add(each)
                waiting.append(each)
    return other in found


def describe_unknown_dependencies(graph: DependencyGraph, tasks: Mapping[str, BoardTask]) -> list[str]:
    """Return a sentence for each dependency that is neither in the graph nor among the board's tasks."""
    return [
        f"task {name} waits for {other[:80]}, which is not on the board"
        for name, others in graph.items()
        for other in others
        if other not in graph and other not in tasks
    ]


def find_tasks_blocked_by_cycles(graph: DependencyGraph) -> list[str]:
    """Return the ids of the tasks in ``graph`` that can never begin, because they are in a dependency cycle or
    depend on a task in a cycle. The search takes linear time.
    """
    missing = {name: sum(other in graph for other in others) for name, others in graph.items()}
    dependents: dict[str, list[str]] = {}
    for name, others in graph.items():
        for other in others:
            dependents.setdefault(other, []).append(name)
    free = [name for name, count in missing.items() if not count]
    while free:
        for name in dependents.get(free.pop(), ()):
            missing[name] -= 1
            if not missing[name]:
                free.append(name)
    return sorted(name for name, count in missing.items() if count)


def add_transitive_dependencies(graph: DependencyGraph, tasks: Mapping[str, BoardTask]) -> DependencyGraph:
    """Return a copy of ``graph`` that is extended by all direct and indirect dependencies of its tasks.

    The added tasks, and their own dependencies, are looked up in ``tasks``.
    """
    found, waiting = dict(graph), [other for others in graph.values() for other in others]
    while waiting:
        if (name := waiting.pop()) not in found:
            found[name] = tasks[name].after
            waiting += found[name]
    return found
