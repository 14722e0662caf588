"""Reconstructs the state that one project had after an earlier log entry.

The module runs as a process of its own (`python -m cluster.integrity.earlier_state`). It begins with the nearest state
that the history keeps (cluster/storage/history.py), and applies the later entries again. Guards read only the project
itself and the registry that all projects share, so proposals for other projects are left out, and the work depends
little on the number of projects. A restored cluster continues the log of an earlier cluster, so each entry is applied
under the id of the cluster that wrote it.

The node sends this process length-prefixed frames, in this order: the query; lists of the entries that are newer than
the history, followed by an empty list; and the ledger entries of the idempotency keys that this process then asks for.
Every query waits for this process to start, so the module imports little.
"""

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

TOO_OLD_REASON = "it is older than what is kept"
NICENESS = 10
"""The process that reconstructs an earlier state raises its nice value by this much, so that it runs at a lower
priority than the node.
"""


class AncestorCluster(msgspec.Struct, frozen=True):
    """Identifies a cluster from which the current cluster was restored.

    ``last`` is the index of that cluster's last log entry in the restored state.
    """

    cluster_id: str
    last: int


class PastStateQuery(msgspec.Struct, frozen=True):
    """Asks for the state of ``project`` at an earlier position in the log.

    The position is the last entry up to ``upto.index`` whose timestamp is not later than ``upto.stamp_us``.

    If ``since`` gives a still earlier position, the result also lists the steps after that position. The replay then
    stops early, at the first entry that brings the number of listed steps to ``steps_max`` or more.

    ``earlier`` lists the clusters from which the current cluster was restored, the latest first.
    """

    directory: str
    cluster_id: str
    project: str
    upto: LogMark
    since: LogMark | None = None
    steps_max: int = 0
    earlier: tuple[AncestorCluster, ...] = ()

    def get_cluster_id_at(self, index: int) -> str:
        """Return the id of the cluster that wrote the log entry at this index."""
        return next((each.cluster_id for each in reversed(self.earlier) if index <= each.last), self.cluster_id)

    def get_next_index(self, index: int) -> int:
        """Return the index of the log entry that follows ``index``.

        The result is not always ``index + 1``, because the restore of a cluster skips some indexes.
        """
        return index + (RESTORE_INDEX_GAP if any(index == each.last for each in self.earlier) else 1)


class ReplayedStep(msgspec.Struct, frozen=True):
    """Describes an accepted transition that was replayed: who proposed it, and which fields it changed."""

    index: int
    seq: int
    transition: str
    signer: str
    on_behalf_of: str
    hlc: str
    changes: tuple[FieldChange, ...]


class ReconstructedState(msgspec.Struct, frozen=True, tag="Earlier"):
    """Holds a project's earlier state, with its position in the log and the ``steps`` that led to it.

    ``rows`` is empty if the project did not exist yet at that position.
    """

    at: LogMark
    rows: list[Row]
    steps: list[ReplayedStep]


class StateNotKept(msgspec.Struct, frozen=True, tag="NotKept"):
    """Holds the reason why an earlier state of a project cannot be shown."""

    reason: str
    is_damaged: bool = False


PastStateResult = ReconstructedState | StateNotKept
LedgerKey = tuple[str, str]
"""Identifies an entry of the idempotency ledger by its project and its idempotency key."""
LedgerRow = tuple[str, str, bytes]
"""Holds a project's id, an idempotency key, and the encoded ledger entry that is stored under them."""
FilteredEntry = tuple[int, int, LogEntry]
"""Holds the index and term of a log entry, and the entry with only the items that concern the requested project."""
ReplayEvent = FilteredEntry | HistoryPart
"""Stands for one event of a replay: a log entry, or the restore of a cluster, which is represented by the history
part that begins with the restore.
"""


class _ProposalProjectAndKey(msgspec.Struct):
    """Holds the project and the idempotency key of a proposal, which are the only fields needed to filter proposals
    for a replay.
    """

    project: str = DEFAULT_PROJECT
    idem_key: str = ""


def main() -> int:
    """Read one query from standard input, and write its result to standard output."""
    exit_when_parent_dies()
    os.nice(NICENESS)
    frames = history.read_frames(sys.stdin.buffer.read)
    output = sys.stdout.buffer
    _send_frame(
        output, reconstruct_past_state(_receive_frame(frames, PastStateQuery), frames, output, packaged_chart())
    )
    return 0


def reconstruct_past_state(
    query: PastStateQuery, frames: Iterator[bytes], output: IO[bytes], chart: Chart
) -> PastStateResult:
    """Reconstruct the state that a query asks for.

    ``frames`` yields the further frames from the node, and requests to the node are written to ``output``.
    """
    try:
        newer = list(_receive_newer_entries(frames))  # read all, or the node would write to a process that has ended
        parts = _select_history_parts(query)
        if not parts:
            return StateNotKept(TOO_OLD_REASON)
        events, at = _collect_replay_events(query, parts, newer)
        _send_frame(
            output,
            [
                key
                for event in events
                if not isinstance(event, HistoryPart)
                for key in _iter_batch_idempotency_keys(event[2])
            ],
        )
        ledger = _receive_frame(frames, list[LedgerRow])
        return _replay_events(query, parts[0], events, at, ledger, chart)
    except FileNotFoundError:
        return StateNotKept(TOO_OLD_REASON)  # it was removed by now
    except history.HistoryFileUnreadable as error:
        return StateNotKept(str(error), is_damaged=True)
    except (CorruptDataError, ChartError) as error:
        return StateNotKept(str(error))


def _select_history_parts(query: PastStateQuery) -> list[HistoryPart]:
    """Return the part of the history in which the replay for a query starts, and all later parts."""
    first = query.since or query.upto
    parts = History(Path(query.directory)).list_parts()
    begun = sum(_is_entry_at_or_before(first, part.begin) for part in parts)
    return parts[begun - 1 :] if begun else []


def _is_entry_at_or_before(place: LogMark, entry: LogMark) -> bool:
    """Return whether ``entry`` is at or before the log position ``place``, by both its index and its timestamp.

    For a position that was given as a time, the index of ``place`` is only an upper bound.
    """
    return entry.index <= place.index and entry.stamp_us <= place.stamp_us


def _collect_replay_events(
    query: PastStateQuery, parts: list[HistoryPart], newer: list[HistoryEntry]
) -> tuple[list[ReplayEvent], LogMark]:
    """Collect the log events that concern the query's project, up to the requested position.

    Return them with the mark of the last entry at that position.

    Raise ``CorruptDataError`` if entries are missing or damaged.
    """
    events = list[ReplayEvent]()
    at = parts[0].begin
    about = frozenset((query.project, CLUSTER))
    for place, event in _iterate_log_entries(query, parts, newer):
        if at.index == query.upto.index:
            break
        if place.index <= at.index:
            continue  # the node sent it, but the history has it by now
        if place.index != query.get_next_index(at.index):
            raise CorruptDataError(f"entry {query.get_next_index(at.index)} is not kept")
        following = LogMark(place.index, max(at.stamp_us, place.stamp_us))
        if not _is_entry_at_or_before(query.upto, following):
            break
        at = following
        if isinstance(event, HistoryPart):
            events.append(event)
        elif event is not None and (items := tuple(_filter_items_by_project(event[2].items, about))):
            events.append((*event[:2], event[2]._replace(items=items)))
    else:
        if at.index < query.upto.index:
            raise CorruptDataError(f"entry {query.get_next_index(at.index)} is not kept")
    return events, at


def _iterate_log_entries(
    query: PastStateQuery, parts: list[HistoryPart], newer: list[HistoryEntry]
) -> Iterator[tuple[LogMark, ReplayEvent | None]]:
    """Yield every log entry in the history ``parts`` and then in ``newer``, each with its position.

    The first entry of a restored cluster is not stored. In its place, yield the history part that holds the state after
    that entry.
    """
    firsts = [query.get_next_index(each.last) for each in query.earlier]
    for part in parts:
        if part.begin.index in firsts:
            yield part.begin, part
        yield from map(_decode_entry, history.read_part_entries(part))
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


def _filter_items_by_project(items: Iterable[Item | Note], about: frozenset[str]) -> Iterator[Item]:
    """Yield the facts among the items, and the proposals that concern one of the projects in ``about``."""
    for item in items:
        match item:
            case ProposalItem():
                if _decode_project_and_key(item).project in about:
                    yield item
            case SignedBatchItem(proposals=proposals):
                chosen = tuple(each for each in proposals if _decode_project_and_key(each).project in about)
                if chosen:
                    yield item._replace(proposals=chosen)
            case FactItem():
                yield item
            case _:
                pass  # notes change no project


def _iter_batch_idempotency_keys(entry: LogEntry) -> Iterator[LedgerKey]:
    """Yield the project and idempotency key of each batched proposal in a log entry.

    Only batched proposals can repeat an earlier operation. A single proposal enters the log only if it changes
    something, but a batch enters as a whole.
    """
    batches = (item for item in entry.items if isinstance(item, SignedBatchItem))
    for named in (_decode_project_and_key(each) for batch in batches for each in batch.proposals):
        yield named.project, named.idem_key


def _decode_project_and_key(item: ProposalItem) -> _ProposalProjectAndKey:
    return msgspec.json.decode(item.sent, type=_ProposalProjectAndKey)


def _load_initial_state(part: HistoryPart, project: str, ledger: list[LedgerRow]) -> MemorySource:
    """Load the state with which the history ``part`` begins, limited to ``project`` and the data that all projects
    share.

    Rows of ``ledger`` that were written after that state are left out.
    """
    opening, rows = history.read_part_initial_state(part, frozenset((project, CLUSTER)))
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
    """Apply ``events`` to the initial state of the history part ``begin``, and return the project's resulting state.

    ``at`` is the log position that the events lead to.
    """

    def start_replay(part: HistoryPart) -> LogReplay:
        return LogReplay(
            chart, query.get_cluster_id_at(part.begin.index), _load_initial_state(part, query.project, ledger)
        )

    replay = start_replay(begin)
    steps = list[ReplayedStep]()
    for event in events:
        place = event.begin if isinstance(event, HistoryPart) else LogMark(event[0], event[2].stamp_us)
        is_asked = query.since is not None and not _is_entry_at_or_before(query.since, place)
        if isinstance(event, HistoryPart):
            before = replay.machine.project(query.project)
            replay = start_replay(event)
            if is_asked:
                steps += _iter_cluster_restore_steps(before, replay.machine.project(query.project), place.index)
        else:
            index, term, entry = event
            if is_asked:
                steps += _preview_entry_steps(replay.machine, Place(index, term, entry.stamp_us), entry, query.project)
            replay.apply(index, term, log_entry.encode(entry))
        if query.since is not None and len(steps) >= query.steps_max:
            at = place
            break
    project = replay.machine.project(query.project)
    return ReconstructedState(at, [] if project is None else list(state.iter_changed_rows(None, project)), steps)


def _preview_entry_steps(machine: Machine, place: Place, entry: LogEntry, project: str) -> Iterator[ReplayedStep]:
    """Yield the steps by which a log entry will change a project, without applying the entry."""
    layer = machine.pending.create_top_overlay()
    outcomes = layer.attach_field_changes(
        [outcome for item in entry.items for outcome in layer.evaluate_item(place, item)]
    )
    accepted = (each for each in outcomes if isinstance(each, Accepted) and not each.duplicate)
    for record, outcome in zip((step.record for step in layer.steps), accepted, strict=True):
        if record.project == project:
            who = (record.signer, record.on_behalf_of, record.hlc, outcome.changes or ())
            yield ReplayedStep(record.index, record.seq, record.transition_name, *who)


def _iter_cluster_restore_steps(before: Project | None, after: Project | None, index: int) -> Iterator[ReplayedStep]:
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
