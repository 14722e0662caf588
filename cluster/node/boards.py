"""What a node keeps beside the boards of its projects, so that reading a board costs as much as its changes.

All of it is derived from committed state, and none of it is hashed or stored. It is made when it is first needed.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from collections import OrderedDict, defaultdict
from collections.abc import Iterator

from swoosh.client.task_index import LISTED_STATES, listing_rank
from swoosh.merkle import MerkleMap
from swoosh.state import BoardTask, Project, Tasks, as_project

VERSIONS_MAX = 4_096
"""How many earlier versions a node keeps, of all boards together. Each takes a few KiB, since versions share what
they have in common."""
SLICE = 500
UNUSED = "unused"
"""The version of a board on which no step was taken yet. It has no hash."""


def version_of(project: Project) -> str:
    """The version of a project's board: the hash of its region Tasks."""
    return project.region_hashes.get("Tasks", UNUSED)


class BoardVersions:
    """The recent versions of the boards that somebody has read on this node.

    It keeps every version that the node has applied since, not only those that it has served. So a reader may bring a
    version that it got from another node.
    """

    def __init__(self) -> None:
        self._current: dict[str, tuple[str, Tasks]] = {}
        self._earlier: OrderedDict[tuple[str, str], Tasks] = OrderedDict()

    def follows(self, project_id: str) -> bool:
        """Whether the versions of this project's board are kept."""
        return project_id in self._current

    def note(self, project: Project) -> None:
        """Keep the present version of a board, and follow the board from now on."""
        version, last = version_of(project), self._current.get(project.id)
        self._current[project.id] = version, as_project(project.regions).tasks
        if last is not None and last[0] != version:
            self._earlier[project.id, last[0]] = last[1]
            if len(self._earlier) > VERSIONS_MAX:
                self._earlier.popitem(last=False)

    def find(self, project: Project, version: str) -> Tasks | None:
        """The project's board as it was at a version; None if this node does not know it."""
        self.note(project)
        if version == version_of(project):
            return as_project(project.regions).tasks
        return self._earlier.get((project.id, version))


class TaskLists:
    """The tasks of one board by state, each state in the order of ``listing_rank``.

    Attributes:
        finished: how many tasks are finished.
        conflicted: the unfinished tasks whose work has had a conflict.
    """

    def __init__(self) -> None:
        self._tasks = MerkleMap[BoardTask]()
        self._lists: defaultdict[str, list[tuple[int, str]]] = defaultdict(list)
        self.finished = 0
        self.conflicted: set[str] = set()

    def update(self, tasks: MerkleMap[BoardTask]) -> Iterator[None]:
        """Bring the lists up to date with these tasks. After every ``SLICE`` changes, the caller can do something else;
        until the end, the lists are of no use."""
        for number, (name, task) in enumerate(tasks.changes_since(self._tasks), 1):
            if number % SLICE == 0:
                yield
            if (old := self._tasks.get(name)) is not None:
                listed = self._lists[old.state]
                del listed[bisect_left(listed, (listing_rank(old), name))]
                self.finished -= old.is_finished
                self.conflicted.discard(name)
            if task is not None:
                insort(self._lists[task.state], (listing_rank(task), name))
                self.finished += task.is_finished
                if task.conflicts and not task.is_finished:
                    self.conflicted.add(name)
        self._tasks = tasks

    @property
    def counts(self) -> dict[str, int]:
        """How many tasks are in each state."""
        return {state: len(self._lists[state]) for state in LISTED_STATES}

    def first(self, each: int) -> list[str]:
        """At most ``each`` tasks of every state, those first that need somebody."""
        return [name for state in LISTED_STATES for _, name in self._lists[state][:each]]
