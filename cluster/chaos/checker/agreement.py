"""Whether the records that nodes hold agree with what callers saw. Pure: values in, findings out.

Every proposal and every read has a place in the chain of its project. The question is whether answers match the chain,
and whether its places respect real time. The check is exact, and linear but for the sorts. ``CHECKS`` has one function
for each kind of violation.

It cannot find errors in effects outside the cluster or in the order between projects, nor a wrong answer that all nodes
give to all callers.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from enum import StrEnum
from itertools import chain, islice, pairwise
from math import inf
from typing import NamedTuple

from cluster.chaos.checker.history import Attempt, Event, Intent, Read
from cluster.chaos.checker.order import Operation, contradictions
from cluster.chaos.checker.project import Conditions, Project, applied_intent, intent_of, is_judged_on_state
from swoosh import wal
from swoosh.hlc import HLC
from swoosh.proposal import RESERVED_KEYS
from swoosh.settings import SETTINGS
from swoosh.state import SERVED, regions_type
from swoosh.wal import WalRecord

VIOLATIONS_MAX = 20
SKEW_MS_MAX = int(SETTINGS["max_skew_ms"].default)

Dump = Mapping[str, bytes]
"""What one node holds: {project: WAL records, one per line}. It may begin late, where a node cut its history."""


class Kind(StrEnum):
    """Every kind of violation, and the promise it breaks."""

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
    """One contradiction."""

    kind: Kind
    project: str
    text: str

    def __str__(self) -> str:
        return f"{self.project}: {self.kind}: {self.text}"


class Findings(NamedTuple):
    """The result of the check.

    Attributes:
        violations: at most ``VIOLATIONS_MAX``, the first of every project first.
        counts: what was compared: records, acknowledged, unknown, applied after all, reads, unverifiable.
    """

    violations: list[Violation]
    counts: Counter[str]


def check(
    history: Iterable[Event],
    dumps: Mapping[str, Dump],
    *,
    converged: bool = False,
    skew_ms_max: int = SKEW_MS_MAX,
    unrecorded: frozenset[str] = frozenset(),
    doubled: bool = False,
    keys: Mapping[str, Mapping[int, str]] | None = None,
) -> Findings:
    """Compare what callers saw with what the nodes hold.

    Args:
        dumps: by node. Nodes may be behind: their chains are prefixes.
        converged: the nodes were quiet, so that no chain may be shorter than another.
        skew_ms_max: how far an HLC may be ahead of the leader's stamp; the replicated setting of the run.
        unrecorded: transitions proposed by callers that keep no history; everything but who asked is checked.
        doubled: the network may deliver a request twice, the second time later.
        keys: by project and sequence number, the name that a record's key has in the history, if that is another. A
            key that is used again after its retention period needs a new name.
    """
    conditions = Conditions(converged, skew_ms_max, unrecorded, doubled)
    by_project: dict[str, list[Event]] = {project: [] for dump in dumps.values() for project in dump}
    for event in history:
        by_project.setdefault(event.project, []).append(event)
    violations: list[Violation] = []
    counts: Counter[str] = Counter()
    for name, events in by_project.items():
        copies = {node: dump.get(name, b"").splitlines() for node, dump in dumps.items()}
        project = Project(name, events, copies, conditions, (keys or {}).get(name))
        violations += islice(_violations(project), VIOLATIONS_MAX)
        counts.update(_counts(project))
    return Findings(violations[:VIOLATIONS_MAX], counts)


def _violations(project: Project) -> Iterator[Violation]:
    for kind, find in CHECKS.items():
        if project.is_readable or kind is Kind.BROKEN_CHAIN:
            yield from (Violation(kind, project.name, text) for text in find(project))


def _counts(project: Project) -> Counter[str]:
    """The number of compared items, by kind."""
    if not project.is_readable:
        return Counter()
    acknowledged = {intent_of(attempt) for attempt in project.accepted}
    unknown = project.possible - acknowledged
    before_base = sum(hashed not in project.positions for hashed in project.seen) if project.chain.base else 0
    return Counter(
        {
            "records": len(project.chain.records),
            "acknowledged": len(acknowledged),
            "unknown": len(unknown),
            "unknown, and applied": sum(key in project.held for key, *_ in unknown),
            "reads": len(project.reads),
            "unverifiable": before_base + sum(map(project.is_cut_off, project.accepted)),
        }
    )


def _place(of: WalRecord | Attempt) -> tuple[int, str, str]:
    return of.seq, of.state_pre_hash, of.state_post_hash


# --- what the nodes may not disagree about ----------------------------------------------------------------------------


def _broken_chain(project: Project) -> Iterator[str]:
    yield from (f"{node}: {error}" for node, error in project.broken.items())


def _forked(project: Project) -> Iterator[str]:
    held: dict[int, tuple[str, bytes]] = {}
    for node, lines in project.whole.items():
        for seq, line in enumerate(lines, start=_start(lines)):
            other, known = held.setdefault(seq, (node, line))
            if line is not known and line != known:
                ours, theirs = wal.decode(line).state_post_hash, wal.decode(known).state_post_hash
                yield f"seq {seq} leads to {ours} on {node}, to {theirs} on {other}"
                break


def _not_converged(project: Project) -> Iterator[str]:
    ends = {node: _start(lines) - 1 + len(lines) for node, lines in project.whole.items()}
    if project.conditions.converged and len(set(ends.values())) > 1:
        yield f"all was quiet, and the chains end at {ends}"


def _start(lines: list[bytes]) -> int:
    return wal.decode(lines[0]).seq if lines else 1


# --- what no chain may show, whatever callers were told ---------------------------------------------------------------


def _applied_twice(project: Project) -> Iterator[str]:
    for key, count in Counter(record.idem_key for record in project.chain.records).items():
        if count > 1:
            yield f"key {key} has {count} records"


def _repeated_state(project: Project) -> Iterator[str]:
    reached = (record.state_post_hash for record in project.chain.records)
    for state_hash, count in Counter(chain([project.chain.root], reached)).items():
        if count > 1:
            yield f"{state_hash} is reached {count} times"


def _ahead_of_time(project: Project) -> Iterator[str]:
    for record in project.chain.records:
        ahead = HLC.parse(record.hlc).ms - record.timestamp // 1000
        if ahead > project.conditions.skew_ms_max:
            yield f"seq {record.seq} has an hlc {ahead} ms ahead of the leader that stamped it"


def _guard_failed(project: Project) -> Iterator[str]:
    for record in project.chain.records:
        failed = [outcome.name for outcome in record.guard_outcomes if not outcome.ok]
        if failed:
            yield f"seq {record.seq}, {record.transition_name}, failed {', '.join(failed)}"


def _time_ran_back(project: Project) -> Iterator[str]:
    for before, after in pairwise(project.chain.records):
        if _moment(after) <= _moment(before):
            yield f"seq {after.seq} has {_moment(after)} after {_moment(before)}"


def _moment(record: WalRecord) -> tuple[HLC, str, str]:
    return HLC.parse(record.hlc), record.signer, record.idem_key


def _epoch_skipped(project: Project) -> Iterator[str]:
    """A transition moves its own region on by one. Others that the chart lists may move by one, and none by more."""
    for before, after in pairwise(project.chain.records):
        own = SERVED[regions_type(after.project)][after.region]
        for region in {*before.epochs, *after.epochs}:
            step = after.epochs.get(region, 0) - before.epochs.get(region, 0)
            if step not in ((1,) if region == own else (0, 1)):
                yield f"seq {after.seq}, {after.transition_name}, moved {region} by {step}"


def _unseen(project: Project) -> Iterator[str]:
    """A step that rests on a region must be the next one there after what its caller saw."""
    for attempt in project.accepted:
        record = project.held.get(attempt.key)
        if record is not None and attempt.saw is not None:
            epoch = record.epochs[SERVED[regions_type(record.project)][record.region]]
            if epoch != attempt.saw + 1:
                yield f"{attempt.key} made step {epoch} of {record.region}, its caller had seen {attempt.saw}"


# --- what callers were told, and the chain contradicts ----------------------------------------------------------------


def _lost(project: Project) -> Iterator[str]:
    for attempt in project.accepted:
        if attempt.key not in project.held and not project.is_cut_off(attempt):
            yield f"{attempt.key} at seq {attempt.seq}, {attempt.state_post_hash}, by {attempt.node}"


def _otherwise(project: Project) -> Iterator[str]:
    for attempt in project.accepted:
        record = project.held.get(attempt.key)
        if record is None:
            continue
        if _place(record) != _place(attempt):
            yield f"{attempt.key} was told {_place(attempt)}, the chain has {_place(record)}"
        elif applied_intent(record) != intent_of(attempt):
            yield f"{attempt.key} was told of {record.transition_name}, asked under the same key"


def _forked_answers(project: Project) -> Iterator[str]:
    """Acknowledgements that contradict each other, whatever the chain holds."""
    places: dict[str, tuple[int, str, str]] = {}
    followers: dict[str, str] = {}
    for attempt in project.accepted:
        place = places.setdefault(attempt.key, _place(attempt))
        if place != _place(attempt):
            yield f"{attempt.key} was told {place} and {_place(attempt)}"
        first = followers.setdefault(attempt.state_pre_hash, attempt.key)
        if first != attempt.key:
            yield f"{first} and {attempt.key} both follow {attempt.state_pre_hash}"


def _applied_refused(project: Project) -> Iterator[str]:
    """A caller that repeats an acknowledged proposal must get the same answer, not a verdict on a later state."""
    first_end: dict[Intent, float] = {}
    for attempt in project.accepted:
        first_end[intent_of(attempt)] = min(attempt.end, first_end.get(intent_of(attempt), inf))
    for attempt in project.attempts:
        if is_judged_on_state(attempt) and attempt.start > first_end.get(intent_of(attempt), inf):
            yield f"{attempt.key} was acknowledged, then answered {attempt.code}"


def _refused_applied(project: Project) -> Iterator[str]:
    refused = project.asked - project.possible
    for record in project.chain.records:
        if applied_intent(record) in refused:
            yield f"{record.idem_key} at seq {record.seq}"


def _unasked(project: Project) -> Iterator[str]:
    for record in project.chain.records:
        made_by_nodes = record.idem_key.startswith(RESERVED_KEYS)
        unrecorded = made_by_nodes or record.transition_name in project.conditions.unrecorded
        if not unrecorded and applied_intent(record) not in project.asked:
            yield f"{record.idem_key}, {record.transition_name} at seq {record.seq}"


def _never_was(project: Project) -> Iterator[str]:
    if not project.chain.base:
        yield from (f"{hashed} was read" for hashed in sorted(set(project.seen) - project.positions.keys()))


# --- what does not respect real time ----------------------------------------------------------------------------------


def _out_of_order(project: Project) -> Iterator[str]:
    yield from (_told(*pair) for pair in project.misplaced if not pair[0].is_read and not pair[1].is_read)


def _future_read(project: Project) -> Iterator[str]:
    yield from (_told(*pair) for pair in project.misplaced if not pair[0].is_read and pair[1].is_read)


def _stale_read(project: Project) -> Iterator[str]:
    yield from (_told(*pair) for pair in project.misplaced if pair[0].is_read)


def _told(later: Operation, earlier: Operation) -> str:
    return f"{later.name} at {later.position} began after {earlier.name} at {earlier.position} was over"


def _node_went_back(project: Project) -> Iterator[str]:
    """The states that each node returned must never go back."""
    groups: dict[str, list[Operation]] = {}
    for event in project.events:
        if isinstance(event, Read) and event.state_hash in project.positions:
            position = project.positions[event.state_hash]
            operation = Operation(event.start, event.end, position, True, f"read on {event.node}")
            groups.setdefault(event.node, []).append(operation)
    yield from _went_back(groups)


def _session_went_back(project: Project) -> Iterator[str]:
    """The states that each session read or produced must never go back."""
    groups: dict[str, list[Operation]] = {}
    for event in project.events:
        is_read = isinstance(event, Read)
        hashed = event.state_hash if isinstance(event, Read) else event.state_post_hash
        if event.session and hashed in project.positions:
            name = f"{'read' if is_read else 'write'} of {event.session} on {event.node}"
            operation = Operation(event.start, event.end, project.positions[hashed], is_read, name)
            groups.setdefault(event.session, []).append(operation)
    yield from _went_back(groups)


def _went_back(groups: Mapping[str, list[Operation]]) -> Iterator[str]:
    for operations in groups.values():
        for later, earlier in contradictions(operations):
            if later.is_read:
                yield f"{later.name} at {later.position} after {earlier.name} at {earlier.position}"


CHECKS: dict[Kind, Callable[[Project], Iterator[str]]] = {
    Kind.BROKEN_CHAIN: _broken_chain,
    Kind.FORKED: _forked,
    Kind.NOT_CONVERGED: _not_converged,
    Kind.APPLIED_TWICE: _applied_twice,
    Kind.REPEATED_STATE: _repeated_state,
    Kind.AHEAD_OF_TIME: _ahead_of_time,
    Kind.GUARD_FAILED: _guard_failed,
    Kind.UNSEEN: _unseen,
    Kind.TIME_RAN_BACK: _time_ran_back,
    Kind.EPOCH_SKIPPED: _epoch_skipped,
    Kind.LOST: _lost,
    Kind.OTHERWISE: _otherwise,
    Kind.FORKED_ANSWERS: _forked_answers,
    Kind.APPLIED_REFUSED: _applied_refused,
    Kind.REFUSED_APPLIED: _refused_applied,
    Kind.UNASKED: _unasked,
    Kind.NEVER_WAS: _never_was,
    Kind.OUT_OF_ORDER: _out_of_order,
    Kind.FUTURE_READ: _future_read,
    Kind.STALE_READ: _stale_read,
    Kind.NODE_WENT_BACK: _node_went_back,
    Kind.SESSION_WENT_BACK: _session_went_back,
}
"""What is wrong with a project, by kind."""
