"""Keeps indexes over all projects, so that the cost of a query depends on its result and not on the cluster's size.

The indexes are derived from the committed state, and kept only in memory. Applying a log entry merely notes which
projects have changed, and the next reader brings the index up to date. So an index costs nothing on a node that has no
readers, and only the first reader after a start waits for all projects to be read.
"""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from enum import IntEnum
from typing import Any, NamedTuple, TypeVar

from cluster.network.repositories import normalize_repository_address
from cluster.runtime.clock import Clock
from swoosh import state
from swoosh.machine import Applied, Machine
from swoosh.merkle import MerkleMap
from swoosh.outlook import holds
from swoosh.proposal import CLUSTER, DEFAULT_PROJECT
from swoosh.state import BoardTask, FinishedTask, Project, ProjectRegions, Task, as_project

STATUS = {
    "OPEN": "open",
    "CLAIMED": "claimed",
    **dict.fromkeys(("DONE", "ACCEPTED", "MERGED"), "completed"),
    "STUCK": "blocked",
    "DROPPED": "cancelled",
}
"""Maps each state of a task to the status by which WHOOSH's callers know it."""
STEPS_BETWEEN_PAUSES = 32

AnyTask = Task | BoardTask | FinishedTask
SortKeyT = TypeVar("SortKeyT", bound=str | tuple[Any, ...])


class LazyProjectIndex(ABC):
    """Keeps an in-memory index over the projects that callers have created, and updates it on demand.

    Read the index right after ``reindex_changed_projects``, with no await in between.
    """

    def __init__(self, machine: Machine, clock: Clock) -> None:
        self._machine, self._clock = machine, clock
        self._projects: dict[str, Project] = {}
        """Each project as it was indexed."""
        self._changed = set(machine.project_ids())
        self._work: Iterator[None] = iter(())
        self._lock = asyncio.Lock()

    def on_applied(self, applied: Applied) -> None:
        """Mark the projects that a log entry has changed, so that the next refresh indexes them again."""
        self._changed.update(record.project for record, _ in applied.records)

    async def reindex_changed_projects(self) -> None:
        """Update the index with everything that was applied before this call. Other requests are served in between."""
        async with self._lock:
            await self._finish_pending_work()  # finish the work of an earlier caller that has disconnected
            self._work, self._changed = (
                self._reindex_projects(sorted(self._changed - {CLUSTER, DEFAULT_PROJECT})),
                set(),
            )
            await self._finish_pending_work()

    def get_indexed_regions(self, project_id: str) -> ProjectRegions:
        """Return a project's state as it was when the project was last indexed."""
        return as_project(self._projects[project_id].regions)

    async def _finish_pending_work(self) -> None:
        for steps, _ in enumerate(self._work, 1):
            if steps % STEPS_BETWEEN_PAUSES == 0:
                await self._clock.sleep(0)

    def _reindex_projects(self, project_ids: list[str]) -> Iterator[None]:
        for project_id in project_ids:
            if (project := self._machine.project(project_id)) is not None:
                before = self._projects.get(project_id) or state.build_uncreated_project_state(project_id)
                self._projects[project_id] = project
                yield from self._update_for_project(before, project)

    @abstractmethod
    def _update_for_project(self, before: Project, after: Project) -> Iterator[None]:
        """Update the index for the change of one project from ``before`` to ``after``.

        Yield after each small step, so that the caller can pause.
        """


class ProjectIndex(LazyProjectIndex):
    """Lists the projects by id, by repository, and by the members of their councils."""

    def __init__(self, machine: Machine, clock: Clock) -> None:
        super().__init__(machine, clock)
        self.ids: list[str] = []
        self.with_council: list[str] = []
        self._by_repository: dict[str, list[str]] = {}
        self._by_member: dict[str, list[str]] = {}

    def find_by_repository(self, address: str) -> Sequence[str]:
        """Return the ids of the projects whose repository is at ``address``, ignoring differences in how the
        address is spelled.
        """
        return self._by_repository.get(normalize_repository_address(address), ())

    def find_by_council_member(self, principal: str) -> Sequence[str]:
        """Return the projects in which the principal is a member of the council."""
        return self._by_member.get(principal, ())

    def _update_for_project(self, before: Project, after: Project) -> Iterator[None]:
        old, new = as_project(before.regions), as_project(after.regions)
        _insert_or_remove_key(self.ids, after.id, True)
        if (old.meta.repository, old.council.members) != (new.meta.repository, new.council.members):
            _insert_or_remove_key(self.with_council, after.id, bool(new.council.members))
            for regions, is_included in ((old, False), (new, True)):
                if regions.meta.repository:
                    _insert_or_remove_key(
                        self._by_repository.setdefault(normalize_repository_address(regions.meta.repository), []),
                        after.id,
                        is_included,
                    )
                for member in regions.council.members:
                    _insert_or_remove_key(self._by_member.setdefault(member.principal, []), after.id, is_included)
        yield


class TaskLocation(IntEnum):
    """Names the part of a project's state that holds a task: the council's plan, the board, or the finished tasks."""

    PLAN = 0
    BOARD = 1
    RESULTS = 2

    def get_tasks(self, regions: ProjectRegions) -> MerkleMap[Any]:
        """Return the tasks that a project holds in this location."""
        return (regions.execution.tasks, regions.tasks.entries, regions.results.entries)[self]


_CLAIM_TRANSITION_BY_LOCATION = {TaskLocation.PLAN: "EXECUTION_TASK_CLAIMED", TaskLocation.BOARD: "TASK_CLAIMED"}


class TaskKey(NamedTuple):
    """Identifies a task by its project, its name and its location.

    The lists of the task index are sorted by these keys.
    """

    project: str
    name: str
    place: TaskLocation


class TaskStatusIndex(LazyProjectIndex):
    """Lists the tasks of all projects by their WHOOSH status.

    The list for the status ``open`` has only the tasks that an agent can claim now.

    Tasks that were removed after the retention period are counted but not listed.
    """

    def __init__(self, machine: Machine, clock: Clock) -> None:
        super().__init__(machine, clock)
        self.all: list[TaskKey] = []
        self.by_status: dict[str, list[TaskKey]] = {status: [] for status in STATUS.values()}
        self.removed = 0
        self._dependents: dict[TaskKey, set[TaskKey]] = {}
        """For each task of a board, the open tasks that depend on it."""

    def get_task(self, key: TaskKey) -> AnyTask:
        """Return the task for a key that this index lists."""
        task = _find_task(self.get_indexed_regions(key.project), key)
        assert task is not None, "it is listed"
        return task

    def _update_for_project(self, before: Project, after: Project) -> Iterator[None]:
        old, new = as_project(before.regions), as_project(after.regions)
        self.removed += new.results.removed - old.results.removed
        for location in TaskLocation:
            tasks = location.get_tasks(new)
            keys = {TaskKey(after.id, name, location) for name, _ in tasks.iter_changes_since(location.get_tasks(old))}
            if not (tasks or keys):
                continue
            keys.update(*(self._dependents.get(key, ()) for key in keys))
            takes_claims = self._are_tasks_claimable_in(after, location)
            if takes_claims != self._are_tasks_claimable_in(before, location):
                keys.update(TaskKey(after.id, name, location) for name, _ in tasks.iter_matching(_is_task_open))
            for key in sorted(keys):
                self._reindex_task(key, old, new, takes_claims=takes_claims)
                yield
        yield

    def _are_tasks_claimable_in(self, project: Project, location: TaskLocation) -> bool:
        transitions = self._machine.chart.project.transitions
        return location in _CLAIM_TRANSITION_BY_LOCATION and not any(
            holds(transitions[_CLAIM_TRANSITION_BY_LOCATION[location]], project)
        )

    def _reindex_task(self, key: TaskKey, old: ProjectRegions, new: ProjectRegions, *, takes_claims: bool) -> None:
        previous, task = _find_task(old, key), _find_task(new, key)
        self.removed += _is_task_removed(task) - _is_task_removed(previous)
        previous, task = (None if _is_task_removed(each) else each for each in (previous, task))
        _insert_or_remove_key(self.all, key, task is not None)
        if previous is not None:
            _insert_or_remove_key(self.by_status[_get_whoosh_status(previous)], key, False)
            for other in _list_open_task_dependencies(key, previous):
                self._dependents[other].remove(key)
                if not self._dependents[other]:
                    del self._dependents[other]
        if task is not None:
            waits = isinstance(task, BoardTask) and task.waits_for(new.tasks.entries)
            _insert_or_remove_key(
                self.by_status[_get_whoosh_status(task)], key, not _is_task_open(task) or (takes_claims and not waits)
            )
            for other in _list_open_task_dependencies(key, task):
                self._dependents.setdefault(other, set()).add(key)


def _find_task(regions: ProjectRegions, key: TaskKey) -> AnyTask | None:
    return key.place.get_tasks(regions).get(key.name)


def _get_whoosh_status(task: AnyTask) -> str:
    return STATUS[task.task.state if isinstance(task, FinishedTask) else task.state]


def _is_task_removed(task: AnyTask | None) -> bool:
    return isinstance(task, BoardTask) and bool(task.removed)


def _is_task_open(task: AnyTask) -> bool:
    return _get_whoosh_status(task) == "open"


def _list_open_task_dependencies(key: TaskKey, task: AnyTask) -> set[TaskKey]:
    """Return the keys of the tasks on which ``task`` depends, if it is an open task on a board.

    Return an empty set for any other task.
    """
    return (
        {key._replace(name=name) for name in task.after}
        if isinstance(task, BoardTask) and _is_task_open(task)
        else set()
    )


def _insert_or_remove_key(keys: list[SortKeyT], key: SortKeyT, is_included: bool) -> None:
    """Insert a key into a sorted list or remove it, depending on ``is_included``."""
    position = bisect_left(keys, key)
    is_there = position < len(keys) and keys[position] == key
    if is_included and not is_there:
        keys.insert(position, key)
    elif is_there and not is_included:
        del keys[position]
