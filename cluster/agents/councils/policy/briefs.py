"""Decides which brief a file belongs to, which tasks are its work, and which edits of a brief are a revision."""

import re
from collections.abc import Mapping
from graphlib import TopologicalSorter

from cluster.agents.policy.plans.goals import NewGoal
from cluster.agents.policy.tasks.task_brief import is_brief_implied
from swoosh.briefs import get_newest_text
from swoosh.state import BoardTask

_TICK_PATTERN = re.compile(r"(?m)^([> \t]*(?:[-+*]|\d+[.)])[ \t]+)\[[xX]\]")


def find_brief_from_file(file: str, tasks: Mapping[str, BoardTask]) -> str | None:
    """Return the id of the newest brief that was read from ``file``."""
    names = (name for name, task in tasks.items() if task.brief and task.brief.file == file)
    return max(names, key=lambda name: tasks[name].number, default=None)


def list_brief_work(name: str, tasks: Mapping[str, BoardTask]) -> list[str]:
    """List the brief ``name``, its tasks, its verification and agents' follow-ups, each after its dependencies."""
    goal = tasks[name]
    own = (each for each, task in tasks.items() if name in (each, task.part_of) or is_brief_implied(task, name, goal))
    graph = {each: tasks[each].after for each in sorted(own, key=lambda each: tasks[each].number)}
    return [each for each in TopologicalSorter(graph).static_order() if each in graph]


def choose_unused_brief_id(goal: NewGoal, tasks: Mapping[str, BoardTask]) -> str:
    """Return the id for a new brief. It gets a number if an earlier brief had the same text."""
    return f"{goal.id}-{len(tasks)}" if goal.id in tasks else goal.id


def has_same_words(before: str, now: str) -> bool:
    """Return whether two texts of a brief differ only in ticked checkboxes and white space, which is no revision."""
    return _TICK_PATTERN.sub(r"\1[ ]", before).split() == _TICK_PATTERN.sub(r"\1[ ]", now).split()


def has_text_of(task: BoardTask, goal: NewGoal) -> bool:
    """Return whether the newest revision of the brief ``task`` has the same words as ``goal``."""
    return has_same_words(get_newest_text(task), f"{goal.title}\n{goal.text}")
