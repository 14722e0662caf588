"""Reads a stored project without loading its tasks.

The tasks of an *outline* stay in the store, and are read on demand. It serves sweeps and lists, which need a few phases
or tasks of many projects. Its tasks are valid only until the project changes.
"""

from collections.abc import Callable, Generator, Iterable, Iterator, Mapping
from enum import IntEnum
from functools import cached_property
from typing import Any, Protocol, runtime_checkable

from msgspec.structs import replace

from swoosh.errors import CorruptDataError
from swoosh.merkle import MerkleMap, _Node
from swoosh.state.council import Council
from swoosh.state.project import ADDED_REGIONS, Project, ProjectRegions, Regions
from swoosh.state.rows import convert_decode_errors, decode_collection_entry, decode_head_row, decode_region
from swoosh.state.structure import COLLECTION_VALUE_TYPES, REGION_TYPES


class ProjectOutline(Protocol):
    """Offers what is known of a project without loading it. A whole ``Project`` can serve as its own outline.

    It lacks the hashes of the regions, so no step can be signed on it or applied to it.
    """

    @property
    def id(self) -> str: ...

    @property
    def regions(self) -> Regions: ...

    @property
    def state_hash(self) -> str: ...

    @property
    def seq(self) -> int: ...

    @property
    def wal_head(self) -> str: ...

    @property
    def dr_head(self) -> str: ...

    @property
    def ledger_digest(self) -> str: ...

    @property
    def quarantined(self) -> bool: ...


@runtime_checkable
class RowSource(Protocol):
    """Reads stored projects row by row. The paths are those of rows.py."""

    def read_state_row(self, path: tuple[str, ...]) -> bytes | None: ...

    def iterate_project_rows(self, project_id: str) -> Iterator[tuple[tuple[str, ...], bytes]]: ...

    def iterate_collection_rows(self, path: tuple[str, str, str]) -> Iterator[tuple[str, bytes]]: ...

    def load_project_in_steps(self, project_id: str) -> Generator[None, None, Project | None]: ...


class TaskLocation(IntEnum):
    """Names the part of a project's state that holds a task: the council's plan, the board, or the finished tasks."""

    PLAN = 0
    BOARD = 1
    RESULTS = 2

    def get_tasks(self, regions: ProjectRegions) -> MerkleMap[Any]:
        """Return the tasks that a project holds in this location."""
        return (regions.execution.tasks, regions.tasks.entries, regions.results.entries)[self]


_TASK_COLLECTIONS = (("execution", "tasks"), ("tasks", "entries"), ("results", "entries"))
"""Holds the region and the attribute of each ``TaskLocation``."""


class TaskSelection:
    """Collects some of a location's tasks, and counts meanwhile how many of them pass each of the tests ``counted``."""

    def __init__(self, counted: Iterable[Callable[[Any], bool]] = ()) -> None:
        self.tasks: dict[str, Any] = {}
        self.counts = dict.fromkeys(counted, 0)

    def add(self, name: str, task: object) -> None:
        self.tasks[name] = task
        for test in self.counts:
            self.counts[test] += test(task)


class StoredCollection[V](MerkleMap[V]):
    """Reads the entries of a collection from the store, in the order of their keys.

    With ``selected``, iteration and counts cover only these entries. Lookups still find all. ``counts`` has the results
    of counts that were taken ahead.

    A hash, a comparison or a changed copy needs the whole tree. That is correct too, but reads every entry.
    """

    def __init__(
        self,
        source: RowSource,
        path: tuple[str, str, str],
        selected: Mapping[str, V] | None = None,
        counts: Mapping[Callable[[V], bool], int] | None = None,
    ) -> None:
        self._source = source
        self._path = path
        self._selected = selected
        self._counts = counts or {}

    def select(self, selection: TaskSelection) -> StoredCollection[V]:
        """Return this collection with only the entries of ``selection``."""
        return StoredCollection(self._source, self._path, selection.tasks, selection.counts)

    def entries(self) -> Iterator[tuple[str, V]]:
        if self._selected is not None:
            return iter(self._selected.items())
        return self._read_entries()

    @cached_property
    def _node(self) -> _Node:  # type: ignore[override]
        return MerkleMap(dict(self._read_entries()))._node

    def _read_entries(self) -> Iterator[tuple[str, V]]:
        return ((key, self._decode(data)) for key, data in self._source.iterate_collection_rows(self._path))

    def count(self, test: Callable[[V], bool]) -> int:
        if test in self._counts:
            return self._counts[test]
        return sum(test(value) for _, value in self.entries())

    def iter_matching(self, test: Callable[[V], bool]) -> Iterator[tuple[str, V]]:
        return (each for each in self.entries() if test(each[1]))

    def __getitem__(self, key: str) -> V:
        if self._selected and key in self._selected:
            return self._selected[key]
        data = self._source.read_state_row((*self._path, key))
        if data is None:
            raise KeyError(key)
        return self._decode(data)

    def __iter__(self) -> Iterator[str]:
        return (key for key, _ in self.entries())

    def __len__(self) -> int:
        return sum(1 for _ in self.entries())

    def __bool__(self) -> bool:
        return any(self._source.iterate_collection_rows(self._path))

    def __repr__(self) -> str:
        return f"StoredCollection{self._path}"

    def _decode(self, data: bytes) -> V:
        value: V = decode_collection_entry(self._path, data)
        return value


def read_outline(source: RowSource, project_id: str) -> ProjectOutline:
    """Read the outline of an existing project. Raise CorruptDataError if a row is missing or damaged."""
    regions: dict[str, Any] = {}
    first_rows, unread_from = _read_rows_before_entries(source, project_id)
    with convert_decode_errors(project_id):
        head = decode_head_row(source.read_state_row((project_id,)) or b"")
        for name in REGION_TYPES[ProjectRegions]:
            path = (project_id, name)
            if (data := first_rows.get(path) if path < unread_from else source.read_state_row(path)) is not None:
                regions[name] = decode_region(path, data)
            elif name not in ADDED_REGIONS:
                raise CorruptDataError(f"project {project_id} has lost the row of its region {name}")
    for name, collections in COLLECTION_VALUE_TYPES[ProjectRegions].items():
        for attribute in collections if name in regions else ():
            if (project_id, name, attribute) < unread_from:
                continue  # it is empty
            entries: MerkleMap[Any] = StoredCollection(source, (project_id, name, attribute))
            if (name, attribute) not in _TASK_COLLECTIONS:
                entries = MerkleMap(dict(entries.entries()))
            regions[name] = replace(regions[name], **{attribute: entries})
    chains = (head.seq, head.wal_head, head.dr_head, head.ledger_digest)
    return Project(project_id, ProjectRegions(**regions), {}, head.state_hash, *chains)


def _read_rows_before_entries(
    source: RowSource, project_id: str
) -> tuple[dict[tuple[str, ...], bytes], tuple[str, ...]]:
    """Return the rows before the first collection that has entries, and the path from which on nothing is known.

    One iteration costs far less than a lookup for each region, and a search in each collection.
    """
    rows: dict[tuple[str, ...], bytes] = {}
    for path, data in source.iterate_project_rows(project_id):
        if len(path) > len((project_id, "region")):
            return rows, path[:-1]
        rows[path] = data
    return rows, (f"{project_id}\0",)


def read_stored_council(source: RowSource, project_id: str) -> Council:
    """Read only the council of an existing project. Raise CorruptDataError if its row is missing or damaged."""
    path = (project_id, "council")
    with convert_decode_errors(project_id):
        council: Council = decode_region(path, source.read_state_row(path) or b"")
    return council


def select_stored_tasks(outline: ProjectOutline, selected: Mapping[TaskLocation, TaskSelection]) -> ProjectOutline:
    """Return an outline in which iteration over the stored tasks yields only the ``selected`` ones."""
    regions = {}
    for location, selection in selected.items():
        name, attribute = _TASK_COLLECTIONS[location]
        region = getattr(outline.regions, name)
        if isinstance(stored := getattr(region, attribute), StoredCollection):
            regions[name] = replace(region, **{attribute: stored.select(selection)})
    chains = (outline.seq, outline.wal_head, outline.dr_head, outline.ledger_digest)
    return Project(outline.id, replace(outline.regions, **regions), {}, outline.state_hash, *chains)
