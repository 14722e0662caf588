"""Knows of each project its phases and why it needs a person, so that `GET /projects` can filter and count them all.

A project is read when somebody first asks, and again after it has changed. A wait can also begin or end without a step,
as when a runner falls silent. So each request reads a few unchanged projects again, and none is trusted for long.
"""

import math
from collections import Counter
from collections.abc import Collection, Iterable
from enum import StrEnum, auto
from heapq import nsmallest
from typing import NamedTuple

from aiohttp import web

from cluster.http.bodies.projects import collect_phases
from cluster.node.node import Node
from cluster.storage.project_summaries import TaskSelector
from swoosh import state
from swoosh.chart import Chart
from swoosh.errors import Malformed
from swoosh.machine import Applied
from swoosh.proposal import CLUSTER
from swoosh.status.project_status import compute_project_status
from swoosh.status.wait_reasons import UNUSED_PROJECT_WAIT_TEXT, ProjectCondition

REREAD_PROJECTS = 100
REREAD_SECONDS = 4.0
"""A request reads `REREAD_PROJECTS` unchanged projects again, if they were last read at least this long ago."""
TRUSTED_SECONDS = 300.0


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


def count_categories(projects: Iterable[Categories]) -> dict[str, object]:
    """Count the projects that need a person, in all and for each reason, and the projects in each phase."""
    alike = Counter(projects)
    attention = dict.fromkeys(Attention, 0)
    phases = Counter[str]()
    for categories, count in alike.items():
        for reason in categories.attention:
            attention[reason] += count
        phases.update(dict.fromkeys(categories.phases, count))
    return {
        "need_person": sum(count for categories, count in alike.items() if categories.attention),
        "attention": {reason.value: count for reason, count in attention.items()},
        "phases": dict(sorted(phases.items())),
    }


class ProjectCategoryIndex:
    """Holds the categories of each project. ``reader`` reads as much of a project as its status needs."""

    def __init__(self, node: Node, reader: TaskSelector) -> None:
        self._node = node
        self._reader = reader
        self._categories: dict[str, Categories] = {}
        self._read_at: dict[str, float] = {}
        """Has the monotonic time at which each project was read, unless it has changed since."""
        self._distinct: dict[Categories, Categories] = {}
        """Lets the many projects with the same categories share one object."""

    def on_applied(self, applied: Applied) -> None:
        for record, _ in applied.records:
            self._read_at.pop(record.project, None)

    async def read(self, project_ids: Collection[str]) -> dict[str, Categories]:
        """Return the categories of existing projects, in the given order. ``@cluster`` has none."""
        names = [name for name in project_ids if name != CLUSTER]
        clock = self._node.clock
        began_at = clock.monotonic()
        for name in self._list_due_projects(names):
            if self._read_at.get(name, -math.inf) >= began_at:
                continue  # another request has read it meanwhile
            project = await self._reader.read(name)
            assert project is not None, "no project is ever deleted"
            categories = self._categorize(project)
            self._categories[name] = self._distinct.setdefault(categories, categories)
            self._read_at[name] = clock.monotonic()
            await clock.sleep(0)
        return {name: self._categories[name] for name in names}

    def _list_due_projects(self, names: Collection[str]) -> set[str]:
        now = self._node.clock.monotonic()
        ages = {name: now - self._read_at[name] for name in names if name in self._read_at}
        oldest = nsmallest(REREAD_PROJECTS, ages, key=self._read_at.__getitem__)
        due = {name for name in names if ages.get(name, TRUSTED_SECONDS) >= TRUSTED_SECONDS}
        return due | {name for name in oldest if ages[name] >= REREAD_SECONDS}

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
