"""Finds the brief that a task belongs to. Several briefs, and tasks without one, may share a council's board."""

from collections.abc import Mapping

from cluster.agents.policy.tasks.source_issue import is_named_after_issue
from swoosh.briefs import find_recorded_brief, get_brief
from swoosh.state import BoardTask


def find_task_brief(name: str, tasks: Mapping[str, BoardTask]) -> str | None:
    """Return the id of the brief that the task ``name`` is or belongs to."""
    return find_recorded_brief(name, tasks) or find_implied_brief(tasks[name], tasks)


def find_implied_brief(task: BoardTask, tasks: Mapping[str, BoardTask]) -> str | None:
    """Return the id of the newest brief for which ``is_brief_implied`` holds."""
    found = (name for name, goal in tasks.items() if goal.brief and is_brief_implied(task, name, goal))
    return max(found, key=lambda name: tasks[name].number, default=None)


def is_brief_implied(task: BoardTask, name: str, goal: BoardTask) -> bool:
    """Return whether a task without ``part_of`` belongs to the brief ``name``.

    The items of a file name that file instead. And before statechart 10, items and follow-ups named nothing in a
    project that was made for one brief.
    """
    brief = get_brief(goal)
    if task.part_of or task.goal or (task.source and not task.added_by):
        return False
    if brief.file or task.origin:
        return brief.is_checklist and bool(task.origin and task.origin.file == brief.file)
    is_later_work = task.number > goal.number and bool(brief.is_checklist or task.added_by)
    return is_later_work and not is_named_after_issue(name, goal)
