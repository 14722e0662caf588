"""Holds one project's data after a run: the responses that callers got, and the chain of records on the nodes."""

from collections.abc import Mapping, Sequence
from functools import cached_property
from math import inf
from typing import NamedTuple

from msgspec.structs import replace

from cluster.chaos.checker.chain import RecordsByNode, merge_record_copies, split_intact_and_broken_chains
from cluster.chaos.checker.history import Attempt, HistoryEvent, ProposalIdentity, ProposalResponseKind, Read
from cluster.chaos.checker.order import TimedOperation, find_order_violations
from swoosh.outcome import Code
from swoosh.proposal import CLUSTER
from swoosh.state import EMPTY_PROJECT_STATE_HASH
from swoosh.wal import WalRecord

STATE_DEPENDENT_REFUSALS = frozenset(
    {
        *(Code.IDEM_KEY_REUSED, Code.UNKNOWN_PROJECT, Code.INPUTS_INVALID, Code.STALE_STATE, Code.HLC_REGRESSION),
        *(Code.HLC_TIE, Code.HLC_SKEW, Code.PAUSED, Code.NOT_LICENSED, Code.WRONG_PHASE, Code.GUARD_REJECTED),
    }
)
"""Lists the refusal codes that depend on a project's current state.

Only a confirmed leader gives these refusals, so each also counts as a linearizable read of the project's state hash
(HEAD).
"""
TIME_DEPENDENT_REFUSALS = frozenset({Code.HLC_SKEW, Code.GUARD_REJECTED})
"""Lists the refusal codes that depend on the time or on an outside fact.

After such a refusal, a delayed duplicate of the same request may still be accepted.
"""
HEAD_DEPENDENT_REFUSALS = frozenset(
    {Code.UNKNOWN_PROJECT, Code.STALE_STATE, Code.PAUSED, Code.NOT_LICENSED, Code.WRONG_PHASE}
)
"""Lists the refusal codes that stay valid until the project's state hash (HEAD) changes.

After such a refusal, a delayed duplicate of the request cannot be accepted if the request is based on HEAD. It can be
accepted if the request is based on only a part of the state (docs/decisions.md#partial-state-hashes).
"""


class ChaosRunAssumptions(NamedTuple):
    """Holds the assumptions about a chaos run that decide what counts as a violation.

    ``check_consistency`` documents the fields, which are its parameters.
    """

    converged: bool
    skew_ms_max: int
    unrecorded: frozenset[str]
    doubled: bool


class ProjectHistory:
    """Holds the data of one project, prepared for the checks. Values that several checks need are computed once.

    Attributes:
        whole, broken: Hold the copies without gaps, and the errors of the other copies, by node.
        chain: Holds the intact copies, merged, with the names from ``keys`` in place of their own keys.
        held: Holds the chain's records by idempotency key.
        accepted: Holds the attempts that were acknowledged.
    """

    def __init__(
        self,
        name: str,
        events: Sequence[HistoryEvent],
        copies: RecordsByNode,
        conditions: ChaosRunAssumptions,
        keys: Mapping[int, str] | None = None,
    ) -> None:
        self.name = name
        self.events = events
        self.conditions = conditions
        self.whole, self.broken = split_intact_and_broken_chains(copies)
        self.chain = merge_record_copies(list(self.whole.values()))
        if keys:
            renamed = [replace(record, idem_key=keys.get(record.seq, record.idem_key)) for record in self.chain.records]
            self.chain = self.chain._replace(records=renamed)
        self.held = {record.idem_key: record for record in self.chain.records}
        self.attempts = [event for event in events if isinstance(event, Attempt)]
        self.accepted = [attempt for attempt in self.attempts if attempt.verdict is ProposalResponseKind.ACCEPTED]

    @property
    def has_readable_chain(self) -> bool:
        """Return whether the project's records can be compared with the callers' history.

        They cannot if every node's copy is broken.
        """
        return bool(self.whole) or not self.broken

    @cached_property
    def all_proposals(self) -> set[ProposalIdentity]:
        """Return the identities of all proposals that callers sent."""
        return {get_attempt_proposal_identity(attempt) for attempt in self.attempts}

    @cached_property
    def possibly_applied_proposals(self) -> set[ProposalIdentity]:
        """Return the identities of the proposals that may have been applied, judging by the responses."""
        return {
            get_attempt_proposal_identity(attempt) for attempt in self.attempts if self.may_have_been_applied(attempt)
        }

    @cached_property
    def observed_state_hashes(self) -> list[str]:
        """Return the state hashes that nodes showed to callers."""
        return [hashed for event in self.events if (hashed := get_observed_state_hash(event))]

    @cached_property
    def state_positions(self) -> dict[str, int]:
        """Map each state hash to its position in the chain."""
        base = self.chain.base
        records = self.chain.records
        positions = {self.chain.initial_state_hash: base} | {record.state_post_hash: record.seq for record in records}
        if not base:
            positions.setdefault(EMPTY_PROJECT_STATE_HASH, 0)
        if not records and self.name == CLUSTER:  # its first state comes from the genesis, and no record says so
            positions |= {hashed: 0 for hashed in sorted(set(self.observed_state_hashes) - positions.keys())[:1]}
        return positions

    @cached_property
    def read_operations(self) -> list[TimedOperation]:
        """Return the project's reads as timed operations. Refusals that reveal a state hash count as reads too.

        A read of a state that precedes the oldest stored record counts as old, and proves nothing about other
        operations.
        """
        found = []
        for event in self.events:
            if not (hashed := get_observed_state_hash(event)):
                continue
            if isinstance(event, Read):
                name = f"read on {event.node}"
                start = event.start - event.staleness
            else:
                name = f"{event.code} of {event.key} on {event.node}"
                start = event.start
            if hashed in self.state_positions:
                found.append(TimedOperation(start, event.end, self.state_positions[hashed], True, name))
            elif self.chain.base:
                found.append(TimedOperation(start, inf, self.chain.base - 1, True, name))
        return found

    @cached_property
    def write_operations(self) -> list[TimedOperation]:
        """Return, as timed operations, the proposals that were applied and so have a position in the chain of
        records.
        """
        attempts: dict[ProposalIdentity, list[Attempt]] = {}
        for attempt in filter(self.may_have_been_applied, self.attempts):
            attempts.setdefault(get_attempt_proposal_identity(attempt), []).append(attempt)
        places = {get_record_proposal_identity(record): record.seq for record in self.chain.records}
        found = []
        for intent, tried in attempts.items():
            acknowledged = [attempt for attempt in tried if attempt.verdict is ProposalResponseKind.ACCEPTED]
            claimed = min((attempt.seq for attempt in acknowledged), default=0)
            if position := places.get(intent) or (claimed if claimed <= self.chain.base else 0):
                start = min(attempt.start for attempt in tried)
                end = min((attempt.end for attempt in acknowledged), default=inf)
                found.append(TimedOperation(start, end, position, False, f"write {intent[0]}"))
        return found

    @cached_property
    def misordered_pairs(self) -> list[tuple[TimedOperation, TimedOperation]]:
        """Return each pair of operations (later, earlier) in which ``earlier`` ended before ``later`` began,
        although the chain of records has them in the opposite order.
        """
        return list(find_order_violations([*self.write_operations, *self.read_operations]))

    def may_have_been_applied(self, attempt: Attempt) -> bool:
        """Return whether the response to ``attempt`` leaves it possible that the cluster applied the proposal."""
        if attempt.verdict is not ProposalResponseKind.REFUSED:
            return attempt.verdict in (ProposalResponseKind.ACCEPTED, ProposalResponseKind.UNKNOWN)
        record = self.held.get(attempt.key)
        names_a_part = record is not None and bool(record.decided_on)
        may_pass = attempt.code in TIME_DEPENDENT_REFUSALS or (names_a_part and attempt.code in HEAD_DEPENDENT_REFUSALS)
        return self.conditions.doubled and may_pass

    def is_older_than_stored_records(self, attempt: Attempt) -> bool:
        """Return whether the attempt's record precedes the first record that any node still stores."""
        return attempt.key not in self.held and 0 < attempt.seq <= self.chain.base


def get_attempt_proposal_identity(attempt: Attempt) -> ProposalIdentity:
    """Return the identity of the proposal that the attempt sent."""
    return attempt.key, attempt.transition, attempt.inputs_hash


def get_record_proposal_identity(record: WalRecord) -> ProposalIdentity:
    """Return the identity of the proposal that the record applied."""
    return record.idem_key, record.transition_name, record.inputs_hash


def get_observed_state_hash(event: HistoryEvent) -> str:
    """Return the state hash that a response showed as current, or an empty string if it showed none."""
    if isinstance(event, Read):
        return event.state_hash
    return event.head if is_state_dependent_refusal(event) else ""


def is_state_dependent_refusal(attempt: Attempt) -> bool:
    """Return whether a leader refused the attempt based on the project's current state."""
    return attempt.verdict is ProposalResponseKind.REFUSED and attempt.code in STATE_DEPENDENT_REFUSALS
