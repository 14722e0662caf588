"""Puts the events of an issue into the forge's order. It does no I/O.

Every event shows the whole issue as of its `updated_at`. The issue's state, labels and text each keep the value of
their newest event. An event may act on a property as long as the newest value is its own, so a late event still
supplies what no newer event contradicts.
"""

from typing import NamedTuple

from msgspec.structs import replace

from cluster.http.whoosh.lateness import SendTime
from swoosh import limits
from swoosh.facts import IssueEventsFact, IssueValue
from swoosh.state import IssueVersion

OPEN, CLOSED = "open", "closed"
FUTURE_MS = 300_000
"""An `updated_at` that is further ahead of its event's arrival comes from a wrong clock."""
REPETITION_MS = 10_000
"""A body that is known is a new event only if it arrives this close to its `updated_at`."""
_FIRST_MARK = "-"
_REPETITION_MARK = "+"


class IssueSnapshot(NamedTuple):
    """Holds what one event says about its issue.

    Attributes:
        id: It is the hash of the event's body, to which `identify_event` may append that of its delivery.
        labels: These are the issue's labels that make it a task or a brief.
        text: It is the hash of the title and text, or None if the event may not give them to agents.
        reopens: Somebody with rights has reopened the issue.
        implies_reopening: If the issue was last known to be closed, this event stands in for the reopening.
    """

    id: str
    updated_ms: int
    is_open: bool
    labels: frozenset[str]
    text: str | None
    reopens: bool
    implies_reopening: bool


class EventStanding(NamedTuple):
    """Says which of an event's properties no newer event contradicts, and whether it may reopen the issue's task.

    If the event only finishes an earlier event's reopening, ``reopened_ms`` says when that one was received.
    """

    has_state: bool
    has_labels: bool
    has_text: bool
    reopens: bool
    reopened_ms: int = limits.HLC_MS_MAX


def identify_event(known: IssueEventsFact, body: str, delivery: str, age_ms: int) -> str:
    """Return the id of an event, from the hashes of its ``body`` and of its ``delivery`` id, which may be empty.

    An `updated_at` has whole seconds, so an issue that returns to a state within one second sends the same body twice.
    Only the delivery id tells that from a copy. But Gitea also gives a new id to an event that a person has it deliver
    again, which only its age shows. ``age_ms`` is the time from the `updated_at` to the event's arrival.
    """
    first = f"{body}{_FIRST_MARK}{delivery}" if delivery else body
    repetition = f"{body}{_REPETITION_MARK}{delivery}"
    alike = [each for each in known.received if each.startswith(body)]
    if not alike or first in alike:
        return first
    is_new = delivery and body not in alike and abs(age_ms) <= REPETITION_MS
    return repetition if is_new or repetition in alike else alike[-1]


def is_repetition(event: IssueSnapshot) -> bool:
    """Return whether an earlier event had the same body."""
    return _REPETITION_MARK in event.id


def add_event(known: IssueEventsFact, event: IssueSnapshot, sent: SendTime) -> IssueEventsFact:
    """Return what is known about an issue after an event. A second delivery changes nothing."""
    if event.id in known.received:
        return known

    def merge(stored: IssueValue, value: str) -> IssueValue:
        return stored if _is_newer(stored, event, sent) else IssueValue(value, event.updated_ms, sent.earliest_ms)

    state = merge(known.state, OPEN if event.is_open else CLOSED)
    has_opened = (known.state.value, state.value) == (CLOSED, OPEN)
    reopening = known.reopening
    if not event.is_open:
        reopening = merge(reopening, "")
    elif event.reopens or (has_opened and event.implies_reopening):
        reopening = merge(reopening, event.id)
    elif event.implies_reopening and _is_reopening_unfinished(known) and not _is_newer(reopening, event, sent):
        reopening = replace(reopening, value=event.id)  # a task that is still dropped would not take this text
    return replace(
        known,
        state=state,
        labels=merge(known.labels, "\n".join(sorted(event.labels))),
        text=known.text if event.text is None else merge(known.text, event.text),
        reopening=reopening,
        received=(*known.received, event.id)[-limits.REQUEST_HASHES_KEPT :],
    )


def _is_reopening_unfinished(known: IssueEventsFact) -> bool:
    return known.reopening.value in known.received and known.reopening.value not in known.processed


def _is_newer(stored: IssueValue, event: IssueSnapshot, sent: SendTime) -> bool:
    return is_overtaken(event.updated_ms, sent, stored)


def is_overtaken(updated_ms: int, sent: SendTime, stored: IssueValue | IssueVersion) -> bool:
    """Return whether ``stored`` is newer than the issue as of ``updated_ms``. Within a second, arrival decides."""
    if stored.updated_ms == updated_ms:
        return stored.received_ms > sent.latest_ms
    was_clock_corrected = (
        stored.updated_ms - FUTURE_MS > stored.received_ms
        and updated_ms - FUTURE_MS <= sent.earliest_ms <= updated_ms + FUTURE_MS
        and stored.updated_ms - updated_ms > FUTURE_MS
    )
    return stored.updated_ms > updated_ms and not was_clock_corrected


def mark_event_processed(known: IssueEventsFact, event: IssueSnapshot) -> IssueEventsFact:
    """Return what is known about an issue once an event must not be acted on again."""
    if event.id in known.processed:
        return known
    return replace(known, processed=(*known.processed, event.id)[-limits.REQUEST_HASHES_KEPT :])


def find_event_standing(known: IssueEventsFact, event: IssueSnapshot) -> EventStanding:
    """Return what an event may still do. ``known`` must include the event."""
    if event.id in known.processed:
        return EventStanding(has_state=False, has_labels=False, has_text=False, reopens=False)
    labels = frozenset(known.labels.value.splitlines())
    has_state = known.state.value == (OPEN if event.is_open else CLOSED)
    return EventStanding(
        has_state=has_state,
        has_labels=labels == event.labels or not labels.isdisjoint(event.labels),
        has_text=known.text.value == event.text,
        reopens=has_state and known.reopening.value == event.id,
        reopened_ms=known.reopening.received_ms if known.reopening.updated_ms < event.updated_ms else limits.HLC_MS_MAX,
    )
