"""Finds the task that comes from an address, without reading all of a large board for each request."""

from dataclasses import dataclass, field

from swoosh.merkle import MerkleMap
from swoosh.removed_tasks import list_source_spellings
from swoosh.state import BoardTask

BOARDS_KEPT = 8
"""An index keeps its board in memory, so few are kept."""
SMALL_BOARD_TASKS_MAX = 200


@dataclass(slots=True)
class _BoardIndex:
    """Maps each source to the ids of the ``tasks`` that have had it."""

    tasks: MerkleMap[BoardTask] = field(default_factory=MerkleMap)
    names: dict[str, set[str]] = field(default_factory=dict)


class TaskSourceIndex:
    """Indexes the tasks of the most recently used large boards by their source."""

    def __init__(self) -> None:
        self._boards: dict[str, _BoardIndex] = {}

    def find_task(self, project: str, tasks: MerkleMap[BoardTask], address: str) -> str | None:
        """Return the id of the newest of a project's ``tasks`` that comes from ``address`` and is not a goal."""
        index = self._boards.pop(project, None) or _BoardIndex()
        for name, task in tasks.iter_changes_since(index.tasks):
            if task and task.source and not task.goal:
                index.names.setdefault(task.source, set()).add(name)
        index.tasks = tasks
        if len(tasks) > SMALL_BOARD_TASKS_MAX:
            self._boards[project] = index
            if len(self._boards) > BOARDS_KEPT:
                del self._boards[next(iter(self._boards))]
        found = [
            name
            for source in list_source_spellings(address)
            for name in index.names.get(source, ())
            if name in tasks and tasks[name].source == source
        ]
        return max(found, key=lambda name: tasks[name].number, default=None)
