"""One project after a run: the answers that callers got, and the chain of records that the nodes hold."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import cached_property
from math import inf
from typing import NamedTuple

from msgspec.structs import replace

from cluster.chaos.checker.chain import Copies, merge, whole_copies
from cluster.chaos.checker.history import Attempt, Event, Intent, Read, Verdict
from cluster.chaos.checker.order import Operation, contradictions
from swoosh.outcome import Code
from swoosh.proposal import CLUSTER
from swoosh.state import GENESIS_HASH
from swoosh.wal import WalRecord

JUDGED_ON_STATE = frozenset(
    {
        *(Code.IDEM_KEY_REUSED, Code.UNKNOWN_PROJECT, Code.INPUTS_INVALID, Code.STALE_STATE, Code.HLC_REGRESSION),
        *(Code.HLC_TIE, Code.HLC_SKEW, Code.PAUSED, Code.NOT_LICENSED, Code.WRONG_PHASE, Code.GUARD_REJECTED),
    }
)
"""Refusals that only a confirmed leader gives. Each is also a linearizable read of HEAD."""
JUDGED_ON_TIME = frozenset({Code.HLC_SKEW, Code.GUARD_REJECTED})
"""Refusals because of a time or a fact. A copy of the same request that arrives later may be accepted."""
JUDGED_ON_HEAD = frozenset({Code.UNKNOWN_PROJECT, Code.STALE_STATE, Code.PAUSED, Code.NOT_LICENSED, Code.WRONG_PHASE})
"""Refusals that only a new HEAD can end. That rules out a late copy which names HEAD, but not one which names a part
(docs/decisions/0038)."""


class Conditions(NamedTuple):
    """The conditions of the run; the arguments of ``check``."""

    converged: bool
    skew_ms_max: int
    unrecorded: frozenset[str]
    doubled: bool


class Project:
    """The data of one project, prepared for the checks. Values that several checks need are computed once.

    Attributes:
        whole, broken: the copies without a gap, and what is wrong with the others; by node.
        chain: the whole copies, merged, with the names from ``keys`` in place of their own keys.
        held: its records by idempotency key.
        accepted: the attempts that were acknowledged.
    """

    def __init__(
        self,
        name: str,
        events: Sequence[Event],
        copies: Copies,
        conditions: Conditions,
        keys: Mapping[int, str] | None = None,
    ) -> None:
        self.name, self.events, self.conditions = name, events, conditions
        self.whole, self.broken = whole_copies(copies)
        self.chain = merge(list(self.whole.values()))
        if keys:
            renamed = [replace(record, idem_key=keys.get(record.seq, record.idem_key)) for record in self.chain.records]
            self.chain = self.chain._replace(records=renamed)
        self.held = {record.idem_key: record for record in self.chain.records}
        self.attempts = [event for event in events if isinstance(event, Attempt)]
        self.accepted = [attempt for attempt in self.attempts if attempt.verdict is Verdict.ACCEPTED]

    @property
    def is_readable(self) -> bool:
        """Whether there is a chain to compare anything with."""
        return bool(self.whole) or not self.broken

    @cached_property
    def asked(self) -> set[Intent]:
        """What was proposed."""
        return {intent_of(attempt) for attempt in self.attempts}

    @cached_property
    def possible(self) -> set[Intent]:
        """What was proposed and may have been applied, by the answers."""
        return {intent_of(attempt) for attempt in self.attempts if self.may_be_applied(attempt)}

    @cached_property
    def seen(self) -> list[str]:
        """State hashes that nodes showed to callers."""
        return [hashed for event in self.events if (hashed := shown_state(event))]

    @cached_property
    def positions(self) -> dict[str, int]:
        """The place of every state in the chain."""
        base, records = self.chain.base, self.chain.records
        positions = {self.chain.root: base} | {record.state_post_hash: record.seq for record in records}
        if not base:
            positions.setdefault(GENESIS_HASH, 0)
        if not records and self.name == CLUSTER:  # its first state comes from the genesis, and no record says so
            positions |= {hashed: 0 for hashed in sorted(set(self.seen) - positions.keys())[:1]}
        return positions

    @cached_property
    def reads(self) -> list[Operation]:
        """Reads, and refusals that show a state. One from before the base is old, and proves nothing about others."""
        found = []
        for event in self.events:
            if not (hashed := shown_state(event)):
                continue
            if isinstance(event, Read):
                name, start = f"read on {event.node}", event.start - event.staleness
            else:
                name, start = f"{event.code} of {event.key} on {event.node}", event.start
            if hashed in self.positions:
                found.append(Operation(start, event.end, self.positions[hashed], True, name))
            elif self.chain.base:
                found.append(Operation(start, inf, self.chain.base - 1, True, name))
        return found

    @cached_property
    def writes(self) -> list[Operation]:
        """Proposals with a place in the chain."""
        attempts: dict[Intent, list[Attempt]] = {}
        for attempt in filter(self.may_be_applied, self.attempts):
            attempts.setdefault(intent_of(attempt), []).append(attempt)
        places = {applied_intent(record): record.seq for record in self.chain.records}
        found = []
        for intent, tried in attempts.items():
            acknowledged = [attempt for attempt in tried if attempt.verdict is Verdict.ACCEPTED]
            claimed = min((attempt.seq for attempt in acknowledged), default=0)
            if position := places.get(intent) or (claimed if claimed <= self.chain.base else 0):
                start = min(attempt.start for attempt in tried)
                end = min((attempt.end for attempt in acknowledged), default=inf)
                found.append(Operation(start, end, position, False, f"write {intent[0]}"))
        return found

    @cached_property
    def misplaced(self) -> list[tuple[Operation, Operation]]:
        """(later, earlier): the second was over before the first began, and comes after it in the chain."""
        return list(contradictions([*self.writes, *self.reads]))

    def may_be_applied(self, attempt: Attempt) -> bool:
        """Whether the answer allows that this attempt is in the chain."""
        if attempt.verdict is not Verdict.REFUSED:
            return attempt.verdict in (Verdict.ACCEPTED, Verdict.UNKNOWN)
        record = self.held.get(attempt.key)
        names_a_part = record is not None and bool(record.decided_on)
        may_pass = attempt.code in JUDGED_ON_TIME or (names_a_part and attempt.code in JUDGED_ON_HEAD)
        return self.conditions.doubled and may_pass

    def is_cut_off(self, attempt: Attempt) -> bool:
        """Whether its record lies before the first that any node still holds."""
        return attempt.key not in self.held and 0 < attempt.seq <= self.chain.base


def intent_of(attempt: Attempt) -> Intent:
    """What was proposed."""
    return attempt.key, attempt.transition, attempt.inputs_hash


def applied_intent(record: WalRecord) -> Intent:
    """What was applied."""
    return record.idem_key, record.transition_name, record.inputs_hash


def shown_state(event: Event) -> str:
    """The state that an answer showed as current; empty if none."""
    if isinstance(event, Read):
        return event.state_hash
    return event.head if is_judged_on_state(event) else ""


def is_judged_on_state(attempt: Attempt) -> bool:
    """Whether it was refused by a leader that looked at the project's current state."""
    return attempt.verdict is Verdict.REFUSED and attempt.code in JUDGED_ON_STATE
