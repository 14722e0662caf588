"""Searches for an order of requests in which SWOOSH's rules lead to the state that WHOOSH shows.

This is a check of linearizability for one task or project. A request precedes another only if it was answered well
before that one was sent. The order of their times usually fits, so it is tried first. An order in which SWOOSH
decides a request otherwise than WHOOSH is known to have done cannot be WHOOSH's order.
"""

from collections.abc import Callable, Hashable, Sequence
from typing import NamedTuple

from cluster.from_whoosh.event import MirroredEvent, ShadowEventResult, is_repeated_in
from cluster.from_whoosh.fields import FieldDifference, collect_compared_values, find_differences
from cluster.runtime.clock import Clock
from swoosh.state import ProjectRegions

CONCURRENT_WINDOW_MS = 500
"""Requests that are at most this far apart may have taken effect in either order."""
STEPS_MAX = 5_000
"""A search gives up after applying so many events."""
REFUSALS_KEPT_MAX = 3

EventApplier = Callable[[ProjectRegions, MirroredEvent], ShadowEventResult]


class TimedEvent(NamedTuple):
    """Holds an event, and the leader's uptimes between which WHOOSH had its request.

    An event is *optional* if WHOOSH may not have applied it, or if the state to which it is applied may include it.
    """

    event: MirroredEvent
    sent_ms: int
    answered_ms: int
    is_optional: bool = False
    is_counted: bool = False


class Explanation(NamedTuple):
    """Holds SWOOSH's state in the order that comes closest to WHOOSH's, and how it differs from that.

    ``is_certain`` is false if the search gave up, so that a better order may exist.
    """

    regions: ProjectRegions
    differences: Sequence[FieldDifference]
    refusals: Sequence[str] = ()
    is_certain: bool = True


class _Position(NamedTuple):
    """Holds a state in the search, and the numbers of the events that have changed it.

    An event is *excused* if it is optional, or would have changed nothing at some moment. It may still be applied.
    """

    regions: ProjectRegions
    applied: frozenset[int]
    excused: frozenset[int]


class OrderSearch:
    """Explains WHOOSH's state ``there`` by ``events``, which must include those that were answered by ``due_ms``."""

    def __init__(
        self, project: str, there: ProjectRegions, events: Sequence[TimedEvent], due_ms: int, apply: EventApplier
    ) -> None:
        self._project = project
        self._there = there
        self._events = sorted(events, key=lambda each: each.sent_ms + each.answered_ms)
        self._required = {
            number for number, each in enumerate(self._events) if not each.is_optional and each.answered_ms <= due_ms
        }
        self._apply = apply
        self._steps = 0

    async def explain(self, here: ProjectRegions, clock: Clock) -> Explanation:
        """Return the best explanation that begins with SWOOSH's state ``here``. Other work runs between the steps."""
        best, is_possible = await self._apply_in_order_of_time(here, clock)
        optional = frozenset(number for number, each in enumerate(self._events) if each.is_optional)
        stack = [_Position(here, frozenset(), optional)]
        visited = set[Hashable]()
        while stack and (best.differences or not is_possible):
            if self._steps > STEPS_MAX:
                return best._replace(is_certain=False)
            position = stack.pop()
            values = collect_compared_values(position.regions)
            if (key := (values, position.applied, position.excused)) in visited:
                continue
            visited.add(key)
            position, following = await self._expand(position, values, clock)
            if self._required <= position.applied | position.excused:
                differences = self._find_differences(position.regions)
                if len(differences) < len(best.differences) or not is_possible:
                    best = best._replace(regions=position.regions, differences=differences)
                    is_possible = True
            stack += reversed(sorted(following, key=lambda each: len(self._find_differences(each.regions))))
        return best

    def _find_differences(self, regions: ProjectRegions) -> list[FieldDifference]:
        return find_differences(self._project, regions, self._there)

    async def _apply_in_order_of_time(self, here: ProjectRegions, clock: Clock) -> tuple[Explanation, bool]:
        """Return the state after the required events, and whether WHOOSH may have had this order.

        The refusals also cover the recent events.
        """
        is_possible = True
        refusals = []
        after_required = here
        recent = [n for n, each in enumerate(self._events) if n not in self._required and not each.is_optional]
        for number in (*sorted(self._required), *recent):
            await clock.sleep(0)
            event = self._events[number].event
            here, refusal = self._apply(here, event)
            if refusal and number in self._required and _is_wrongly_refused(here, event):
                is_possible = False
            refusals += [f"SWOOSH refuses {event.request}: {refusal}"] if refusal else []
            after_required = here if number in self._required else after_required
        differences = self._find_differences(after_required)
        return Explanation(after_required, differences, refusals[-REFUSALS_KEPT_MAX:]), is_possible

    async def _expand(self, position: _Position, values: Hashable, clock: Clock) -> tuple[_Position, list[_Position]]:
        """Excuse the events that would change nothing now, and return the positions to which the others lead."""
        excused = set(position.excused)
        results: dict[int, ProjectRegions] = {}
        tried = set[int]()
        while untried := [each for each in self._list_next_events(position.applied, excused) if each not in tried]:
            tried.update(untried)
            for number in untried:
                event = self._events[number].event
                if event.was_refused and number in excused:
                    continue
                await clock.sleep(0)
                self._steps += 1
                after, refusal = self._apply(position.regions, event)
                if refusal and _is_wrongly_refused(position.regions, event):
                    continue
                if after is position.regions or collect_compared_values(after) == values:
                    excused.add(number)
                elif not event.was_refused:
                    results[number] = after
        position = position._replace(excused=frozenset(excused))
        following = [_Position(after, position.applied | {each}, position.excused) for each, after in results.items()]
        return position, following

    def _list_next_events(self, applied: frozenset[int], excused: set[int]) -> list[int]:
        """List the events that no outstanding event precedes, and that precede no applied one."""
        left = {number: each for number, each in enumerate(self._events) if number not in applied}
        outstanding = [each.answered_ms for number, each in left.items() if number not in excused]
        latest_ms = min(outstanding, default=float("inf")) + CONCURRENT_WINDOW_MS
        earliest_ms = max((self._events[each].sent_ms for each in applied), default=-float("inf"))
        earliest_ms -= CONCURRENT_WINDOW_MS
        return [
            number for number, each in left.items() if each.sent_ms <= latest_ms and each.answered_ms >= earliest_ms
        ]


def _is_wrongly_refused(regions: ProjectRegions, event: MirroredEvent) -> bool:
    """Return whether SWOOSH, which refuses ``event`` in this state, thereby contradicts WHOOSH's response."""
    return event.was_accepted and not is_repeated_in(regions, event)
