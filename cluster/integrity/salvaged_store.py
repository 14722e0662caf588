"""Builds the new store of a salvaged node, from one stored state and the intact log entries that follow that state.

Every row is written anew, so the new store shares no file with a damaged one. If entries may be lost, outside programs
may have seen their indexes and terms. The new log then skips ahead, as after a restore (swoosh/restore.py). The skipped
entries count as empty entries that were compacted, so the state and the cluster's id stay the same.
"""

from collections.abc import Iterable
from pathlib import Path

from cluster.integrity import stored, verify
from cluster.integrity.intact_entries import IntactEntries
from cluster.integrity.keep_history import update_history
from cluster.integrity.salvage_sources import STATE_FAMILIES, StoredState, open_state
from cluster.raft.journal import JournalMeta, RaftEntry, build_no_op_entries, write_journal
from cluster.storage import layout
from cluster.storage.bootstrap import Bootstrap, encode_first_documents
from cluster.storage.history import History
from cluster.storage.kv import ColumnFamily, KeyValue, KeyValueBatch
from cluster.storage.store import INITIAL_POSITION, Store
from swoosh import genesis as genesis_document
from swoosh import snapshot
from swoosh.chart import Chart
from swoosh.errors import CorruptDataError
from swoosh.genesis import Genesis
from swoosh.machine import Machine, Position

_ROWS_PER_BATCH = 1_000


def copy_stored_state(state: StoredState, database: KeyValue, chart: Chart) -> None:
    """Copy a stored state into an empty store. Raise CorruptDataError if it differs from its snapshot's manifest."""
    with open_state(state.copy) as source:
        for family in STATE_FAMILIES:
            rows = source.iterate(family)
            if family is ColumnFamily.META:
                rows = (row for row in rows if row[0] not in layout.JOURNAL_META_KEYS)
            _write_rows(database, family, rows)
    if state.manifest is not None:
        snapshot.check(state.manifest, stored.open_store_for_check(database, chart).create_machine())


def _write_rows(database: KeyValue, family: ColumnFamily, rows: Iterable[tuple[bytes, bytes]]) -> None:
    batch = KeyValueBatch()
    for key, value in rows:
        batch.put(family, key, value)
        if len(batch) >= _ROWS_PER_BATCH:
            database.write(batch, sync=False)
            batch = KeyValueBatch()
    database.write(batch, sync=False)


def write_first_state(genesis: Genesis, bootstrap: Bootstrap | None, database: KeyValue, chart: Chart) -> None:
    """Write the state with which the cluster has begun into an empty store."""
    rows = genesis_document.build_initial_rows(genesis, chart)
    Store.create(database, rows, INITIAL_POSITION, encode_first_documents(genesis, bootstrap))


def apply_intact_entries(entries: IntactEntries, database: KeyValue, chart: Chart) -> Machine:
    """Apply all entries that follow the store's state without a gap, and return the resulting state."""
    subject = stored.open_store_for_check(database, chart)
    replay = subject.create_replay(subject.store)
    start = subject.store.position()
    for entry in entries.iterate_after(start.index, start.term):
        subject.store.commit_applied_entry(replay.apply(*entry))
    return replay.machine


def write_log_and_verify(log: list[RaftEntry], meta: JournalMeta, database: KeyValue, chart: Chart) -> None:
    """Give the store this log, term and vote. Raise CorruptDataError unless the whole store then verifies."""
    machine = stored.open_store_for_check(database, chart).create_machine()
    write_journal(database, meta, log, epoch=machine.registry.cluster.members.config_epoch)
    for finding in verify.verify_store(database, chart).findings:
        raise CorruptDataError(f"{finding.place}: {finding.reason}")


def skip_ahead(database: KeyValue, position: Position) -> list[RaftEntry]:
    """Move the store's state to the later log ``position``, and return the log that ends there."""
    Store(database).skip_empty_entries(position)
    return build_no_op_entries(position.index, position.term)


def copy_history(history: History, directory: Path, database: KeyValue) -> History:
    """Copy the history up to the store's state into a new ``directory``, and add the entries of the store's log."""
    history.copy_intact_files_to(directory, upto=Store(database).position().index)
    if stored.read_last_log_index(database):
        update_history(directory, None, database, None)
    return History(directory)
