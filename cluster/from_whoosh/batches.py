"""Defines the batches in which nodes send copies of requests to the leader, and tracks which copies the leader has.

A mismatch is a difference only if no copy is missing. So each batch says up to when its node's copies are complete, and
where the previous batch has ended. Times are uptimes, which the leader converts to its own, so no wall clock matters.
"""

from collections import deque
from collections.abc import Collection
from dataclasses import dataclass, field

import msgspec

from cluster.from_whoosh.event import MirroredEvent
from cluster.from_whoosh.orders import TimedEvent
from cluster.from_whoosh.record import WhooshComparisonResults
from cluster.runtime.clock import Clock

LATE_EFFECT_MS = 30_000
"""WHOOSH may still apply a request for this long after its node has given up or died."""
TRANSIT_MS_MAX = 3_000
"""A batch may be on its way for this long. That matters until a node has sent enough batches to show a quick one."""
OFFSETS_NEEDED = 3
OFFSETS_KEPT = 60
LOSSES_KEPT = 100


class UntranslatableRequest(msgspec.Struct, frozen=True):
    """Describes a mirrored request to WHOOSH that corresponds to no SWOOSH transition, and gives the reason in
    ``cause``.
    """

    at_ms: int
    request: str
    cause: str


class BatchSpan(msgspec.Struct, frozen=True):
    """Says which copies a batch holds, in the uptime of its sender.

    Attributes:
        process: Identifies the sender's process, which has run since ``started_ms``.
        since_ms: Some leader has acknowledged the batches up to this time.
        until_ms: The batch was made at this time.
        complete_ms: Every request that was sent to WHOOSH before this time is in this batch or an earlier one.
    """

    process: str
    started_ms: int
    since_ms: int
    until_ms: int
    complete_ms: int


class MirroredRequestBatch(msgspec.Struct, frozen=True):
    """Holds the copies of WHOOSH's requests that a node has received since its last acknowledged batch.

    Attributes:
        lost: Counts the copies that came faster than the node could process them.
        record: Holds the comparison's results as this node knows them. They are sent only if the leader's results cover
            fewer events, as after the leader has restarted.
        optional: Holds the requests that may explain a change at WHOOSH, but are not compared.
        dropped: Counts the copies that did not fit into the queue while the leader could not be reached.
        span: It is None in a batch from 0.14.0.
    """

    events: tuple[MirroredEvent, ...] = ()
    unmapped: tuple[UntranslatableRequest, ...] = ()
    lost: int = 0
    record: WhooshComparisonResults | None = None
    optional: tuple[MirroredEvent, ...] = ()
    dropped: int = 0
    span: BatchSpan | None = None


@dataclass(slots=True)
class _Sender:
    """Holds what the leader has received from one process. Only ``until_ms`` is in that process's uptime."""

    process: str
    until_ms: float = -float("inf")
    last_number: int = 0
    complete_ms: float = -float("inf")
    offsets_ms: deque[int] = field(default_factory=lambda: deque(maxlen=OFFSETS_KEPT))


def time_event_by_wall_clock(event: MirroredEvent, clock: Clock, duration_ms: int = 0) -> TimedEvent:
    """Place an event of which only ``at_ms`` is known in this node's uptime."""
    at_ms = event.at_ms - clock.wall_us() // 1000 + clock.uptime_us() // 1000
    return TimedEvent(event, at_ms - duration_ms, at_ms + duration_ms)


class CopyLedger:
    """Tracks up to when the leader has each member's copies, and in which periods copies may have been lost."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self.members: Collection[str] = ()
        """Names the nodes that may send requests to WHOOSH."""
        self._senders: dict[str, _Sender] = {}
        self._taken_until_ms: dict[str, float] = {}
        self._losses: deque[tuple[float, int]] = deque(maxlen=LOSSES_KEPT)
        self._starts_ms: deque[int] = deque(maxlen=LOSSES_KEPT)

    def receive_batch(self, member: str, batch: MirroredRequestBatch, *, is_own: bool) -> list[TimedEvent]:
        """Record a batch, and return its events that no earlier batch has held."""
        now_ms = self._clock.uptime_us() // 1000
        span = batch.span
        if span is None:
            return self._receive_batch_without_span(member, batch, now_ms)
        sender = self._senders.setdefault(member, _Sender(""))
        is_new_process = sender.process != span.process
        if is_new_process:
            sender = self._senders[member] = _Sender(span.process, complete_ms=sender.complete_ms)
        sender.offsets_ms.append(0 if is_own else now_ms - span.until_ms)
        offset_ms = min(sender.offsets_ms)
        if is_new_process:
            self._starts_ms.append(span.started_ms + offset_ms)
        if span.until_ms < sender.until_ms:  # a later batch, which repeats this one, has overtaken it
            return []
        if batch.dropped or span.since_ms > sender.until_ms:
            self._losses.append((sender.complete_ms, (span.until_ms if batch.dropped else span.since_ms) + offset_ms))
        error_ms = 0 if is_own or len(sender.offsets_ms) >= OFFSETS_NEEDED else TRANSIT_MS_MAX
        events = [
            TimedEvent(each, each.sent_ms + offset_ms - error_ms, each.answered_ms + offset_ms, is_optional)
            for is_optional, group in ((False, batch.events), (True, batch.optional))
            for each in group
            if each.number > sender.last_number
        ]
        sender.last_number = max((each.event.number for each in events), default=sender.last_number)
        sender.until_ms = span.until_ms
        sender.complete_ms = max(sender.complete_ms, span.complete_ms + offset_ms - error_ms)
        return events

    def _receive_batch_without_span(self, member: str, batch: MirroredRequestBatch, now_ms: int) -> list[TimedEvent]:
        """Serve nodes of 0.14.0. Their copies count as complete as long as a batch comes every second."""
        sender = self._senders.setdefault(member, _Sender(""))
        if now_ms - sender.complete_ms > 2 * TRANSIT_MS_MAX:
            self._losses.append((sender.complete_ms, now_ms))
        sender.complete_ms = now_ms - TRANSIT_MS_MAX
        return [time_event_by_wall_clock(each, self._clock, TRANSIT_MS_MAX) for each in batch.events]

    def note_events_taken(self) -> None:
        """Note that the comparison has taken the events of all batches so far. Only these count as arrived."""
        self._taken_until_ms = {member: sender.complete_ms for member, sender in self._senders.items()}

    def list_members_behind(self, time_ms: int) -> list[str]:
        """List the members from which the copy of a request from before this uptime may still arrive."""
        return [each for each in self.members if self._taken_until_ms.get(each, -float("inf")) < time_ms]

    def may_have_lost_copies(self, since_ms: int, until_ms: int, first_event_ms: int) -> bool:
        """Return whether WHOOSH may have applied a request between these uptimes whose copy will never arrive.

        A process that has started after the first event, at the wall time ``first_event_ms``, has had a predecessor,
        whose last requests WHOOSH may apply late.
        """
        first_ms = first_event_ms - self._clock.wall_us() // 1000 + self._clock.uptime_us() // 1000
        restarts = [(each, each + LATE_EFFECT_MS) for each in self._starts_ms if first_event_ms and first_ms < each]
        return any(begin <= until_ms and since_ms <= end for begin, end in (*self._losses, *restarts))
