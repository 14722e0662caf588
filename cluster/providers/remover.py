"""Removes the records and finished tasks that are older than their project's retention period. It runs on the leader.

The order of the work makes a crash at any point harmless: wait for the sinks, write the archive, and only then propose
the removal. A leader keeps nothing that the next leader would miss. At worst, the next leader archives some records
again.

The age of a record counts only the time that leaders have observed while running (swoosh/observed_time.py).

The work is done in small slices with pauses, so that callers hardly notice it. Each removal step is itself a record, so
a project is left alone until it has enough expired data to fill one step, or until some data is overdue by a tenth of
the retention period.
"""

from collections import Counter
from collections.abc import AsyncIterator, Callable, Collection, Generator, Iterable, Iterator, Sequence
from functools import partial
from heapq import nsmallest
from itertools import islice, takewhile
from math import inf
from typing import Any, NamedTuple

from msgspec.structs import asdict

from cluster.providers.archive import Archiver
from cluster.providers.outbox import Outbox
from cluster.providers.provider import LeaderTermContext, ProposalRetryPolicy
from cluster.providers.time_observer import TimeObserver
from cluster.runtime import exits
from cluster.runtime.clock import compute_seconds_to_next_multiple
from cluster.storage import archive
from cluster.storage.oldest_records import StoredStep, iterate_oldest_steps
from cluster.storage.project_summaries import TaskSummaries
from cluster.storage.store import Store
from swoosh import limits, observed_time, retention, state, wal
from swoosh.entry import ProposalItem, TimeGap
from swoosh.hlc import HLC, format_timestamp
from swoosh.machine import Applied, Machine
from swoosh.outcome import Accepted, Answer, Refused
from swoosh.proposal import CLUSTER, STEWARD_KEY, encode_for_log
from swoosh.regions.board.removal import is_task_removable, iter_removable_tasks
from swoosh.settings import DAY_MS
from swoosh.state import BoardTask, FinishedTask, Project, ProjectRegions, RemovedRecords, RetentionPolicy

RECORDS_REMOVED = "RECORDS_REMOVED"
RECORDS_PER_REMOVAL_MAX = 128
"""One removal step deletes at most this many records.

Every node deletes them while it applies the step, which takes a few milliseconds.
"""
TASKS_PER_REMOVAL_MAX = min(32, limits.REMOVED_TASKS_MAX)
FILE_RECORDS = 4_096
FILE_REPORT_BYTES = 16 << 20
"""A file of records ends once its reports have this many bytes, because the file is built in memory."""
FILE_TASKS = 1_024
SLICE_RECORDS = 32
SLICE_TASKS = 512
PAUSE_SECONDS = 0.005
SWEEP_PROJECTS = 200
SWEEP_SECONDS = 0.5
PROJECTS_BETWEEN_PAUSES = 8
CHECK_INTERVAL_MS_MAX = 3_600_000
"""At most this many milliseconds pass between two checks of one project for expired records and tasks."""
OBSERVATIONS_PER_RETENTION_PERIOD = 100
"""The observed time is recorded in the log this many times per retention period, and at least once an hour.

Time that was observed but not yet recorded is lost when all nodes stop.
"""
REPORTED_GAP_MS_MIN = 1_000
"""A time gap, which no leader has observed, delays the removal of old records.

It is reported only if the delay is at least this many milliseconds, since shorter delays are not worth an admin's
attention.
"""
BLOCKED_REMOVAL_RETRY_MS = 5_000


class _RemovalBlocked(Exception):
    """Signals that no more expired records or tasks can be removed from a project for now. The message says why."""


class _NextExpiryCheck(NamedTuple):
    """Holds the time at which a project is next checked for expired data, unless its retention policy changes first."""

    policy: RetentionPolicy
    at_ms: int


class _RemovableTaskTimes(NamedTuple):
    """Holds when a project's oldest removable task has ended, and when enough had ended to fill a removal step."""

    oldest_ms: float
    full_step_ms: float

    @classmethod
    def from_end_times(cls, times_ms: Iterable[int]) -> _RemovableTaskTimes:
        oldest = nsmallest(TASKS_PER_REMOVAL_MAX, times_ms)
        return cls(oldest[0] if oldest else inf, oldest[-1] if len(oldest) == TASKS_PER_REMOVAL_MAX else inf)

    def is_removal_due(self, before_ms: int, overdue_ms: int) -> bool:
        return self.full_step_ms <= before_ms or self.oldest_ms <= overdue_ms


class ExpiredDataRemover:
    """Archives and removes records and tasks after their retention period. It runs as a provider on the leader.

    ``archiver`` writes the archive, and is None if this node has no archive. A record is kept until each of the
    ``outboxes`` has delivered it. ``missing_sinks`` returns the names of the sinks that another member has and this
    node lacks.
    """

    name = "retention"

    def __init__(
        self,
        store: Store,
        archiver: Archiver | None,
        outboxes: Sequence[Outbox],
        missing_sinks: Callable[[], Sequence[str]],
    ) -> None:
        self._store = store
        self._archiver = archiver
        self._outboxes = outboxes
        self._missing_sinks = missing_sinks
        self.counts = Counter(records_removed=0, tasks_removed=0)
        self._failure: str | None = None
        self._blocked_reasons: dict[str, str] = {}
        self._uncounted: dict[str, tuple[TimeGap, ...]] = {}
        """The gaps in the log's time that delay the removal from each project."""
        self._clock_ms = 0
        """What the wall clock showed when such gaps were last found."""
        self._watched: set[str] = set()
        """The projects that may have a retention period. The others cost nothing until a step gives them one."""
        self._next_checks: dict[str, _NextExpiryCheck] = {}
        self._archived: dict[str, int] = {}
        """The last record of each project that this leader has archived and not removed yet."""
        self._task_times = {kind: TaskSummaries(partial(_scan_task_times, kind)) for kind in archive.ArchivedTaskKind}

    @property
    def problem(self) -> str | None:
        """Return why expired data cannot be removed from some project, or why this provider has failed.

        Return None if nothing is wrong.
        """
        problems = [self._failure]
        if self._blocked_reasons:
            reason = next(iter(self._blocked_reasons.values()))
            problems = [f"nothing is removed from {_format_project_names(self._blocked_reasons)}: {reason}"]
        if self._uncounted:
            gaps = next(iter(self._uncounted.values()))
            advice = (
                "that time is still ahead of the clocks, so do not accept it if they are right"
                if all(observed_time.is_gap_in_future(gap, self._clock_ms) for gap in gaps)
                else "if that time has really passed, run `swoosh retention accept`"
            )
            problems.append(
                f"old records of {_format_project_names(self._uncounted)} stay longer, "
                "because no leader has observed "
                f"{observed_time.format_gap_length(sum(gap.length_ms for gap in gaps))} of the log's time since "
                f"{format_timestamp(gaps[0].start_ms)}; {advice}"
            )
        return "; ".join(filter(None, problems)) or None

    @problem.setter
    def problem(self, reason: str | None) -> None:
        self._failure = reason

    async def run(self, leadership: LeaderTermContext) -> None:
        """Remove the expired records and tasks of each project that has a retention period, one project after
        another, until cancelled.
        """
        on_applied = partial(self._on_applied, leadership.machine)
        leadership.on_applied.append(on_applied)
        self._watched = set(leadership.machine.project_ids())
        try:
            while True:
                await leadership.clock.sleep(compute_seconds_to_next_multiple(leadership.clock, SWEEP_SECONDS))
                for number, project_id in enumerate(sorted(self._watched - {CLUSTER}), 1):
                    if leadership.has_caught_up:
                        await self._remove_expired_data(leadership, project_id)
                    if number % PROJECTS_BETWEEN_PAUSES == 0:
                        await leadership.clock.sleep(0)  # let callers go first
                    if number % SWEEP_PROJECTS == 0:
                        await leadership.clock.sleep(SWEEP_SECONDS)
                if leadership.has_caught_up and leadership.time_observer and leadership.time_observer.is_overdue:
                    await self._record_observed_time(leadership, 0)
                self._failure = None
        finally:
            leadership.on_applied.remove(on_applied)
            self._blocked_reasons = {}
            self._uncounted = {}
            self._next_checks = {}
            self._archived = {}

    def _on_applied(self, machine: Machine, applied: Applied) -> None:
        for record, _ in applied.records:
            if record.transition_name == "CLUSTER_RETENTION_SET":
                self._watched = set(machine.project_ids())
            elif record.transition_name == observed_time.GAPS_ACCEPTED_TRANSITION:
                self._next_checks.clear()
            elif record.transition_name == "RETENTION_SET" or record.seq == 1:
                self._watched.add(record.project)

    def _read_retention_policy(self, leadership: LeaderTermContext, project_id: str) -> RetentionPolicy:
        """Read the retention policy that applies to a project, from one row of the store."""
        regions = ProjectRegions(retention=self._store.read_retention_region(project_id))
        if retention.get_last_erasure(regions):
            return retention.KEEP_EVERYTHING
        return retention.get_retention_policy(leadership.registry.cluster, regions)

    async def _remove_expired_data(self, leadership: LeaderTermContext, project_id: str) -> None:
        policy = self._read_retention_policy(leadership, project_id)
        if not policy.period_ms:
            self._watched.discard(project_id)
            self._blocked_reasons.pop(project_id, None)
            self._uncounted.pop(project_id, None)
            return
        interval_ms = min(policy.period_ms // OBSERVATIONS_PER_RETENTION_PERIOD, CHECK_INTERVAL_MS_MAX)
        await self._record_observed_time(leadership, interval_ms)
        next_check = self._next_checks.get(project_id)
        if next_check is not None and next_check.policy == policy and leadership.now_ms < next_check.at_ms:
            return
        slack_ms = min(policy.period_ms // 10, DAY_MS)
        before_ms = self._compute_expiry_cutoff_ms(leadership, project_id, policy)
        pause_ms = min(slack_ms, CHECK_INTERVAL_MS_MAX)
        try:
            if policy.archive and self._archiver is None:
                raise _RemovalBlocked(
                    "it must be archived first, but this node has no archive; set archive.path on every node"
                )
            for kind in archive.ArchivedTaskKind:
                await self._archive_and_remove_tasks(
                    leadership, project_id, kind, policy, before_ms, before_ms - slack_ms
                )
            while self._is_record_removal_due(project_id, before_ms, before_ms - slack_ms):
                await self._archive_and_remove_records(leadership, project_id, policy, before_ms)
        except _RemovalBlocked as blocked:
            self._blocked_reasons[project_id] = str(blocked)
            pause_ms = min(pause_ms, BLOCKED_REMOVAL_RETRY_MS)
        else:
            self._blocked_reasons.pop(project_id, None)
        self._next_checks[project_id] = _NextExpiryCheck(policy, leadership.now_ms + pause_ms)

    # --- time ---------------------------------------------------------------------------------------------------------

    async def _record_observed_time(self, leadership: LeaderTermContext, interval_ms: int) -> None:
        """Write the observed time into the log, if the last recorded observation is older than ``interval_ms``."""
        observer = _get_time_observer(leadership)
        interval_ms = max(interval_ms, round(SWEEP_SECONDS * 1000))
        if observer and (note := observer.prepare_observation_note(leadership.now_ms, interval_ms)):
            await leadership.commit_note(note)

    def _compute_expiry_cutoff_ms(self, leadership: LeaderTermContext, project_id: str, policy: RetentionPolicy) -> int:
        """Return the time up to which a project's records have expired.

        Remember the gaps in the log's observed time that delay the expiry, so that they can be reported.
        """
        expiry = observed_time.RetentionCutoff(leadership.now_ms - policy.period_ms)
        if observer := _get_time_observer(leadership):
            expiry = observed_time.compute_retention_cutoff(
                observer.measure_observed_time(leadership.now_ms), policy.period_ms
            )
        if sum(gap.length_ms for gap in expiry.uncounted) >= REPORTED_GAP_MS_MIN:
            self._uncounted[project_id] = expiry.uncounted
            self._clock_ms = leadership.clock.wall_us() // 1000
        else:
            self._uncounted.pop(project_id, None)
        return expiry.before_ms

    # --- records ------------------------------------------------------------------------------------------------------

    def _is_record_removal_due(self, project_id: str, before_ms: int, overdue_ms: int) -> bool:
        """Return whether it is time to remove old records from a project.

        It is time if enough records are older than ``before_ms`` to fill one removal step. It is also time if any
        record is older than ``overdue_ms``.

        The records of earlier removal steps never count as overdue. Each removal step leaves such a record, so the
        removals would otherwise never end.
        """
        first = self._store.read_first_stored_seq(project_id)
        enough = self._store.read_wal_record(project_id, first + RECORDS_PER_REMOVAL_MAX - 1)
        if enough is not None and _get_record_time_ms(wal.decode_wal_record(enough)) <= before_ms:
            return True
        records = map(wal.decode_wal_record, self._store.wal(project_id, first, RECORDS_PER_REMOVAL_MAX))
        overdue = takewhile(lambda record: _get_record_time_ms(record) <= overdue_ms, records)
        return any(record.transition_name != RECORDS_REMOVED for record in overdue)

    async def _archive_and_remove_records(
        self, leadership: LeaderTermContext, project_id: str, policy: RetentionPolicy, before_ms: int
    ) -> None:
        """Archive and remove a project's oldest expired records, as many as fit into one file of the archive."""
        first = self._store.read_first_stored_seq(project_id)
        archived = self._archived.get(project_id, 0) if policy.archive else 0
        last = min(
            self._find_last_delivered_seq(project_id, first),
            archived if archived >= first else first + FILE_RECORDS - 1,
        )
        expired = takewhile(lambda each: each[1].stamp_ms <= before_ms, iterate_oldest_steps(self._store, project_id))
        fitting = _limit_report_bytes(islice(expired, last - first + 1))
        records = [each async for each in _iterate_with_pauses(leadership, fitting, SLICE_RECORDS)]
        if not records or self._store.read_first_stored_seq(project_id) != first:
            return  # it was erased meanwhile, or an earlier step has arrived after all
        if policy.archive and archived < first:
            await self._write_archive_file(
                leadership, archive.build_records_file(project_id, first, [step for step, _ in records])
            )
            self._archived[project_id] = first + len(records) - 1
        for start in range(0, len(records), RECORDS_PER_REMOVAL_MAX):
            steps = records[start : start + RECORDS_PER_REMOVAL_MAX]
            _, ends = steps[-1]
            inputs = {**asdict(ends), "archived": policy.archive}
            await _propose_removal(
                leadership, await _load_project(leadership, project_id), RECORDS_REMOVED, inputs, str(ends.seq)
            )
            self.counts["records_removed"] += len(steps)

    def _find_last_delivered_seq(self, project_id: str, first: int) -> int:
        """Return the sequence number up to which all sinks have received the project's records."""
        if missing := self._missing_sinks():
            raise _RemovalBlocked(
                f"another node sends records to {missing[0]}, and this one does not; configure all nodes alike"
            )
        last = limits.INTEGER_MAX
        for outbox in self._outboxes:
            waiting = outbox.find_first_undelivered_seq(project_id)
            if waiting == first:
                raise _RemovalBlocked(f"{outbox.name} has not received record {first} yet; see `swoosh outbox show`")
            last = last if waiting is None else min(last, waiting - 1)
        return last

    # --- tasks --------------------------------------------------------------------------------------------------------

    async def _archive_and_remove_tasks(
        self,
        leadership: LeaderTermContext,
        project_id: str,
        kind: archive.ArchivedTaskKind,
        policy: RetentionPolicy,
        before_ms: int,
        overdue_ms: int,
    ) -> None:
        """Archive and remove a project's expired tasks of one ``kind``.

        Each removal step names the hash of its tasks as they were archived, so the step is refused if a task has
        changed since it was archived.
        """
        machine = leadership.machine
        if machine.needs_loading(project_id):
            times = await self._task_times[kind].read(machine, leadership.clock, project_id)
            if not times.is_removal_due(before_ms, overdue_ms):
                return
        project = machine.cache.peek(project_id) or await _load_project(leadership, project_id)
        finished = _iterate_with_pauses(
            leadership, _list_finished_tasks(state.as_project(project.regions), kind), SLICE_TASKS
        )
        expired = [(name, task) async for name, task in finished if task.since_ms <= before_ms]
        times = _RemovableTaskTimes.from_end_times(task.since_ms for _, task in expired)
        if not times.is_removal_due(before_ms, overdue_ms):
            return
        for start in range(0, len(expired), FILE_TASKS):
            tasks = expired[start : start + FILE_TASKS]
            if policy.archive:
                lines = [
                    archive.encode_task_line(*each)
                    async for each in _iterate_with_pauses(leadership, tasks, SLICE_RECORDS)
                ]
                await self._write_archive_file(
                    leadership, archive.build_tasks_file(project_id, project.seq, lines, kind)
                )
            for place in range(0, len(tasks), TASKS_PER_REMOVAL_MAX):
                names = [name for name, _ in tasks[place : place + TASKS_PER_REMOVAL_MAX]]
                inputs = {"tasks": names, "archived": policy.archive}
                await _propose_removal(
                    leadership, project, kind.removal_transition, inputs, f"{project.seq}:{start + place}"
                )
                self.counts["tasks_removed"] += len(names)

    async def _write_archive_file(self, leadership: LeaderTermContext, file: archive.ArchiveFile) -> None:
        assert self._archiver is not None
        if not await self._archiver.write(file, leadership.clock):
            await leadership.clock.sleep(BLOCKED_REMOVAL_RETRY_MS / 1000)  # or every project would be read for nothing
            raise _RemovalBlocked("the archive cannot be written")
        exits.failpoint("retention.archived")


def _get_time_observer(leadership: LeaderTermContext) -> TimeObserver | None:
    """Return the node's time observer, or None if the active statechart is too old to support observed time.

    Without an observer, all time counts towards the retention period.
    """
    return leadership.time_observer if observed_time.is_time_observation_supported(leadership.machine.chart) else None


def _format_project_names(projects: Collection[str]) -> str:
    first = next(iter(projects))
    return f"{len(projects)} projects (such as {first})" if len(projects) > 1 else first


async def _load_project(leadership: LeaderTermContext, project_id: str) -> Project:
    project = await leadership.projects.load(project_id)
    assert project is not None, "no project is ever deleted"
    return project


def _scan_task_times(
    kind: archive.ArchivedTaskKind, regions: ProjectRegions
) -> Generator[None, None, _RemovableTaskTimes]:
    tasks = regions.tasks.entries if kind is archive.ArchivedTaskKind.BOARD else regions.results.entries
    times_ms = []
    for name, task in tasks.entries():
        if isinstance(task, FinishedTask) or is_task_removable(name, task, regions.tasks):
            times_ms.append(task.since_ms)
        yield
    return _RemovableTaskTimes.from_end_times(times_ms)


def _list_finished_tasks(
    regions: ProjectRegions, kind: archive.ArchivedTaskKind
) -> Iterable[tuple[str, BoardTask | FinishedTask]]:
    return (
        iter_removable_tasks(regions.tasks)
        if kind is archive.ArchivedTaskKind.BOARD
        else regions.results.entries.entries()
    )


def _limit_report_bytes(
    steps: Iterable[tuple[StoredStep, RemovedRecords]],
) -> Iterator[tuple[StoredStep, RemovedRecords]]:
    """Yield steps until their reports fill a file of the archive."""
    size = 0
    for step, ends in steps:
        yield step, ends
        size += len(step.report or b"")
        if size >= FILE_REPORT_BYTES:
            return


def _get_record_time_ms(record: wal.WalRecord) -> int:
    return record.timestamp // 1000


async def _iterate_with_pauses[T](
    leadership: LeaderTermContext, items: Iterable[T], batch_size: int
) -> AsyncIterator[T]:
    for number, item in enumerate(items, 1):
        yield item
        if number % batch_size == 0:
            await leadership.clock.sleep(PAUSE_SECONDS)


async def _propose_removal(
    leadership: LeaderTermContext, project: Project, transition: str, inputs: dict[str, Any], key_suffix: str
) -> None:
    """Propose one step that removes expired records or tasks from ``project``, and wait until it is committed.

    ``project`` is the state on which the removal was decided.

    ``key_suffix`` makes the step's idempotency key differ from the keys of other removal steps.
    """
    key = f"{STEWARD_KEY}{transition}:{leadership.term}:{key_suffix}"
    retry = ProposalRetryPolicy()

    async def send() -> Answer:
        latest = HLC.parse((await _load_project(leadership, project.id)).regions.hlc_last.hlc)
        sent = leadership.sign_proposal_document(
            project, transition, inputs, key=key, after=latest, in_log_time=retry.in_log_time
        )
        return (await leadership.submit([ProposalItem(encode_for_log(sent))]))[0]

    answer = await send()
    if retry.should_retry(answer):
        answer = await send()
    if not isinstance(answer, Accepted):
        raise _RemovalBlocked(
            "; ".join(answer.reasons) if isinstance(answer, Refused) else "the cluster is unavailable"
        )
    exits.failpoint("retention.removed")
    await leadership.clock.sleep(PAUSE_SECONDS)
