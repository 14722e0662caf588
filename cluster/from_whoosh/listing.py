"""Keeps WHOOSH's lists of projects and tasks as the comparison has last read them, and says what has changed.

WHOOSH cannot list only its changes. So each reading is compared row by row with the last one, and only the changed rows
are parsed. The work is done in slices, because the leader does it.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from cluster.common import lenient
from cluster.common.received_text import sanitize_text
from cluster.from_whoosh import legacy
from cluster.from_whoosh.legacy import WhooshReadError
from cluster.from_whoosh.lists import ROWS_PER_PAGE
from cluster.network.repositories import RepositoryLookup
from cluster.runtime.clock import Clock
from swoosh.state import BoardTask

JsonRow = dict[str, Any]


class ListedTask(NamedTuple):
    """Holds a row of the list of tasks. A task that names no listed project belongs to one for its repository."""

    row: JsonRow
    project: str
    address: str
    status: str

    @property
    def is_finished(self) -> bool:
        """Return whether the task no longer counts against a board's limit."""
        return self.status == "cancelled" or legacy.STATE_BY_WHOOSH_STATUS.get(self.status) == "DONE"

    def convert_to_board_task(self) -> BoardTask:
        """Return the task as a board would hold it."""
        return legacy.convert_to_board_task(legacy.parse_task_row({**self.row, "status": self.status}))


class ListingChanges(NamedTuple):
    """Names the projects whose rows have changed, and gives the previous row of each changed task, if it had one."""

    projects: Sequence[str]
    tasks: Mapping[str, ListedTask | None]


class WhooshListing:
    """Holds the projects and tasks that WHOOSH lists, by their ids."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self.projects: dict[str, JsonRow] = {}
        self.tasks: dict[str, ListedTask] = {}
        self.unfinished_tasks: Counter[str] = Counter()
        self._tasks_by_address: dict[str, list[str]] = {}
        self._project_by_id: dict[str, str] = {}
        self._project_by_name: dict[str, str] = {}
        self._by_repository = RepositoryLookup[str](())
        self._unlisted_tasks: set[str] = set()
        self._unlisted_projects: set[str] = set()

    def find_project_by_name(self, name: str) -> str:
        """Return the id of the project with this id, council or name, or an empty string."""
        return name if name in self.projects else self._project_by_id.get(name) or self._project_by_name.get(name, "")

    def find_projects_of_repositories(self, addresses: Sequence[str]) -> list[str]:
        """Return the ids of the projects that have one of these repositories."""
        return [name for address in addresses for name in self._by_repository.find(address)]

    def find_tasks_of_issue(self, address: str) -> Sequence[str]:
        """Return the ids of the tasks for the issue with this normalized address, oldest first."""
        return self._tasks_by_address.get(address, ())

    async def update(
        self, projects: Sequence[JsonRow], tasks: Sequence[JsonRow], statuses: Mapping[str, str]
    ) -> ListingChanges:
        """Take a new reading of both lists. ``statuses`` maps WHOOSH's own statuses of tasks to SWOOSH's.

        A row is removed only if two readings lack it, because it may have moved to a page that was already read.

        Raises:
            WhooshReadError: A task has an unknown status. Nothing has changed then.
        """
        changed: dict[str, tuple[JsonRow, str]] = {}
        unlisted = set(self.tasks)
        for number, row in enumerate(tasks, 1):
            await self._pause_after_slice(number)
            name = legacy.get_unmodified_id_field(row, *legacy.TASK_ID_FIELDS)
            unlisted.discard(name)
            if name not in self.tasks or self.tasks[name].row != row:
                changed[name] = row, _translate_status(row, statuses)
        changed_projects = await self._update_projects(projects)
        previous = {name: self._remove_task(name) for name in sorted(unlisted & self._unlisted_tasks)}
        self._unlisted_tasks = unlisted - self._unlisted_tasks
        for number, (name, (row, status)) in enumerate(changed.items(), 1):
            await self._pause_after_slice(number)
            address = legacy.normalize_issue_address(legacy.get_issue_address(row))
            previous[name] = self._set_task(name, ListedTask(row, self._find_project_of_task(row), address, status))
        return ListingChanges(changed_projects, previous)

    async def _pause_after_slice(self, count: int) -> None:
        if count % ROWS_PER_PAGE == 0:
            await self._clock.sleep(0)

    async def _update_projects(self, rows: Sequence[JsonRow]) -> list[str]:
        changed = []
        unlisted = set(self.projects)
        for number, row in enumerate(rows, 1):
            await self._pause_after_slice(number)
            name = legacy.get_project_id(row)
            unlisted.discard(name)
            if (previous := self.projects.get(name)) != row:
                changed.append(name)
                self.projects[name] = row
                self._index_project(name, row, previous)
        for name in sorted(unlisted & self._unlisted_projects):
            del self.projects[name]
            changed.append(name)
        self._unlisted_projects = unlisted - self._unlisted_projects
        return changed

    def _index_project(self, name: str, row: JsonRow, previous: JsonRow | None) -> None:
        self._project_by_id |= {alias: sanitize_text(each) for alias, each in legacy.index_project_ids([row]).items()}
        self._project_by_name.setdefault(lenient.get_first_text_field(row, "name", "project_name"), name)
        if previous is None or legacy.get_repository(previous) != legacy.get_repository(row):
            self._by_repository.add(legacy.get_repository(row), name)

    def _find_project_of_task(self, row: JsonRow) -> str:
        if project := self._project_by_id.get(legacy.get_unmodified_id_field(row, "project_id", "council_id")):
            return project
        repository = legacy.get_repository(row)
        return repository and str(legacy.build_repository_project_row(repository)["id"])

    def _set_task(self, name: str, task: ListedTask) -> ListedTask | None:
        previous = self.tasks.get(name)
        if previous is not None and previous.address != task.address:
            self._remove_task(name)
        if name in self.tasks:
            self.unfinished_tasks[self.tasks[name].project] -= not self.tasks[name].is_finished
        elif task.address:
            self._tasks_by_address.setdefault(task.address, []).append(name)
        self.tasks[name] = task
        self.unfinished_tasks[task.project] += not task.is_finished
        return previous

    def _remove_task(self, name: str) -> ListedTask | None:
        task = self.tasks.pop(name)
        self.unfinished_tasks[task.project] -= not task.is_finished
        if task.address:
            self._tasks_by_address[task.address].remove(name)
        return task


def _translate_status(row: JsonRow, meanings: Mapping[str, str]) -> str:
    """Return SWOOSH's word for a task's status. Raise ``WhooshReadError`` if there is none."""
    status = lenient.get_first_text_field(row, "status").lower()
    if (status := meanings.get(status, status)) not in legacy.KNOWN_STATUSES:
        raise WhooshReadError(f"WHOOSH's tasks cannot be compared: {legacy.explain_unknown_status(status)}")
    return status
