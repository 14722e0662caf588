"""Checks whether the records on the nodes agree with the responses that callers received. The functions are pure.

Every proposal and every read has a position in its project's chain of records. The responses must match the chain, and
the positions must respect real time. The check is exact, and takes linear time apart from sorting.
``VIOLATION_FINDERS`` has one function for each kind of violation.

It cannot find errors in effects outside the cluster or in the order between projects. Nor can it find a wrong response
that all nodes give to all callers.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from enum import StrEnum
from itertools import chain, islice, pairwise
from math import inf
from typing import NamedTuple

from cluster.chaos.checker.history import Attempt, HistoryEvent, ProposalIdentity, Read
from cluster.chaos.checker.order import TimedOperation, find_order_violations
from cluster.chaos.checker.project import (
    ChaosRunAssumptions,
    ProjectHistory,
    get_attempt_proposal_identity,
    get_record_proposal_identity,
    is_state_dependent_refusal,
)
from swoosh import wal
from swoosh.hlc import HLC
from swoosh.proposal import RESERVED_KEYS
from swoosh.settings import SETTINGS
from swoosh.state import SERVED_REGION_NAMES, get_regions_type
from swoosh.wal import WalRecord

MAX_REPORTED_VIOLATIONS = 20
DEFAULT_MAX_SKEW_MS = int(SETTINGS["max_skew_ms"].default)

NodeDump = Mapping[str, bytes]
"""Maps each project to the write-ahead log (WAL) records that one node stores for it, with one record per line.

The oldest records are missing if the node has truncated its history.
"""


class ViolationKind(StrEnum):
    """Lists the kinds of consistency violation that the checker can find."""

    # What no chain may show, whatever callers were told.
    BROKEN_CHAIN = "broken chain"
    APPLIED_TWICE = "applied twice"
    REPEATED_STATE = "repeated state"
    TIME_RAN_BACK = "time ran back"
    AHEAD_OF_TIME = "ahead of time"
    EPOCH_SKIPPED = "epoch skipped"
    GUARD_FAILED = "accepted against a guard"
    UNSEEN = "rests on a part that has changed"
    # What the nodes may not disagree about.
    FORKED = "forked chain"
    NOT_CONVERGED = "not converged"
    # What callers were told, and the chain contradicts.
    LOST = "acknowledged and lost"
    OTHERWISE = "acknowledged otherwise"
    FORKED_ANSWERS = "acknowledged both"
    REFUSED_APPLIED = "refused and applied"
    APPLIED_REFUSED = "applied and refused"
    UNASKED = "nobody asked for it"
    NEVER_WAS = "a state that never was"
    # What does not respect real time.
    OUT_OF_ORDER = "out of order"
    FUTURE_READ = "read from the future"
    STALE_READ = "stale read"
    NODE_WENT_BACK = "a node went back"
    SESSION_WENT_BACK = "a session went back"


class Violation(NamedTuple):
    """Describes one consistency violation in a project."""

    kind: ViolationKind
    project: str
    text: str

    def __str__(self) -> str:
        return f"{self.project}: {self.kind}: {self.text}"


class ConsistencyFindings(NamedTuple):
    """Holds the result of the consistency check.

    Attributes:
        violations: Lists at most ``MAX_REPORTED_VIOLATIONS``, project by project.
        counts: Counts the compared items: records, acknowledged, unknown, unknown but applied, reads, and unverifiable.
    """

    violations: list[Violation]
    counts: Counter[str]


def check_consistency(
    history: Iterable[HistoryEvent],
    dumps: Mapping[str, NodeDump],
    *,
    converged: bool = False,
    skew_ms_max: int = DEFAULT_MAX_SKEW_MS,
    unrecorded: frozenset[str] = frozenset(),
    doubled: bool = False,
    keys: Mapping[str, Mapping[int, str]] | None = None,
) -> ConsistencyFindings:
    """Compare the responses in the callers' ``history`` with the records that the nodes store, and return the
    violations found.

    Args:
        dumps: Holds each node's records. A node may be behind, so that its chain is a prefix of another's.
        converged: Says that the nodes were idle at the end, so that no chain may be shorter than another.
        skew_ms_max: Is the run's setting for how far a hybrid logical clock may be ahead of the leader's timestamp.
        unrecorded: Names the transitions whose callers keep no history. Their records need no matching request.
        doubled: Says that the network may deliver a request a second time, later.
        keys: Gives, by project and sequence number, the name of a record's idempotency key in the history, if it
            differs.
        A key that is used again after the retention period needs a new name.
    """
    conditions = ChaosRunAssumptions(converged, skew_ms_max, unrecorded, doubled)
    by_project: dict[str, list[HistoryEvent]] = {project: [] for dump in dumps.values() for project in dump}
    for event in history:
        by_project.setdefault(event.project, []).append(event)
    violations: list[Violation] = []
    counts: Counter[str] = Counter()
    for name, events in by_project.items():
        copies = {node: dump.get(name, b"").splitlines() for node, dump in dumps.items()}
        project = ProjectHistory(name, events, copies, conditions, (keys or {}).get(name))
        violations += islice(_find_violations(project), MAX_REPORTED_VIOLATIONS)
        counts.update(_count_compared_items(project))
    return ConsistencyFindings(violations[:MAX_REPORTED_VIOLATIONS], counts)


def _find_violations(project: ProjectHistory) -> Iterator[Violation]:
    for kind, find in VIOLATION_FINDERS.items():
        if project.has_readable_chain or kind is ViolationKind.BROKEN_CHAIN:
            yield from (Violation(kind, project.name, text) for text in find(project))


def _count_compared_items(project: ProjectHistory) -> Counter[str]:
    """Count the items that the consistency check compares for a project, such as records, acknowledged proposals
    and reads.
    """
    if not project.has_readable_chain:
        return Counter()
    acknowledged = {get_attempt_proposal_identity(attempt) for attempt in project.accepted}
    unknown = project.possibly_applied_proposals - acknowledged
    before_base = (
        sum(hashed not in project.state_positions for hashed in project.observed_state_hashes)
        if project.chain.base
        else 0
    )
    return Counter(
        {
            "records": len(project.chain.records),
            "acknowledged": len(acknowledged),
            "unknown": len(unknown),
            "unknown, and applied": sum(key in project.held for key, *_ in unknown),
            "reads": len(project.read_operations),
            "unverifiable": before_base + sum(map(project.is_older_than_stored_records, project.accepted)),
        }
    )


def _get_seq_and_state_hashes(of: WalRecord | Attempt) -> tuple[int, str, str]:
    return of.seq, of.state_pre_hash, of.state_post_hash


# --- what the nodes may not disagree about ----------------------------------------------------------------------------


def _find_broken_chains(project: ProjectHistory) -> Iterator[str]:
    yield from (f"{node}: {error}" for node, error in project.broken.items())


def _find_forked_chains(project: ProjectHistory) -> Iterator[str]:
    first_by_seq: dict[int, tuple[str, bytes]] = {}
    for node, lines in project.whole.items():
        for seq, line in enumerate(lines, start=_get_first_seq(lines)):
            other, known = first_by_seq.setdefault(seq, (node, line))
            if line is not known and line != known:
                ours, theirs = wal.decode_wal_record(line).state_post_hash, wal.decode_wal_record(known).state_post_hash
                yield f"seq {seq} leads to {ours} on {node}, to {theirs} on {other}"
                break


def _find_unconverged_chains(project: ProjectHistory) -> Iterator[str]:
    ends = {node: _get_first_seq(lines) - 1 + len(lines) for node, lines in project.whole.items()}
    if project.conditions.converged and len(set(ends.values())) > 1:
        yield f"all was quiet, and the chains end at {ends}"


def _get_first_seq(lines: list[bytes]) -> int:
    return wal.decode_wal_record(lines[0]).seq if lines else 1


# --- what no chain may show, whatever callers were told ---------------------------------------------------------------


def _find_proposals_applied_twice(project: ProjectHistory) -> Iterator[str]:
    for key, count in Counter(record.idem_key for record in project.chain.records).items():
        if count > 1:
            yield f"key {key} has {count} records"


def _find_repeated_state_hashes(project: ProjectHistory) -> Iterator[str]:
    reached = (record.state_post_hash for record in project.chain.records)
    for state_hash, count in Counter(chain([project.chain.initial_state_hash], reached)).items():
        if count > 1:
            yield f"{state_hash} is reached {count} times"


def _find_future_timestamps(project: ProjectHistory) -> Iterator[str]:
    for record in project.chain.records:
        ahead = HLC.parse(record.hlc).ms - record.timestamp // 1000
        if ahead > project.conditions.skew_ms_max:
            yield f"seq {record.seq} has an hlc {ahead} ms ahead of the leader that stamped it"


def _find_records_with_failed_guards(project: ProjectHistory) -> Iterator[str]:
    for record in project.chain.records:
        failed = [outcome.name for outcome in record.guard_outcomes if not outcome.ok]
        if failed:
            yield f"seq {record.seq}, {record.transition_name}, failed {', '.join(failed)}"


def _find_timestamps_going_backwards(project: ProjectHistory) -> Iterator[str]:
    for before, after in pairwise(project.chain.records):
        if _get_ordering_key(after) <= _get_ordering_key(before):
            yield f"seq {after.seq} has {_get_ordering_key(after)} after {_get_ordering_key(before)}"


def _get_ordering_key(record: WalRecord) -> tuple[HLC, str, str]:
    return HLC.parse(record.hlc), record.signer, record.idem_key


def _find_skipped_epochs(project: ProjectHistory) -> Iterator[str]:
    """Yield a message for each record that advances a region's epoch wrongly.

    A transition must advance its own region's epoch by one, and any other region's epoch by at most one.
    """
    for before, after in pairwise(project.chain.records):
        own = SERVED_REGION_NAMES[get_regions_type(after.project)][after.region]
        for region in {*before.epochs, *after.epochs}:
            step = after.epochs.get(region, 0) - before.epochs.get(region, 0)
            if step not in ((1,) if region == own else (0, 1)):
                yield f"seq {after.seq}, {after.transition_name}, moved {region} by {step}"


def _find_stale_region_writes(project: ProjectHistory) -> Iterator[str]:
    """Yield a message for each proposal that was accepted although it was based on an outdated region.

    Such a proposal depends on the state of one region. It is outdated if that region has advanced beyond the epoch that
    the caller had seen.
    """
    for attempt in project.accepted:
        record = project.held.get(attempt.key)
        if record is not None and attempt.saw is not None:
            epoch = record.epochs[SERVED_REGION_NAMES[get_regions_type(record.project)][record.region]]
            if epoch != attempt.saw + 1:
                yield f"{attempt.key} made step {epoch} of {record.region}, its caller had seen {attempt.saw}"


# --- what callers were told, and the chain contradicts ----------------------------------------------------------------


def _find_lost_writes(project: ProjectHistory) -> Iterator[str]:
    for attempt in project.accepted:
        if attempt.key not in project.held and not project.is_older_than_stored_records(attempt):
            yield f"{attempt.key} at seq {attempt.seq}, {attempt.state_post_hash}, by {attempt.node}"


def _find_mismatched_acknowledgements(project: ProjectHistory) -> Iterator[str]:
    for attempt in project.accepted:
        record = project.held.get(attempt.key)
        if record is None:
            continue
        if _get_seq_and_state_hashes(record) != _get_seq_and_state_hashes(attempt):
            yield (
                f"{attempt.key} was told {_get_seq_and_state_hashes(attempt)}, "
                f"the chain has {_get_seq_and_state_hashes(record)}"
            )
        elif get_record_proposal_identity(record) != get_attempt_proposal_identity(attempt):
            yield f"{attempt.key} was told of {record.transition_name}, asked under the same key"


def _find_conflicting_acknowledgements(project: ProjectHistory) -> Iterator[str]:
    """Yield a message for each pair of acknowledgements that contradict each other: one key was given two
    positions, or two keys follow the same state. The nodes' records are not consulted.
    """
    places: dict[str, tuple[int, str, str]] = {}
    followers: dict[str, str] = {}
    for attempt in project.accepted:
        place = places.setdefault(attempt.key, _get_seq_and_state_hashes(attempt))
        if place != _get_seq_and_state_hashes(attempt):
            yield f"{attempt.key} was told {place} and {_get_seq_and_state_hashes(attempt)}"
        first = followers.setdefault(attempt.state_pre_hash, attempt.key)
        if first != attempt.key:
            yield f"{first} and {attempt.key} both follow {attempt.state_pre_hash}"


def _find_refusals_after_acknowledgement(project: ProjectHistory) -> Iterator[str]:
    """Yield a message for each retry that was refused although its proposal had already been acknowledged.

    A retry must get the original response, and must not be evaluated against a later state.
    """
    first_end: dict[ProposalIdentity, float] = {}
    for attempt in project.accepted:
        first_end[get_attempt_proposal_identity(attempt)] = min(
            attempt.end, first_end.get(get_attempt_proposal_identity(attempt), inf)
        )
    for attempt in project.attempts:
        if is_state_dependent_refusal(attempt) and attempt.start > first_end.get(
            get_attempt_proposal_identity(attempt), inf
        ):
            yield f"{attempt.key} was acknowledged, then answered {attempt.code}"


def _find_proposals_applied_despite_refusal(project: ProjectHistory) -> Iterator[str]:
    refused = project.all_proposals - project.possibly_applied_proposals
    for record in project.chain.records:
        if get_record_proposal_identity(record) in refused:
            yield f"{record.idem_key} at seq {record.seq}"


def _find_unrequested_records(project: ProjectHistory) -> Iterator[str]:
    for record in project.chain.records:
        made_by_nodes = record.idem_key.startswith(RESERVED_KEYS)
        unrecorded = made_by_nodes or record.transition_name in project.conditions.unrecorded
        if not unrecorded and get_record_proposal_identity(record) not in project.all_proposals:
            yield f"{record.idem_key}, {record.transition_name} at seq {record.seq}"


def _find_reads_of_unknown_states(project: ProjectHistory) -> Iterator[str]:
    if not project.chain.base:
        yield from (
            f"{hashed} was read"
            for hashed in sorted(set(project.observed_state_hashes) - project.state_positions.keys())
        )


# --- what does not respect real time ----------------------------------------------------------------------------------


def _find_out_of_order_writes(project: ProjectHistory) -> Iterator[str]:
    yield from (
        _describe_order_violation(*pair)
        for pair in project.misordered_pairs
        if not pair[0].is_read and not pair[1].is_read
    )


def _find_future_reads(project: ProjectHistory) -> Iterator[str]:
    yield from (
        _describe_order_violation(*pair) for pair in project.misordered_pairs if not pair[0].is_read and pair[1].is_read
    )


def _find_stale_reads(project: ProjectHistory) -> Iterator[str]:
    yield from (_describe_order_violation(*pair) for pair in project.misordered_pairs if pair[0].is_read)


def _describe_order_violation(later: TimedOperation, earlier: TimedOperation) -> str:
    return f"{later.name} at {later.position} began after {earlier.name} at {earlier.position} was over"


def _find_node_reads_going_backwards(project: ProjectHistory) -> Iterator[str]:
    """Find reads in which a node returned an older state than it had returned before."""
    groups: dict[str, list[TimedOperation]] = {}
    for event in project.events:
        if isinstance(event, Read) and event.state_hash in project.state_positions:
            position = project.state_positions[event.state_hash]
            operation = TimedOperation(event.start, event.end, position, True, f"read on {event.node}")
            groups.setdefault(event.node, []).append(operation)
    yield from _find_reads_going_backwards(groups)


def _find_session_reads_going_backwards(project: ProjectHistory) -> Iterator[str]:
    """Find reads in which a session got an older state than it had read or written before."""
    groups: dict[str, list[TimedOperation]] = {}
    for event in project.events:
        is_read = isinstance(event, Read)
        hashed = event.state_hash if isinstance(event, Read) else event.state_post_hash
        if event.session and hashed in project.state_positions:
            name = f"{'read' if is_read else 'write'} of {event.session} on {event.node}"
            operation = TimedOperation(event.start, event.end, project.state_positions[hashed], is_read, name)
            groups.setdefault(event.session, []).append(operation)
    yield from _find_reads_going_backwards(groups)


def _find_reads_going_backwards(groups: Mapping[str, list[TimedOperation]]) -> Iterator[str]:
    for operations in groups.values():
        for later, earlier in find_order_violations(operations):
            if later.is_read:
                yield f"{later.name} at {later.position} after {earlier.name} at {earlier.position}"


VIOLATION_FINDERS: dict[ViolationKind, Callable[[ProjectHistory], Iterator[str]]] = {
    ViolationKind.BROKEN_CHAIN: _find_broken_chains,
    ViolationKind.FORKED: _find_forked_chains,
    ViolationKind.NOT_CONVERGED: _find_unconverged_chains,
    ViolationKind.APPLIED_TWICE: _find_proposals_applied_twice,
    ViolationKind.REPEATED_STATE: _find_repeated_state_hashes,
    ViolationKind.AHEAD_OF_TIME: _find_future_timestamps,
    ViolationKind.GUARD_FAILED: _find_records_with_failed_guards,
    ViolationKind.UNSEEN: _find_stale_region_writes,
    ViolationKind.TIME_RAN_BACK: _find_timestamps_going_backwards,
    ViolationKind.EPOCH_SKIPPED: _find_skipped_epochs,
    ViolationKind.LOST: _find_lost_writes,
    ViolationKind.OTHERWISE: _find_mismatched_acknowledgements,
    ViolationKind.FORKED_ANSWERS: _find_conflicting_acknowledgements,
    ViolationKind.APPLIED_REFUSED: _find_refusals_after_acknowledgement,
    ViolationKind.REFUSED_APPLIED: _find_proposals_applied_despite_refusal,
    ViolationKind.UNASKED: _find_unrequested_records,
    ViolationKind.NEVER_WAS: _find_reads_of_unknown_states,
    ViolationKind.OUT_OF_ORDER: _find_out_of_order_writes,
    ViolationKind.FUTURE_READ: _find_future_reads,
    ViolationKind.STALE_READ: _find_stale_reads,
    ViolationKind.NODE_WENT_BACK: _find_node_reads_going_backwards,
    ViolationKind.SESSION_WENT_BACK: _find_session_reads_going_backwards,
}
"""Maps each kind of violation to the function that finds it in a project."""
