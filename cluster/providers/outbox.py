"""Outboxes: deliver committed records to an outside sink, at least once and in order per project.

There is no queue. Every node keeps the records, numbered per project, so an outbox needs only one number per project:
the last record that its sink has. The leader delivers the records after that number and commits its progress to the
log. Every node stores the number beside its state, and snapshots contain it, so the next leader continues from there. A
sink that is configured later gets everything from the oldest record on. Retention waits for the sinks; an erasure does
not.

* Records whose delivery is not yet committed may reach a sink twice: at most `UNCOMMITTED_MAX` records and one round.
  The id is the hash of the record, so the sink can recognise them.
* A project's records are delivered one after the other. A record that the sink keeps refusing, or that may not be sent,
  holds up only its own project. It is retried at growing intervals. An admin may skip a refused record, which the log
  then shows (`pass_over`). Nothing else is ever skipped.
* One round delivers at most `ROUND_RECORDS`, so a slow or missing sink costs the node no memory.

This module must never read uncommitted data, and never delay a proposal.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from itertools import islice
from typing import Any, NamedTuple, Protocol

import msgspec
import structlog

from cluster.network.license_gate import LicenseGate
from cluster.providers.provider import Leadership
from cluster.runtime.clock import WakeupSignal
from cluster.runtime.exits import Redactor
from cluster.storage.store import Store
from swoosh.entry import OutboxDeliveredItem, OutboxSkippedItem
from swoosh.errors import CorruptDataError
from swoosh.machine import Applied
from swoosh.outcome import Unavailable, build_unknown_outcome
from swoosh.proposal import CLUSTER

ROUND_RECORDS = 64
"""This many records are read and rendered without a pause, which blocks the node for a few milliseconds."""
PROJECT_RECORDS_PER_ROUND = 16
"""The most records of one project in one round."""
UNCOMMITTED_MAX = 256
COMMIT_SECONDS = 2.0
PAUSE_SECONDS = 0.5
"""The first pause after a failure. Each further pause is twice as long, up to one of the next two limits."""
SINK_PAUSE_MAX = 5.0
"""The longest pause while the sink is unreachable or a record may not be sent. Retries are cheap then."""
REFUSED_PAUSE_MAX = 60.0
IDLE_SECONDS = 60.0
SCAN_PROJECTS, SCAN_SECONDS = 64, 0.05
LISTED_MAX = 100

_log = structlog.get_logger(__name__)


class OutgoingRecord(NamedTuple):
    """A record that is ready to be sent to a sink. ``delivery`` is the metadata sent with it (templates.DELIVERY)."""

    project: str
    seq: int
    id: str
    stamp_us: int
    document: Mapping[str, Any]
    delivery: Mapping[str, Any]


class RecordSource(ABC):
    """Reads the records of one kind from the store, for the outbox that delivers them.

    Attributes:
        name: the name of the outbox, which is also its system in cluster/network/outbound.py and its metric label.
        id_field: the field that identifies a record.
        field_names: all fields of a record.
        text_fields: the fields with free text from people or programs. They may contain secrets, so they are redacted.
    """

    name: str
    id_field: str
    field_names: tuple[str, ...]
    text_fields: tuple[str, ...]

    def __init__(self, store: Store, redact: Redactor) -> None:
        self.store, self._redact = store, redact

    @abstractmethod
    def count_after(self, project: str, after: int) -> int:
        """Count a project's records after a sequence number. The count may stop at a limit."""

    @abstractmethod
    def read_rows(self, project: str, after: int, limit: int) -> Iterable[tuple[int, bytes]]:
        """Read up to ``limit`` encoded records of a project after a sequence number, each with its own number."""

    @abstractmethod
    def projects_of_new_records(self, applied: Applied) -> Iterable[str]:
        """Return the project of each record that a log entry has added."""

    @abstractmethod
    def build_links(self, document: dict[str, Any], seq: int) -> dict[str, list[str]]:
        """Return the addresses of a record and of related records, grouped by their relation."""

    def read(self, project: str, after: int, limit: int) -> list[OutgoingRecord]:
        """Read up to ``limit`` records of a project after a sequence number, and prepare them for sending."""
        return [self._prepare_record(project, seq, data) for seq, data in self.read_rows(project, after, limit)]

    def _prepare_record(self, project: str, seq: int, data: bytes) -> OutgoingRecord:
        """Redact a stored record and attach the metadata of its delivery.

        The metadata stays outside the record, so that receivers can still recompute the record's id.
        """
        document, wal = msgspec.json.decode(data), self.store.record(project, seq)
        if wal is None:
            raise CorruptDataError(f"{project} seq {seq}: there is a record to deliver, but no WAL record")
        redacted, paths = self._redact({name: document[name] for name in self.text_fields})
        document |= redacted
        stamp_us = msgspec.json.decode(wal, type=_WalTimestamp).timestamp
        links = self.build_links(document, seq)
        delivery = {"seq": seq, "timestamp": stamp_us, "links": links, "redacted": list(paths)}
        return OutgoingRecord(project, seq, document[self.id_field], stamp_us, document, delivery)


class HoldReason(StrEnum):
    """Why a project's records are held up."""

    REFUSED = "refused"
    """The sink refuses this record as it is."""
    BLOCKED = "blocked"
    """The record may not be sent, usually because of the license."""


class UndeliveredRecord(NamedTuple):
    """A record that could not be delivered, and why."""

    seq: int
    why: HoldReason
    reason: str


@dataclass(slots=True)
class DeliveryResult:
    """The result of sending a batch of records to a sink.

    ``undelivered`` has the first record of each project that failed for a reason of its own, and ``problem`` says what
    is wrong with the sink itself. Records that appear nowhere were not tried.
    """

    delivered: list[OutgoingRecord] = field(default_factory=list)
    undelivered: dict[str, UndeliveredRecord] = field(default_factory=dict)
    problem: str | None = None


class Sink(Protocol):
    """The file or URL to which an outbox delivers records. ``location`` names it in messages."""

    location: str

    async def deliver(self, records: Sequence[OutgoingRecord]) -> DeliveryResult:
        """Deliver the records, keeping the order of those that belong to the same project."""
        ...


@dataclass(slots=True)
class _RetryPause:
    """A pause that doubles with each failure, until something succeeds."""

    until: float = float("-inf")
    length: float = 0.0

    def extend(self, now: float, max_seconds: float) -> None:
        self.length = min(2 * self.length or PAUSE_SECONDS, max_seconds)
        self.until = now + self.length

    def reset(self) -> None:
        self.until, self.length = float("-inf"), 0.0


@dataclass(slots=True)
class _ProjectBacklog:
    """The undelivered records of one project. ``since_us`` is the timestamp of the oldest."""

    waiting: int
    since_us: int
    undelivered: UndeliveredRecord | None = None
    pause: _RetryPause = field(default_factory=_RetryPause)


class Outbox:
    """The provider that delivers the records of one kind to one sink, while its node is the leader."""

    def __init__(self, records: RecordSource, sink: Sink, store: Store) -> None:
        self.name = records.name
        self._records, self._sink, self._store = records, sink, store
        self._leadership: Leadership | None = None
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
        """What is wrong with the sink, or which projects have a record that it refuses. None if nothing is wrong."""
        refused = [
            name
            for name, backlog in self._backlogs.items()
            if backlog.undelivered is not None and backlog.undelivered.why is HoldReason.REFUSED
        ]
        if self._problem is None and refused:
            return f"{self._sink.location} refuses a record of {len(refused)} projects, first {refused[0]}"
        return self._problem

    @problem.setter
    def problem(self, reason: str | None) -> None:
        self._problem = reason

    # --- delivering ---------------------------------------------------------------------------------------------------

    async def run(self, leadership: Leadership) -> None:
        """Deliver records until cancelled."""
        self._leadership, self._committed_at = leadership, leadership.clock.monotonic()
        gate = LicenseGate(leadership.machine, leadership.clock)
        leadership.on_applied.append(self._on_applied)
        try:
            await self._find_backlogs(leadership)
            while True:
                records = self._select_next_round(leadership.clock.monotonic())
                if records:
                    self._handle_result(await self._sink.deliver(records), gate, leadership.clock.monotonic())
                if self._commit_due_at() <= leadership.clock.monotonic():
                    await self._commit_progress(leadership)
                if not records:
                    await self._wait_for_work(leadership)
        finally:
            leadership.on_applied.remove(self._on_applied)
            self._leadership = None
            self._backlogs, self._uncommitted, self._uncommitted_records = {}, {}, 0
            self._pause.reset()

    async def _find_backlogs(self, leadership: Leadership) -> None:
        """Find the projects that have undelivered records.

        First wait until this leader's first entry is applied, because only then is the progress of earlier leaders
        known.
        """
        while leadership.machine.position.term < leadership.term:
            await leadership.clock.sleep(SCAN_SECONDS)
        for number, project in enumerate(leadership.machine.project_ids()):
            after = self._last_delivered_seq(project)
            waiting = self._records.count_after(project, after)
            if waiting:
                self._backlogs[project] = _ProjectBacklog(waiting, self._records.read(project, after, 1)[0].stamp_us)
            else:  # what was applied meanwhile may be delivered already
                self._backlogs.pop(project, None)
            if number % SCAN_PROJECTS == 0:
                await leadership.clock.sleep(0)

    def _on_applied(self, applied: Applied) -> None:
        for project in self._records.projects_of_new_records(applied):
            backlog = self._backlogs.setdefault(project, _ProjectBacklog(0, applied.position.stamp_us))
            backlog.waiting += 1
        for removal in applied.removals:
            if removal.upto > max(
                self._store.delivered_seq(self.name, removal.project), self._uncommitted.get(removal.project, 0)
            ):
                self._update_backlog(removal.project)  # by an erasure, or by a leader that had no such sink
        if self._leadership is not None and self._pause.until <= self._leadership.clock.monotonic():
            self._bell.wake()

    def _last_delivered_seq(self, project: str) -> int:
        committed = max(self._store.delivered_seq(self.name, project), self._store.first_seq(project) - 1)
        return max(committed, self._uncommitted.get(project, 0))

    def first_undelivered_seq(self, project: str) -> int | None:
        """Return the sequence number of a project's oldest record that the sink still needs, or None if it has all."""
        return next((seq for seq, _ in self._records.read_rows(project, self._last_delivered_seq(project), 1)), None)

    def _select_next_round(self, now: float) -> list[OutgoingRecord]:
        """Select the records to deliver next: several from each project that is due, but only one after a failure."""
        selected: list[OutgoingRecord] = []
        if now < self._pause.until:
            return selected
        round_limit = 1 if self._pause.length else ROUND_RECORDS
        for project, backlog in list(self._backlogs.items()):
            if len(selected) >= round_limit:
                break
            if backlog.pause.until <= now:
                limit = 1 if backlog.undelivered is not None else min(round_limit, PROJECT_RECORDS_PER_ROUND)
                records = self._records.read(project, self._last_delivered_seq(project), limit)
                backlog.since_us = records[0].stamp_us
                self._backlogs[project] = self._backlogs.pop(
                    project
                )  # to the end, so that the others come first next time
                selected += records
        return selected

    def _handle_result(self, result: DeliveryResult, gate: LicenseGate, now: float) -> None:
        problem = result.problem
        self._uncommitted.update((record.project, record.seq) for record in result.delivered)
        self._uncommitted_records += len(result.delivered)
        self.delivered += len(result.delivered)
        for project in {record.project: None for record in result.delivered}:
            self._update_backlog(project)
        for project, undelivered in result.undelivered.items():
            if undelivered.why is HoldReason.BLOCKED and gate.get_block_reason(licensed_project(project)) is None:
                problem = undelivered.reason  # a cause outside this project, such as the circuit breaker
            else:
                self._pause_project(project, undelivered, now)
        if result.delivered:
            self._pause.reset()
        elif problem is not None:
            self._pause.extend(now, SINK_PAUSE_MAX)
        self.failed += problem is not None
        if problem != self._problem:
            _log.warning("outbox", outbox=self.name, sink=self._sink.location, trouble=problem)
        self._problem = problem

    def _update_backlog(self, project: str) -> None:
        """Recount a project's backlog and end its pause, after a record was delivered, skipped or erased."""
        backlog = self._backlogs.get(project)
        if backlog is None:
            return
        backlog.waiting, backlog.undelivered = (
            self._records.count_after(project, self._last_delivered_seq(project)),
            None,
        )
        backlog.pause.reset()
        if not backlog.waiting:
            del self._backlogs[project]

    def _pause_project(self, project: str, undelivered: UndeliveredRecord, now: float) -> None:
        backlog = self._backlogs.get(project)
        if backlog is None or undelivered.seq <= self._last_delivered_seq(project):
            return  # it was passed over meanwhile
        if undelivered.why is HoldReason.REFUSED:
            self.failed += 1
            if backlog.undelivered is None or backlog.undelivered[:2] != undelivered[:2]:
                _log.warning("outbox holds a project", outbox=self.name, project=project, **undelivered._asdict())
        backlog.undelivered = undelivered
        backlog.pause.extend(now, REFUSED_PAUSE_MAX if undelivered.why is HoldReason.REFUSED else SINK_PAUSE_MAX)

    # --- committing progress ------------------------------------------------------------------------------------------

    def _commit_due_at(self) -> float:
        """Return when the progress of delivery is next committed to the log.

        Each commit costs a log entry, so it waits for many records or for some time.
        """
        if not self._uncommitted:
            return float("inf")
        return float("-inf") if self._uncommitted_records >= UNCOMMITTED_MAX else self._committed_at + COMMIT_SECONDS

    async def _commit_progress(self, leadership: Leadership) -> None:
        progress = dict(self._uncommitted)
        committed = await leadership.commit_note(OutboxDeliveredItem(self.name, tuple(progress.items())))
        self._committed_at = leadership.clock.monotonic()
        if committed:  # committed means applied here too, so the store has it
            self._uncommitted, self._uncommitted_records = {}, 0

    # --- waiting ------------------------------------------------------------------------------------------------------

    async def _wait_for_work(self, leadership: Leadership) -> None:
        """Wait until a record is added, a retry is due, or the progress must be committed."""
        retry_times = [max(backlog.pause.until, self._pause.until) for backlog in self._backlogs.values()]
        deadline = min([*retry_times, self._commit_due_at(), leadership.clock.monotonic() + IDLE_SECONDS])
        await self._bell.wait_for_wakeup(leadership.clock, deadline - leadership.clock.monotonic())

    # --- for operators ------------------------------------------------------------------------------------------------

    def gauges(self, now_us: int) -> dict[str, int | float]:
        """Return the outbox's metrics, which are meaningful while the node leads.

        They are the number of waiting records, the age in seconds of the oldest that may be sent, the totals of
        deliveries and failures, and the number of held projects by reason.
        """
        hold_reasons = [
            backlog.undelivered.why for backlog in self._backlogs.values() if backlog.undelivered is not None
        ]
        waits = [
            backlog.since_us
            for backlog in self._backlogs.values()
            if backlog.undelivered is None or backlog.undelivered.why is not HoldReason.BLOCKED
        ]
        return {
            "backlog": sum(backlog.waiting for backlog in self._backlogs.values()),
            "oldest_s": max(0, now_us - min(waits)) / 1e6 if waits else 0.0,
            "delivered": self.delivered,
            "failed": self.failed,
            **{why.value: hold_reasons.count(why) for why in HoldReason},
        }

    def build_status(self, now_us: int) -> dict[str, Any]:
        """Build the outbox's status for operators: its metrics, its held projects and the records that were skipped.

        Each of the two lists is cut off after `LISTED_MAX` items.
        """
        undelivered = [
            {"project": name, **backlog.undelivered._asdict()}
            for name, backlog in self._backlogs.items()
            if backlog.undelivered is not None
        ]
        return {
            "sink": self._sink.location,
            "trouble": self.problem,
            **self.gauges(now_us),
            "held": undelivered[:LISTED_MAX],
            "passed_over": [each._asdict() for each in islice(self._store.passed_over_records(self.name), LISTED_MAX)],
        }

    def retry(self) -> None:
        """End all pauses, so that every undelivered record is retried at once."""
        self._pause.reset()
        for backlog in self._backlogs.values():
            backlog.pause.reset()
        self._bell.wake()

    async def pass_over(self, project: str, seq: int, by: str) -> str | Unavailable | None:
        """Skip a record that the sink refuses.

        Return None once the skip is committed, a reason if it is not possible, or `Unavailable` if the outcome is
        unknown.
        """
        backlog = self._backlogs.get(project)
        if (
            self._leadership is None
            or backlog is None
            or backlog.undelivered is None
            or backlog.undelivered.why is not HoldReason.REFUSED
        ):
            return f"{self._sink.location} does not refuse any record of {project}"
        if backlog.undelivered.seq != seq:
            return f"of {project} it refuses record {backlog.undelivered.seq}, not {seq}"
        if not await self._leadership.commit_note(
            OutboxSkippedItem(self.name, project, seq, by, backlog.undelivered.reason)
        ):
            return build_unknown_outcome("leadership was lost; the record may or may not have been passed over")
        self._update_backlog(project)
        self._bell.wake()
        return None


def licensed_project(project: str) -> str | None:
    """Return the project whose license must permit sending these records, or None for the cluster's own records."""
    return None if project == CLUSTER else project


class _WalTimestamp(msgspec.Struct):
    """The timestamp of a WAL record, which is the only field of it that a delivery needs."""

    timestamp: int
