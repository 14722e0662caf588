"""Reconstructs the state that one project had after an earlier log entry.

The module runs as a process of its own (`python -m cluster.integrity.earlier_state`). It begins with the nearest state
that the history keeps (cluster/storage/history.py), and applies the later entries again. For a busy project, that state
is only a few hundred steps away. Guards read only the project itself and the registry that all projects share, so
proposals for other projects are left out, and the work depends little on the number of projects. A restored cluster
continues the log of an earlier cluster, so each entry is applied under the id of the cluster that wrote it.

The node and this process exchange length-prefixed frames. The node sends the query. This process then asks for what it
needs: with an index for log entries that are newer than the history, and with a list of idempotency keys for their
ledger entries. Its last frame is the result.

Every query waits for this process to start, so the module imports little.
"""

import os
import sys
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import batched
from pathlib import Path
from typing import IO, Any, Protocol

import msgspec

from cluster.integrity.replay import LogReplay
from cluster.runtime.system import exit_when_parent_dies
from cluster.storage import history
from cluster.storage.charts import packaged_chart
from cluster.storage.history import History, HistoryEntry, HistoryPart, LogMark, SavedState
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
ENTRIES_PER_LEDGER_REQUEST = 32
"""The node is asked for the idempotency keys of this many log entries at once."""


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


class NodeData(Protocol):
    """Provides what a replay needs and only the running node has."""

    def read_entries(self, index: int) -> list[HistoryEntry]:
        """Return some log entries from ``index`` on, or none if the node's log does not hold that entry."""

    def read_ledger(self, keys: list[LedgerKey]) -> list[LedgerRow]:
        """Return the ledger entries of those of the ``keys`` that have one."""


class _NodePipes:
    """Implements `NodeData` by asking the node that has started this process."""

    def __init__(self, requests: IO[bytes], responses: IO[bytes]) -> None:
        self._requests = requests
        self._responses = history.read_frames(responses.read)

    def send(self, value: object) -> None:
        self._requests.write(history.encode_frame(value))
        self._requests.flush()

    def receive(self, kind: Any) -> Any:
        return msgspec.msgpack.decode(next(self._responses), type=kind)

    def read_entries(self, index: int) -> list[HistoryEntry]:
        self.send(index)
        entries: list[HistoryEntry] = self.receive(list[HistoryEntry])
        return entries

    def read_ledger(self, keys: list[LedgerKey]) -> list[LedgerRow]:
        self.send(keys)
        rows: list[LedgerRow] = self.receive(list[LedgerRow])
        return rows


def main() -> int:
    """Read one query from standard input, and write its result to standard output."""
    exit_when_parent_dies()
    os.nice(NICENESS)
    node = _NodePipes(sys.stdout.buffer, sys.stdin.buffer)
    node.send(reconstruct_past_state(node.receive(PastStateQuery), node, packaged_chart()))
    return 0


def reconstruct_past_state(query: PastStateQuery, node: NodeData, chart: Chart) -> PastStateResult:
    """Reconstruct the state that a query asks for."""
    try:
        start = _read_nearest_state(query)
        return StateNotKept(TOO_OLD_REASON) if start is None else _replay_from(start, query, node, chart)
    except FileNotFoundError:
        return StateNotKept(TOO_OLD_REASON)  # it was removed by now
    except history.HistoryFileUnreadable as error:
        return StateNotKept(str(error), is_damaged=True)
    except (CorruptDataError, ChartError) as error:
        return StateNotKept(str(error))


def _read_nearest_state(query: PastStateQuery) -> SavedState | None:
    """Read the newest state at which the replay for a query can begin. Return None if the history begins later."""

    def is_early_enough(mark: LogMark) -> bool:
        return _is_entry_at_or_before(query.upto, mark) and _is_entry_at_or_before(query.since or query.upto, mark)

    parts = [part for part in History(Path(query.directory)).list_parts() if is_early_enough(part.begin)]
    if not parts:
        return None
    # The node saves into the part before until the check of a snapshot has begun the next part.
    saved = [each for part in parts[-2:] for each in part.list_project_states(query.project)]
    for mark, file in sorted(saved, reverse=True):
        if mark > parts[-1].begin and is_early_enough(mark):
            with suppress(CorruptDataError, OSError):  # an earlier state gives the same result
                found = history.read_state_file(file, query.project)
                if _get_mark(found) == mark and any(path == (query.project,) for path, _ in found.rows):
                    return found
    return history.read_part_initial_state(parts[-1], query.project)


def _get_mark(saved: SavedState) -> LogMark:
    return LogMark(saved.header.position.index, saved.header.position.stamp_us)


def _is_entry_at_or_before(place: LogMark, entry: LogMark) -> bool:
    """Return whether ``entry`` is at or before the log position ``place``, by both its index and its timestamp.

    For a position that was given as a time, the index of ``place`` is only an upper bound.
    """
    return entry.index <= place.index and entry.stamp_us <= place.stamp_us


def _iterate_replay_events(
    query: PastStateQuery, node: NodeData, at: LogMark
) -> Iterator[tuple[LogMark, ReplayEvent | None]]:
    """Yield the position of each log entry after ``at`` up to the requested position, with what concerns the query's
    project in that entry, or None.

    Raise ``CorruptDataError`` if entries are missing or damaged.
    """
    about = frozenset((query.project, CLUSTER))
    for place, event in _iterate_log_entries(query, node, at.index):
        if at.index == query.upto.index:
            return
        if place.index != query.get_next_index(at.index):
            break
        at = LogMark(place.index, max(at.stamp_us, place.stamp_us))
        if not _is_entry_at_or_before(query.upto, at):
            return
        if event is None or isinstance(event, HistoryPart):
            yield at, event
        else:
            items = tuple(_filter_items_by_project(event[2].items, about))
            yield at, (*event[:2], event[2]._replace(items=items)) if items else None
    if at.index < query.upto.index:
        raise CorruptDataError(f"entry {query.get_next_index(at.index)} is not kept")


def _iterate_log_entries(
    query: PastStateQuery, node: NodeData, after: int
) -> Iterator[tuple[LogMark, ReplayEvent | None]]:
    """Yield the log entries after the index ``after``, first from the history and then from the node, each with its
    position.
    """
    previous = None
    while previous != after:  # meanwhile, entries may have moved from the node's log into the history
        previous = after
        for place, event in _iterate_history_entries(query, after):
            yield place, event
            after = place.index
        while after < query.upto.index and (entries := node.read_entries(after + 1)):
            yield from map(_decode_entry, entries)
            after = entries[-1][0]


def _iterate_history_entries(query: PastStateQuery, after: int) -> Iterator[tuple[LogMark, ReplayEvent | None]]:
    """Yield the history's entries after the index ``after``, and open no file that ends before them.

    The first entry of a restored cluster is not stored. In its place, yield the history part that holds the state after
    that entry.
    """
    firsts = [query.get_next_index(each.last) for each in query.earlier]
    for part in History(Path(query.directory)).list_parts():
        if part.begin.index in firsts and part.begin.index > after:
            yield part.begin, part
        later = part._replace(logs=tuple(end for end in part.logs if end.index > after))
        for entry in history.read_part_entries(later):
            if entry[0] > after:
                yield _decode_entry(entry)
                after = entry[0]


def _decode_entry(entry: HistoryEntry) -> tuple[LogMark, FilteredEntry | None]:
    index, term, data = entry
    if data is None:
        return LogMark(index, 0), None
    decoded = log_entry.decode_entry(data)
    return LogMark(index, decoded.stamp_us), (index, term, decoded)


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


class _ProjectReplay:
    """Applies the events of a replay to one project, and collects the steps that the query asks for."""

    def __init__(self, query: PastStateQuery, chart: Chart, start: SavedState) -> None:
        self._query = query
        self._chart = chart
        self._begin_at(start)
        self.steps = list[ReplayedStep]()

    def _begin_at(self, start: SavedState) -> None:
        position = start.header.position
        facts = tuple(msgspec.json.decode(fact, type=StoredFact) for fact in start.header.facts)
        self._source = MemorySource((), position)
        self._source.commit(Applied(position, rows=tuple(start.rows), facts=facts))
        self._replay = LogReplay(self._chart, self._query.get_cluster_id_at(position.index), self._source)

    @property
    def project(self) -> Project | None:
        return self._replay.machine.project(self._query.project)

    def add_ledger_rows(self, rows: list[LedgerRow]) -> None:
        """Add the rows of the node's ledger that were written before the state at which the replay has begun."""
        position = self._source.position()
        decoded = ((name, key, idempotency.decode_ledger_entry(row)) for name, key, row in rows)
        self._source.commit(Applied(position, ledger=tuple(row for row in decoded if row[2].index <= position.index)))

    def apply_restore(self, part: HistoryPart) -> None:
        before = self.project
        self._begin_at(history.read_part_initial_state(part, self._query.project))
        if self._is_asked(part.begin):
            self.steps += _iter_cluster_restore_steps(before, self.project, part.begin.index)

    def apply_entry(self, index: int, term: int, entry: LogEntry) -> None:
        if self._is_asked(LogMark(index, entry.stamp_us)):
            place = Place(index, term, entry.stamp_us)
            self.steps += _preview_entry_steps(self._replay.machine, place, entry, self._query.project)
        self._replay.apply(index, term, log_entry.encode(entry))

    def _is_asked(self, place: LogMark) -> bool:
        return self._query.since is not None and not _is_entry_at_or_before(self._query.since, place)

    def build_result(self, at: LogMark) -> ReconstructedState:
        project = self.project
        rows = [] if project is None else list(state.iter_changed_rows(None, project))
        return ReconstructedState(at, rows, self.steps)


def _replay_from(start: SavedState, query: PastStateQuery, node: NodeData, chart: Chart) -> ReconstructedState:
    """Apply the log entries after the state ``start``, and return the state that the query asks for."""
    replay = _ProjectReplay(query, chart, start)
    at = _get_mark(start)
    for events in batched(_iterate_replay_events(query, node, at), ENTRIES_PER_LEDGER_REQUEST, strict=False):
        entries = (event[2] for _, event in events if event is not None and not isinstance(event, HistoryPart))
        keys = [key for entry in entries for key in _iter_batch_idempotency_keys(entry)]
        ledger = node.read_ledger(keys) if keys else []
        replay.add_ledger_rows(ledger)
        for at, event in events:
            if event is None:
                continue
            if isinstance(event, HistoryPart):
                replay.apply_restore(event)
                replay.add_ledger_rows(ledger)
            else:
                replay.apply_entry(*event)
            if query.since is not None and len(replay.steps) >= query.steps_max:
                return replay.build_result(at)
    return replay.build_result(at)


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


if __name__ == "__main__":
    sys.exit(main())
