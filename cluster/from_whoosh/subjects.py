"""Judges one *subject* of the comparison, which is a task, or a project without its tasks.

A subject has a state on which both systems have agreed, the events since then, and a reading of WHOOSH's state. The
reading is judged only once the copies of all earlier requests have arrived, so the verdict does not depend on which
node took a request. After a difference, the subject adopts WHOOSH's state, so that each difference counts once.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from msgspec import UNSET
from msgspec.structs import replace

from cluster.from_whoosh.event import MirroredEvent, replace_board_tasks
from cluster.from_whoosh.fields import FieldDifference
from cluster.from_whoosh.orders import CONCURRENT_WINDOW_MS, EventApplier, Explanation, OrderSearch, TimedEvent
from cluster.runtime.clock import Clock
from swoosh.state import ProjectRegions

EVENTS_KEPT_MAX = 100
"""If a subject's requests never pause, it begins anew from a matching reading once it has so many."""


class Reading(NamedTuple):
    """Holds WHOOSH's state of a subject at some moment between two uptimes."""

    regions: ProjectRegions
    began_ms: int
    ended_ms: int


@dataclass(slots=True)
class Subject:
    """Holds the state of one subject's comparison.

    Attributes:
        regions: Holds SWOOSH's state as of the reading that began at ``agreed_ms``, or None until one is adopted.
        unsure_ms: That state may include a request that was sent before this uptime.
        mismatch: Holds the differences with which the ``reading`` waits for further copies.
        judged_ms: The last reading that was judged began at this uptime.
        changed_ms: Its row in WHOOSH's list has last changed in the reading that began at this uptime.
    """

    project: str
    regions: ProjectRegions | None
    agreed_ms: int
    unsure_ms: int
    events: list[TimedEvent] = field(default_factory=list)
    reading: Reading | None = None
    mismatch: Sequence[FieldDifference] = ()
    judged_ms: int | None = None
    changed_ms: int | None = None

    @property
    def is_settled(self) -> bool:
        """Return whether all events and changes have been judged."""
        has_changed = self.changed_ms is not None and (self.judged_ms is None or self.agreed_ms < self.changed_ms)
        return self.reading is None and not self.events and not has_changed

    def add_event(self, event: TimedEvent) -> list[MirroredEvent]:
        """Add an event. Return it if it counts as compared already."""
        self.events.append(event)
        return self._settle_earlier_events(are_judged=False)

    async def explain_reading(self, apply: EventApplier, patience_ms: int, clock: Clock) -> Explanation:
        """Search for an order of the events that explains the reading, in which a recent one may still be missing."""
        reading = self.reading
        assert reading is not None
        events = [each for each in self.events if each.sent_ms <= reading.ended_ms + CONCURRENT_WINDOW_MS]
        return await self._search(events, reading.began_ms - patience_ms, apply, clock)

    async def agree_if_explained(
        self, apply: EventApplier, patience_ms: int, clock: Clock
    ) -> list[MirroredEvent] | None:
        """Agree on the reading if the requests before it explain it, and no other request overlaps with them or it.

        A reading that may lack a request could fit a wrong order, and later requests would then meet a wrong state.
        Return these requests, or None if the subject stays as it is.
        """
        reading = self.reading
        assert reading is not None
        required = [each for each in self.events if not each.is_optional]
        due_ms = reading.began_ms - patience_ms
        before = [each for each in required if each.answered_ms <= due_ms]
        later = [each for each in required if each.answered_ms > due_ms]
        last_ms = max((each.answered_ms + CONCURRENT_WINDOW_MS for each in before), default=0)
        if any(each.sent_ms <= max(last_ms, reading.ended_ms) for each in later):
            return None
        optional = [each for each in self.events if each.is_optional]
        possible = [each for each in optional if each.sent_ms <= reading.ended_ms + CONCURRENT_WINDOW_MS]
        explanation = await self._search([*before, *possible], due_ms, apply, clock)
        if explanation.differences:
            return None
        judged = set(map(id, before))
        self.events = [each for each in self.events if id(each) not in judged]
        self._agree(explanation.regions, reading.began_ms, patience_ms)
        return [each.event for each in before if not each.is_counted]

    def adopt_reading(self, patience_ms: int) -> list[MirroredEvent]:
        """Take WHOOSH's state as SWOOSH's. Return the events that now count as compared."""
        reading = self.reading
        assert reading is not None
        self.unsure_ms = reading.ended_ms + CONCURRENT_WINDOW_MS
        settled = self._settle_earlier_events(are_judged=self.regions is not None)
        self._agree(reading.regions, self.unsure_ms, patience_ms)
        return settled

    def discard_reading(self) -> None:
        """Wait for the next reading."""
        assert self.reading is not None
        self.judged_ms = self.reading.began_ms
        self.reading = None
        self.mismatch = ()

    def _agree(self, regions: ProjectRegions, unsure_ms: int, patience_ms: int) -> None:
        assert self.reading is not None
        self.regions = forget_issue_details(regions)
        self.agreed_ms = self.reading.began_ms
        self.unsure_ms = max(self.unsure_ms, unsure_ms)
        expired_ms = self.agreed_ms - patience_ms
        self.events = [each for each in self.events if not each.is_optional or each.answered_ms > expired_ms]
        self.discard_reading()

    def _settle_earlier_events(self, *, are_judged: bool) -> list[MirroredEvent]:
        """Make the events optional that the state may include, and return those that have not been counted.

        An event that only adds can be applied again, so it is still compared unless it has been judged.
        """
        settled = []
        for number, each in enumerate(self.events):
            if not each.is_optional and each.sent_ms < self.unsure_ms:
                is_required = each.event.only_adds and not each.event.was_refused and not are_judged
                self.events[number] = each._replace(is_optional=not is_required, is_counted=True)
                settled += [] if each.is_counted else [each.event]
        return settled

    async def _search(
        self, events: Sequence[TimedEvent], due_ms: int, apply: EventApplier, clock: Clock
    ) -> Explanation:
        assert self.reading is not None and self.regions is not None
        return await OrderSearch(self.project, self.reading.regions, events, due_ms, apply).explain(self.regions, clock)

    def get_earliest_ms(self) -> int:
        """Return the uptime since when a lost copy could explain the reading."""
        return min([self.agreed_ms, *(each.sent_ms for each in self.events)])


def forget_issue_details(regions: ProjectRegions) -> ProjectRegions:
    """Drop the labels and priorities of a subject's issues, which are compared only once: people may change them."""
    tasks = regions.tasks.entries
    changed = [(name, replace(task, issue=UNSET)) for name, task in tasks.entries() if task.issue]
    return replace_board_tasks(regions, tasks.update(changed)) if changed else regions
