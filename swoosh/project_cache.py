"""Keeps the projects that are in use in memory, within a limit.

Projects that have taken a step and projects that were only read are in two lists, each ordered by last use. The larger
list gives up its oldest project. So a caller that reads every project displaces no work that fits into half the limit.

No project counts as more than a third of the limit. Otherwise, large ones would be loaded again for each step.

Projects leave only in ``trim`` and ``evict_unused``, and never while a proposal is evaluated. The cache must not affect
any outcome or hash.
"""

from collections import Counter, OrderedDict
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field

from swoosh import canonical
from swoosh.merkle import MerkleMap, estimate_decoded_bytes
from swoosh.proposal import CLUSTER
from swoosh.state import Project

UNLIMITED_BYTES = 1 << 62
PROJECT_OVERHEAD_BYTES = 6_000
ENTRY_OVERHEAD_BYTES = 2_000
"""An entry of a collection, such as a task, takes about this much more memory than its data."""
MEASUREMENTS_PER_LIMIT = 256
"""Changed projects are measured once their log entries add up to this fraction of the limit, and not at every step."""
TOO_SMALL_AFTER_RELOADS = 20
"""The cache is too small if projects were displaced between two steps this often, between calls of ``evict_unused``."""


def estimate_memory_bytes(project: Project) -> int:
    """Estimate the memory that a project takes. After the first call, the cost depends only on what has changed."""
    collections: list[MerkleMap[object]] = []
    size = PROJECT_OVERHEAD_BYTES + estimate_decoded_bytes(canonical.build_encoder(collections.append)(project.regions))
    return size + sum(each.decoded_bytes + ENTRY_OVERHEAD_BYTES * len(each) for each in collections)


@dataclass(slots=True)
class _UsageList:
    """Holds the ids of projects, the least recently used first, and the bytes that count toward the limit."""

    ids: OrderedDict[str, None] = field(default_factory=OrderedDict)
    counted_bytes: int = 0


@dataclass(slots=True)
class _CachedProject:
    project: Project
    listed_in: _UsageList
    changed_at_index: int = 0
    size: int = 0
    counted_bytes: int = 0
    was_used: bool = True


class ProjectCache:
    """Holds committed projects in about ``limit_bytes`` of memory.

    ``get_stored_index`` returns the last log index whose changes are in the store. A project with later changes always
    stays, as do ``@cluster`` and the project that was added or changed last. So a limit of 0 keeps a single project.
    """

    def __init__(self, limit_bytes: int, get_stored_index: Callable[[], int]) -> None:
        self._limit_bytes, self._get_stored_index = limit_bytes, get_stored_index
        self._cached: dict[str, _CachedProject] = {}
        self._read, self._changed = _UsageList(), _UsageList()
        self._newest = CLUSTER
        self._unmeasured: dict[str, _CachedProject] = {}
        self._unmeasured_bytes = 0
        self._pins = Counter[str]()
        self.loads = 0
        self._displaced: set[str] = set()
        self._reloads = self._previous_reloads = 0
        self._size_bytes = 0
        self.on_evicted: list[Callable[[Project], None]] = []
        """Whoever keeps parts of a project must drop them when called."""

    def __len__(self) -> int:
        return len(self._cached)

    def __contains__(self, project_id: str) -> bool:
        return project_id in self._cached

    @property
    def is_too_small(self) -> bool:
        """Return whether projects that take steps keep displacing each other. Reading many projects does not count."""
        return max(self._reloads, self._previous_reloads) >= TOO_SMALL_AFTER_RELOADS

    def get(self, project_id: str) -> Project | None:
        """Return a project if it is cached, and count that as a use."""
        cached = self._cached.get(project_id)
        if cached is None:
            return None
        cached.was_used = True
        cached.listed_in.ids.move_to_end(project_id)
        return cached.project

    def peek(self, project_id: str) -> Project | None:
        """Return a project if it is cached, without making it stay longer."""
        cached = self._cached.get(project_id)
        return None if cached is None else cached.project

    def add_loaded(self, project: Project) -> None:
        """Add a project that was read from the store, and is not cached."""
        self.loads += 1
        self._insert(project, self._read)

    def put_changed(self, projects: Mapping[str, Project], index: int, entry_bytes: int) -> None:
        """Add or replace the projects that the log entry at ``index`` has changed."""
        for project_id, project in projects.items():
            cached = self._cached.get(project_id)
            if cached is None or cached.listed_in is self._read:
                if cached is not None:
                    self._remove(cached)
                cached = self._insert(project, self._changed)
                self._reloads += project_id in self._displaced
            cached.project, cached.changed_at_index = project, index
            self._unmeasured[project_id], self._newest = cached, project_id
        self._unmeasured_bytes += entry_bytes

    @contextmanager
    def pin(self, project_ids: Sequence[str]) -> Iterator[None]:
        """Evict none of these projects during the block, even if they exceed the limit."""
        self._pins.update(project_ids)
        try:
            yield
        finally:
            self._pins -= Counter(project_ids)

    def set_limit(self, limit_bytes: int) -> None:
        """Change the limit, and evict the projects that exceed it."""
        if limit_bytes > self._limit_bytes:
            self._displaced, self._reloads, self._previous_reloads = set(), 0, 0
        self._limit_bytes = limit_bytes
        for cached in self._cached.values():
            self._count_bytes(cached, cached.size)
        self.trim()

    def measure_bytes(self) -> int:
        """Measure the changed projects, and return the estimated memory of all."""
        for cached in self._unmeasured.values():
            self._measure(cached)
        self._unmeasured, self._unmeasured_bytes = {}, 0
        return self._size_bytes

    def trim(self) -> None:
        """Evict projects until the rest is within the limit."""
        if self._unmeasured_bytes * MEASUREMENTS_PER_LIMIT > self._limit_bytes:
            self.measure_bytes()
        while self._read.counted_bytes + self._changed.counted_bytes > self._limit_bytes:
            lists = sorted((self._read, self._changed), key=lambda each: -each.counted_bytes)
            oldest = (self._cached[name] for each in lists for name in each.ids if name != self._newest)
            if (cached := next(filter(self._may_evict, oldest), None)) is None:
                return
            if cached.listed_in is self._changed:
                self._displaced.add(cached.project.id)
            self._evict(cached)

    def evict_unused(self) -> None:
        """Evict the projects that nobody has used since the previous call."""
        self._displaced, self._reloads, self._previous_reloads = set(), 0, self._reloads
        for cached in list(self._cached.values()):
            if not cached.was_used and self._may_evict(cached):
                self._evict(cached)
            cached.was_used = False

    def _may_evict(self, cached: _CachedProject) -> bool:
        name = cached.project.id
        return name != CLUSTER and name not in self._pins and cached.changed_at_index <= self._get_stored_index()

    def _insert(self, project: Project, usage: _UsageList) -> _CachedProject:
        cached = self._cached[project.id] = _CachedProject(project, usage)
        usage.ids[project.id], self._newest = None, project.id
        self._measure(cached)
        return cached

    def _measure(self, cached: _CachedProject) -> None:
        if cached.project.id != CLUSTER:
            self._count_bytes(cached, estimate_memory_bytes(cached.project))

    def _count_bytes(self, cached: _CachedProject, size: int) -> None:
        counted = min(size, max(1, self._limit_bytes // 3))
        self._size_bytes += size - cached.size
        cached.listed_in.counted_bytes += counted - cached.counted_bytes
        cached.size, cached.counted_bytes = size, counted

    def _remove(self, cached: _CachedProject) -> None:
        self._count_bytes(cached, 0)
        del self._cached[cached.project.id], cached.listed_in.ids[cached.project.id]
        self._unmeasured.pop(cached.project.id, None)

    def _evict(self, cached: _CachedProject) -> None:
        self._remove(cached)
        for listener in self.on_evicted:
            listener(cached.project)
