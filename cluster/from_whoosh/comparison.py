"""Compares shadow projects with what WHOOSH holds, in rounds.

A request and its effect in WHOOSH do not become visible at the same moment, and requests that were under way together
may take effect in either order. So a round looks for an order of the waiting events that explains what WHOOSH holds
now. What cannot be explained within `patience_ms` is a difference. The shadow project then takes over WHOOSH's values,
so that each difference counts once.

The projects that WHOOSH has at the start, or after a gap, are taken over as they are. So a new leader can begin at any
time, with the record of the one before.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import Any, NamedTuple
from urllib.parse import quote

from msgspec import UNSET
from msgspec.structs import replace

from cluster.from_whoosh import legacy
from cluster.from_whoosh.event import Event, Judged, judge, with_board
from cluster.from_whoosh.fields import differences
from cluster.from_whoosh.legacy import Read, Unread, pages
from cluster.from_whoosh.record import Record
from cluster.providers import lenient
from cluster.runtime.clock import Clock
from swoosh.chart import Chart
from swoosh.merkle import MerkleMap
from swoosh.state import BoardTask, ProjectRegions

TOGETHER_MS = 500
"""Requests that arrived within this time may have taken effect in either order."""
PATIENCE_MS = 2_000
SWEEP_MS = 5_000
"""How often WHOOSH is read while nobody changes anything."""
OUTAGE_MS = 15_000
"""After this long without an answer from WHOOSH, the comparison has a gap."""
AGREED = (False, False, 0)
"""No distance (`_distance`)."""
READ_PER_ROUND = 50
REFUSALS_KEPT = 3

Documents = Sequence[dict[str, Any]]


class Shadow(NamedTuple):
    """A shadow project.

    Attributes:
        regions: its state after the events compared so far; None until it is taken over from WHOOSH.
        waiting: the events since.
        seen: {(field, item): when this difference was first seen}.
        refusals: what SWOOSH refused since the project last agreed.
    """

    regions: ProjectRegions | None
    waiting: tuple[Event, ...] = ()
    seen: Mapping[tuple[str, str], int] = MappingProxyType({})
    refusals: tuple[str, ...] = ()


class Explained(NamedTuple):
    """The state that explains WHOOSH's best, the events that it includes, and those that WHOOSH may still apply.

    ``refusals`` says what SWOOSH refused. ``is_overdue``: an event is included although WHOOSH shows no effect of it.
    """

    regions: ProjectRegions
    included: tuple[Event, ...]
    waiting: tuple[Event, ...]
    refusals: tuple[str, ...]
    is_overdue: bool


class Listed(NamedTuple):
    """The projects and tasks that WHOOSH lists."""

    projects: Documents
    tasks: Documents

    def project_of(self, event: Event) -> str:
        """The id of the project that an event concerns; empty if WHOOSH lists none."""
        if event.task:
            return next((self._project(task) for task in self.tasks if str(task.get("id")) == event.task), "")
        for document in self.projects:
            name = legacy.project_name(document)
            if event.project in (name, lenient.get_text(document, "name", "project_name")) and event.project:
                return name
            if not event.project and lenient.get_text(document, "repository") in event.repositories:
                return name
        return ""

    def tasks_of(self, name: str) -> Documents:
        """The tasks of one project."""
        return [task for task in self.tasks if self._project(task) == name]

    def _project(self, task: Mapping[str, Any]) -> str:
        """The project of a task, by its repository if it does not name one."""
        named, where = lenient.get_text(task, "project_id", "council_id"), lenient.get_text(task, "repository")
        there = (legacy.project_name(each) for each in self.projects if where and each.get("repository") == where)
        return named or next(there, "")


class Comparison:
    """The shadow projects, and the record of what was found.

    ``chart`` is the newest statechart of this build, since older ones lack steps for issues.
    ``from_nothing`` compares all that WHOOSH holds, instead of taking over the projects that it has at the start.
    """

    def __init__(
        self, chart: Chart, record: Record, clock: Clock, *, patience_ms: int = PATIENCE_MS, from_nothing: bool = False
    ) -> None:
        self.record = record
        self._chart, self._clock, self._patience_ms = chart, clock, patience_ms
        self._shadows: dict[str, Shadow] = {}
        self._arrived: list[Event] = []
        self._first_regions = ProjectRegions() if from_nothing else None
        self._turn = 0
        self._read_ms = clock.wall_us() // 1000 - SWEEP_MS

    def take(self, events: Iterable[Event]) -> None:
        """Take mirrored events, which the next round compares."""
        for event in events:
            self._arrived.append(event)
            self.record = self.record.heard(event.part, event.at_ms)

    async def round(self, read: Read, now_ms: int) -> None:
        """Compare the projects with something new, and one of the others now and then.

        A WHOOSH that does not answer for a moment leaves no gap: the events wait.
        """
        if self.is_settled and now_ms - self._read_ms < SWEEP_MS:
            return
        try:
            await self._compare_all(read, now_ms)
        except Unread as error:
            if now_ms - self._read_ms >= OUTAGE_MS:
                self.record = self.record.incomplete(now_ms, str(error))
                self._shadows, self._arrived, self._first_regions = {}, [], None  # begin anew when WHOOSH is back
        else:
            self._read_ms = now_ms
            self.record = self.record.complete(now_ms)

    async def _compare_all(self, read: Read, now_ms: int) -> None:
        listed, tasks = await pages(read, "projects"), await pages(read, "tasks")
        names = [legacy.project_name(document) for document in listed]
        new = [document for document in listed if legacy.project_name(document) not in self._shadows]
        for name in names:
            self._shadows.setdefault(name, Shadow(self._first_regions))
        self._assign(Listed(listed, tasks), {lenient.get_text(each, "repository"): each for each in new}, now_ms)
        self._first_regions = ProjectRegions()
        for name in self._due(names):
            there = await self._there(read, name, Listed(listed, tasks).tasks_of(name))
            await self._compare(name, there, now_ms)

    @property
    def is_settled(self) -> bool:
        """Whether nothing waits to be compared."""
        busy = (each.regions is None or each.waiting or each.seen for each in self._shadows.values())
        return not self._arrived and not any(busy)

    # --- which project ------------------------------------------------------------------------------------------------

    def _assign(self, listed: Listed, new: Mapping[str, dict[str, Any]], now_ms: int) -> None:
        """Give each event that arrived to its project. WHOOSH may list a new task or project a moment later.

        If a request names no id, WHOOSH gives the project one. ``new`` are the projects that have just appeared, by
        repository.
        """
        arrived, self._arrived = self._arrived, []
        for event in arrived:
            name = listed.project_of(event)
            if not name and event.creates:
                name = next((legacy.project_name(new[each]) for each in event.repositories if each in new), "")
            if not name and now_ms - event.at_ms < self._patience_ms:
                self._arrived.append(event)
            elif name or event.project:
                name = name or event.project
                held = self._shadows.get(name, Shadow(self._first_regions))
                self._shadows[name] = held._replace(waiting=(*held.waiting, event))
            else:
                wanted = "task" if event.task else "repository"
                self.record = self.record.not_mapped(event.request, event.at_ms, f"WHOOSH lists no such {wanted}")

    def _due(self, names: Sequence[str]) -> list[str]:
        self._turn += 1
        turn = names[self._turn % len(names)] if names else ""
        held = self._shadows.items()
        busy = [name for name, each in held if each.waiting or each.seen or name == turn]
        fresh = [name for name, each in held if each.regions is None or each.regions.meta.phase == "ABSENT"]
        return list(dict.fromkeys((*busy, *fresh[:READ_PER_ROUND])))

    async def _there(self, read: Read, name: str, tasks: Documents) -> ProjectRegions:
        council = await read(f"/api/v1/councils/{quote(name, safe='')}")
        if council is None:
            return ProjectRegions()
        made = await read(f"/api/v1/councils/{quote(name, safe='')}/artifacts")
        return legacy.regions(council, tasks, lenient.get_object_list(made or {}, "artifacts"))

    # --- one project --------------------------------------------------------------------------------------------------

    async def _compare(self, name: str, there: ProjectRegions, now_ms: int) -> None:
        shadow = self._shadows[name]
        here = there if shadow.regions is None else _with_tasks(shadow.regions, there)
        here, events = here if shadow.seen else _without_details(here), _with_task_names(shadow.waiting, there)
        explained = await self._in_order(name, here, events)
        if differences(name, explained.regions, there):
            explained = await self._explain(name, here, events, there, now_ms)
        self.record = self.record.compared(event.part for event in explained.included)
        changing = {event.task_name for event in explained.waiting if event.task}  # these are compared afterwards
        found = [each for each in differences(name, explained.regions, there) if each.item not in changing]
        waiting = (*explained.waiting, *self._shadows[name].waiting[len(shadow.waiting) :])
        refusals = (*shadow.refusals, *explained.refusals)[-REFUSALS_KEPT:]
        seen = {(each.field, each.item): shadow.seen.get((each.field, each.item), now_ms) for each in found}
        if found and (explained.is_overdue or now_ms - min(seen.values()) >= self._patience_ms):
            self.record = self.record.differs(replace(each, at_ms=now_ms, cause="; ".join(refusals)) for each in found)
            self._shadows[name] = Shadow(there, waiting)
        elif explained.regions.meta.phase == there.meta.phase == "ABSENT" and not waiting:
            del self._shadows[name]  # neither side created it
        else:
            self._shadows[name] = Shadow(explained.regions, waiting, seen, refusals if found else ())

    async def _in_order(self, name: str, here: ProjectRegions, events: Sequence[Event]) -> Explained:
        """Apply all events as they arrived. That usually explains what WHOOSH holds, and is cheaper than a search."""
        for event in events:
            await self._clock.sleep(0)
            here = judge(self._chart, name, here, event).regions
        return Explained(here, tuple(events), (), (), is_overdue=False)

    async def _explain(
        self, name: str, here: ProjectRegions, events: Sequence[Event], there: ProjectRegions, now_ms: int
    ) -> Explained:
        """Apply the events in the order that leads closest to what WHOOSH holds."""
        waiting, included, refusals, is_overdue = list(events), list[Event](), list[str](), False
        while waiting:
            await self._clock.sleep(0)
            together = [event for event in waiting if event.at_ms <= waiting[0].at_ms + TOGETHER_MS]
            chosen, after = next(self._closer(name, here, together, there), (0, None))
            if after is None:
                after = judge(self._chart, name, here, waiting[0])
                is_young = now_ms - waiting[0].at_ms < self._patience_ms
                if after.refusal and is_young and differences(name, here, there):
                    break  # the request before it may come from another node a moment later
                if _distance(waiting[0], here, after.regions) > AGREED:  # it leads away from what WHOOSH holds
                    if is_young:
                        break  # WHOOSH may still be at it
                    is_overdue = True
            here = after.regions
            included.append(waiting.pop(chosen))
            refusals += [f"SWOOSH refuses {included[-1].request}: {after.refusal}"] if after.refusal else []
        return Explained(here, tuple(included), tuple(waiting), tuple(refusals), is_overdue)

    def _closer(
        self, name: str, here: ProjectRegions, events: Sequence[Event], there: ProjectRegions
    ) -> Iterator[tuple[int, Judged]]:
        """The position and the result of each event that leads closer to what WHOOSH holds."""
        for position, event in enumerate(events):
            if (distance := _distance(event, here, there)) > AGREED:
                after = judge(self._chart, name, here, event)
                if _distance(event, after.regions, there) < distance:
                    yield position, after


def _distance(event: Event, here: ProjectRegions, there: ProjectRegions) -> tuple[bool, bool, int]:
    """How far two states are apart, without the tasks that an event cannot change. One that lacks the project, or the
    event's task, is further off than any that has it."""
    name = event.task_name
    ours, theirs = ({name: each.tasks.entries[name]} if name in each.tasks.entries else {} for each in (here, there))
    found = differences("", with_board(here, MerkleMap(ours)), with_board(there, MerkleMap(theirs)))
    return here.meta.phase != there.meta.phase, ours.keys() != theirs.keys(), len(found)


def _with_tasks(here: ProjectRegions, there: ProjectRegions) -> ProjectRegions:
    """Add WHOOSH's new tasks without an issue's address, as open ones: no request can be matched with them."""
    listed, held = there.tasks.entries.entries(), here.tasks.entries
    return _updated(here, [(name, BoardTask(task.title)) for name, task in listed if not (task.source or name in held)])


def _without_details(here: ProjectRegions) -> ProjectRegions:
    """Forget labels and priorities once they have been compared. People change them later, at the forge."""
    held = here.tasks.entries.entries()
    return _updated(here, [(name, replace(task, issue=UNSET)) for name, task in held if task.issue])


def _updated(here: ProjectRegions, tasks: Iterable[tuple[str, BoardTask]]) -> ProjectRegions:
    return with_board(here, here.tasks.entries.update(tasks))


def _with_task_names(events: Sequence[Event], there: ProjectRegions) -> list[Event]:
    """Name the task that WHOOSH has made of each issue, since agents will claim it under that name."""
    names = {task.source: name for name, task in there.tasks.entries.entries() if task.source}
    return [replace(event, task=names.get(event.address, event.task)) for event in events]
