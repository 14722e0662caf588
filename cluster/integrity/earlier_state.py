"""Reconstructs the state of one project after an earlier log entry.

It runs as a process of its own (`python -m cluster.integrity.earlier_state`).

It begins with the nearest state that is kept (cluster/storage/history.py) and judges the entries after it again. Guards
read only the project itself and what all projects share, so proposals for other projects are left out, and the work
depends little on the number of projects. A restored cluster continues the log of another one, and judges each entry
under the id that was its cluster's.

The node sends length-prefixed frames: the query; the entries that are newer than the history, in lists that end with an
empty one; and the ledger entries of the keys that this process then asks for. Every query waits for the start of this
process, so it imports little.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import IO, Any

import msgspec

from cluster.integrity.replay import LogReplay
from cluster.runtime.system import exit_when_parent_dies
from cluster.storage import history
from cluster.storage.charts import packaged_chart
from cluster.storage.history import History, HistoryEntry, HistoryPart, LogMark
from swoosh import diff, idempotency, state
from swoosh import entry as log_entry
from swoosh.chart import Chart
from swoosh.entry import FactItem, Item, LogEntry, Note, ProposalItem, SignedBatchItem
from swoosh.errors import ChartError, CorruptDataError
from swoosh.facts import StoredFact
from swoosh.machine import Applied, Machine, MemorySource
from swoosh.outcome import Accepted, FieldChange
from swoosh.proposal import CLUSTER, DEFAULT_PROJECT
from swoosh.reducer import Place
from swoosh.restore import RESTORE_INDEX_GAP, RESTORED_RECORD_NAME
from swoosh.state import Project, Row

TOO_OLD = "it is older than what is kept"
NICENESS = 10
"""This process runs at a lower priority than the node."""


class AncestorCluster(msgspec.Struct, frozen=True):
    """A cluster from which this one was restored, and the index of its last log entry in the restored state."""

    cluster_id: str
    last: int


class PastStateQuery(msgspec.Struct, frozen=True):
    """A request for the state of ``project`` at an earlier position in the log.

    The position is the last entry up to ``upto.index`` whose timestamp is not later than ``upto.stamp_us``.

    With ``since``, an earlier position, the result also lists what changed after it. It stops early, at an entry with
    which there are ``steps_max`` steps or more.

    ``earlier`` has the clusters that this one was restored from, the latest first.
    """

    directory: str
    cluster_id: str
    project: str
    upto: LogMark
    since: LogMark | None = None
    steps_max: int = 0
    earlier: tuple[AncestorCluster, ...] = ()

    def cluster_id_at(self, index: int) -> str:
        """Return the id of the cluster that wrote the log entry at this index."""
        return next((each.cluster_id for each in reversed(self.earlier) if index <= each.last), self.cluster_id)

    def next_index(self, index: int) -> int:
        """Return the index of the entry that follows ``index``. A restore leaves out some indexes."""
        return index + (RESTORE_INDEX_GAP if any(index == each.last for each in self.earlier) else 1)


class ReplayedStep(msgspec.Struct, frozen=True):
    """An accepted transition: who proposed it, and what it changed."""

    index: int
    seq: int
    transition: str
    signer: str
    on_behalf_of: str
    hlc: str
    changes: tuple[FieldChange, ...]


class ReconstructedState(msgspec.Struct, frozen=True, tag="Earlier"):
    """A project's earlier state, with its position in the log and the ``steps`` that led to it.

    ``rows`` is empty if the project did not exist yet.
    """

    at: LogMark
    rows: list[Row]
    steps: list[ReplayedStep]


class StateNotKept(msgspec.Struct, frozen=True, tag="NotKept"):
    """The reason why an earlier state cannot be shown."""

    reason: str


PastStateResult = ReconstructedState | StateNotKept
LedgerKey = tuple[str, str]
"""A project and an idempotency key."""
LedgerRow = tuple[str, str, bytes]
"""What the ledger has under a key."""
FilteredEntry = tuple[int, int, LogEntry]
"""The index and term of a log entry, and those of its items that concern the requested project."""
ReplayEvent = FilteredEntry | HistoryPart
"""An entry, or the restore of a cluster, with the part that begins with it."""


class _ProposalNames(msgspec.Struct):
    """The project and the idempotency key of a proposal, which are the only fields needed to filter it."""

    project: str = DEFAULT_PROJECT
    idem_key: str = ""


def main() -> int:
    """Read one query from standard input, and write its result to standard output."""
    exit_when_parent_dies()
    os.nice(NICENESS)
    frames, output = history.read_frames(sys.stdin.buffer.read), sys.stdout.buffer
    _send_frame(output, answer_query(_receive_frame(frames, PastStateQuery), frames, output, packaged_chart()))
    return 0


def answer_query(query: PastStateQuery, frames: Iterator[bytes], output: IO[bytes], chart: Chart) -> PastStateResult:
    """Reconstruct the state that a query asks for.

    ``frames`` yields the further frames from the node, and requests to the node are written to ``output``.
    """
    try:
        newer = list(_receive_newer_entries(frames))  # read all, or the node would write to a process that has ended
        parts = _select_history_parts(query)
        if not parts:
            return StateNotKept(TOO_OLD)
        events, at = _collect_events(query, parts, newer)
        _send_frame(
            output,
            [key for event in events if not isinstance(event, HistoryPart) for key in _keys_in_batches(event[2])],
        )
        ledger = _receive_frame(frames, list[LedgerRow])
        return _replay_events(query, parts[0], events, at, ledger, chart)
    except FileNotFoundError:
        return StateNotKept(TOO_OLD)  # it was removed by now
    except (CorruptDataError, ChartError) as error:
        return StateNotKept(str(error))


def _select_history_parts(query: PastStateQuery) -> list[HistoryPart]:
    """Return the part of the history in which the replay for a query starts, and all later parts."""
    first = query.since or query.upto
    parts = History(Path(query.directory)).parts()
    begun = sum(_includes_entry(first, part.begin) for part in parts)
    return parts[begun - 1 :] if begun else []


def _includes_entry(place: LogMark, entry: LogMark) -> bool:
    """Return whether an entry is at or before a position. For a position given as a time, the index is only a bound."""
    return entry.index <= place.index and entry.stamp_us <= place.stamp_us


def _collect_events(
    query: PastStateQuery, parts: list[HistoryPart], newer: list[HistoryEntry]
) -> tuple[list[ReplayEvent], LogMark]:
    """Collect the events that concern the project up to the requested position, and that position's last entry.

    Raises:
        CorruptDataError: entries are missing or damaged.
    """
    events, at, about = list[ReplayEvent](), parts[0].begin, frozenset((query.project, CLUSTER))
    for place, event in _iterate_log(query, parts, newer):
        if at.index == query.upto.index:
            break
        if place.index <= at.index:
            continue  # the node sent it, but the history has it by now
        if place.index != query.next_index(at.index):
            raise CorruptDataError(f"entry {query.next_index(at.index)} is not kept")
        following = LogMark(place.index, max(at.stamp_us, place.stamp_us))
        if not _includes_entry(query.upto, following):
            break
        at = following
        if isinstance(event, HistoryPart):
            events.append(event)
        elif event is not None and (items := tuple(_filter_items(event[2].items, about))):
            events.append((*event[:2], event[2]._replace(items=items)))
    else:
        if at.index < query.upto.index:
            raise CorruptDataError(f"entry {query.next_index(at.index)} is not kept")
    return events, at


def _iterate_log(
    query: PastStateQuery, parts: list[HistoryPart], newer: list[HistoryEntry]
) -> Iterator[tuple[LogMark, ReplayEvent | None]]:
    """Yield every log entry with its position.

    For the first entry of a restored cluster, which is not stored, yield the part that holds the state after it.
    """
    firsts = [query.next_index(each.last) for each in query.earlier]
    for part in parts:
        if part.begin.index in firsts:
            yield part.begin, part
        yield from map(_decode_entry, history.read_entries(part))
    yield from map(_decode_entry, newer)


def _decode_entry(entry: HistoryEntry) -> tuple[LogMark, FilteredEntry | None]:
    index, term, data = entry
    if data is None:
        return LogMark(index, 0), None
    decoded = log_entry.decode_entry(data)
    return LogMark(index, decoded.stamp_us), (index, term, decoded)


def _receive_newer_entries(frames: Iterator[bytes]) -> Iterator[HistoryEntry]:
    while entries := _receive_frame(frames, list[HistoryEntry]):
        yield from entries


def _filter_items(items: Iterable[Item | Note], about: frozenset[str]) -> Iterator[Item]:
    """Yield the facts among the items, and the proposals that concern one of the projects in ``about``."""
    for item in items:
        match item:
            case ProposalItem():
                if _decode_names(item).project in about:
                    yield item
            case SignedBatchItem(proposals=proposals):
                chosen = tuple(each for each in proposals if _decode_names(each).project in about)
                if chosen:
                    yield item._replace(proposals=chosen)
            case FactItem():
                yield item
            case _:
                pass  # notes change no project


def _keys_in_batches(entry: LogEntry) -> Iterator[LedgerKey]:
    """Yield the idempotency keys in an entry's batches, because they may repeat an earlier operation.

    A single proposal enters the log only if it changes something, but a batch enters as a whole.
    """
    batches = (item for item in entry.items if isinstance(item, SignedBatchItem))
    for named in (_decode_names(each) for batch in batches for each in batch.proposals):
        yield named.project, named.idem_key


def _decode_names(item: ProposalItem) -> _ProposalNames:
    return msgspec.json.decode(item.sent, type=_ProposalNames)


def _load_initial_state(part: HistoryPart, project: str, ledger: list[LedgerRow]) -> MemorySource:
    """Load the state with which a part begins, as far as it matters to a project.

    ``ledger`` may also have later entries, which are left out.
    """
    opening, rows = history.read_state(part, frozenset((project, CLUSTER)))
    source = MemorySource((), opening.position)
    decoded = ((name, key, idempotency.decode_ledger_entry(row)) for name, key, row in ledger)
    earlier = tuple(each for each in decoded if each[2].index <= opening.position.index)
    facts = tuple(msgspec.json.decode(fact, type=StoredFact) for fact in opening.facts)
    source.commit(Applied(opening.position, rows=tuple(rows), ledger=earlier, facts=facts))
    return source


def _replay_events(
    query: PastStateQuery,
    begin: HistoryPart,
    events: list[ReplayEvent],
    at: LogMark,
    ledger: list[LedgerRow],
    chart: Chart,
) -> ReconstructedState:
    """Apply the events to the state with which ``begin`` starts. ``at`` is the position that they lead to."""

    def start_replay(part: HistoryPart) -> LogReplay:
        return LogReplay(chart, query.cluster_id_at(part.begin.index), _load_initial_state(part, query.project, ledger))

    replay, steps = start_replay(begin), list[ReplayedStep]()
    for event in events:
        place = event.begin if isinstance(event, HistoryPart) else LogMark(event[0], event[2].stamp_us)
        is_asked = query.since is not None and not _includes_entry(query.since, place)
        if isinstance(event, HistoryPart):
            before = replay.machine.project(query.project)
            replay = start_replay(event)
            if is_asked:
                steps += _explain_restore(before, replay.machine.project(query.project), place.index)
        else:
            index, term, entry = event
            if is_asked:
                steps += _explain_entry(replay.machine, Place(index, term, entry.stamp_us), entry, query.project)
            replay.apply(index, term, log_entry.encode(entry))
        if query.since is not None and len(steps) >= query.steps_max:
            at = place
            break
    project = replay.machine.project(query.project)
    return ReconstructedState(at, [] if project is None else list(state.iter_changed_rows(None, project)), steps)


def _explain_entry(machine: Machine, place: Place, entry: LogEntry, project: str) -> Iterator[ReplayedStep]:
    """Yield the steps by which a log entry will change a project, without applying the entry."""
    layer = machine.pending.open_overlay()
    outcomes = layer.attach_field_changes(
        [outcome for item in entry.items for outcome in layer.evaluate_item(place, item)]
    )
    accepted = (each for each in outcomes if isinstance(each, Accepted) and not each.duplicate)
    for record, outcome in zip((step.record for step in layer.steps), accepted, strict=True):
        if record.project == project:
            who = (record.signer, record.on_behalf_of, record.hlc, outcome.changes or ())
            yield ReplayedStep(record.index, record.seq, record.transition_name, *who)


def _explain_restore(before: Project | None, after: Project | None, index: int) -> Iterator[ReplayedStep]:
    """Yield the step by which the restore of a cluster changed a project. Only ``@cluster`` has such a step."""
    if before is not None and after is not None and before.seq != after.seq:
        last = after.regions.hlc_last
        changes = tuple(diff.diff_regions(before.regions, after.regions))
        yield ReplayedStep(index, after.seq, RESTORED_RECORD_NAME, last.signer, "", last.hlc, changes)


def _receive_frame(frames: Iterator[bytes], kind: Any) -> Any:
    return msgspec.msgpack.decode(next(frames), type=kind)


def _send_frame(output: IO[bytes], value: object) -> None:
    output.write(history.encode_frame(value))
    output.flush()


if __name__ == "__main__":
    sys.exit(main())
