"""Indexes over all projects, so that a list or a lookup costs as much as its answer, however much the cluster holds.

They are derived from the committed state, and kept only in memory. Applying a log entry merely notes which projects
have changed. The next reader brings the index up to date, so a node that nobody asks pays nothing, and only the first
reader after a start waits for all projects to be read.
"""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from enum import IntEnum
from typing import Any, NamedTuple, TypeVar

from cluster.network.repositories import place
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
"""What WHOOSH's callers call each state of a task."""
STEPS_BETWEEN_PAUSES = 32

AnyTask = Task | BoardTask | FinishedTask
Key = TypeVar("Key", bound=str | tuple[Any, ...])


class Index(ABC):
    """Follows the projects that somebody has created. Read it right after ``refresh``, with no await in between."""

    def __init__(self, machine: Machine, clock: Clock) -> None:
        self._machine, self._clock = machine, clock
        self._projects: dict[str, Project] = {}
        """Each project as it was indexed."""
        self._changed = set(machine.project_ids())
        self._work: Iterator[None] = iter(())
        self._lock = asyncio.Lock()

    def on_applied(self, applied: Applied) -> None:
        """Note the projects that an entry has changed."""
        self._changed.update(record.project for record, _ in applied.records)

    async def refresh(self) -> None:
        """Take in everything that was applied before this call. Other requests are served in between."""
        async with self._lock:
            await self._finish()  # what a caller that has hung up left undone
            self._work, self._changed = self._follow(sorted(self._changed - {CLUSTER, DEFAULT_PROJECT})), set()
            await self._finish()

    def regions(self, project_id: str) -> ProjectRegions:
        """The state of a project that the index reflects."""
        return as_project(self._projects[project_id].regions)

    async def _finish(self) -> None:
        for steps, _ in enumerate(self._work, 1):
            if steps % STEPS_BETWEEN_PAUSES == 0:
                await self._clock.sleep(0)

    def _follow(self, project_ids: list[str]) -> Iterator[None]:
        for project_id in project_ids:
            if (project := self._machine.project(project_id)) is not None:
                before = self._projects.get(project_id) or state.absent(project_id)
                self._projects[project_id] = project
                yield from self._update(before, project)

    @abstractmethod
    def _update(self, before: Project, after: Project) -> Iterator[None]:
        """Index the change of one project, with a yield after each small step."""


class ProjectIndex(Index):
    """The projects in order, by repository, and by the members of their councils."""

    def __init__(self, machine: Machine, clock: Clock) -> None:
        super().__init__(machine, clock)
        self.ids: list[str] = []
        self.with_council: list[str] = []
        self._by_place: dict[str, list[str]] = {}
        self._by_member: dict[str, list[str]] = {}

    def of_repository(self, address: str) -> Sequence[str]:
        """The projects of a repository, however they spell its address."""
        return self._by_place.get(place(address), ())

    def of_member(self, principal: str) -> Sequence[str]:
        """The projects in whose council somebody sits."""
        return self._by_member.get(principal, ())

    def _update(self, before: Project, after: Project) -> Iterator[None]:
        old, new = as_project(before.regions), as_project(after.regions)
        _include(self.ids, after.id, True)
        if (old.meta.repository, old.council.members) != (new.meta.repository, new.council.members):
            _include(self.with_council, after.id, bool(new.council.members))
            for regions, is_included in ((old, False), (new, True)):
                if regions.meta.repository:
                    _include(self._by_place.setdefault(place(regions.meta.repository), []), after.id, is_included)
                for member in regions.council.members:
                    _include(self._by_member.setdefault(member.principal, []), after.id, is_included)
        yield


class Place(IntEnum):
    """Where a project keeps a task."""

    PLAN = 0
    BOARD = 1
    RESULTS = 2

    def tasks(self, regions: ProjectRegions) -> MerkleMap[Any]:
        """The tasks in this place."""
        return (regions.execution.tasks, regions.tasks.entries, regions.results.entries)[self]


_CLAIMED_BY = {Place.PLAN: "EXECUTION_TASK_CLAIMED", Place.BOARD: "TASK_CLAIMED"}


class TaskKey(NamedTuple):
    """Identifies a task. Lists are in the order of these keys."""

    project: str
    name: str
    place: Place


class TasksByStatus(Index):
    """The tasks of all projects. The status ``open`` lists only those that an agent can claim now.

    Tasks that were removed after the retention period are only counted.
    """

    def __init__(self, machine: Machine, clock: Clock) -> None:
        super().__init__(machine, clock)
        self.all: list[TaskKey] = []
        self.by_status: dict[str, list[TaskKey]] = {status: [] for status in STATUS.values()}
        self.removed = 0
        self._waiting: dict[TaskKey, set[TaskKey]] = {}
        """For a task of a board, the open tasks that come after it."""

    def task(self, key: TaskKey) -> AnyTask:
        """A listed task."""
        task = _task(self.regions(key.project), key)
        assert task is not None, "it is listed"
        return task

    def _update(self, before: Project, after: Project) -> Iterator[None]:
        old, new = as_project(before.regions), as_project(after.regions)
        self.removed += new.results.removed - old.results.removed
        for where in Place:
            tasks = where.tasks(new)
            keys = {TaskKey(after.id, name, where) for name, _ in tasks.changes_since(where.tasks(old))}
            if not (tasks or keys):
                continue
            keys.update(*(self._waiting.get(key, ()) for key in keys))
            takes_claims = self._takes_claims(after, where)
            if takes_claims != self._takes_claims(before, where):
                keys.update(TaskKey(after.id, name, where) for name, _ in tasks.where(_is_open))
            for key in sorted(keys):
                self._move(key, old, new, takes_claims=takes_claims)
                yield
        yield

    def _takes_claims(self, project: Project, where: Place) -> bool:
        transitions = self._machine.chart.project.transitions
        return where in _CLAIMED_BY and not any(holds(transitions[_CLAIMED_BY[where]], project))

    def _move(self, key: TaskKey, old: ProjectRegions, new: ProjectRegions, *, takes_claims: bool) -> None:
        was, task = _task(old, key), _task(new, key)
        self.removed += _is_removed(task) - _is_removed(was)
        was, task = (None if _is_removed(each) else each for each in (was, task))
        _include(self.all, key, task is not None)
        if was is not None:
            _include(self.by_status[_status(was)], key, False)
            for other in _dependencies(key, was):
                self._waiting[other].remove(key)
                if not self._waiting[other]:
                    del self._waiting[other]
        if task is not None:
            waits = isinstance(task, BoardTask) and task.waits_for(new.tasks.entries)
            _include(self.by_status[_status(task)], key, not _is_open(task) or (takes_claims and not waits))
            for other in _dependencies(key, task):
                self._waiting.setdefault(other, set()).add(key)


def _task(regions: ProjectRegions, key: TaskKey) -> AnyTask | None:
    return key.place.tasks(regions).get(key.name)


def _status(task: AnyTask) -> str:
    return STATUS[task.task.state if isinstance(task, FinishedTask) else task.state]


def _is_removed(task: AnyTask | None) -> bool:
    return isinstance(task, BoardTask) and bool(task.removed)


def _is_open(task: AnyTask) -> bool:
    return _status(task) == "open"


def _dependencies(key: TaskKey, task: AnyTask) -> set[TaskKey]:
    """The tasks after which an open task comes."""
    return {key._replace(name=name) for name in task.after} if isinstance(task, BoardTask) and _is_open(task) else set()


def _include(keys: list[Key], key: Key, is_included: bool) -> None:
    """Let a sorted list have a key, or not have it."""
    position = bisect_left(keys, key)
    is_there = position < len(keys) and keys[position] == key
    if is_included and not is_there:
        keys.insert(position, key)
    elif is_there and not is_included:
        del keys[position]
