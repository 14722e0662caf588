"""What dropping a task means for the tasks that come after it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from graphlib import TopologicalSorter

from cluster.agents.policy.tasks.revert import dependents
from cluster.agents.policy.text import listed
from swoosh.state import BoardTask, TaskState

_UNBEGUN = (TaskState.OPEN, TaskState.STUCK)


def directly_after(name: str, tasks: Mapping[str, BoardTask]) -> list[str]:
    """The open and stuck tasks that come directly after this one."""
    return [other for other, task in tasks.items() if name in task.after and task.state in _UNBEGUN]


def all_waiting_for(name: str, tasks: Mapping[str, BoardTask]) -> list[str]:
    """The tasks that this one holds up, directly or not. Each comes behind its dependencies."""
    if name not in tasks or tasks[name].is_finished:
        return []
    unbegun = {other: task for other, task in tasks.items() if task.state in _UNBEGUN}
    graph = {other: tasks[other].after for other in dependents({name}, unbegun)}
    return [other for other in TopologicalSorter(graph).static_order() if other in graph]


def drop_warning(dropped: str, waiting: Sequence[str]) -> str:
    """What to tell a person who has dropped a task for which others were waiting."""
    return f"The tasks after {dropped} go on without that work: {listed(waiting)}."
