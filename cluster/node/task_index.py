"""Lists the tasks of all projects by their WHOOSH status, and by their labels.

A project in memory has sorted lists of its tasks' names, which follow its changes. For any other project, the lists are
compressed to a few bytes per task, and only the tasks of the requested page are read from the store.
"""

import zlib
from collections import Counter, defaultdict
from collections.abc import Generator, Iterator, Mapping, Sequence
from functools import partial
from operator import attrgetter
from typing import NamedTuple

import msgspec

from cluster.node.indexes import PROJECTS_BETWEEN_PAUSES, LazyProjectIndex, insert_or_remove_key
from cluster.runtime.clock import Clock
from cluster.storage.project_summaries import scan_project
from swoosh import state
from swoosh.chart import Chart
from swoosh.machine import Machine
from swoosh.state import (
    BoardTask,
    FinishedTask,
    Project,
    ProjectOutline,
    ProjectRegions,
    Task,
    TaskLocation,
    as_project,
)
from swoosh.status.outlook import holds

STATUS = {
    "OPEN": "open",
    "CLAIMED": "claimed",
    **dict.fromkeys(("DONE", "ACCEPTED", "MERGED"), "completed"),
    "STUCK": "blocked",
    "DROPPED": "cancelled",
}
"""Maps each state of a task to the status by which WHOOSH's callers know it."""
ANY_STATUS = "any"
KEYS_PER_BLOCK = 512
_CLAIM_TRANSITION_BY_LOCATION = {TaskLocation.PLAN: "EXECUTION_TASK_CLAIMED", TaskLocation.BOARD: "TASK_CLAIMED"}


AnyTask = Task | BoardTask | FinishedTask
_ListName = tuple[str, str]
"""A status, and a label or an empty text."""


class TaskFilter(NamedTuple):
    """Selects tasks. An empty ``label`` or ``project`` selects all."""

    status: str = ANY_STATUS
    label: str = ""
    project: str = ""

    @property
    def list_name(self) -> _ListName:
        """Return the name of the list that has a project's selected tasks."""
        return (self.status, self.label)


class TaskKey(NamedTuple):
    """Identifies a task within its project. The lists are sorted by these keys."""

    name: str
    place: TaskLocation


class ListedTask(NamedTuple):
    """Holds a task of a page, with the regions of its project."""

    project: str
    regions: ProjectRegions
    name: str
    task: AnyTask


class TaskPage(NamedTuple):
    """Holds a part of a list of ``total`` tasks. ``removed`` counts the tasks whose retention period has ended."""

    tasks: list[ListedTask]
    total: int
    removed: int


class _CompressedLists(NamedTuple):
    """Holds the lists of a project that is not in memory, as blocks of ``KEYS_PER_BLOCK`` keys."""

    state_hash: str
    blocks: Mapping[_ListName, tuple[bytes, ...]]
    counts: Mapping[_ListName, int]
    removed: int

    @classmethod
    def from_keys(cls, state_hash: str, keys: Mapping[_ListName, Sequence[TaskKey]], removed: int) -> _CompressedLists:
        blocks = {name: tuple(_compress_keys(listed)) for name, listed in keys.items()}
        return cls(state_hash, blocks, {name: len(keys[name]) for name in blocks}, removed)

    def get_keys(self, name: _ListName, start: int, limit: int) -> list[TaskKey]:
        first, skipped = divmod(start, KEYS_PER_BLOCK)
        blocks = self.blocks[name][first : (start + limit - 1) // KEYS_PER_BLOCK + 1]
        keys = [key for each in blocks for key in msgspec.msgpack.decode(zlib.decompress(each), type=list[TaskKey])]
        return keys[skipped : skipped + limit]


class _UpdatableLists:
    """Holds the lists of a project in memory. An update costs only as much as the project has changed."""

    def __init__(self, project_id: str) -> None:
        self.project = state.build_uncreated_project_state(project_id)
        self.keys: dict[_ListName, list[TaskKey]] = {}
        self.counts: Mapping[_ListName, int] = {}
        self.removed = 0
        self._dependents: dict[TaskKey, set[TaskKey]] = {}
        """For each task of the board, the open tasks that depend on it."""

    def get_keys(self, name: _ListName, start: int, limit: int) -> list[TaskKey]:
        return self.keys[name][start : start + limit]

    def update_in_steps(self, chart: Chart, after: Project) -> Iterator[None]:
        before = self.project
        self.project = after
        old, new = as_project(before.regions), as_project(after.regions)
        self.removed += new.results.removed - old.results.removed
        for location in TaskLocation:
            tasks = location.get_tasks(new)
            keys = set[TaskKey]()
            for name, _ in tasks.iter_changes_since(location.get_tasks(old)):
                keys.add(TaskKey(name, location))
                yield
            if not (tasks or keys):
                continue
            keys.update(*filter(None, map(self._dependents.get, keys)))
            takes_claims = _are_tasks_claimable(chart, after, location)
            if takes_claims != _are_tasks_claimable(chart, before, location):
                for name, task in tasks.entries():
                    if _is_task_open(task):
                        keys.add(TaskKey(name, location))
                    yield
            for key in sorted(keys, key=attrgetter("name")):
                self._reindex_task(key, old, new, takes_claims=takes_claims)
                yield
        self.counts = {name: len(listed) for name, listed in self.keys.items()}

    def _reindex_task(self, key: TaskKey, old: ProjectRegions, new: ProjectRegions, *, takes_claims: bool) -> None:
        previous = _find_task(old, key)
        task = _find_task(new, key)
        self.removed += _is_task_removed(task) - _is_task_removed(previous)
        previous, task = (None if _is_task_removed(each) else each for each in (previous, task))
        lists = [] if task is None else _name_lists(task, _is_listed_by_status(task, new, takes_claims=takes_claims))
        if previous is not None:
            for name in _name_lists(previous, True):
                if name not in lists:
                    _update_list(self.keys, name, key, False)
            for other in _list_open_task_dependencies(key, previous):
                self._dependents[other].remove(key)
                if not self._dependents[other]:
                    del self._dependents[other]
        if task is not None:
            for name in lists:
                _update_list(self.keys, name, key, True)
            for other in _list_open_task_dependencies(key, task):
                self._dependents.setdefault(other, set()).add(key)


_ProjectLists = _UpdatableLists | _CompressedLists


class TaskStatusIndex(LazyProjectIndex):
    """Lists the tasks of all projects by their WHOOSH status.

    The list for the status ``open`` has only the tasks that an agent can claim now.

    Tasks that were removed after the retention period are counted but not listed.
    """

    def __init__(self, machine: Machine, clock: Clock) -> None:
        super().__init__(machine, clock)
        self._lists: dict[str, _ProjectLists] = {}
        self._projects_by_list: dict[_ListName, list[str]] = {}
        self._totals = Counter[_ListName]()
        self._removed = 0
        machine.cache.on_evicted.append(lambda project: self._compress_lists(project.id))

    async def read_page(self, wanted: TaskFilter, offset: int, limit: int) -> TaskPage:
        """Return up to ``limit`` of the ``wanted`` tasks, sorted by project and name."""
        while True:
            await self.reindex_changed_projects()
            total = self.count_tasks(wanted)
            lists = self._lists.get(wanted.project)
            removed = self._removed if not wanted.project else lists.removed if lists else 0
            if (tasks := await self._read_tasks(list(self._select_keys(wanted, offset, limit)))) is not None:
                return TaskPage(tasks, total, removed)
            await self._clock.sleep(0)

    def count_tasks(self, wanted: TaskFilter) -> int:
        """Return how many tasks are ``wanted``. Call this right after ``reindex_changed_projects``."""
        if not wanted.project:
            return self._totals[wanted.list_name]
        lists = self._lists.get(wanted.project)
        return lists.counts.get(wanted.list_name, 0) if lists else 0

    def _select_keys(
        self, wanted: TaskFilter, offset: int, limit: int
    ) -> Iterator[tuple[str, Project | _CompressedLists, list[TaskKey]]]:
        """Yield each project of a page, with the state or lists from which its keys were taken, and these keys."""
        if not self.count_tasks(wanted):
            return
        name = wanted.list_name
        for project_id in [wanted.project] if wanted.project else self._projects_by_list[name]:
            lists = self._lists[project_id]
            if offset >= lists.counts[name]:
                offset -= lists.counts[name]
                continue
            keys = lists.get_keys(name, offset, limit)
            yield project_id, lists.project if isinstance(lists, _UpdatableLists) else lists, keys
            offset = 0
            limit = limit - len(keys)
            if not limit:
                return

    async def _read_tasks(
        self, page: list[tuple[str, Project | _CompressedLists, list[TaskKey]]]
    ) -> list[ListedTask] | None:
        """Read the tasks of a page. Return None if the store no longer has them as they were indexed."""
        tasks = []
        for number, (project_id, indexed, keys) in enumerate(page, 1):
            project = indexed if isinstance(indexed, Project) else self._machine.read_outline(project_id)
            if project is None or project.state_hash != indexed.state_hash:
                return None
            regions = as_project(project.regions)
            tasks += [ListedTask(project_id, regions, name, place.get_tasks(regions)[name]) for name, place in keys]
            if project is not indexed and number % PROJECTS_BETWEEN_PAUSES == 0:
                await self._clock.sleep(0)
        return tasks

    async def _reindex_project(self, project_id: str) -> None:
        previous = self._lists.pop(project_id, None)  # so a caller that disconnects leaves no half-updated lists
        if previous is not None:
            self._count_lists(project_id, previous, -1)
        _, lists = await scan_project(self._machine, self._clock, project_id, partial(self._build_lists, previous))
        self._lists[project_id] = lists
        self._count_lists(project_id, lists, 1)
        if self._machine.needs_loading(project_id):
            self._compress_lists(project_id)

    def _build_lists(
        self, previous: _ProjectLists | None, outline: ProjectOutline
    ) -> Generator[None, None, _ProjectLists]:
        project = self._machine.cache.peek(outline.id)
        if project is None:
            return (yield from _list_stored_tasks(self._machine.chart, outline))
        lists = previous if isinstance(previous, _UpdatableLists) else _UpdatableLists(project.id)
        yield from lists.update_in_steps(self._machine.chart, project)
        return lists

    def _count_lists(self, project_id: str, lists: _ProjectLists, sign: int) -> None:
        self._removed += sign * lists.removed
        for name, count in lists.counts.items():
            self._totals[name] += sign * count
            if not self._totals[name]:
                del self._totals[name]
            _update_list(self._projects_by_list, name, project_id, sign > 0)

    def _compress_lists(self, project_id: str) -> None:
        if isinstance(lists := self._lists.get(project_id), _UpdatableLists):
            self._lists[project_id] = _CompressedLists.from_keys(lists.project.state_hash, lists.keys, lists.removed)


def _list_stored_tasks(chart: Chart, outline: ProjectOutline) -> Generator[None, None, _CompressedLists]:
    regions = as_project(outline.regions)
    keys = defaultdict[_ListName, list[TaskKey]](list)
    removed = regions.results.removed
    for location in TaskLocation:
        takes_claims = None
        for name, task in location.get_tasks(regions).entries():
            if takes_claims is None:
                takes_claims = _are_tasks_claimable(chart, outline, location)
            if _is_task_removed(task):
                removed += 1
            else:
                for each in _name_lists(task, _is_listed_by_status(task, regions, takes_claims=takes_claims)):
                    keys[each].append(TaskKey(name, location))
            yield
    return _CompressedLists.from_keys(outline.state_hash, {each: sorted(keys[each]) for each in keys}, removed)


def get_whoosh_labels(task: AnyTask) -> Sequence[str]:
    """Return the labels by which WHOOSH's callers know a task, which are those of its issue if it has one."""
    if not isinstance(task, BoardTask):
        return ()
    return task.issue.labels if task.issue else task.labels or ()


def _name_lists(task: AnyTask, is_listed_by_status: bool) -> list[_ListName]:
    statuses = (ANY_STATUS, _get_whoosh_status(task)) if is_listed_by_status else (ANY_STATUS,)
    return [(status, label) for label in dict.fromkeys(("", *get_whoosh_labels(task))) for status in statuses]


def _update_list[K: str | TaskKey](lists: dict[_ListName, list[K]], name: _ListName, key: K, is_listed: bool) -> None:
    """Put ``key`` into a list, or take it out. An empty list is removed, since labels come and go."""
    insert_or_remove_key(lists.setdefault(name, []), key, is_listed)
    if not lists[name]:
        del lists[name]


def _compress_keys(keys: Sequence[TaskKey]) -> Iterator[bytes]:
    for start in range(0, len(keys), KEYS_PER_BLOCK):
        yield zlib.compress(msgspec.msgpack.encode(keys[start : start + KEYS_PER_BLOCK]), zlib.Z_BEST_SPEED)


def _are_tasks_claimable(chart: Chart, project: ProjectOutline, location: TaskLocation) -> bool:
    claim = chart.project.transitions.get(_CLAIM_TRANSITION_BY_LOCATION.get(location, ""))
    return claim is not None and not any(holds(claim, project))


def _is_listed_by_status(task: AnyTask, regions: ProjectRegions, *, takes_claims: bool) -> bool:
    if not _is_task_open(task):
        return True
    return takes_claims and not (isinstance(task, BoardTask) and task.waits_for(regions.tasks.entries))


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
