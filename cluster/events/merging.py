"""Merges the histories of several nodes, so that one incident reads as a few lines."""

import math
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence

from msgspec.structs import replace

from cluster.common.durations import format_duration
from cluster.events.consequences import (
    CUT_OFF_CODES,
    TOLERANCE_MS,
    drop_blame_of_absent_winner,
    drop_consequences,
    drop_effects_of_starved_nodes,
)
from cluster.events.elections import merge_election
from cluster.events.event import Event, EventKind, EventState, StopCause
from cluster.events.problems import NodeProblemCode, is_caused_by_clocks
from cluster.events.time_index import index_events


def merge_histories(histories: Mapping[str, Sequence[Event]]) -> list[Event]:
    """Return the events of all nodes, the oldest first, with texts that include durations and counts."""
    elections: defaultdict[tuple[int | None, str | None], list[Event]] = defaultdict(list)
    problems: defaultdict[tuple[object, ...], list[Event]] = defaultdict(list)
    others: dict[Event, tuple[str, ...]] = {}
    for observer in sorted(histories):
        for event in drop_consequences(observer, histories):
            if event.kind is EventKind.ELECTION:
                elections[event.term, event.node].append(event)
            elif event.kind is EventKind.PROBLEM:
                problems[_get_joining_key(event)].append(event)
            else:
                shared = replace(event, seen_by=())
                others[shared] = (*others.get(shared, ()), observer)
    merged = [replace(event, seen_by=seen_by) for event, seen_by in others.items()]
    last_heard_ms = _list_beginnings_of_silences(histories)
    merged = [_bound_crash_by_peers(event, last_heard_ms[event.node]) for event in merged]
    joined = [_join(group) for records in problems.values() for group in _group_overlapping(records)]
    merged += drop_effects_of_starved_nodes(joined)
    absences = index_events(each for each in joined if each.code in CUT_OFF_CODES)
    for records in elections.values():
        merged.append(merge_election([drop_blame_of_absent_winner(each, absences) for each in records]))
    return sorted((replace(each, text=_describe(each)) for each in merged), key=lambda each: each.at_ms)


def _list_beginnings_of_silences(histories: Mapping[str, Sequence[Event]]) -> defaultdict[str | None, list[int]]:
    """List for each node, in order, when a peer began to miss it, unless that peer had only just begun to listen."""
    beginnings: defaultdict[str | None, list[int]] = defaultdict(list)
    for events in histories.values():
        starts = [each.at_ms for each in events if each.kind is EventKind.START]
        starts += (each.until_ms or 0 for each in events if each.code == NodeProblemCode.FROZEN)
        starts.sort()
        for silence in (each for each in events if each.code == NodeProblemCode.UNREACHABLE):
            nearest = bisect_left(starts, silence.at_ms - TOLERANCE_MS)
            if nearest == len(starts) or starts[nearest] > silence.at_ms + TOLERANCE_MS:
                beginnings[silence.node].append(silence.at_ms)
    for times in beginnings.values():
        times.sort()
    return beginnings


def _bound_crash_by_peers(event: Event, last_heard_ms: Sequence[int]) -> Event:
    """Date a crash no earlier than the last message that a peer got. A power cut leaves the node's own time stale."""
    if event.kind is not EventKind.STOP or event.code != StopCause.UNKNOWN:
        return event
    before_end = bisect_left(last_heard_ms, event.end_ms)
    return replace(event, at_ms=max(event.at_ms, last_heard_ms[before_end - 1])) if before_end else event


def _get_joining_key(problem: Event) -> tuple[object, ...]:
    """Return what the records of a problem must share to become one event."""
    key = (problem.code, problem.node, problem.subject)
    if problem.code == NodeProblemCode.UNREACHABLE:
        return (*key, problem.count)  # its text names the observers, so the count must be true for each of them
    return (*key, problem.count > 1)  # short repeats must not hide a long problem


def _group_overlapping(records: Iterable[Event]) -> Iterator[list[Event]]:
    last, *later = sorted(records, key=lambda each: each.at_ms)
    group = [last]
    for event in later:
        allowed_gap_ms = TOLERANCE_MS if last.state is EventState.UNOBSERVED else 0
        finished_observers = (each.seen_by for each in group if each.state is EventState.ENDED)
        is_next_jump = is_caused_by_clocks(event) and event.seen_by in finished_observers
        if is_next_jump or event.at_ms > last.end_ms + allowed_gap_ms:
            yield group
            group = []
            last = event
        group.append(event)
        last = max(last, event, key=lambda each: each.end_ms)
    yield group


def _join(records: Sequence[Event]) -> Event:
    """Return one event for overlapping ``records``, which are sorted by their beginning."""
    last = max(records, key=lambda each: each.end_ms)
    joined = replace(
        records[0],
        until_ms=last.until_ms,
        state=last.state,
        count=max(each.count for each in records),
        seen_by=tuple(sorted(_collect_observers(records))),
    )
    return _name_observers(joined, records) if joined.code == NodeProblemCode.UNREACHABLE else joined


def _name_observers(silence: Event, records: Sequence[Event]) -> Event:
    """Say for whom a node was unreachable. Only those who missed it from beginning to end stay in ``seen_by``."""
    early = _collect_observers(each for each in records if each.at_ms <= silence.at_ms + TOLERANCE_MS)
    late = _collect_observers(each for each in records if each.end_ms + TOLERANCE_MS >= silence.end_ms)
    whole = sorted(early & late)
    partly = " and ".join(each for each in silence.seen_by if each not in whole)
    if not whole:
        return replace(silence, text=f"became unreachable for {partly} in turn")
    text = f"became unreachable for {' and '.join(whole)}"
    if partly:
        text += f" (part of the time also for {partly})"
    return replace(silence, text=text, seen_by=tuple(whole))


def _collect_observers(records: Iterable[Event]) -> set[str]:
    return {node for each in records for node in each.seen_by}


def _describe(event: Event) -> str:
    text = event.text
    if event.count > 1:
        text += f", {event.count:,} times"
    if math.isinf(event.end_ms):
        return f"{text}, ongoing"
    if event.until_ms is None:
        return text
    duration = format_duration(event.end_ms - event.at_ms)
    is_unobserved = event.state is EventState.UNOBSERVED
    if event.kind is EventKind.STOP and is_unobserved:
        return f"{text}, at this time or later; it was down for at most {duration}"
    if event.kind is EventKind.STOP:
        return f"{text}; it was down for {duration}"
    if is_unobserved:
        duration = f"at least {duration}" if event.end_ms > event.at_ms else "an unknown time"
    return f"{text} in {duration}" if event.count > 1 else f"{text}, for {duration}"
