"""Keeps indexes over all projects, so that the cost of a query depends on its result and not on the cluster's size.

The indexes are derived from the committed state, and kept only in memory. Applying a log entry merely notes which
projects have changed, and the next reader brings the index up to date. After a start, and after many changes,
cluster/http/indexing.py does that first. An index must not load projects, or hold on to one that has left the state
machine's cache.
"""

import asyncio
from abc import ABC, abstractmethod
from bisect import bisect_left
from collections.abc import Sequence
from sys import intern
from typing import Any, NamedTuple

from cluster.network.repositories import normalize_repository_address, qualify_repository_id
from cluster.runtime.clock import Clock
from swoosh.machine import Applied, Machine
from swoosh.proposal import CLUSTER, DEFAULT_PROJECT
from swoosh.regions.board.repository import get_repository_identity
from swoosh.state import RepositoryIdentity, as_project

PROJECTS_BETWEEN_PAUSES = 8


class LazyProjectIndex(ABC):
    """Keeps an in-memory index over the projects that callers have created, and updates it on demand.

    Read the index right after ``reindex_changed_projects``, with no await in between.
    """

    IS_URGENT = True
    """Whether programs wait for this index, and not only people."""
    _SKIPPED = frozenset({CLUSTER, DEFAULT_PROJECT})

    def __init__(self, machine: Machine, clock: Clock) -> None:
        self._machine = machine
        self._clock = clock
        self._changed = set(machine.project_ids())
        self._lock = asyncio.Lock()

    def on_applied(self, applied: Applied) -> None:
        """Mark the projects that a log entry has changed, so that the next refresh indexes them again."""
        self._changed.update(record.project for record, _ in applied.records)

    async def reindex_changed_projects(self) -> None:
        """Update the index with everything that was applied before this call. Other requests are served in between."""
        async with self._lock:
            for number, project_id in enumerate(sorted(self._changed - self._SKIPPED), 1):
                await self._reindex_changed_project(project_id)
                if number % PROJECTS_BETWEEN_PAUSES == 0:
                    await self._clock.sleep(0)

    @property
    def changed_count(self) -> int:
        """Return how many projects the next reader would have to index."""
        return len(self._changed) - len(self._SKIPPED & self._changed)

    async def reindex_if_changed(self, project_id: str) -> None:
        """Update the index for one project."""
        if project_id in self._changed and project_id not in self._SKIPPED:
            async with self._lock:
                if project_id in self._changed:
                    await self._reindex_changed_project(project_id)

    async def reindex_aging_projects(self, elapsed_seconds: float) -> None:
        """Do the share of ``elapsed_seconds`` in renewing entries that age without a step. By default, none does."""
        return

    async def _reindex_changed_project(self, project_id: str) -> None:
        self._changed.remove(project_id)
        try:
            await self._reindex_project(project_id)
        except BaseException:  # the next reader tries again, and gets an error rather than an incomplete list
            self._changed.add(project_id)
            raise

    @abstractmethod
    async def _reindex_project(self, project_id: str) -> None:
        """Update the index for one project."""


class IndexedMember(NamedTuple):
    """Names a member of a project's council."""

    principal: str
    role: str


class ProjectIndexEntry(NamedTuple):
    """Holds what the index knows about a project."""

    repository: str = ""
    members: tuple[IndexedMember, ...] = ()
    is_closed: bool = False
    is_made_for_brief: bool = False
    """Its council works on the board, for the one brief with which a webhook or a request has created it."""
    identity: RepositoryIdentity | None = None
    has_runners: bool = False

    @property
    def repository_keys(self) -> set[str]:
        """Return the keys under which the project is listed: its repository's addresses and id."""
        addresses = filter(None, (self.repository, *(self.identity.addresses if self.identity else ())))
        return {
            *map(normalize_repository_address, addresses),
            *map(qualify_repository_id, filter(None, [self.identity])),
        }


class ProjectIndex(LazyProjectIndex):
    """Lists the projects by id, by repository, and by the members of their councils."""

    def __init__(self, machine: Machine, clock: Clock) -> None:
        super().__init__(machine, clock)
        self.ids: list[str] = []
        self.with_council: list[str] = []
        self._entries: dict[str, ProjectIndexEntry] = {}
        self._by_repository: dict[str, list[str]] = {}
        self._by_member: dict[str, list[str]] = {}

    def find_by_repository(self, addresses: Sequence[str], identity: RepositoryIdentity | None = None) -> list[str]:
        """Return the projects whose repository has this ``identity``, or else has had one of the ``addresses``.

        The spelling of an address does not matter. A repository that is known to have another id does not match.
        A runners' project matches only by its first address, since its runners could report any other repository.
        """
        places = {*map(normalize_repository_address, addresses)}
        return [
            name
            for name in self._find_candidates(addresses, identity)
            if not (entry := self._entries[name]).has_runners
            or normalize_repository_address(entry.repository) in places
        ]

    def find_reported_by_runners(self, addresses: Sequence[str], identity: RepositoryIdentity | None) -> list[str]:
        """Return the open projects whose runners report that they serve this repository. Write nothing to these."""
        entries = ((name, self._entries[name]) for name in self._find_candidates(addresses, identity))
        return [name for name, entry in entries if entry.has_runners and not entry.is_closed]

    def _find_candidates(self, addresses: Sequence[str], identity: RepositoryIdentity | None) -> list[str]:
        found = {name for each in addresses for name in self._by_repository.get(normalize_repository_address(each), ())}
        if identity:
            found = {name for name in found if not (known := self._entries[name].identity) or known.id == identity.id}
            found.update(self._by_repository.get(qualify_repository_id(identity), ()))
        return sorted(found)

    def find_by_council_member(self, principal: str) -> Sequence[str]:
        """Return the projects in which the principal is a member of the council."""
        return self._by_member.get(principal, ())

    def get_entry(self, project_id: str) -> ProjectIndexEntry:
        """Return the entry of a project that this index lists."""
        return self._entries[project_id]

    async def _reindex_project(self, project_id: str) -> None:
        outline = self._machine.read_outline(project_id)
        assert outline is not None, "no project is ever deleted"
        regions = as_project(outline.regions)
        members = tuple(IndexedMember(intern(each.principal), intern(each.role)) for each in regions.council.members)
        for_brief = bool(regions.meta.formation and regions.council.board)
        identity = get_repository_identity(regions.meta, regions.tasks.rules)
        has_runners = bool(regions.tasks.queue and regions.tasks.queue.runners)
        new = ProjectIndexEntry(
            regions.meta.repository, members, regions.lifecycle.phase == "TERMINATED", for_brief, identity, has_runners
        )
        old = self._entries.get(project_id, ProjectIndexEntry())
        self._entries[project_id] = new
        insert_or_remove_key(self.ids, project_id, True)
        if old == new:
            return
        insert_or_remove_key(self.with_council, project_id, bool(members))
        for entry, is_included in ((old, False), (new, True)):
            for key in entry.repository_keys:
                insert_or_remove_key(self._by_repository.setdefault(key, []), project_id, is_included)
            for member in entry.members:
                insert_or_remove_key(self._by_member.setdefault(member.principal, []), project_id, is_included)


def insert_or_remove_key[SortKeyT: str | tuple[Any, ...]](
    keys: list[SortKeyT], key: SortKeyT, is_included: bool
) -> None:
    """Insert a key into a sorted list or remove it, depending on ``is_included``."""
    position = bisect_left(keys, key)
    is_there = position < len(keys) and keys[position] == key
    if is_included and not is_there:
        keys.insert(position, key)
    elif is_there and not is_included:
        del keys[position]
