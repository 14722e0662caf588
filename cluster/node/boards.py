"""Caches the task boards of projects, so that reading a board again costs only as much as its changes.

All cached data is derived from committed state, and none of it is hashed or stored. Each cache entry is built when it
is first needed.
"""

from collections import OrderedDict
from collections.abc import Generator
from itertools import islice

from swoosh.board_council import BoardCouncil
from swoosh.client.board_view import sort_by_task_number
from swoosh.client.task_index import IndexedTasks, TaskIndex
from swoosh.client.tasks import BoardSnapshot, FullBoardSnapshot
from swoosh.machine import Machine
from swoosh.merkle import MerkleMap
from swoosh.retention import get_last_erasure
from swoosh.state import (
    BoardTask,
    MergeQueue,
    Project,
    ProjectOutline,
    ProjectUsage,
    Tasks,
    as_project,
    find_project_hold,
)

BOARD_VERSIONS_MAX = 4_096
"""A node keeps this many earlier board versions, counted over all projects.

Each version takes only a few KiB, since versions share their unchanged data.
"""
TASKS_PER_SLICE = 500
PROJECTS_PER_SCAN_MAX = 200
UNUSED_BOARD_VERSION = "unused"
"""This is the version of a board on which no step has been taken yet.

Such a board has no hash that could serve as its version.
"""


def get_board_version(project: Project) -> str:
    """Return the version of a project's board, which is the hash of its region `Tasks`."""
    return project.region_hashes.get("Tasks", UNUSED_BOARD_VERSION)


def _has_board(project: ProjectOutline) -> bool:
    return "Tasks" in project.regions.epoch and get_last_erasure(project.regions) is None


class BoardVersionCache:
    """Caches the recent versions of each board that has been read on this node.

    From the first read of a board on, the cache keeps every version that the node applies, and not only the versions
    that it serves. So a reader may ask for the changes since a version that it got from another node.
    """

    def __init__(self) -> None:
        self._current: dict[str, tuple[str, Tasks]] = {}
        self._earlier: OrderedDict[tuple[str, str], Tasks] = OrderedDict()

    def is_tracked(self, project_id: str) -> bool:
        """Return whether the versions of this project's board are kept."""
        return project_id in self._current

    def record_version(self, project: Project) -> None:
        """Record the current version of a project's board, and track the board from now on."""
        version = get_board_version(project)
        last = self._current.get(project.id)
        self._current[project.id] = version, as_project(project.regions).tasks
        if last is not None and last[0] != version:
            self._earlier[project.id, last[0]] = last[1]
            if len(self._earlier) > BOARD_VERSIONS_MAX:
                self._earlier.popitem(last=False)

    def forget(self, project_id: str) -> None:
        """Drop all versions of a project's board."""
        if self._current.pop(project_id, None) is None:
            return
        for key in [key for key in self._earlier if key[0] == project_id]:
            del self._earlier[key]

    def find_board_at_version(self, project: Project, version: str) -> Tasks | None:
        """Return the project's board as it was at a version, or None if this node does not have that version."""
        self.record_version(project)
        if version == get_board_version(project):
            return as_project(project.regions).tasks
        return self._earlier.get((project.id, version))


class IndexedBoardCache:
    """Caches the tasks of each board that was read, in the order in which they were added, together with the SDK's
    task index.
    """

    def __init__(self) -> None:
        self._latest: dict[str, tuple[MerkleMap[BoardTask], IndexedTasks]] = {}

    def forget(self, project_id: str) -> None:
        """Drop the cached tasks of a project's board."""
        self._latest.pop(project_id, None)

    def build_snapshot_in_steps(
        self, project: Project, council: BoardCouncil | None = None, *, keep: bool = True
    ) -> Generator[None, None, FullBoardSnapshot]:
        """Build a snapshot of the project's board, and yield between steps so that the caller can do other work.

        The generator returns the snapshot, which later calls do not change.

        With ``keep``, the board's indexed tasks are cached, so that the next call for this project costs only as much
        as the changes made in between.
        """
        board = as_project(project.regions).tasks
        cached = self._latest.get(project.id)
        tasks = _update_indexed_tasks(*cached, board.entries) if cached else None
        if tasks is None:
            tasks = yield from _build_task_index(board.entries)
        if keep:
            self._latest[project.id] = board.entries, tasks
        queue = board.queue or MergeQueue()
        usage = board.usage or ProjectUsage()
        hold = find_project_hold(as_project(project.regions))
        return FullBoardSnapshot(BoardSnapshot(board.rules, tasks, council, hold), queue, usage, board.pools or {})


def _update_indexed_tasks(
    before: MerkleMap[BoardTask], tasks: IndexedTasks, entries: MerkleMap[BoardTask]
) -> IndexedTasks | None:
    """Return the indexed ``tasks``, updated with the changes of the board from ``before`` to ``entries``.

    Return None if the index must be rebuilt instead, because there are many changes or ``entries`` is older than
    ``before``.
    """
    changes = dict(islice(entries.iter_changes_since(before), TASKS_PER_SLICE + 1))
    if len(changes) > TASKS_PER_SLICE or None in changes.values():
        return None
    return tasks.with_changes(sort_by_task_number(changes)) if changes else tasks


def _build_task_index(entries: MerkleMap[BoardTask]) -> Generator[None, None, IndexedTasks]:
    unsorted: dict[str, BoardTask] = {}
    remaining = entries.entries()
    while piece := dict(islice(remaining, TASKS_PER_SLICE)):
        unsorted |= piece
        yield
    tasks = IndexedTasks(sort_by_task_number(unsorted))
    index = TaskIndex()
    names = list(tasks)
    for start in range(0, len(names), TASKS_PER_SLICE):
        yield
        index = index.with_changes({}, tasks, names[start : start + TASKS_PER_SLICE])
    tasks.index = index
    return tasks


class BoardProjectTracker:
    """Tracks which projects have a task board.

    The existing boards are found by reading the outlines of a few projects at a time.
    """

    def __init__(self) -> None:
        self._names: OrderedDict[str, None] = OrderedDict()
        self._unexamined: list[str] | None = None

    @property
    def project_ids(self) -> list[str]:
        """Return the ids of the projects with a board that were found so far, beginning with the project whose
        board changed last.
        """
        return list(reversed(self._names))

    @property
    def is_scan_complete(self) -> bool:
        """Return whether all projects have been scanned for a board."""
        return self._unexamined == []

    def record_change(self, project_id: str) -> None:
        """Record that a project's board has changed, which moves the project to the front of the list."""
        self._names[project_id] = None
        self._names.move_to_end(project_id)

    def forget(self, project_id: str) -> None:
        """Remove a project that no longer has a board."""
        self._names.pop(project_id, None)

    def scan_next_projects(self, machine: Machine) -> Generator[None]:
        """Check the next ``PROJECTS_PER_SCAN_MAX`` projects for a board, and yield after each project so that the
        caller can pause.

        The scan covers the projects that existed at the first call.
        """
        for _ in range(PROJECTS_PER_SCAN_MAX):
            if self.is_scan_complete:
                return
            self.scan_next_project(machine)
            yield

    def scan_next_project(self, machine: Machine) -> None:
        """Check one more project for a board, if any is left. The one with the last id comes first."""
        if self._unexamined is None:
            self._unexamined = machine.project_ids()
        project = machine.read_outline(self._unexamined.pop()) if self._unexamined else None
        if project and _has_board(project) and project.id not in self._names:
            self._names[project.id] = None
            self._names.move_to_end(project.id, last=False)
