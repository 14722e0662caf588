"""Derives from the nodes' histories when the whole cluster accepted nothing, and why.

No node can record an outage by itself, since all of them may be down. But each leadership is in the histories, and so
is whatever kept that leader from working. Where the histories that are present cannot tell, the time is called unknown.
"""

import math
from bisect import bisect_left
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from functools import cache
from itertools import zip_longest
from typing import NamedTuple

from cluster.common.durations import format_duration
from cluster.events.elections import ElectionCause, has_stopped_before
from cluster.events.event import Event, EventKind, EventState, Operation
from cluster.events.history import HISTORY_DAMAGED_CODE
from cluster.events.problems import NodeProblemCode, is_caused_by_clocks
from cluster.events.time_index import TimeIndex, index_events

OUTAGE_CODE = "outage"
OUTAGE_MS_MIN = 4_000
"""A shorter pause is an ordinary change of leader. Nodes notice a fault about a second late, so callers wait longer."""
JOINED_GAP_MS_MAX = 2_000
"""A shorter time between two pauses ends no outage, since nodes need about that long to notice the second one."""
PAUSE_MS_MIN = 500
"""Callers hardly notice a shorter pause, such as a handover, so a series of only such pauses is no outage."""

_CAUSES_OF_LEADER: dict[str, str] = {
    NodeProblemCode.FROZEN: "its leader {node} was frozen",
    NodeProblemCode.NO_MAJORITY: "its leader {node} had no contact with a majority",
    NodeProblemCode.NO_LEADER: "no leader was elected",
    NodeProblemCode.COMMIT_STALLED: "its leader {node} could not get its entries stored by a majority",
    NodeProblemCode.DIVERGED: "no majority agreed on the state",
}
_CUT_OFF_CODES = (NodeProblemCode.FROZEN, NodeProblemCode.NO_MAJORITY, NodeProblemCode.NO_LEADER)


class Period(NamedTuple):
    """Describes a time without service. ``until_ms`` is infinite while it lasts.

    If it is not ``is_exact``, it may have begun later. If it is not ``is_certain``, the members whose histories are
    missing may have served meanwhile.
    """

    at_ms: float
    until_ms: float
    cause: str = ""
    is_exact: bool = True
    is_certain: bool = True
    is_cause_vague: bool = False
    leader: str = ""
    is_caused_by_clocks: bool = False

    @property
    def length_ms(self) -> float:
        return self.until_ms - self.at_ms


class Availability(NamedTuple):
    """Holds the outages, the periods of which that is unknown, and the time before which the histories say nothing."""

    outages: list[Period]
    unknown: list[Period]
    known_since_ms: float


def derive_availability(
    histories: Mapping[str, Sequence[Event]], merged: Sequence[Event], silent: Collection[str]
) -> Availability:
    """Find the outages in the members' own ``histories``. ``silent`` names the members whose histories are missing."""
    elections = sorted((each for each in merged if each.kind is EventKind.ELECTION), key=lambda each: each.term or 0)
    finder = _PauseFinder(histories, merged, silent)
    pauses = [
        pause
        for election, following in zip_longest(elections, elections[1:])
        for pause in finder.find(election, following)
    ]
    noticed = sorted(each.at_ms for each in pauses if each.length_ms >= PAUSE_MS_MIN)
    lasting = [
        joined
        for joined in _join(pauses)
        if joined.length_ms >= OUTAGE_MS_MIN
        and bisect_left(noticed, joined.at_ms) < bisect_left(noticed, joined.until_ms)
    ]
    return Availability(
        [finder.name_absent_nodes(each) for each in lasting if each.is_certain],
        [each for each in lasting if not each.is_certain],
        elections[0].at_ms if elections else math.inf,
    )


def add_own_knowledge(
    found: Availability, reported: Sequence[Period], no_majority_since_ms: int | None
) -> Availability:
    """Add the outages that a node has ``reported`` earlier, and the time for which it has had no majority.

    That time is unknown unless the histories prove an outage, even if the node has not recorded it as a problem yet.
    """
    others = subtract_periods(found.outages, reported)
    outages = sorted([*reported, *(each for each in others if each.length_ms >= OUTAGE_MS_MIN)])
    cut_off = [] if no_majority_since_ms is None else [Period(no_majority_since_ms, math.inf, is_certain=False)]
    unknown = subtract_periods(_join([*found.unknown, *cut_off]), outages)
    return found._replace(outages=outages, unknown=[each for each in unknown if each.length_ms >= OUTAGE_MS_MIN])


def subtract_periods(periods: Iterable[Period], gaps: Iterable[Period]) -> Iterator[Period]:
    """Yield the parts of the ``periods`` that lie outside all ``gaps``."""
    index = TimeIndex(gaps, lambda each: (each.at_ms, each.until_ms))
    for period in periods:
        overlapping = index.find(period.at_ms, period.until_ms)
        at_ms = period.at_ms
        for gap in overlapping:
            if at_ms < gap.at_ms:
                yield period._replace(at_ms=at_ms, until_ms=gap.at_ms)
            at_ms = max(at_ms, gap.until_ms)
        if at_ms < period.until_ms or not overlapping:
            yield period._replace(at_ms=at_ms)


def build_outage_event(outage: Period, observers: Iterable[str]) -> Event:
    is_ongoing = math.isinf(outage.until_ms)
    length = (
        "ongoing" if is_ongoing else f"for {'' if outage.is_exact else 'at most '}{format_duration(outage.length_ms)}"
    )
    return Event(
        kind=EventKind.PROBLEM,
        code=OUTAGE_CODE,
        node=None,
        text=f"had an outage, {length}: {outage.cause}",
        at_ms=int(outage.at_ms),
        until_ms=None if is_ongoing else int(outage.until_ms),
        state=EventState.ONGOING if is_ongoing else EventState.ENDED,
        seen_by=tuple(sorted(observers)),
    )


class _PauseFinder:
    """Finds the pauses of each leadership. A series of repeats is ignored, since each of its repeats was short."""

    def __init__(
        self, histories: Mapping[str, Sequence[Event]], merged: Sequence[Event], silent: Collection[str]
    ) -> None:
        self._stops = index_events(each for each in merged if each.kind is EventKind.STOP)
        self._problems = {
            node: [each for each in events if each.kind is EventKind.PROBLEM and each.count == 1]
            for node, events in histories.items()
        }
        members = len(histories) + len(silent)
        self._members = members
        self._tolerated = (members - 1) // 2
        self._first_event_ms = {
            node: min((each.at_ms for each in events), default=math.inf) for node, events in histories.items()
        }
        self._last_damage_ms = {
            node: max((each.at_ms for each in events if each.code == HISTORY_DAMAGED_CODE), default=-math.inf)
            for node, events in histories.items()
        }
        changes = (each.at_ms for each in merged if each.code == Operation.MEMBERS)
        self._members_since_ms = max(changes, default=0)
        # Many leaderships and outages ask for the same periods.
        self._index = cache(lambda find, *arguments: TimeIndex[Period](find(*arguments), lambda each: each[:2]))

    def find(self, election: Event, following: Event | None) -> Iterator[Period]:
        """Yield the pauses from one election to the next."""
        end_ms = math.inf if following is None else following.at_ms
        witnesses = [node for node in self._problems if self._has_history_since(node, election)]
        may_others_serve = self._members - len(witnesses) > self._members // 2
        is_end_known = not may_others_serve if following is None else following.code != ElectionCause.LEARNED
        leader = election.node or ""
        term = (election.at_ms, end_ms)
        found = self._index(self._find_in_own_history, leader).find(*term)
        if leader not in witnesses:
            found += self._index(self._find_as_seen, leader, may_others_serve).find(*term)
            found += self._index(self._find_possible_refusals).find(*term)
        for stop in self._stops.find(*term):
            if stop.node == leader and stop.end_ms > election.at_ms and not has_stopped_before(stop, election):
                is_exact = stop.state is not EventState.UNOBSERVED
                found.append(Period(stop.at_ms, math.inf, f"its leader {leader} was down", is_exact))
        if following is not None and following.leaderless_ms is not None:
            cause = f"its leader {leader} had gone silent"
            found.append(Period(end_ms - following.leaderless_ms, end_ms, cause, is_cause_vague=True))
        for pause in found:
            if pause.at_ms < end_ms and pause.until_ms > election.at_ms:
                is_certain = pause.is_certain and (is_end_known or pause.until_ms < end_ms - JOINED_GAP_MS_MAX)
                at_ms = max(pause.at_ms, election.at_ms)
                until_ms = min(pause.until_ms, end_ms)
                yield pause._replace(at_ms=at_ms, until_ms=until_ms, is_certain=is_certain, leader=leader)
        if following is not None and not is_end_known:
            yield from self._find_without_majority(election.at_ms, end_ms)

    def _find_without_majority(self, since_ms: float, end_ms: float) -> Iterator[Period]:
        """Yield the times at which so many nodes were down or cut off that nobody can have led."""
        absences = self._index(self._find_joint_absences, tuple(self._problems), _CUT_OFF_CODES, self._tolerated + 1)
        for at_ms, until_ms, *_ in absences.find(since_ms, end_ms):
            if self._members_since_ms <= at_ms < end_ms and until_ms > since_ms:
                cause = "no majority of the nodes was in contact"
                yield Period(max(at_ms, since_ms), min(until_ms, end_ms), cause, is_cause_vague=True)

    def _find_joint_absences(self, nodes: Iterable[str], codes: Collection[str], least: int) -> Iterator[Period]:
        absences = [_join(self._iter_absences(node, codes)) for node in nodes]
        return (Period(*each) for each in _find_overlaps(absences, least))

    def _has_history_since(self, node: str, election: Event) -> bool:
        """Return whether a node's history reaches back to ``election``, and has not been damaged since."""
        if self._last_damage_ms[node] > election.at_ms:
            return False
        return node in election.seen_by or self._first_event_ms[node] <= election.at_ms

    def _find_in_own_history(self, leader: str) -> Iterator[Period]:
        for problem in self._problems.get(leader, ()):
            if problem.code == NodeProblemCode.WORK_REFUSED:
                is_of_clocks = is_caused_by_clocks(problem)  # then the next leader refuses work as well
                cause = f"its leader {problem.text}" if is_of_clocks else f"its leader {leader} {problem.text}"
                yield Period(problem.at_ms, problem.end_ms, cause, is_caused_by_clocks=is_of_clocks)
            elif problem.code in _CAUSES_OF_LEADER:
                yield Period(problem.at_ms, problem.end_ms, _CAUSES_OF_LEADER[problem.code].format(node=leader))

    def _find_as_seen(self, leader: str, may_others_serve: bool) -> Iterator[Period]:
        """Yield the times at which the others lacked a leader whose own history is missing."""
        cause = f"its leader {leader} could not be reached"
        lacking = [_join(self._iter_times_without(leader, node)) for node in self._problems]
        for at_ms, until_ms in _find_overlaps(lacking, self._tolerated + 1):
            yield Period(at_ms, until_ms, cause, is_certain=at_ms >= self._members_since_ms)
        if may_others_serve:
            yield from (each._replace(cause=cause, is_certain=False) for periods in lacking for each in periods)

    def _find_possible_refusals(self) -> Iterator[Period]:
        """Yield the times at which all clocks were wrong. Only the leader knew whether it refused work then."""
        for problems in self._problems.values():
            for problem in problems:
                if problem.code == NodeProblemCode.CLOCK and problem.node is None:
                    yield Period(problem.at_ms, problem.end_ms, problem.text, is_certain=False)

    def _iter_times_without(self, leader: str, node: str) -> Iterator[Period]:
        yield from self._iter_absences(node, _CUT_OFF_CODES)
        for problem in self._problems[node]:
            if problem.code == NodeProblemCode.UNREACHABLE and problem.node == leader:
                yield Period(problem.at_ms, problem.end_ms)

    def _iter_absences(self, node: str, codes: Collection[str]) -> Iterator[Period]:
        own = [each for each in self._problems[node] if each.code in codes]
        for event in (*own, *(stop for stop in self._stops if stop.node == node)):
            yield Period(event.at_ms, event.end_ms)

    def _was_mostly_absent(self, node: str, codes: tuple[str, ...], outage: Period) -> bool:
        return _covers_most(self._index(self._iter_absences, node, codes), outage)

    def name_absent_nodes(self, outage: Period) -> Period:
        """Name the nodes that were down or frozen for most of an outage. If they were too many, they are its cause."""
        absent = sorted(node for node in self._problems if self._was_mostly_absent(node, (), outage))
        frozen = (NodeProblemCode.FROZEN,)
        halted = sorted(node for node in self._problems if self._was_mostly_absent(node, frozen, outage))
        if self._members == 1:
            return outage
        if not halted:
            is_split = len(self._list_cut_off_nodes(outage, halted)) == self._members
            return outage._replace(cause="no node had contact with a majority") if is_split else outage
        who = "all nodes" if len(halted) == self._members else " and ".join(halted)
        verb = "was" if len(halted) == 1 else "were"
        how = "down or frozen" if absent else "frozen"
        if absent == halted:
            how = "down"
        absence = f"{who} {verb} {how}"
        if len(halted) > self._tolerated:
            together = self._index(self._find_joint_absences, tuple(halted), frozen, len(halted))
            return outage._replace(cause=absence if _covers_most(together, outage) else f"{absence} in turn")
        if outage.leader in halted:  # the cause names it already
            return self._name_cut_off_nodes(outage, halted)
        others = ", and the other nodes ran" if len(self._problems) == self._members else ""
        return outage._replace(cause=f"{outage.cause}; {absence}{others}")

    def _list_cut_off_nodes(self, outage: Period, halted: Collection[str]) -> list[str]:
        running = (node for node in sorted(self._problems) if node not in halted)
        return [node for node in running if self._was_mostly_absent(node, (NodeProblemCode.NO_MAJORITY,), outage)]

    def _name_cut_off_nodes(self, outage: Period, halted: Collection[str]) -> Period:
        """Say why the running nodes did not replace their leader, if their histories show it."""
        cut_off = self._list_cut_off_nodes(outage, halted)
        if not cut_off:
            return outage
        return outage._replace(cause=f"{outage.cause}; {' and '.join(cut_off)} ran, but reached no majority")


def _covers_most(periods: TimeIndex[Period], whole: Period) -> bool:
    near = periods.find(whole.at_ms, whole.until_ms)
    overlaps = (min(each.until_ms, whole.until_ms) - max(each.at_ms, whole.at_ms) for each in near)
    return sum(max(0, overlap) for overlap in overlaps) > whole.length_ms / 2


def _join(periods: Iterable[Period]) -> list[Period]:
    """Join the periods that overlap or touch. The longest gives the cause, unless the first is about as long."""
    groups: list[list[Period]] = []
    until_ms = -math.inf
    for period in sorted(periods):
        if period.at_ms > until_ms + JOINED_GAP_MS_MAX or _is_next_jump(period, groups[-1]):
            groups.append([])
            until_ms = -math.inf
        groups[-1].append(period)
        until_ms = max(until_ms, period.until_ms)
    return list(map(_join_group, groups))


def _is_next_jump(period: Period, group: Iterable[Period]) -> bool:
    """Return whether a leader has refused work again because of the clocks, which may have gone back meanwhile."""
    earlier_leaders = (each.leader for each in group if each.is_caused_by_clocks)
    return period.is_caused_by_clocks and period.leader in earlier_leaders


def _join_group(group: Sequence[Period]) -> Period:
    longest = max(each.length_ms for each in group)
    long = [each for each in group if each.length_ms >= longest - OUTAGE_MS_MIN / 2]
    main = min(long, key=lambda each: each.is_cause_vague)
    until_ms = max(each.until_ms for each in group)
    is_certain = any(each.is_certain for each in long)
    return Period(group[0].at_ms, until_ms, main.cause, group[0].is_exact, is_certain, leader=main.leader)


def _find_overlaps(periods_by_node: Iterable[Sequence[Period]], least: int) -> Iterator[tuple[float, float]]:
    """Yield the beginning and the end of each time that at least ``least`` nodes have among their periods."""
    edges = [edge for periods in periods_by_node for each in periods for edge in ((each.at_ms, 1), (each.until_ms, -1))]
    count = 0
    began_ms = 0.0
    for at_ms, change in sorted(edges):
        count += change
        if change > 0 and count == least:
            began_ms = at_ms
        elif change < 0 and count == least - 1:
            yield began_ms, at_ms
