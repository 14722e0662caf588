"""Checks the plans that `swoosh up --tasks` names, so that a wrong one is refused before anything is made."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path

from cluster.agents.plans.checklist import Entry, has_items, new_tasks, open_items


def entries_of(plans: Mapping[Path, str], say: Callable[[str], None], *, first_start: bool) -> list[Entry]:
    """The open items of these Markdown files, which are given with their text.

    After the first start, all items of a plan may be ticked off, and an item may wait for a task on the board.

    Raises:
        ValueError: a plan has no open item, two items have the same name, or one waits for an unknown task.
    """
    entries: list[Entry] = []
    for path, markdown in plans.items():
        found = list(open_items(markdown))
        if not found and (first_start or not has_items(markdown)):
            raise ValueError(f"{path} has no open item: write a line like `- [ ] Do this` for each task")
        if not found:
            say(f"All items of {path} are ticked off, so it adds no task.")
        entries += found
    tasks = new_tasks(entries, ())
    names = {task["id"] for task in tasks}
    for task in tasks if first_start else ():
        for missing in (name for name in task["after"] if name not in names):
            raise ValueError(
                f"task {task['id']} waits for {missing}, which is not in the list; mark it with {{#{missing}}}"
            )
    return entries
