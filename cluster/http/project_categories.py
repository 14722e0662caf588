"""Knows of each project its phases and why it needs a person, so that `GET /projects` can filter and count them all.

A project is read after a start, and again after it has changed. While it has work, a wait can also begin or end without
a step, as when a runner falls silent. So such projects are read again in turn: a few for each request, and the others
in the background.
"""

import math
from collections import Counter, OrderedDict
from collections.abc import Collection, Iterable, Iterator
from enum import StrEnum, auto
from itertools import chain, islice, takewhile
from typing import NamedTuple

from aiohttp import web

from cluster.http.bodies.projects import collect_phases
from cluster.node.indexes import LazyProjectIndex
from cluster.node.node import Node
from cluster.storage.project_summaries import TaskSelector
from swoosh import state
from swoosh.chart import Chart
from swoosh.errors import Malformed
from swoosh.proposal import CLUSTER
from swoosh.status.project_status import can_status_change_without_step, compute_project_status
from swoosh.status.wait_reasons import UNUSED_PROJECT_WAIT_TEXT, ProjectCondition

REREAD_PROJECTS = 100
REREAD_SECONDS = 4.0
"""A request reads `REREAD_PROJECTS` unchanged projects again, if they were last read at least this long ago."""
REREAD_PAUSE_SECONDS = 1.0
"""The requests in this time after that read no unchanged projects, so that many open pages cost no more than one."""
TRUSTED_SECONDS = 300.0
ROUND_SECONDS = 240.0
"""The background reads them all in this time, so that a request seldom meets one that is no longer trusted."""


class Attention(StrEnum):
    """Says why a project needs a person."""

    QUARANTINED = auto()
    PAUSED = auto()
    DEGRADED = auto()
    WAITING = auto()
    """It waits for a person for any other reason. A project that has never had any work does not."""


_ATTENTION_BY_AWAITED_STEP: dict[str | None, Attention] = {
    "POLICY_QUARANTINE_RELEASED": Attention.QUARANTINED,
    "CONTROL_RESUMED": Attention.PAUSED,
    "AGENTS_RESUMED": Attention.PAUSED,
}


class Categories(NamedTuple):
    """Describes a project. Each of its ``phases`` has the form ``Council:ELECT``."""

    attention: frozenset[Attention]
    phases: frozenset[str]


class _Group(NamedTuple):
    categories: Categories
    names: set[str]


class CategoryFilter(NamedTuple):
    """Selects the projects with any of the reasons in ``attention`` and in the ``phase``, if those are set."""

    attention: frozenset[Attention]
    phase: str

    def selects(self, categories: Categories) -> bool:
        has_reason = not self.attention or not self.attention.isdisjoint(categories.attention)
        return has_reason and (not self.phase or self.phase in categories.phases)


def parse_category_filter(attention: str, phase: str, chart: Chart) -> CategoryFilter:
    """Parse the query parameters of these names. Raise ``Malformed`` for a value that no project can have."""
    try:
        reasons = frozenset(Attention(each) for each in attention.split(",") if each)
    except ValueError:
        raise Malformed(f"attention: expected some of {', '.join(Attention)}, got {attention[:80]!r}") from None
    served = state.SERVED_REGION_NAMES[state.ProjectRegions]
    known = (f"{served[name]}:{each}" for name, region in chart.project.regions.items() for each in region.phases)
    if phase and phase not in known:
        raise Malformed(f"phase: expected a region and one of its phases, as in Council:ELECT, got {phase[:80]!r}")
    return CategoryFilter(reasons, phase)


class ProjectCategoryIndex(LazyProjectIndex):
    """Groups the projects by their categories. ``reader`` reads as much of a project as its status needs.

    Call ``count`` and ``select`` right after ``refresh``, with no await in between.
    """

    IS_URGENT = False
    _SKIPPED = frozenset({CLUSTER})

    def __init__(self, node: Node, reader: TaskSelector) -> None:
        super().__init__(node.machine, node.clock)
        self._node = node
        self._reader = reader
        self._groups: dict[Categories, _Group] = {}
        self._group_by_project: dict[str, _Group] = {}
        self._read_at: OrderedDict[str, float] = OrderedDict()
        """Says when each project that can change without a step was read, in monotonic seconds, the oldest first."""
        self._reread_at = -math.inf

    async def refresh(self) -> None:
        """Read the projects that have changed, those that are no longer trusted, and a few that are aging."""
        self._changed.update(self._iter_read_before(TRUSTED_SECONDS))
        now = self._clock.monotonic()
        if now >= self._reread_at + REREAD_PAUSE_SECONDS:
            self._reread_at = now
            self._changed.update(islice(self._iter_read_before(REREAD_SECONDS), REREAD_PROJECTS))
        await self.reindex_changed_projects()

    async def reindex_aging_projects(self, elapsed_seconds: float) -> None:
        if len(self._read_at) <= REREAD_PROJECTS:
            return  # each request reads all of them
        share = math.ceil(len(self._read_at) * elapsed_seconds / ROUND_SECONDS)
        self._changed.update(islice(self._read_at, share))
        await self.reindex_changed_projects()

    def _iter_read_before(self, age_seconds: float) -> Iterator[str]:
        before = self._clock.monotonic() - age_seconds
        return takewhile(lambda name: self._read_at[name] <= before, self._read_at)

    def count(self, only: Collection[str] | None) -> dict[str, object]:
        """Count the projects that need a person, in all and for each reason, and the projects in each phase."""
        need_person = 0
        attention = dict.fromkeys(Attention, 0)
        phases = Counter[str]()
        for categories, names in self._iter_groups(only):
            if categories.attention:
                need_person += len(names)
            for reason in categories.attention:
                attention[reason] += len(names)
            phases.update(dict.fromkeys(categories.phases, len(names)))
        return {
            "need_person": need_person,
            "attention": {reason.value: count for reason, count in attention.items()},
            "phases": dict(sorted(phases.items())),
        }

    def select(self, wanted: CategoryFilter, only: Collection[str] | None) -> list[str]:
        """Return the sorted ids of the ``wanted`` projects."""
        groups = (names for categories, names in self._iter_groups(only) if wanted.selects(categories))
        return sorted(chain.from_iterable(groups))

    def _iter_groups(self, only: Collection[str] | None) -> Iterable[_Group]:
        """Return the groups of all projects, or else a group for each of the ``only`` ones."""
        if only is None:
            return self._groups.values()
        return (_Group(group.categories, {name}) for name in only if (group := self._group_by_project.get(name)))

    async def _reindex_project(self, project_id: str) -> None:
        project = await self._reader.read(project_id)
        assert project is not None, "no project is ever deleted"
        categories = self._categorize(project)
        if old := self._group_by_project.get(project_id):
            old.names.remove(project_id)
            if not old.names:
                del self._groups[old.categories]
        group = self._groups.setdefault(categories, _Group(categories, set()))
        group.names.add(project_id)
        self._group_by_project[project_id] = group
        self._read_at.pop(project_id, None)
        if can_status_change_without_step(state.as_project(project.regions)):
            self._read_at[project_id] = self._clock.monotonic()

    def _categorize(self, project: state.ProjectOutline) -> Categories:
        node = self._node
        regions = state.as_project(project.regions)
        now_ms = node.clock.wall_us() // 1000
        status = compute_project_status(node.chart, project.id, regions, node.machine.registry, now_ms)
        waits = (each for each in status.waiting_for if each.needs_person and each.what != UNUSED_PROJECT_WAIT_TEXT)
        attention = {_ATTENTION_BY_AWAITED_STEP.get(each.step, Attention.WAITING) for each in waits}
        if status.condition is ProjectCondition.DEGRADED:
            attention.add(Attention.DEGRADED)
        phases = (f"{region}:{phase}" for region, phase in collect_phases(regions).items())
        return Categories(frozenset(attention), frozenset(phases))


CATEGORY_INDEX = web.AppKey("category_index", ProjectCategoryIndex)
