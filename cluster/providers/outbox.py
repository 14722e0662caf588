"""Outboxes: deliver committed records to an outside sink, at least once and in order per project.

There is no queue. Every node keeps the records, numbered per project, so an outbox needs only one number per project:
the last record that its sink has. The leader delivers the records after that number and notes its progress in the log.
Every node stores the number beside its state, and snapshots contain it, so the next leader continues from there. A sink
that is configured later gets everything from the oldest record on. Retention waits for the sinks; an erasure does not.

* Records that were delivered but not yet noted may reach a sink twice: at most `UNNOTED_MAX` records and one round. The
  id is the hash of the record, so the sink can recognise them.
* A project's records are delivered one after the other. A record that the sink refuses for good, or that may not leave,
  holds up its own project only. It is tried again, at growing intervals. An admin may have a refused record passed
  over, which the log then shows (`pass_over`). Nothing else is ever skipped.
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
from cluster.runtime.clock import Bell
from cluster.runtime.exits import Redact
from cluster.storage.store import Store
from swoosh.entry import DeliveredItem, PassedOverItem
from swoosh.errors import Corrupt
from swoosh.machine import Applied
from swoosh.outcome import Unavailable, unknown
from swoosh.proposal import CLUSTER

ROUND_RECORDS = 64
"""The records read and rendered without a pause. That blocks the node for a few milliseconds."""
RUN_RECORDS = 16
"""The most records of one project in one round."""
UNNOTED_MAX = 256
NOTE_SECONDS = 2.0
PAUSE_SECONDS = 0.5
"""The first pause after a failure. Each further pause is twice as long, up to one of the next two limits."""
SINK_PAUSE_MAX = 5.0
"""The limit while the sink is unreachable or a record may not leave: trying again is cheap then."""
REFUSED_PAUSE_MAX = 60.0
REST_SECONDS = 60.0
SURVEY_PROJECTS, SURVEY_SECONDS = 64, 0.05
SHOWN = 100

_log = structlog.get_logger(__name__)


class Outgoing(NamedTuple):
    """A record to deliver. ``delivery`` is the information sent beside it (templates.DELIVERY)."""

    project: str
    seq: int
    id: str
    stamp_us: int
    document: Mapping[str, Any]
    delivery: Mapping[str, Any]


class Records(ABC):
    """The records that one outbox delivers.

    Attributes:
        name: the outbox's, as a system in cluster/network/outbound.py and as a label.
        id: the member that names a record.
        members: all members of a record.
        texts: those with free text from people or programs. They may contain secrets, so they are redacted.
    """

    name: str
    id: str
    members: tuple[str, ...]
    texts: tuple[str, ...]

    def __init__(self, store: Store, redact: Redact) -> None:
        self.store, self._redact = store, redact

    @abstractmethod
    def waiting(self, project: str, after: int) -> int:
        """How many records of a project come after a sequence number. The count may stop at a limit."""

    @abstractmethod
    def rows(self, project: str, after: int, limit: int) -> Iterable[tuple[int, bytes]]:
        """Up to ``limit`` records of a project after a sequence number, each with its sequence number."""

    @abstractmethod
    def new(self, applied: Applied) -> Iterable[str]:
        """The project of each record that an entry added."""

    @abstractmethod
    def links(self, document: dict[str, Any], seq: int) -> dict[str, list[str]]:
        """Addresses of the record and of related ones."""

    def read(self, project: str, after: int, limit: int) -> list[Outgoing]:
        """The same rows, ready to be sent."""
        return [self._outgoing(project, seq, data) for seq, data in self.rows(project, after, limit)]

    def _outgoing(self, project: str, seq: int, data: bytes) -> Outgoing:
        """What is added stays outside the record, so that receivers can still recompute its id."""
        document, wal = msgspec.json.decode(data), self.store.record(project, seq)
        if wal is None:
            raise Corrupt(f"{project} seq {seq}: there is a record to deliver, but no WAL record")
        redacted, paths = self._redact({name: document[name] for name in self.texts})
        document |= redacted
        stamp_us = msgspec.json.decode(wal, type=_Stamped).timestamp
        links = self.links(document, seq)
        delivery = {"seq": seq, "timestamp": stamp_us, "links": links, "redacted": list(paths)}
        return Outgoing(project, seq, document[self.id], stamp_us, document, delivery)


class HoldReason(StrEnum):
    """Why a project's records are held up."""

    REFUSED = "refused"
    """The sink refuses this record as it is."""
    BLOCKED = "blocked"
    """The record may not leave, usually because of the license."""


class Held(NamedTuple):
    """A record that could not be delivered, and why."""

    seq: int
    why: HoldReason
    reason: str


@dataclass(slots=True)
class DeliveryResult:
    """The result of a delivery: the delivered records, the first record of each project that failed for its own
    reasons, and what is wrong with the sink itself. Records in none of these were not tried."""

    delivered: list[Outgoing] = field(default_factory=list)
    held: dict[str, Held] = field(default_factory=dict)
    trouble: str | None = None


class Sink(Protocol):
    """The target of an outbox. ``where`` describes it to people."""

    where: str

    async def take(self, records: Sequence[Outgoing]) -> DeliveryResult:
        """Deliver records, those of one project in the given order."""
        ...


@dataclass(slots=True)
class _Pause:
    """A pause that doubles with each failure, until something succeeds."""

    until: float = float("-inf")
    length: float = 0.0

    def begin(self, now: float, longest: float) -> None:
        self.length = min(2 * self.length or PAUSE_SECONDS, longest)
        self.until = now + self.length

    def end(self) -> None:
        self.until, self.length = float("-inf"), 0.0


@dataclass(slots=True)
class _Lag:
    """A project with undelivered records. ``since_us`` is the stamp of the oldest."""

    waiting: int
    since_us: int
    held: Held | None = None
    pause: _Pause = field(default_factory=_Pause)


class Outbox:
    """One outbox of one node. It is a provider, so it works while the node leads."""

    def __init__(self, records: Records, sink: Sink, store: Store) -> None:
        self.name = records.name
        self._records, self._sink, self._store = records, sink, store
        self._leadership: Leadership | None = None
        self._lags: dict[str, _Lag] = {}
        self._unnoted: dict[str, int] = {}
        self._unnoted_records = 0
        self._noted_at = float("-inf")
        self._pause = _Pause()
        self._trouble: str | None = None
        self._bell = Bell()
        self.delivered = self.failed = 0
        """The number of records delivered, and of failed attempts, since this node started."""

    @property
    def trouble(self) -> str | None:
        """As `Provider.trouble`."""
        refused = [
            name for name, lag in self._lags.items() if lag.held is not None and lag.held.why is HoldReason.REFUSED
        ]
        if self._trouble is None and refused:
            return f"{self._sink.where} refuses a record of {len(refused)} projects, first {refused[0]}"
        return self._trouble

    @trouble.setter
    def trouble(self, reason: str | None) -> None:
        self._trouble = reason

    # --- delivering ---------------------------------------------------------------------------------------------------

    async def run(self, leadership: Leadership) -> None:
        """Deliver records until cancelled."""
        self._leadership, self._noted_at = leadership, leadership.clock.monotonic()
        gate = LicenseGate(leadership.machine, leadership.clock)
        leadership.on_applied.append(self._on_applied)
        try:
            await self._survey(leadership)
            while True:
                records = self._pick(leadership.clock.monotonic())
                if records:
                    self._learn(await self._sink.take(records), gate, leadership.clock.monotonic())
                if self._note_due_at() <= leadership.clock.monotonic():
                    await self._note(leadership)
                if not records:
                    await self._rest(leadership)
        finally:
            leadership.on_applied.remove(self._on_applied)
            self._leadership = None
            self._lags, self._unnoted, self._unnoted_records = {}, {}, 0
            self._pause.end()

    async def _survey(self, leadership: Leadership) -> None:
        """Find the projects with undelivered records. Everything that earlier leaders noted is applied once this
        leader's first entry is."""
        while leadership.machine.position.term < leadership.term:
            await leadership.clock.sleep(SURVEY_SECONDS)
        for number, project in enumerate(leadership.machine.project_ids()):
            after = self._after(project)
            waiting = self._records.waiting(project, after)
            if waiting:
                self._lags[project] = _Lag(waiting, self._records.read(project, after, 1)[0].stamp_us)
            else:  # what was applied meanwhile may be delivered already
                self._lags.pop(project, None)
            if number % SURVEY_PROJECTS == 0:
                await leadership.clock.sleep(0)

    def _on_applied(self, applied: Applied) -> None:
        for project in self._records.new(applied):
            lag = self._lags.setdefault(project, _Lag(0, applied.position.stamp_us))
            lag.waiting += 1
        for removal in applied.removals:
            if removal.upto > max(
                self._store.delivered(self.name, removal.project), self._unnoted.get(removal.project, 0)
            ):
                self._advance(removal.project)  # by an erasure, or by a leader that had no such sink
        if self._leadership is not None and self._pause.until <= self._leadership.clock.monotonic():
            self._bell.ring()

    def _after(self, project: str) -> int:
        noted = max(self._store.delivered(self.name, project), self._store.first_seq(project) - 1)
        return max(noted, self._unnoted.get(project, 0))

    def first_waiting(self, project: str) -> int | None:
        """The sequence number of a project's oldest record that the sink still needs; None if it has them all."""
        return next((seq for seq, _ in self._records.rows(project, self._after(project), 1)), None)

    def _pick(self, now: float) -> list[Outgoing]:
        """The records of the next round: several from each project that is due, but only one from a project that
        failed before."""
        found: list[Outgoing] = []
        if now < self._pause.until:
            return found
        most = 1 if self._pause.length else ROUND_RECORDS
        for project, lag in list(self._lags.items()):
            if len(found) >= most:
                break
            if lag.pause.until <= now:
                limit = 1 if lag.held is not None else min(most, RUN_RECORDS)
                run = self._records.read(project, self._after(project), limit)
                lag.since_us = run[0].stamp_us
                self._lags[project] = self._lags.pop(project)  # to the end, so that the others come first next time
                found += run
        return found

    def _learn(self, taken: DeliveryResult, gate: LicenseGate, now: float) -> None:
        trouble = taken.trouble
        self._unnoted.update((record.project, record.seq) for record in taken.delivered)
        self._unnoted_records += len(taken.delivered)
        self.delivered += len(taken.delivered)
        for project in {record.project: None for record in taken.delivered}:
            self._advance(project)
        for project, held in taken.held.items():
            if held.why is HoldReason.BLOCKED and gate.closed(on_behalf_of(project)) is None:
                trouble = held.reason  # a cause outside this project, such as the circuit breaker
            else:
                self._hold(project, held, now)
        if taken.delivered:
            self._pause.end()
        elif trouble is not None:
            self._pause.begin(now, SINK_PAUSE_MAX)
        self.failed += trouble is not None
        if trouble != self._trouble:
            _log.warning("outbox", outbox=self.name, sink=self._sink.where, trouble=trouble)
        self._trouble = trouble

    def _advance(self, project: str) -> None:
        """Go on with a project after a record was delivered, passed over or erased."""
        lag = self._lags.get(project)
        if lag is None:
            return
        lag.waiting, lag.held = self._records.waiting(project, self._after(project)), None
        lag.pause.end()
        if not lag.waiting:
            del self._lags[project]

    def _hold(self, project: str, held: Held, now: float) -> None:
        lag = self._lags.get(project)
        if lag is None or held.seq <= self._after(project):
            return  # it was passed over meanwhile
        if held.why is HoldReason.REFUSED:
            self.failed += 1
            if lag.held is None or lag.held[:2] != held[:2]:
                _log.warning("outbox holds a project", outbox=self.name, project=project, **held._asdict())
        lag.held = held
        lag.pause.begin(now, REFUSED_PAUSE_MAX if held.why is HoldReason.REFUSED else SINK_PAUSE_MAX)

    # --- noting -------------------------------------------------------------------------------------------------------

    def _note_due_at(self) -> float:
        """When to note progress: after many records or some time, since each note is an entry in the log."""
        if not self._unnoted:
            return float("inf")
        return float("-inf") if self._unnoted_records >= UNNOTED_MAX else self._noted_at + NOTE_SECONDS

    async def _note(self, leadership: Leadership) -> None:
        noted = dict(self._unnoted)
        committed = await leadership.note(DeliveredItem(self.name, tuple(noted.items())))
        self._noted_at = leadership.clock.monotonic()
        if committed:  # committed means applied here too, so the store has it
            self._unnoted, self._unnoted_records = {}, 0

    # --- waiting ------------------------------------------------------------------------------------------------------

    async def _rest(self, leadership: Leadership) -> None:
        """Wait until there is something to do."""
        turns = [max(lag.pause.until, self._pause.until) for lag in self._lags.values()]
        deadline = min([*turns, self._note_due_at(), leadership.clock.monotonic() + REST_SECONDS])
        await self._bell.rest(leadership.clock, deadline - leadership.clock.monotonic())

    # --- for operators ------------------------------------------------------------------------------------------------

    def gauges(self, now_us: int) -> dict[str, int | float]:
        """Numbers for metrics, while the node leads: waiting records, the age in seconds of the oldest that may
        leave, and the projects held up, by reason."""
        held = [lag.held.why for lag in self._lags.values() if lag.held is not None]
        waits = [
            lag.since_us for lag in self._lags.values() if lag.held is None or lag.held.why is not HoldReason.BLOCKED
        ]
        return {
            "backlog": sum(lag.waiting for lag in self._lags.values()),
            "oldest_s": max(0, now_us - min(waits)) / 1e6 if waits else 0.0,
            "delivered": self.delivered,
            "failed": self.failed,
            **{why.value: held.count(why) for why in HoldReason},
        }

    def document(self, now_us: int) -> dict[str, Any]:
        """For operators: these numbers, the reason for each project held up, and the records passed over; only the
        first of each."""
        held = [{"project": name, **lag.held._asdict()} for name, lag in self._lags.items() if lag.held is not None]
        return {
            "sink": self._sink.where,
            "trouble": self.trouble,
            **self.gauges(now_us),
            "held": held[:SHOWN],
            "passed_over": [each._asdict() for each in islice(self._store.passed_over(self.name), SHOWN)],
        }

    def retry(self) -> None:
        """Try everything again now."""
        self._pause.end()
        for lag in self._lags.values():
            lag.pause.end()
        self._bell.ring()

    async def pass_over(self, project: str, seq: int, by: str) -> str | Unavailable | None:
        """Skip a record that the sink refuses. Returns None once that is committed, else why it was not done, or
        that the outcome is unknown."""
        lag = self._lags.get(project)
        if self._leadership is None or lag is None or lag.held is None or lag.held.why is not HoldReason.REFUSED:
            return f"{self._sink.where} does not refuse any record of {project}"
        if lag.held.seq != seq:
            return f"of {project} it refuses record {lag.held.seq}, not {seq}"
        if not await self._leadership.note(PassedOverItem(self.name, project, seq, by, lag.held.reason)):
            return unknown("leadership was lost; the record may or may not have been passed over")
        self._advance(project)
        self._bell.ring()
        return None


def on_behalf_of(project: str) -> str | None:
    """The project whose license covers its records. None for the cluster's own records, which the node sends for
    itself."""
    return None if project == CLUSTER else project


class _Stamped(msgspec.Struct):
    """The fields of a WAL record that a delivery needs."""

    timestamp: int
