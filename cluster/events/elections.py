"""Combines what several nodes have recorded about one election.

The winner knows best when and why it campaigned. Only the previous leader knows why it handed over.
"""

from collections.abc import Sequence
from enum import StrEnum, auto

from msgspec.structs import replace

from cluster.common.durations import format_duration
from cluster.events.event import Event


class ElectionCause(StrEnum):
    """Is the code of an election's event. The event's subject is the previous leader, and its text is the cause."""

    HANDOVER = auto()
    SILENT_LEADER = auto()
    START = auto()
    MEMBERS = auto()
    UNKNOWN = auto()
    LEARNED = auto()
    """The node was absent, so its event only says when it learned of the leader."""


def has_stopped_before(stop: Event, election: Event) -> bool:
    """Return whether a node's own history shows that it stopped before an election, whatever the clocks said."""
    return stop.term is not None and stop.node in election.seen_by and stop.term < (election.term or 0)


def merge_election(records: Sequence[Event]) -> Event:
    """Return one event for the ``records`` of a term, with a whole sentence as its text."""
    best = min(
        records, key=lambda each: (each.node not in each.seen_by, each.code == ElectionCause.LEARNED, each.at_ms)
    )
    for each in records:
        is_from_previous_leader = each.code == ElectionCause.HANDOVER and each.subject in each.seen_by
        if is_from_previous_leader and best.code != ElectionCause.SILENT_LEADER:
            best = replace(best, code=each.code, subject=each.subject, text=each.text)
    verb = "was found to lead" if best.code == ElectionCause.LEARNED else "was elected"
    text = f"{verb} in term {best.term}"
    if best.leaderless_ms is not None:
        text += f", after {format_duration(best.leaderless_ms)} without a leader"
    seen_by = tuple(sorted({node for each in records for node in each.seen_by}))
    return replace(best, text=f"{text}; {best.text}", seen_by=seen_by)
