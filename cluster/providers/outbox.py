"""Implements outboxes, which deliver committed records to an outside sink, at least once and in order per project.

There is no queue. Every node keeps the records, numbered per project, so an outbox needs only one number per project:
that of the last record that its sink has. The leader delivers the records after that number and commits its progress to
the log. Every node stores the number beside its state, and snapshots contain it, so the next leader continues from
there. A sink that is configured later gets everything from the oldest record on. The removal of old records waits for
the sinks, but the erasure of a project does not.

* Records whose delivery is not yet committed may reach a sink twice. This affects at most `UNCOMMITTED_RECORDS_MAX`
  records plus one round. A record's id is its hash, so the sink can recognise duplicates.
* A project's records are delivered one after the other. A record that the sink keeps refusing, or that may not be sent,
  holds up only its own project, and is retried at growing intervals. An admin may skip a refused record, which the log
  then shows (`pass_over`). Nothing else is ever skipped.
* One round delivers at most `ROUND_RECORDS_MAX` records, so a slow or missing sink costs the node no memory.

This module must never read uncommitted data, and never delay a proposal.
"""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from itertools import islice
from typing import Any, NamedTuple, Protocol

import msgspec
import structlog

from cluster.common.text import format_count_with_noun
from cluster.network.license_gate import LicenseGate
from cluster.providers.provider import LeaderTermContext
from cluster.runtime.backoff import double_pause
from cluster.runtime.clock import WakeupSignal
from cluster.runtime.exits import Redactor
from cluster.storage.store import Store
from swoosh.entry import OutboxDeliveredItem, OutboxSkippedItem
from swoosh.errors import CorruptDataError
from swoosh.machine import Applied
from swoosh.outcome import Unavailable, build_unknown_outcome_response
from swoosh.proposal import CLUSTER

ROUND_RECORDS_MAX = 64
"""One round of delivery has at most this many records.

They are read and rendered without a pause, which blocks the node for a few milliseconds.
"""
PROJECT_RECORDS_PER_ROUND = 16
"""One round of delivery has at most this many records of a single project."""
UNCOMMITTED_RECORDS_MAX = 256
PROGRESS_COMMIT_SECONDS = 2.0
FIRST_RETRY_PAUSE_SECONDS = 0.5
"""The first pause after a failed delivery lasts this many seconds.

Each further pause is twice as long, up to `SINK_PAUSE_SECONDS_MAX` or `REFUSED_PAUSE_SECONDS_MAX`.
"""
SINK_PAUSE_SECONDS_MAX = 5.0
"""Limits the pause between retries while the sink is unreachable or a record may not be sent.

The limit is low because such retries are cheap.
"""
REFUSED_PAUSE_SECONDS_MAX = 60.0
IDLE_SECONDS = 60.0
SCAN_PROJECTS = 64
SCAN_SECONDS = 0.05
STATUS_LIST_ITEMS_MAX = 100

_log = structlog.get_logger(__name__)


class OutgoingRecord(NamedTuple):
    """Holds a record that is ready to be sent to a sink.

    ``delivery`` is the metadata that is sent with the record (templates.DELIVERY_FIELDS).
    """

    project: str
    seq: int
    id: str
    stamp_us: int
    document: Mapping[str, Any]
    delivery: Mapping[str, Any]


class RecordSource(ABC):
    """Reads the records of one kind from the store, for the outbox that delivers them.

    ``name`` names the outbox, and is also its system's name in cluster/network/outbound.py and its metric label.
    ``id_field`` is the field that identifies a record, and ``field_names`` lists all fields of a record.
    ``text_fields`` lists the fields with free text from people or programs, which are redacted because they may contain
    secrets.
    """

    name: str
    id_field: str
    field_names: tuple[str, ...]
    text_fields: tuple[str, ...]

    def __init__(self, store: Store, redact: Redactor) -> None:
        self.store = store
        self._redact = redact

    @abstractmethod
    def count_records_after(self, project: str, after: int) -> int:
        """Count the records of ``project`` whose sequence number is above ``after``.

        An implementation may stop counting at a limit.
        """

    @abstractmethod
    def read_encoded_records(self, project: str, after: int, limit: int) -> Iterable[tuple[int, bytes]]:
        """Read up to ``limit`` encoded records of ``project`` whose sequence number is above ``after``.

        Return each record with its sequence number.
        """

    @abstractmethod
    def list_projects_of_new_records(self, applied: Applied) -> Iterable[str]:
        """Return the project of each record that a log entry has added."""

    @abstractmethod
    def build_record_links(self, document: dict[str, Any], seq: int) -> dict[str, list[str]]:
        """Return the addresses of a record and of related records, grouped by their relation."""

    def read(self, project: str, after: int, limit: int) -> list[OutgoingRecord]:
        """Read up to ``limit`` records of ``project`` whose sequence number is above ``after``, and prepare them
        for sending to a sink.
        """
        return [
            self._prepare_record(project, seq, data) for seq, data in self.read_encoded_records(project, after, limit)
        ]

    def _prepare_record(self, project: str, seq: int, data: bytes) -> OutgoingRecord:
        """Redact a stored record and attach the metadata of its delivery.

        The metadata stays outside the record, so that receivers can still recompute the record's id.
        """
        document = msgspec.json.decode(data)
        wal = self.store.read_wal_record(project, seq)
        if wal is None:
            raise CorruptDataError(f"{project} seq {seq}: there is a record to deliver, but no WAL record")
        redacted, paths = self._redact({name: document[name] for name in self.text_fields})
        document |= redacted
        stamp_us = msgspec.json.decode(wal, type=_WalTimestamp).timestamp
        links = self.build_record_links(document, seq)
        delivery = {"seq": seq, "timestamp": stamp_us, "links": links, "redacted": list(paths)}
        return OutgoingRecord(project, seq, document[self.id_field], stamp_us, document, delivery)


class UndeliveredReason(StrEnum):
    """Says why the delivery of a project's records to a sink is held up."""

    REFUSED = "refused"
    """The sink refuses the project's next record because of its content."""
    BLOCKED = "blocked"
    """The project's next record may not be sent, usually because the license does not allow it."""


class UndeliveredRecord(NamedTuple):
    """Identifies a record that could not be delivered to a sink, and gives the reason."""

    seq: int
    why: UndeliveredReason
    reason: str


@dataclass(slots=True)
class DeliveryResult:
    """Holds the result of sending a batch of records to a sink.

    ``undelivered`` has, for each project, the first record that the sink refused or that was not allowed to be sent.
    ``problem`` says what is wrong with the sink itself. Records that are in neither ``delivered`` nor ``undelivered``
    were not tried.
    """

    delivered: list[OutgoingRecord] = field(default_factory=list)
    undelivered: dict[str, UndeliveredRecord] = field(default_factory=dict)
    problem: str | None = None


class RecordSink(Protocol):
    """Delivers an outbox's records to a file or a URL. ``location`` names that file or URL in messages."""

    location: str

    async def deliver_records(self, records: Sequence[OutgoingRecord]) -> DeliveryResult:
        """Deliver the records, keeping the order of those that belong to the same project."""
        ...


@dataclass(slots=True)
class _RetryPause:
    """Tracks a pause before the next delivery attempt, which doubles with each failure until a delivery succeeds."""

    until: float = float("-inf")
    length: float = 0.0

    def lengthen(self, now: float, max_seconds: float) -> None:
        self.length = double_pause(self.length, FIRST_RETRY_PAUSE_SECONDS, max_seconds)
        self.until = now + self.length

    def reset(self) -> None:
        self.until = float("-inf")
        self.length = 0.0


@dataclass(slots=True)
class _ProjectBacklog:
    """Tracks the undelivered records of one project. ``since_us`` is the timestamp of the oldest undelivered record."""

    waiting: int
    since_us: int
    undelivered: UndeliveredRecord | None = None
    pause: _RetryPause = field(default_factory=_RetryPause)


class Outbox:
    """Delivers the records of one kind to one sink. It runs as a provider on the leader."""

    def __init__(self, records: RecordSource, sink: RecordSink, store: Store) -> None:
        self.name = records.name
        self._records = records
        self._sink = sink
        self._store = store
        self._leadership: LeaderTermContext | None = None
        self._backlogs: dict[str, _ProjectBacklog] = {}
        self._uncommitted: dict[str, int] = {}
        self._uncommitted_records = 0
        self._committed_at = float("-inf")
        self._pause = _RetryPause()
        self._problem: str | None = None
        self._bell = WakeupSignal()
        self.delivered = self.failed = 0
        """The number of records delivered, and of failed attempts, since this node started."""

    @property
    def problem(self) -> str | None:
        """Return what is wrong with the sink, or which projects have a record that the sink refuses.

        Return None if nothing is wrong.
        """
        refused = [
            name
            for name, backlog in self._backlogs.items()
            if backlog.undelivered is not None and backlog.undelivered.why is UndeliveredReason.REFUSED
        ]
        if self._problem is None and refused:
            projects = format_count_with_noun(len(refused), "project")
            return f"{self._sink.location} refuses a record of {projects}, first {refused[0]}"
        return self._problem

    @problem.setter
    def problem(self, reason: str | None) -> None:
        self._problem = reason

    # --- delivering ---------------------------------------------------------------------------------------------------

    async def run(self, leadership: LeaderTermContext) -> None:
        """Deliver records until cancelled."""
        self._leadership = leadership
        self._committed_at = leadership.clock.monotonic()
        gate = LicenseGate(leadership.machine, leadership.clock)
        leadership.on_applied += [gate.on_applied, self._on_applied]
        try:
            await self._scan_for_undelivered_records(leadership)
            while True:
                records = self._select_records_to_deliver(leadership.clock.monotonic())
                if records:
                    self._end_license_holds(records, gate)
                    self._handle_delivery_result(
                        await self._sink.deliver_records(records), gate, leadership.clock.monotonic()
                    )
                if self._compute_progress_commit_time() <= leadership.clock.monotonic():
                    await self._commit_progress(leadership)
                if not records:
                    await self._wait_for_work(leadership)
        finally:
            leadership.on_applied.remove(gate.on_applied)
            leadership.on_applied.remove(self._on_applied)
            self._leadership = None
            self._backlogs = {}
            self._uncommitted = {}
            self._uncommitted_records = 0
            self._pause.reset()

    async def _scan_for_undelivered_records(self, leadership: LeaderTermContext) -> None:
        """Find the projects that have undelivered records.

        First wait until this leader's first log entry is applied, because only then is the delivery progress of earlier
        leaders known.
        """
        while leadership.machine.position.term < leadership.term:
            await leadership.clock.sleep(SCAN_SECONDS)
        for number, project in enumerate(leadership.machine.project_ids()):
            after = self._get_last_delivered_seq(project)
            waiting = self._records.count_records_after(project, after)
            if waiting:
                self._backlogs[project] = _ProjectBacklog(waiting, self._records.read(project, after, 1)[0].stamp_us)
            else:  # what was applied meanwhile may be delivered already
                self._backlogs.pop(project, None)
            if number % SCAN_PROJECTS == 0:
                await leadership.clock.sleep(0)

    def _on_applied(self, applied: Applied) -> None:
        for project in self._records.list_projects_of_new_records(applied):
            backlog = self._backlogs.setdefault(project, _ProjectBacklog(0, applied.position.stamp_us))
            backlog.waiting += 1
        for removal in applied.removals:
            if removal.upto > max(
                self._store.read_delivered_seq(self.name, removal.project), self._uncommitted.get(removal.project, 0)
            ):
                self._update_backlog(removal.project)  # by an erasure, or by a leader that had no such sink
        if self._leadership is not None and self._pause.until <= self._leadership.clock.monotonic():
            self._bell.wake()

    def _get_last_delivered_seq(self, project: str) -> int:
        committed = max(
            self._store.read_delivered_seq(self.name, project), self._store.read_first_stored_seq(project) - 1
        )
        return max(committed, self._uncommitted.get(project, 0))

    def find_first_undelivered_seq(self, project: str) -> int | None:
        """Return the sequence number of the project's oldest record that the sink has not received, or None if the
        sink has all records.
        """
        return next(
            (seq for seq, _ in self._records.read_encoded_records(project, self._get_last_delivered_seq(project), 1)),
            None,
        )

    def _select_records_to_deliver(self, now: float) -> list[OutgoingRecord]:
        """Select the records to deliver in the next round.

        Take several records from each project that is due. After a failed delivery, take only a single record.
        """
        selected: list[OutgoingRecord] = []
        if now < self._pause.until:
            return selected
        round_limit = 1 if self._pause.length else ROUND_RECORDS_MAX
        for project, backlog in list(self._backlogs.items()):
            if len(selected) >= round_limit:
                break
            if backlog.pause.until <= now:
                limit = 1 if backlog.undelivered is not None else min(round_limit, PROJECT_RECORDS_PER_ROUND)
                records = self._records.read(project, self._get_last_delivered_seq(project), limit)
                backlog.since_us = records[0].stamp_us
                # Move the project to the end, so that the others come first next time.
                self._backlogs[project] = self._backlogs.pop(project)
                selected += records
        return selected

    def _end_license_holds(self, records: Sequence[OutgoingRecord], gate: LicenseGate) -> None:
        """Stop counting a project as blocked once it has its license, or a dead sink would never make it late."""
        for record in records:
            backlog = self._backlogs[record.project]
            was_blocked = backlog.undelivered is not None and backlog.undelivered.why is UndeliveredReason.BLOCKED
            if was_blocked and gate.get_block_reason(get_project_for_license_check(record.project)) is None:
                backlog.undelivered = None

    def _handle_delivery_result(self, result: DeliveryResult, gate: LicenseGate, now: float) -> None:
        problem = result.problem
        self._uncommitted.update((record.project, record.seq) for record in result.delivered)
        self._uncommitted_records += len(result.delivered)
        self.delivered += len(result.delivered)
        for project in {record.project: None for record in result.delivered}:
            self._update_backlog(project)
        for project, undelivered in result.undelivered.items():
            if (
                undelivered.why is UndeliveredReason.BLOCKED
                and gate.get_block_reason(get_project_for_license_check(project)) is None
            ):
                problem = undelivered.reason  # a cause outside this project, such as the circuit breaker
            else:
                self._pause_project_delivery(project, undelivered, now)
        if result.delivered:
            self._pause.reset()
        elif problem is not None:
            self._pause.lengthen(now, SINK_PAUSE_SECONDS_MAX)
        self.failed += problem is not None
        was_sink_asked = result.delivered or any(
            each.why is UndeliveredReason.REFUSED for each in result.undelivered.values()
        )
        if problem is None and not was_sink_asked:  # a project without a license says nothing about the sink
            return
        if problem != self._problem:
            _log.warning("outbox", outbox=self.name, sink=self._sink.location, trouble=problem)
        self._problem = problem

    def _update_backlog(self, project: str) -> None:
        """Recount a project's backlog and end its pause, after a record was delivered, skipped or erased."""
        backlog = self._backlogs.get(project)
        if backlog is None:
            return
        backlog.waiting = self._records.count_records_after(project, self._get_last_delivered_seq(project))
        backlog.undelivered = None
        backlog.pause.reset()
        if not backlog.waiting:
            del self._backlogs[project]

    def _pause_project_delivery(self, project: str, undelivered: UndeliveredRecord, now: float) -> None:
        backlog = self._backlogs.get(project)
        if backlog is None or undelivered.seq <= self._get_last_delivered_seq(project):
            return  # it was passed over meanwhile
        if undelivered.why is UndeliveredReason.REFUSED:
            self.failed += 1
            if backlog.undelivered is None or backlog.undelivered[:2] != undelivered[:2]:
                _log.warning("outbox holds a project", outbox=self.name, project=project, **undelivered._asdict())
        backlog.undelivered = undelivered
        backlog.pause.lengthen(
            now, REFUSED_PAUSE_SECONDS_MAX if undelivered.why is UndeliveredReason.REFUSED else SINK_PAUSE_SECONDS_MAX
        )

    # --- committing progress ------------------------------------------------------------------------------------------

    def _compute_progress_commit_time(self) -> float:
        """Return the monotonic time at which the delivery progress is next committed to the log.

        Each commit costs a log entry, so a commit is due only after many records or after `PROGRESS_COMMIT_SECONDS`.
        """
        if not self._uncommitted:
            return float("inf")
        return (
            float("-inf")
            if self._uncommitted_records >= UNCOMMITTED_RECORDS_MAX
            else self._committed_at + PROGRESS_COMMIT_SECONDS
        )

    async def _commit_progress(self, leadership: LeaderTermContext) -> None:
        progress = dict(self._uncommitted)
        committed = await leadership.commit_note(OutboxDeliveredItem(self.name, tuple(progress.items())))
        self._committed_at = leadership.clock.monotonic()
        if committed:  # committed means applied here too, so the store has it
            self._uncommitted = {}
            self._uncommitted_records = 0

    # --- waiting ------------------------------------------------------------------------------------------------------

    async def _wait_for_work(self, leadership: LeaderTermContext) -> None:
        """Wait until a record is added, a retry is due, or the progress must be committed."""
        retry_times = [max(backlog.pause.until, self._pause.until) for backlog in self._backlogs.values()]
        deadline = min(
            [*retry_times, self._compute_progress_commit_time(), leadership.clock.monotonic() + IDLE_SECONDS]
        )
        await self._bell.wait_for_wakeup(leadership.clock, deadline - leadership.clock.monotonic())

    # --- for operators ------------------------------------------------------------------------------------------------

    def collect_gauges(self, now_us: int) -> dict[str, int | float]:
        """Return the outbox's metrics, which are meaningful only while the node is the leader.

        The metrics are the number of waiting records, the age in seconds of the oldest record that may be sent, the
        totals of deliveries and failures, and the number of projects whose delivery is held up, by reason.
        """
        undelivered_reasons = [
            backlog.undelivered.why for backlog in self._backlogs.values() if backlog.undelivered is not None
        ]
        waits = [
            backlog.since_us
            for backlog in self._backlogs.values()
            if backlog.undelivered is None or backlog.undelivered.why is not UndeliveredReason.BLOCKED
        ]
        return {
            "backlog": sum(backlog.waiting for backlog in self._backlogs.values()),
            "oldest_s": max(0, now_us - min(waits)) / 1e6 if waits else 0.0,
            "delivered": self.delivered,
            "failed": self.failed,
            **{why.value: undelivered_reasons.count(why) for why in UndeliveredReason},
        }

    def build_status(self, now_us: int) -> dict[str, Any]:
        """Build the outbox's status for operators: its metrics, the projects whose delivery is held up, and the records
        that were skipped.

        Each of the two lists is cut off after `STATUS_LIST_ITEMS_MAX` items.
        """
        undelivered = [
            {"project": name, **backlog.undelivered._asdict()}
            for name, backlog in self._backlogs.items()
            if backlog.undelivered is not None
        ]
        return {
            "sink": self._sink.location,
            "trouble": self.problem,
            **self.collect_gauges(now_us),
            "held": undelivered[:STATUS_LIST_ITEMS_MAX],
            "passed_over": [
                each._asdict() for each in islice(self._store.iterate_skipped_records(self.name), STATUS_LIST_ITEMS_MAX)
            ],
        }

    def retry_deliveries_now(self) -> None:
        """End all pauses, so that every undelivered record is retried at once."""
        self._pause.reset()
        for backlog in self._backlogs.values():
            backlog.pause.reset()
        self._bell.wake()

    async def skip_refused_record(self, project: str, seq: int, by: str) -> str | Unavailable | None:
        """Skip the record ``seq`` of ``project``, which the sink refuses, on the order of the admin ``by``.

        Return None once the skip is committed, a reason if the record cannot be skipped, or `Unavailable` if the
        outcome is unknown.
        """
        backlog = self._backlogs.get(project)
        if (
            self._leadership is None
            or backlog is None
            or backlog.undelivered is None
            or backlog.undelivered.why is not UndeliveredReason.REFUSED
        ):
            return f"{self._sink.location} does not refuse any record of {project}"
        if backlog.undelivered.seq != seq:
            return f"of {project} it refuses record {backlog.undelivered.seq}, not {seq}"
        if not await self._leadership.commit_note(
            OutboxSkippedItem(self.name, project, seq, by, backlog.undelivered.reason)
        ):
            return build_unknown_outcome_response("leadership was lost; the record may or may not have been skipped")
        self._update_backlog(project)
        self._bell.wake()
        return None


def get_project_for_license_check(project: str) -> str | None:
    """Return the project whose license is checked before the records of ``project`` are sent.

    That is ``project`` itself, or None for the records of ``@cluster``.
    """
    return None if project == CLUSTER else project


class _WalTimestamp(msgspec.Struct):
    """Holds the timestamp of a WAL record, which is the only field of the record that a delivery needs."""

    timestamp: int
