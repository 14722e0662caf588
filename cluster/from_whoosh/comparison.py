"""Compares SWOOSH's results for the copies of WHOOSH's requests with WHOOSH's data, in rounds.

A round reads WHOOSH's lists if they are due, gives each new event to its subject, and judges the subjects that have
events or have changed (subjects.py). No other task or project costs anything but its row in a list, and a long list is
read less often. A mismatch that a lost copy may explain is skipped and counted, and is no difference.

What WHOOSH has when the comparison starts, or resumes after a gap, is adopted as it is. So a new leader can take over
the comparison at any time, with the previous leader's results.
"""

from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from itertools import islice
from types import MappingProxyType
from typing import NamedTuple

from msgspec.structs import replace

from cluster.from_whoosh import legacy
from cluster.from_whoosh.batches import CopyLedger
from cluster.from_whoosh.event import MirroredEvent, ShadowEventResult, apply_shadow_event, replace_board_tasks
from cluster.from_whoosh.fields import FieldDifference
from cluster.from_whoosh.legacy import DocumentReader, WhooshReadError
from cluster.from_whoosh.listing import ListedTask, ListingChanges, WhooshListing
from cluster.from_whoosh.lists import read_all_pages
from cluster.from_whoosh.orders import CONCURRENT_WINDOW_MS, TimedEvent
from cluster.from_whoosh.record import WhooshComparisonResults
from cluster.from_whoosh.subjects import EVENTS_KEPT_MAX, Reading, Subject, forget_issue_details
from cluster.runtime.clock import Clock
from swoosh import limits
from swoosh.chart import Chart
from swoosh.merkle import MerkleMap
from swoosh.state import BoardTask, ProjectRegions

GRACE_PERIOD_MS = 2_000
"""WHOOSH may show a change this long after its response, and a proxy's copy may arrive this long after the change."""
IDLE_POLL_INTERVAL_MS = 5_000
"""Is the least interval at which the comparison reads WHOOSH's lists while nothing waits to be compared."""
ROWS_PER_SECOND = 2_000
IDLE_ROWS_PER_SECOND = 500
"""On average, the comparison reads at most so many rows of WHOOSH's lists."""
OUTAGE_THRESHOLD_MS = 15_000
"""Is the time without a response from WHOOSH after which the comparison records a gap."""
SILENT_MEMBER_MS = 10_000
"""After this time, only a mismatch goes on waiting for a member's copies."""
WAITING_EVENTS_MAX = 10 * EVENTS_KEPT_MAX
NEW_PROJECTS_PER_ROUND = 50


class _Interval(NamedTuple):
    began_ms: int
    ended_ms: int


class _AgreedTask(NamedTuple):
    """Holds SWOOSH's state of a task that has no subject now. It knows more than WHOOSH's row, such as failures."""

    task: BoardTask | None
    unsure_ms: int


class ShadowComparison:
    """Compares SWOOSH's results with WHOOSH's data, and records what it finds.

    ``chart`` must be the newest statechart of this build, since older statecharts lack the transitions for issues.
    Normally, what WHOOSH has at the start is adopted without comparison. With ``from_nothing``, it is compared too.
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
        self.ledger = CopyLedger(clock)
        self.read_error: WhooshReadError | None = None
        """Says why the last round could not read WHOOSH, if it could not."""
        self._chart = chart
        self._clock = clock
        self._patience_ms = patience_ms
        self._read_ms = self._now_ms
        self._begin_anew()
        self._adopted_ms: int | None = -limits.HLC_MS_MAX if from_nothing else None
        """What WHOOSH has listed by this uptime was adopted."""

    def _begin_anew(self) -> None:
        self._listing = WhooshListing(self._clock)
        self._listed: _Interval | None = None
        self._adopted_ms = None
        self._arrived: list[TimedEvent] = []
        self._tasks: dict[str, Subject] = {}
        self._agreed_tasks: dict[str, _AgreedTask] = {}
        self._projects: dict[str, Subject] = {}
        """Holds every project, in the order in which they were last read."""
        self._due_projects: dict[str, Subject] = {}
        self._created_ms: dict[str, int] = {}
        """Holds when each new project was created at the latest."""

    @property
    def _now_ms(self) -> int:
        return self._clock.uptime_us() // 1000

    @property
    def has_nothing_left_to_compare(self) -> bool:
        """Return whether the comparison is idle: no event and no change waits to be compared."""
        return not (self._arrived or self._tasks or self._due_projects)

    def enqueue_events(self, events: Iterable[TimedEvent]) -> None:
        """Queue mirrored events for the next round of comparison."""
        for each in events:
            self._arrived.append(each)
            self.record = self.record.with_first_event_time(each.event.at_ms)
            if not each.is_optional:
                self.record = self.record.with_event_arrival_time(each.event.part, each.event.at_ms)
            elif each.event.is_in_doubt:
                self.record = self.record.with_skipped_counted()

    async def run_comparison_round(
        self, read: DocumentReader, now_ms: int, statuses: Mapping[str, str] = MappingProxyType({})
    ) -> None:
        """Run one round at the wall time ``now_ms``. ``statuses`` maps WHOOSH's own statuses of tasks to SWOOSH's.

        A short outage of WHOOSH leaves no gap in the comparison, because the events wait for a later round.
        """
        began_ms = self._now_ms
        try:
            if is_listing := self._are_lists_due():
                await self._read_lists(read, statuses)
            await self._assign_events()
            await self._read_projects(read, is_listing=is_listing)
        except WhooshReadError as error:
            # One failure proves nothing, since this node may have been frozen.
            if self.read_error and began_ms - self._read_ms >= OUTAGE_THRESHOLD_MS:
                self.record = self.record.with_comparison_gap_recorded(now_ms, str(error))
                self._begin_anew()
            self.read_error = error
            return
        self._read_ms = self._now_ms
        self.read_error = None
        awaited = await self._judge_subjects(now_ms - began_ms)
        self.record = self.record.with_completed_round_recorded(now_ms, awaited)

    # --- reading WHOOSH -----------------------------------------------------------------------------------------------

    def _are_lists_due(self) -> bool:
        if self._listed is None or self.read_error:
            return True
        rows = len(self._listing.tasks) + len(self._listing.projects)
        waited_ms = self._now_ms - self._listed.began_ms
        if self.has_nothing_left_to_compare:
            return waited_ms >= max(IDLE_POLL_INTERVAL_MS, 1000 * rows // IDLE_ROWS_PER_SECOND)
        return waited_ms >= 1000 * (rows // ROWS_PER_SECOND)

    async def _read_lists(self, read: DocumentReader, statuses: Mapping[str, str]) -> None:
        began_ms = self._now_ms
        tasks = await read_all_pages(read, "tasks")  # first, so that the project of each task is listed
        projects = await read_all_pages(read, "projects")
        listed = _Interval(began_ms, self._now_ms)
        changes = await self._listing.update(projects, tasks, statuses)
        if self._adopted_ms is None:
            self._adopted_ms = listed.ended_ms
            self._projects = {name: Subject(name, None, began_ms, self._adopted_ms) for name in changes.projects}
        else:
            await self._note_changes(changes, (self._listed or listed).began_ms, began_ms)
        self._listed = listed

    async def _note_changes(self, changes: ListingChanges, since_ms: int, listed_ms: int) -> None:
        for name in changes.projects:
            self._due_projects[name] = self._get_project(name, ProjectRegions(), since_ms)
            self._due_projects[name].changed_ms = listed_ms
        for name, previous in changes.tasks.items():
            await self._clock.sleep(0)
            if (listed := self._listing.tasks.get(name, previous)) and listed.project:
                self._get_task(name, listed.project, previous, since_ms).changed_ms = listed_ms

    def _get_project(self, name: str, first: ProjectRegions | None, since_ms: int) -> Subject:
        assert self._adopted_ms is not None
        if name not in self._projects:
            self._projects[name] = Subject(name, first, since_ms, self._adopted_ms)
            self._created_ms[name] = self._now_ms
        return self._projects[name]

    def _get_task(self, name: str, project: str, agreed_row: ListedTask | None, since_ms: int) -> Subject:
        """Return the subject of a task. A new subject begins with the state on which the systems have last agreed."""
        assert self._adopted_ms is not None
        if name not in self._tasks:
            first = agreed_row.convert_to_board_task() if agreed_row else self._build_task_without_request(name)
            task, unsure_ms = self._agreed_tasks.pop(name, _AgreedTask(first, self._adopted_ms))
            regions = forget_issue_details(_build_task_regions(name, task))
            self._tasks[name] = Subject(project, regions, since_ms, unsure_ms)
        return self._tasks[name]

    def _build_task_without_request(self, name: str) -> BoardTask | None:
        """Return a new task as an open one if no request can be matched with it: it has no issue, or shares one."""
        listed = self._listing.tasks.get(name)
        if listed is None or self._find_task_of_issue(listed.address, listed.project) == name:
            return None
        return BoardTask(listed.convert_to_board_task().title, source=listed.address)

    async def _read_projects(self, read: DocumentReader, *, is_listing: bool) -> None:
        """Read the projects that wait to be compared, some whose state is not known for sure, and one in turn."""
        assert self._listed is not None
        oldest = list(islice(self._projects.items(), NEW_PROJECTS_PER_ROUND))
        wanted = {name: each for name, each in oldest if each.regions is None or self._is_outdated(each)}
        if is_listing:
            wanted |= dict(oldest[:1]) | self._due_projects
        for name, subject in wanted.items():
            self._projects[name] = self._projects.pop(name)
            settled_ms = self._listed.began_ms - self._patience_ms
            is_new = any(not each.is_optional and each.answered_ms > settled_ms for each in subject.events)
            if subject.reading is None and (name in self._listing.projects or not is_new):
                regions = await self._read_project(read, name)
                subject.reading = Reading(regions, self._listed.began_ms, self._now_ms)
                self._due_projects[name] = subject

    def _is_outdated(self, project: Subject) -> bool:
        """Return whether a fault may have lost a copy since the project was read, and no longer can."""
        assert self._listed is not None
        listed_ms = self._listed.began_ms
        return self._may_lack_copies(project.agreed_ms, listed_ms) and not self._may_lack_copies(listed_ms, listed_ms)

    def _may_lack_copies(self, since_ms: int, until_ms: int) -> bool:
        return self.ledger.may_have_lost_copies(since_ms - self._patience_ms, until_ms, self.record.first_event_ms)

    async def _read_project(self, read: DocumentReader, name: str) -> ProjectRegions:
        row = self._listing.projects.get(name, {"id": name})
        council = None if legacy.is_repository_project(row) else await read(legacy.format_council_path(row))
        if council is None and name not in self._listing.projects:
            return ProjectRegions()
        artifacts = await legacy.read_council_artifacts(read, row) if council else []
        return legacy.build_project_regions(row | (council or {}), artifacts)

    # --- which subject ------------------------------------------------------------------------------------------------

    async def _assign_events(self) -> None:
        """Give each event to its subject. If WHOOSH may not have listed that yet, keep the event for a later round."""
        assert self._listed is not None
        arrived = sorted(self._arrived, key=lambda each: not each.event.may_create_project)
        self._arrived = []
        self.ledger.note_events_taken()
        for each in arrived:
            await self._clock.sleep(0)
            is_overdue = each.answered_ms + self._patience_ms <= self._listed.began_ms
            if each.event.task:
                is_placed = self._assign_to_task(each, each.event.task)
            elif each.event.part == "ingestion":
                is_placed = self._assign_ingestion(each, is_overdue=is_overdue)
            else:
                is_placed = self._assign_to_project(each, is_overdue=is_overdue)
            if not is_placed and not is_overdue:
                self._arrived.append(each)
            elif not is_placed and not each.is_optional:
                cause = f"WHOOSH lists no such {'task' if each.event.task else 'repository'}"
                self.record = self.record.with_untranslatable_request_added(each.event.request, each.event.at_ms, cause)

    def _assign_to_task(self, timed: TimedEvent, name: str, project: str = "") -> bool:
        assert self._listed is not None
        listed = self._listing.tasks.get(name)
        if not (project := listed.project if listed else project):
            return False
        subject = self._get_task(name, project, listed, self._listed.began_ms)
        self._count_compared(subject.add_event(timed._replace(event=replace(timed.event, task=name))))
        return True

    def _assign_ingestion(self, timed: TimedEvent, *, is_overdue: bool) -> bool:
        event = timed.event
        named = self._listing.find_project_by_name(event.project) if event.project else ""
        if task := self._find_task_of_issue(event.issue_address, named or event.project):
            return self._assign_to_task(self._excuse_if_before_project(timed, named), task)
        if not is_overdue or timed.is_optional:
            return False
        project = named or next(iter(self._listing.find_projects_of_repositories(event.repositories)), "")
        if event.issue_address and project and (named or not event.project):
            return self._assign_to_task(self._excuse_if_before_project(timed, project), event.issue_address, project)
        if project or event.project:  # there is no issue or no project, so neither system has anything to compare
            self._count_compared([event])
        return bool(project or event.project)

    def _find_task_of_issue(self, address: str, project: str) -> str:
        """Return the id of an issue's task in ``project``, or without a project the id of its newest task."""
        names = self._listing.find_tasks_of_issue(address)
        fitting = [each for each in names if self._listing.tasks[each].project == project] if project else names[-1:]
        return next(iter(fitting), "")

    def _excuse_if_before_project(self, timed: TimedEvent, project: str) -> TimedEvent:
        """Make an ingestion optional if WHOOSH may have refused it only because its project did not exist yet."""
        created_ms = self._created_ms.get(project)
        is_later = created_ms is None or timed.sent_ms > created_ms + CONCURRENT_WINDOW_MS
        if is_later or timed.is_optional or timed.event.was_accepted:
            return timed
        self._count_compared([timed.event])
        return timed._replace(is_optional=True)

    def _assign_to_project(self, timed: TimedEvent, *, is_overdue: bool) -> bool:
        assert self._listed is not None
        event = timed.event
        name = self._listing.find_project_by_name(event.project) if event.project else ""
        if not name and event.may_create_project:
            name = self._find_project_with_chosen_id(event)
        if not name and not (is_overdue and event.project and not timed.is_optional):
            return False
        name = name or event.project
        subject = self._get_project(name, ProjectRegions() if event.may_create_project else None, self._listed.began_ms)
        if event.may_create_project and not event.was_refused and name in self._created_ms:
            self._created_ms[name] = min(self._created_ms[name], timed.answered_ms)
        self._count_compared(subject.add_event(timed))
        self._due_projects[name] = subject
        return True

    def _find_project_with_chosen_id(self, event: MirroredEvent) -> str:
        """Find the project that a request has created, by its repository, if WHOOSH has chosen the id."""
        names = [
            each for each in self._listing.find_projects_of_repositories(event.repositories) if each in self._projects
        ]

        def rank(name: str) -> tuple[bool, bool]:
            brief = legacy.build_project_regions(self._listing.projects.get(name, {"id": name})).meta.brief
            is_taken = any(each.event.may_create_project for each in self._projects[name].events)
            return brief != event.inputs.get("brief"), is_taken

        new = [each for each in names if not _has_agreed_to_exist(self._projects[each])]
        return min(new, key=rank, default="") or ("" if event.project else next(iter(names), ""))

    # --- judging ------------------------------------------------------------------------------------------------------

    async def _judge_subjects(self, wall_offset_ms: int) -> list[str]:
        """Judge the readings of all subjects that wait. Return the silent members whose copies a mismatch waits for."""
        assert self._listed is not None
        found: list[FieldDifference] = []
        for name, subject in list(self._due_projects.items()):
            found += await self._judge(subject)
            if subject.is_settled:
                del self._due_projects[name]
                if name not in self._listing.projects and not _has_agreed_to_exist(subject):
                    del self._projects[name]
                    self._created_ms.pop(name, None)
        for name, subject in list(self._tasks.items()):
            found += await self._judge(subject)
            if not subject.is_settled and subject.reading is None and subject.judged_ms != self._listed.began_ms:
                listed = self._listing.tasks.get(name)
                regions = _build_task_regions(name, listed.convert_to_board_task() if listed else None)
                subject.reading = Reading(regions, *self._listed)
                found += await self._judge(subject)
            if subject.is_settled:
                self._set_task_aside(name, subject)
        found.sort(key=lambda each: (each.at_ms, each.project, each.field))
        self.record = self.record.with_differences_added(
            replace(each, at_ms=each.at_ms + wall_offset_ms) for each in found
        )
        readings = [each.reading for each in (*self._due_projects.values(), *self._tasks.values()) if each.mismatch]
        if not any(each and each.ended_ms < self._now_ms - SILENT_MEMBER_MS for each in readings):
            return []
        return self.ledger.list_members_behind(self._now_ms - SILENT_MEMBER_MS)

    def _set_task_aside(self, name: str, subject: Subject) -> None:
        del self._tasks[name]
        if name in self._listing.tasks and subject.regions is not None:
            task = subject.regions.tasks.entries.get(legacy.derive_task_name(name))
            self._agreed_tasks[name] = _AgreedTask(task, subject.unsure_ms)

    async def _judge(self, subject: Subject) -> list[FieldDifference]:
        """Judge a subject's reading, unless it must wait for further copies. Return the differences, with uptimes."""
        reading = subject.reading
        if reading is None:
            return []
        if subject.regions is None:
            self._count_compared(subject.adopt_reading(self._patience_ms))
            return []
        final_ms = reading.ended_ms + self._patience_ms
        is_complete = self._now_ms >= final_ms and not self.ledger.list_members_behind(final_ms)
        is_final = is_complete or (self._now_ms >= final_ms and _are_all_lasting(subject.mismatch))
        may_wait = not is_final and len(subject.events) <= WAITING_EVENTS_MAX
        lacks_copies = bool(self.ledger.list_members_behind(reading.ended_ms))
        if may_wait and (subject.mismatch or (lacks_copies and self._now_ms < final_ms + SILENT_MEMBER_MS)):
            return []
        await self._clock.sleep(0)
        apply = partial(self._apply_event, subject.project)
        if (agreed := await subject.agree_if_explained(apply, self._patience_ms, self._clock)) is not None:
            self._count_compared(agreed)
            if lacks_copies:
                subject.unsure_ms = max(subject.unsure_ms, reading.ended_ms)
            return []
        explanation = await subject.explain_reading(apply, self._patience_ms, self._clock)
        if not explanation.differences and len(subject.events) <= EVENTS_KEPT_MAX:
            subject.discard_reading()
            return []
        is_lasting = _are_all_lasting(explanation.differences)
        is_final = is_complete or (is_final and is_lasting)
        if explanation.differences and not is_final and len(subject.events) <= WAITING_EVENTS_MAX:
            subject.mismatch = explanation.differences
            return []
        may_lack_copies = not is_lasting and self._may_lack_copies(subject.get_earliest_ms(), final_ms)
        is_real = is_final and explanation.is_certain and not may_lack_copies
        self._count_compared(subject.adopt_reading(self._patience_ms))
        if explanation.differences and not is_real:
            self.record = self.record.with_skipped_counted()
            return []
        cause = "; ".join(explanation.refusals)
        return [replace(each, at_ms=reading.ended_ms, cause=cause) for each in explanation.differences]

    def _apply_event(self, project: str, regions: ProjectRegions, event: MirroredEvent) -> ShadowEventResult:
        """Apply an event to a subject. A board's limit is checked here, since a subject has only one task."""
        adds_task = event.part == "ingestion" and not regions.tasks.entries
        if adds_task and self._listing.unfinished_tasks[project] > limits.TASKS_MAX:
            return ShadowEventResult(regions, f"a board may have {limits.TASKS_MAX} unfinished tasks")
        return apply_shadow_event(self._chart, project, regions, event)

    def _count_compared(self, events: Iterable[MirroredEvent]) -> None:
        self.record = self.record.with_compared_events_counted(event.part for event in events)


_PROJECT_OF_ONE_TASK = legacy.build_project_regions({"id": "shadow"})


def _build_task_regions(name: str, task: BoardTask | None) -> ProjectRegions:
    """Build the state of a project that has only the task with WHOOSH's id ``name``, if any."""
    return replace_board_tasks(_PROJECT_OF_ONE_TASK, MerkleMap({legacy.derive_task_name(name): task} if task else {}))


def _are_all_lasting(differences: Sequence[FieldDifference]) -> bool:
    return bool(differences) and all(each.is_lasting for each in differences)


def _has_agreed_to_exist(project: Subject) -> bool:
    return project.regions is not None and project.regions.meta.phase != "ABSENT"
