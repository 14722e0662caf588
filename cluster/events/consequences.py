"""Removes from the nodes' histories what is a mere consequence of another event.

A node that is cut off believes that all others are gone, and one that hardly runs finds its disk and its links slow.
Such events are left out if the histories also show their cause.
"""

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence

from msgspec.structs import replace

from cluster.events.elections import ElectionCause
from cluster.events.event import Event, EventKind, EventState
from cluster.events.problems import LONG_SECONDS, NodeProblemCode
from cluster.events.time_index import TimeIndex, index_events

TOLERANCE_MS = 5_000
"""Nodes notice the same change up to this far apart."""
LINK_TOLERANCE_MS = 10_000
"""It takes up to this long to find out that an unreachable member runs, and that only the link is broken."""
CUT_OFF_CODES = (NodeProblemCode.NO_MAJORITY, NodeProblemCode.FROZEN)
_CONSEQUENCE_CODES = (NodeProblemCode.CATCHING_UP, NodeProblemCode.NO_LEADER, NodeProblemCode.FORWARDING)
_FREQUENT_REPEAT_MS = 10_000
"""Freezes that repeat at least this often explain what seems slow or broken between them."""
_SAME_CAUSE_MS = 2_000
"""If a node missed a peer this long before its own absence began, that absence is not the reason."""
_BACKLOG_MS = 1_500
"""The heartbeats that a node reads this soon after an absence may be as old as that absence."""
_LINK_CODES = (NodeProblemCode.SLOW_LINK, NodeProblemCode.LINK_BROKEN)


def drop_consequences(observer: str, histories: Mapping[str, Sequence[Event]]) -> list[Event]:
    """Return the events of ``observer`` that its own absences and broken links do not explain."""
    events = sorted(histories[observer], key=lambda each: each.at_ms)
    absences = [each for each in events if each.code in CUT_OFF_CODES]
    freezes = [each for each in absences if each.code == NodeProblemCode.FROZEN]
    silences = index_events(each for each in events if each.code == NodeProblemCode.UNREACHABLE and each.count == 1)
    absences_of_peers = {
        peer: index_events(each for each in history if each.kind is EventKind.STOP or each.code in CUT_OFF_CODES)
        for peer, history in histories.items()
    }
    events = _join_links_within_silences(observer, events, silences)
    links: defaultdict[frozenset[str | None], list[Event]] = defaultdict(list)
    for event in events:
        if event.code == NodeProblemCode.LINK_BROKEN:
            links[frozenset((event.node, event.subject))].append(event)
    remaining = []
    for event in events:
        causes: Sequence[Event] = ()
        if event.code == NodeProblemCode.UNREACHABLE:
            if link := _find_covering(links[frozenset((observer, event.node))], event, LINK_TOLERANCE_MS):
                remaining.append(replace(link, at_ms=event.at_ms))
                continue
            causes = freezes
            if event.node is not None and event.node in histories:
                causes = absences[: bisect_right(absences, event.at_ms + _SAME_CAUSE_MS, key=lambda each: each.at_ms)]
                if _find_covering(causes, event, TOLERANCE_MS) is None:
                    remaining.append(_skip_own_absence(event, causes, absences_of_peers[event.node]))
                    continue
        elif event.code in _CONSEQUENCE_CODES:
            causes = absences
        elif event.code == NodeProblemCode.NO_MAJORITY:
            causes = freezes
        elif event.code == NodeProblemCode.LINK_BROKEN and (silence := _find_longer_silence(event, observer, silences)):
            has_begun_together = 0 <= event.at_ms - silence.at_ms <= LINK_TOLERANCE_MS
            at_ms = silence.at_ms if has_begun_together else event.at_ms
            remaining.append(replace(event, at_ms=at_ms, state=EventState.UNOBSERVED))
            continue
        if _find_covering(causes, event, TOLERANCE_MS) is None:
            remaining.append(event)
    return remaining


def _skip_own_absence(silence: Event, own_absences: Sequence[Event], peer_absences: TimeIndex[Event]) -> Event:
    """If a node missed a peer first because it was cut off itself, let the silence begin when that peer was gone."""
    first = bisect_left(own_absences, silence.at_ms - TOLERANCE_MS, key=lambda each: each.at_ms)
    own = own_absences[first] if first < len(own_absences) else None
    if own is None or own.at_ms > silence.at_ms + TOLERANCE_MS or own.count > 1 or silence.count > 1:
        return silence
    beginnings = [each.at_ms for each in peer_absences.find(silence.at_ms, own.end_ms)]
    return replace(silence, at_ms=int(max(silence.at_ms, min([own.end_ms, silence.end_ms, *beginnings]))))


def _join_links_within_silences(observer: str, events: Iterable[Event], silences: TimeIndex[Event]) -> list[Event]:
    """A link that was broken twice, and has carried no message in between, was broken all the time."""
    joined: list[Event] = []
    first_indexes: dict[Event, int] = {}
    for event in events:
        silence = None
        if event.code == NodeProblemCode.LINK_BROKEN and event.count == 1:
            lasting = silences.find(event.at_ms, event.at_ms)
            silence = next((each for each in lasting if {observer, each.node} == {event.node, event.subject}), None)
        if silence in first_indexes:
            index = first_indexes[silence]
            joined[index] = replace(event, at_ms=joined[index].at_ms)
            continue
        if silence is not None:
            first_indexes[silence] = len(joined)
        joined.append(event)
    return joined


def _find_longer_silence(link: Event, observer: str, silences: TimeIndex[Event]) -> Event | None:
    """Only a third node can show that both ends of a link run. Without that node, the link may have stayed broken."""
    lasting = silences.find(link.end_ms, link.end_ms)
    on_link = (each for each in lasting if {observer, each.node} == {link.node, link.subject})
    return next((each for each in on_link if each.at_ms < link.end_ms < each.end_ms - TOLERANCE_MS), None)


def drop_effects_of_starved_nodes(problems: Sequence[Event]) -> Iterator[Event]:
    """A node that waits for its processor, or keeps freezing, measures everything as slow and responds late."""
    slow_processors: defaultdict[str | None, list[Event]] = defaultdict(list)
    freezes: defaultdict[str | None, list[Event]] = defaultdict(list)
    for problem in sorted(problems, key=lambda each: each.at_ms):
        if problem.code == NodeProblemCode.SLOW_PROCESSOR:
            slow_processors[problem.node].append(problem)
        elif problem.code == NodeProblemCode.FROZEN:
            _extend_time_of_freezes(freezes[problem.node], problem)
    for problem in problems:
        causes = [freezes[node] for node in _list_nodes_that_may_have_caused(problem)]
        if problem.code == NodeProblemCode.SLOW_LINK:
            causes += (slow_processors[problem.node], slow_processors[problem.subject])
        if not any(_find_covering(each, problem, TOLERANCE_MS) for each in causes):
            yield problem


def _extend_time_of_freezes(times: list[Event], freeze: Event) -> None:
    """Add a freeze to the ``times`` in which a node hardly ran. Freezes that follow each other closely are one time."""
    if freeze.count > 1 and (freeze.until_ms or 0) - freeze.at_ms > freeze.count * _FREQUENT_REPEAT_MS:
        return
    if times and freeze.at_ms <= times[-1].end_ms + TOLERANCE_MS:
        times[-1] = replace(times[-1], until_ms=max(times[-1].until_ms or 0, freeze.until_ms or 0))
    else:
        times.append(replace(freeze, count=1))


def _list_nodes_that_may_have_caused(problem: Event) -> Sequence[str | None]:
    if problem.code in _LINK_CODES:
        return (problem.node, problem.subject)
    if problem.code == NodeProblemCode.SLOW_DISK:
        return (problem.node,)
    is_missed_by_one = problem.code == NodeProblemCode.UNREACHABLE and len(problem.seen_by) == 1
    return problem.seen_by if is_missed_by_one else ()


def drop_blame_of_absent_winner(election: Event, absences: TimeIndex[Event]) -> Event:
    """A winner that was frozen or cut off itself cannot tell whether the previous leader had gone silent."""
    if election.code != ElectionCause.SILENT_LEADER or election.subject == election.node:
        return election
    since_ms = election.at_ms - (election.leaderless_ms or 0)
    own = [each for each in absences.find(since_ms - _BACKLOG_MS, election.at_ms) if each.node == election.node]
    neutral = replace(election, text=f"it had lost contact with {election.subject}")
    if any(each.overlaps(since_ms, election.at_ms) for each in own):
        return neutral
    if any(each.overlaps(since_ms - _BACKLOG_MS, since_ms) for each in own):
        return replace(neutral, leaderless_ms=None)
    return election


def _find_covering(causes: Sequence[Event], event: Event, tolerance_ms: int) -> Event | None:
    """Return one of the sorted ``causes`` that lasted about as long as ``event``, or longer."""
    end = bisect_right(causes, min(event.at_ms + tolerance_ms, event.end_ms), key=lambda each: each.at_ms)
    nearest = causes[max(0, end - len(CUT_OFF_CODES)) : end]
    if event.count == 1 and event.end_ms - event.at_ms >= 1000 * LONG_SECONDS:
        nearest = [each for each in nearest if each.count == 1]  # short repeats do not explain a long problem
    return next((each for each in nearest if each.end_ms + TOLERANCE_MS >= event.end_ms), None)
