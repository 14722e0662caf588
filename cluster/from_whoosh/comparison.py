"""Compares shadow projects, which are SWOOSH's in-memory copies of WHOOSH's projects, with WHOOSH's data, in rounds.

A request and its effect in WHOOSH do not become visible at the same moment, and concurrent requests may take effect in
either order. So a round looks for an order of the waiting events that explains WHOOSH's current data. A mismatch that
cannot be explained within `patience_ms` is a difference. The shadow project then adopts WHOOSH's values, so that each
difference counts once.

The projects that WHOOSH has when the comparison starts, or resumes after a gap, are adopted as they are. So a new
leader can take over the comparison at any time, with the previous leader's results.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import Any, NamedTuple

from msgspec import UNSET
from msgspec.structs import replace

from cluster.common import lenient
from cluster.common.received_text import sanitize_text
from cluster.from_whoosh import legacy
from cluster.from_whoosh.event import MirroredEvent, ShadowEventResult, apply_shadow_event, replace_board_tasks
from cluster.from_whoosh.fields import find_differences
from cluster.from_whoosh.legacy import DocumentReader, WhooshReadError
from cluster.from_whoosh.lists import read_all_pages
from cluster.from_whoosh.record import WhooshComparisonResults
from cluster.network.repositories import is_same_repository
from cluster.runtime.clock import Clock
from swoosh.chart import Chart
from swoosh.merkle import MerkleMap
from swoosh.state import BoardTask, ProjectRegions

CONCURRENT_WINDOW_MS = 500
"""Is the time window within which requests to WHOOSH count as concurrent, so that they may have taken effect in any
order.
"""
GRACE_PERIOD_MS = 2_000
IDLE_POLL_INTERVAL_MS = 5_000
"""Is the interval at which the comparison reads WHOOSH's data while no events or differences are pending."""
OUTAGE_THRESHOLD_MS = 15_000
"""Is the time without a response from WHOOSH after which the comparison records a gap."""
ZERO_STATE_DISTANCE = (False, False, 0)
"""Is the value that `_measure_state_distance` returns for two project states that agree."""
NEW_PROJECTS_PER_ROUND = 50
REFUSALS_KEPT_MAX = 3

JsonDocuments = Sequence[dict[str, Any]]


class ShadowProject(NamedTuple):
    """Holds the in-memory copy of a project that is compared with WHOOSH.

    Attributes:
        regions: Holds its state after the events compared so far. It is None until the state is adopted from WHOOSH.
        waiting: Holds the events that are not compared yet.
        seen: Maps (field, item) to the time when that difference was first seen.
        refusals: Lists SWOOSH's refusals since the project last agreed.
    """

    regions: ProjectRegions | None
    waiting: tuple[MirroredEvent, ...] = ()
    seen: Mapping[tuple[str, str], int] = MappingProxyType({})
    refusals: tuple[str, ...] = ()


class EventReplayResult(NamedTuple):
    """Holds the result of applying mirrored events to a shadow project.

    ``regions`` is the resulting state, which matches WHOOSH's state as closely as possible. ``included`` lists the
    events that were applied, and ``waiting`` lists the events that WHOOSH may still apply. ``refusals`` lists SWOOSH's
    refusals. ``is_overdue`` is true if an event was applied although WHOOSH shows no effect of that event.
    """

    regions: ProjectRegions
    included: tuple[MirroredEvent, ...]
    waiting: tuple[MirroredEvent, ...]
    refusals: tuple[str, ...]
    is_overdue: bool


class WhooshProjectsAndTasks:
    """Holds the projects and tasks that WHOOSH lists.

    Tasks that name no listed project are compared in a project of their repository, so that they stay where they are
    when WHOOSH gets another project.
    """

    def __init__(self, projects: JsonDocuments, tasks: JsonDocuments) -> None:
        self.projects = {legacy.get_project_id(each): each for each in projects}
        self._tasks: dict[str, list[dict[str, Any]]] = {}
        self._project_by_task: dict[str, str] = {}
        self._project_by_issue: dict[str, str] = {}
        ids = legacy.index_project_ids(projects)
        for task in tasks:
            name = sanitize_text(ids.get(legacy.get_unmodified_id_field(task, "project_id", "council_id"), ""))
            if not name and (repository := legacy.get_repository(task)):
                row = legacy.build_repository_project_row(repository)
                name = row["id"]
                self.projects.setdefault(name, row)
                if address := legacy.get_issue_address(task):
                    self._project_by_issue[legacy.normalize_issue_address(address)] = name
            self._tasks.setdefault(name, []).append(task)
            self._project_by_task[legacy.get_unmodified_id_field(task, *legacy.TASK_ID_FIELDS)] = name

    def find_project_id_for_event(self, event: MirroredEvent) -> str:
        """Return the id of the WHOOSH project that ``event`` concerns, or an empty string if WHOOSH lists no
        matching project.
        """
        if event.task:
            return self._project_by_task.get(event.task, "")
        if event.issue_address in self._project_by_issue:
            return self._project_by_issue[event.issue_address]
        for name, row in self.projects.items():
            names = (name, row.get("council_id"), lenient.get_first_text_field(row, "name", "project_name"))
            if event.project in names if event.project else _is_about_repository_of(event, row):
                return name
        return ""

    def list_project_tasks(self, name: str) -> JsonDocuments:
        """Return the tasks of one project."""
        return self._tasks.get(name, ())


def _is_about_repository_of(event: MirroredEvent, project: Mapping[str, Any]) -> bool:
    return any(is_same_repository(each, legacy.get_repository(project)) for each in event.repositories)


def _translate_task_status(row: dict[str, Any], meanings: Mapping[str, str]) -> dict[str, Any]:
    """Return a task's row with SWOOSH's word for its status. Raise ``WhooshReadError`` if there is none."""
    status = lenient.get_first_text_field(row, "status").lower()
    if (status := meanings.get(status, status)) not in legacy.KNOWN_STATUSES:
        raise WhooshReadError(f"WHOOSH's tasks cannot be compared: {legacy.explain_unknown_status(status)}")
    return {**row, "status": status}


class ShadowComparison:
    """Compares SWOOSH's shadow projects with WHOOSH's data, and records the results.

    ``chart`` must be the newest statechart of this build, since older statecharts lack the transitions for issues.
    Normally, the projects that WHOOSH has at the start are adopted without comparison. With ``from_nothing``, they are
    compared too.
    """

    def __init__(
        self,
        chart: Chart,
        record: WhooshComparisonResults,
        clock: Clock,
        *,
        patience_ms: int = GRACE_PERIOD_MS,
        from_nothing: bool = False,
    ) -> None:
        self.record = record
        self.read_error: WhooshReadError | None = None
        """Says why the last round could not read WHOOSH, if it could not."""
        self._chart = chart
        self._clock = clock
        self._patience_ms = patience_ms
        self._shadows: dict[str, ShadowProject] = {}
        self._arrived: list[MirroredEvent] = []
        self._first_regions = ProjectRegions() if from_nothing else None
        self._turn = 0
        self._read_ms = clock.wall_us() // 1000 - IDLE_POLL_INTERVAL_MS

    def enqueue_events(self, events: Iterable[MirroredEvent]) -> None:
        """Queue mirrored events for the next round of comparison."""
        for event in events:
            self._arrived.append(event)
            self.record = self.record.with_event_arrival_time(event.part, event.at_ms)

    async def run_comparison_round(
        self, read: DocumentReader, now_ms: int, statuses: Mapping[str, str] = MappingProxyType({})
    ) -> None:
        """Run one round of the comparison with WHOOSH.

        Compare each project that has new events, and one other project in turn. ``statuses`` maps WHOOSH's own statuses
        of tasks to SWOOSH's.

        A short outage of WHOOSH leaves no gap in the comparison, because the events wait for a later round.
        """
        if self.has_nothing_left_to_compare and now_ms - self._read_ms < IDLE_POLL_INTERVAL_MS:
            return
        try:
            await self._compare_due_projects(read, now_ms, statuses)
        except WhooshReadError as error:
            self.read_error = error
            if now_ms - self._read_ms >= OUTAGE_THRESHOLD_MS:
                self.record = self.record.with_comparison_gap_recorded(now_ms, str(error))
                self._shadows, self._arrived, self._first_regions = {}, [], None  # begin anew when WHOOSH is back
        else:
            self._read_ms = now_ms
            self.read_error = None
            self.record = self.record.with_completed_round_recorded(now_ms)

    async def _compare_due_projects(self, read: DocumentReader, now_ms: int, statuses: Mapping[str, str]) -> None:
        projects = await read_all_pages(read, "projects")
        tasks = await read_all_pages(read, "tasks")
        listed = WhooshProjectsAndTasks(projects, [_translate_task_status(each, statuses) for each in tasks])
        new = [document for document in projects if legacy.get_project_id(document) not in self._shadows]
        for name, row in listed.projects.items():
            if name not in self._shadows:
                needs_no_request = self._first_regions is not None and legacy.is_repository_project(row)
                first = legacy.build_project_regions(row, (), ()) if needs_no_request else self._first_regions
                self._shadows[name] = ShadowProject(first)
        self._assign_events_to_projects(listed, new, now_ms)
        self._first_regions = ProjectRegions()
        for name in self._select_projects_to_compare(list(listed.projects)):
            await self._compare_project(name, await self._read_whoosh_project(read, name, listed), now_ms)

    @property
    def has_nothing_left_to_compare(self) -> bool:
        """Return whether the comparison is idle: no event, new project or unconfirmed difference is waiting to be
        compared.
        """
        busy = (each.regions is None or each.waiting or each.seen for each in self._shadows.values())
        return not self._arrived and not any(busy)

    # --- which project ------------------------------------------------------------------------------------------------

    def _assign_events_to_projects(self, listed: WhooshProjectsAndTasks, new: JsonDocuments, now_ms: int) -> None:
        """Add each newly arrived event to the waiting events of its shadow project.

        If WHOOSH does not list the event's task or project yet, keep the event for a later round.

        If a request creates a project without naming an id, WHOOSH chooses the id. Such a project is looked up in
        ``new``, the projects that have just appeared, by its repository.
        """
        arrived = self._arrived
        self._arrived = []
        for event in arrived:
            name = listed.find_project_id_for_event(event)
            if not name and event.may_create_project:
                name = next((legacy.get_project_id(each) for each in new if _is_about_repository_of(event, each)), "")
            if not name and now_ms - event.at_ms < self._patience_ms:
                self._arrived.append(event)
            elif name or event.project:
                name = name or event.project
                shadow = self._shadows.get(name, ShadowProject(self._first_regions))
                self._shadows[name] = shadow._replace(waiting=(*shadow.waiting, event))
            else:
                wanted = "task" if event.task else "repository"
                self.record = self.record.with_untranslatable_request_added(
                    event.request, event.at_ms, f"WHOOSH lists no such {wanted}"
                )

    def _select_projects_to_compare(self, names: Sequence[str]) -> list[str]:
        self._turn += 1
        turn = names[self._turn % len(names)] if names else ""
        shadows = self._shadows.items()
        busy = [name for name, each in shadows if each.waiting or each.seen or name == turn]
        fresh = [name for name, each in shadows if each.regions is None or each.regions.meta.phase == "ABSENT"]
        return list(dict.fromkeys((*busy, *fresh[:NEW_PROJECTS_PER_ROUND])))

    async def _read_whoosh_project(
        self, read: DocumentReader, name: str, listed: WhooshProjectsAndTasks
    ) -> ProjectRegions:
        row = listed.projects.get(name, {"id": name})
        path = legacy.format_council_path(row)
        council = None if legacy.is_repository_project(row) else await read(path)
        if council is None and name not in listed.projects:
            return ProjectRegions()
        artifacts = await legacy.read_council_artifacts(read, row) if council else []
        return legacy.build_project_regions(row | (council or {}), listed.list_project_tasks(name), artifacts)

    # --- one project --------------------------------------------------------------------------------------------------

    async def _compare_project(self, name: str, there: ProjectRegions, now_ms: int) -> None:
        shadow = self._shadows[name]
        here = there if shadow.regions is None else _adopt_whoosh_tasks_without_issue(shadow.regions, there)
        here = here if shadow.seen else _clear_issue_labels_and_priorities(here)
        events = _add_whoosh_task_names_to_events(shadow.waiting, there)
        explained = await self._apply_events_in_arrival_order(name, here, events)
        if find_differences(name, explained.regions, there):
            explained = await self._apply_events_in_best_matching_order(name, here, events, there, now_ms)
        self.record = self.record.with_compared_events_counted(event.part for event in explained.included)
        changing = {event.task_name for event in explained.waiting if event.task}  # these are compared afterwards
        found = [each for each in find_differences(name, explained.regions, there) if each.item not in changing]
        waiting = (*explained.waiting, *self._shadows[name].waiting[len(shadow.waiting) :])
        refusals = (*shadow.refusals, *explained.refusals)[-REFUSALS_KEPT_MAX:]
        seen = {(each.field, each.item): shadow.seen.get((each.field, each.item), now_ms) for each in found}
        if found and (explained.is_overdue or now_ms - min(seen.values()) >= self._patience_ms):
            self.record = self.record.with_differences_added(
                replace(each, at_ms=now_ms, cause="; ".join(refusals)) for each in found
            )
            self._shadows[name] = ShadowProject(there, waiting)
        elif explained.regions.meta.phase == there.meta.phase == "ABSENT" and not waiting:
            del self._shadows[name]  # neither side created it
        else:
            self._shadows[name] = ShadowProject(explained.regions, waiting, seen, refusals if found else ())

    async def _apply_events_in_arrival_order(
        self, name: str, here: ProjectRegions, events: Sequence[MirroredEvent]
    ) -> EventReplayResult:
        """Apply all ``events`` to the shadow project's state ``here``, in the order of their arrival.

        This order usually reproduces WHOOSH's state, and is cheaper to try than searching for the best order.
        """
        for event in events:
            await self._clock.sleep(0)
            here = apply_shadow_event(self._chart, name, here, event).regions
        return EventReplayResult(here, tuple(events), (), (), is_overdue=False)

    async def _apply_events_in_best_matching_order(
        self, name: str, here: ProjectRegions, events: Sequence[MirroredEvent], there: ProjectRegions, now_ms: int
    ) -> EventReplayResult:
        """Apply ``events`` to the shadow project's state ``here``, in the order that leads closest to WHOOSH's
        state ``there``. Recent events that WHOOSH does not show yet are left waiting.
        """
        waiting = list(events)
        included = list[MirroredEvent]()
        refusals = list[str]()
        is_overdue = False
        while waiting:
            await self._clock.sleep(0)
            together = [event for event in waiting if event.at_ms <= waiting[0].at_ms + CONCURRENT_WINDOW_MS]
            chosen, after = next(self._find_events_that_reduce_difference(name, here, together, there), (0, None))
            if after is None:
                after = apply_shadow_event(self._chart, name, here, waiting[0])
                is_young = now_ms - waiting[0].at_ms < self._patience_ms
                if after.refusal and is_young and find_differences(name, here, there):
                    break  # the request before it may come from another node a moment later
                if _measure_state_distance(waiting[0], here, after.regions) > ZERO_STATE_DISTANCE:
                    # The step leads away from what WHOOSH holds.
                    if is_young:
                        break  # WHOOSH may still be at it
                    is_overdue = True
            here = after.regions
            included.append(waiting.pop(chosen))
            refusals += [f"SWOOSH refuses {included[-1].request}: {after.refusal}"] if after.refusal else []
        return EventReplayResult(here, tuple(included), tuple(waiting), tuple(refusals), is_overdue)

    def _find_events_that_reduce_difference(
        self, name: str, here: ProjectRegions, events: Sequence[MirroredEvent], there: ProjectRegions
    ) -> Iterator[tuple[int, ShadowEventResult]]:
        """Yield the position and the result of each of ``events`` that brings the shadow project's state ``here``
        closer to WHOOSH's state ``there``.
        """
        for position, event in enumerate(events):
            if (distance := _measure_state_distance(event, here, there)) > ZERO_STATE_DISTANCE:
                after = apply_shadow_event(self._chart, name, here, event)
                if _measure_state_distance(event, after.regions, there) < distance:
                    yield position, after


def _measure_state_distance(
    event: MirroredEvent, here: ProjectRegions, there: ProjectRegions
) -> tuple[bool, bool, int]:
    """Return a sortable measure of how much the project states ``here`` and ``there`` differ, ignoring the tasks that
    ``event`` cannot change.

    The distance is greatest if only one state has the project, and next greatest if only one state has the event's
    task. Otherwise it is the number of differing fields.
    """
    name = event.task_name
    ours, theirs = ({name: each.tasks.entries[name]} if name in each.tasks.entries else {} for each in (here, there))
    found = find_differences(
        "", replace_board_tasks(here, MerkleMap(ours)), replace_board_tasks(there, MerkleMap(theirs))
    )
    return here.meta.phase != there.meta.phase, ours.keys() != theirs.keys(), len(found)


def _adopt_whoosh_tasks_without_issue(here: ProjectRegions, there: ProjectRegions) -> ProjectRegions:
    """Copy WHOOSH's new tasks that have no issue address into the shadow project, as open tasks.

    ``here`` is the shadow project's state, and ``there`` is WHOOSH's state. Return the updated state. Such tasks must
    be adopted, because no mirrored request can be matched with them.
    """
    listed = there.tasks.entries.entries()
    held = here.tasks.entries
    return _update_board_tasks(
        here, [(name, BoardTask(task.title)) for name, task in listed if not (task.source or name in held)]
    )


def _clear_issue_labels_and_priorities(here: ProjectRegions) -> ProjectRegions:
    """Return the shadow project ``here`` without the labels and priorities of its tasks' issues.

    These values are compared only once, because people may change them later at the forge.
    """
    held = here.tasks.entries.entries()
    return _update_board_tasks(here, [(name, replace(task, issue=UNSET)) for name, task in held if task.issue])


def _update_board_tasks(here: ProjectRegions, tasks: Iterable[tuple[str, BoardTask]]) -> ProjectRegions:
    return replace_board_tasks(here, here.tasks.entries.update(tasks))


def _add_whoosh_task_names_to_events(events: Sequence[MirroredEvent], there: ProjectRegions) -> list[MirroredEvent]:
    """Give each event about an issue the name of the task that WHOOSH created for that issue, and return all
    ``events``.

    Agents will later claim the task under that name.
    """
    names = {task.source: name for name, task in there.tasks.entries.entries() if task.source}
    return [replace(event, task=names.get(event.issue_address, event.task)) for event in events]
