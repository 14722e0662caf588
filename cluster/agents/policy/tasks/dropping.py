"""Finds the tasks that are affected when a task they depend on is dropped."""

from collections.abc import Mapping, Sequence
from graphlib import TopologicalSorter

from cluster.agents.policy.tasks.revert import list_transitive_dependents
from cluster.common.text import format_name_list
from swoosh.state import BoardTask, TaskState

_UNSTARTED_STATES = (TaskState.OPEN, TaskState.STUCK)


def list_direct_dependents(name: str, tasks: Mapping[str, BoardTask]) -> list[str]:
    """List the open and stuck tasks that depend directly on the task ``name``."""
    return [other for other, task in tasks.items() if name in task.after and task.state in _UNSTARTED_STATES]


def list_all_waiting_dependents(name: str, tasks: Mapping[str, BoardTask]) -> list[str]:
    """List the open and stuck tasks that wait for the task ``name``, directly or indirectly.

    Each task comes after its own dependencies.
    """
    if name not in tasks or tasks[name].is_finished:
        return []
    unbegun = {other: task for other, task in tasks.items() if task.state in _UNSTARTED_STATES}
    graph = {other: tasks[other].after for other in list_transitive_dependents({name}, unbegun)}
    return [other for other in TopologicalSorter(graph).static_order() if other in graph]


def format_dropped_dependency_warning(dropped: str, waiting: Sequence[str]) -> str:
    """Format the warning for a person who has dropped a task for which other tasks were waiting."""
    return f"The tasks after {dropped} go on without that work: {format_name_list(waiting)}."
