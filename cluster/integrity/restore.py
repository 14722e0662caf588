"""Starts a new cluster with the state of an earlier one.

The state comes from a backup, from a snapshot, or from the store that a lost cluster's node left. It is copied first,
so the source is never written to. Votes, members, log and everything else that described one node are removed from the
copy, and ``swoosh.restore`` adds the first entry of the new cluster. Each new node then gets a copy, with its own Raft
term and vote, and a first snapshot. The history of log entries is copied too, so that earlier states can still be
shown.

So a restore never makes a voter of an old cluster, and its result is like that of `swoosh init`.
"""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from cluster.config import NodeConfig
from cluster.integrity import stored, verify
from cluster.integrity.keep_history import update_history
from cluster.integrity.store_files import create_journal
from cluster.raft.journal import decode_meta
from cluster.runtime.randomness import Entropy
from cluster.storage import backup, kv, layout
from cluster.storage.history import DIRECTORY, History
from cluster.storage.kv import Family, KeyValue, KeyValueBatch, RocksKeyValue
from cluster.storage.snapshot_install import current_store_path
from cluster.storage.snapshots import MANIFEST_NAME, DiskSnapshotStorage, read_manifest
from cluster.storage.store import Store
from swoosh import genesis as genesis_document
from swoosh import restore, snapshot
from swoosh.chart import Chart
from swoosh.errors import ChartError, CorruptDataError
from swoosh.genesis import Genesis, RestoreOrigin
from swoosh.machine import Machine, Position
from swoosh.snapshot import SnapshotManifest

_END = b"\xff" * 9  # greater than every key


@dataclass(frozen=True, slots=True)
class RestoredState:
    """The state of an earlier cluster, copied for a restore.

    ``store`` and ``history`` are copies that may be changed. ``chart_hash`` names the active statechart, and
    ``completeness`` tells the operator up to where the state is complete.
    """

    store: Path
    history: History
    origin: RestoreOrigin
    chart_hash: str
    completeness: str


StateLoader = Callable[[Path, Chart], RestoredState]
"""Puts the state of an earlier cluster into a new directory.

Raises:
    Corrupt: it cannot be used; the text says why.
    OSError: it cannot be read or written.
"""


def load_from_snapshot(path: Path, store: Path, chart: Chart) -> RestoredState:
    """Copy the state from a backup or from a snapshot's directory into ``store``. See ``StateLoader``."""
    store.mkdir()
    history = _history_beside(store)
    if path.is_file():
        history.directory.mkdir()
        manifest = backup.verify_backup(path, store, history.directory).offer.manifest
    elif (path / MANIFEST_NAME).exists():
        manifest = read_manifest(path)
        _copy_store_files(path, store)
    else:
        raise CorruptDataError(
            f"{path} is no snapshot: it has no {MANIFEST_NAME}; for a node's directory use --from-store"
        )
    completeness = f"complete up to index {manifest.last_applied_index}; later entries of that cluster are not in it"
    with _open_copy(path, store) as database:
        return RestoredState(
            store, history, verify_origin(database, chart, manifest), manifest.chart_hash, completeness
        )


def load_from_store(path: Path, store: Path, chart: Chart) -> RestoredState:
    """Copy a stopped node's state into ``store``, and apply the rest of its log. See ``StateLoader``."""
    source = _find_stopped_store(path)
    store.mkdir()
    _copy_store_files(source, store)
    history, left_out = _history_beside(store), ""
    try:
        History(path / DIRECTORY).copy_to(history.directory)
    except OSError as error:  # a dying disk, perhaps: the state matters more
        shutil.rmtree(history.directory, ignore_errors=True)
        left_out = f"; earlier states are left out: {error}"
    with _open_copy(path, store) as database:
        committed, last = apply_remaining_entries(database, chart)
        manifest = snapshot.build_manifest(
            stored.open_for_check(database, chart).create_machine(), Store(database).last_hlc
        )
        completeness = _describe_completeness(committed, last) + left_out
        return RestoredState(
            store, history, verify_origin(database, chart, manifest), manifest.chart_hash, completeness
        )


def load_from_stores(paths: Sequence[Path], store: Path, chart: Chart) -> RestoredState:
    """Copy the most advanced state among the stopped nodes of a cluster into ``store``. See ``StateLoader``.

    It is that of the node whose log ends with the newest entry, which has every entry that a majority has stored.
    """
    return load_from_store(max(paths, key=_read_last_position), store, chart)


def _read_last_position(path: Path) -> tuple[int, int]:
    """Return the term and the index of the last entry in a stopped node's log."""
    with closing(RocksKeyValue.open(_find_stopped_store(path))) as database:
        last = stored.last_log_index(database)
        [(index, term, _)] = stored.read_log(database, last, last)
    return term, index


def _find_stopped_store(path: Path) -> Path:
    source = current_store_path(path)
    if not (source / "CURRENT").exists():
        raise CorruptDataError(f"{path} is no node's directory: there is no store at {source}")
    if kv.is_open(source):
        raise CorruptDataError(
            f"a node is running on {source}; stop it first, or take a backup with swoosh snapshot save"
        )
    return source


def _history_beside(store: Path) -> History:
    return History(store.with_name(f"{store.name}-{DIRECTORY}"))


@contextmanager
def _open_copy(path: Path, store: Path) -> Iterator[KeyValue]:
    """Open ``store``, which is a copy of the store at ``path``. Errors name the original path."""
    try:
        with closing(RocksKeyValue.open(store)) as database:
            yield database
    except (CorruptDataError, ChartError) as error:
        raise CorruptDataError(f"{path} cannot be restored: {error}") from None


def _copy_store_files(source: Path, target: Path) -> None:
    for file in source.iterdir():
        if file.is_file() and file.name != MANIFEST_NAME:
            shutil.copyfile(file, target / file.name)


def apply_remaining_entries(database: KeyValue, chart: Chart) -> tuple[int, int]:
    """Apply all entries that the log holds beyond the state.

    Return the index up to which the state is known to be committed, and the index of its last entry.

    A node learns only with the next message that a majority has an entry. So the last ones may have been acknowledged
    to callers, and none of them is left out.
    """
    subject = stored.open_for_check(database, chart)
    _require_known_chart(subject.create_machine())
    applied, last = subject.store.position().index, stored.last_log_index(database)
    committed = min(max(applied, decode_meta(database.get(Family.META, layout.RAFT)).commit), max(applied, last))
    replay = subject.create_replay(subject.store)
    for entry in stored.read_log(database, applied + 1, last):
        subject.store.commit(replay.apply(*entry))
    return committed, max(committed, last)


def _describe_completeness(committed: int, last: int) -> str:
    if last == committed:
        return f"complete up to index {committed}; what the other nodes stored after it is missing"
    return (
        f"complete up to index {committed}; entries {committed + 1} to {last} were in this node's log and are applied, "
        "though it had not heard that a majority stored them; what the other nodes stored after it is missing"
    )


def verify_origin(database: KeyValue, chart: Chart, manifest: SnapshotManifest) -> RestoreOrigin:
    """Verify a state, and return the record that identifies it as the origin of the new cluster."""
    subject = stored.open_for_check(database, chart)
    _require_known_chart(subject.create_machine())
    if subject.store.divergence is not None:
        raise CorruptDataError(
            "the majority had computed another state than this node: use another node's store, or a backup"
        )
    report = verify.verify_checkpoint(database, chart, manifest)
    for finding in report.findings:
        raise CorruptDataError(finding.reason)
    return RestoreOrigin(subject.genesis, manifest.last_applied_index, manifest.term, manifest.cluster_hash)


def _require_known_chart(machine: Machine) -> None:
    if machine.lacking is not None:
        raise CorruptDataError(f"chart {machine.lacking} was in force, and this release lacks it: use a newer one")


# --- the new cluster --------------------------------------------------------------------------------------------------


def create_restored_stores(
    nodes: Sequence[NodeConfig], earlier: RestoredState, genesis: Genesis, chart: Chart, entropy: Entropy, now_us: int
) -> None:
    """Create the stores of all nodes of the new cluster, synced, and remove the copy.

    Raises:
        FileExistsError: there is already a store or a witness.
        OSError: something cannot be written.
    """
    with closing(RocksKeyValue.open(earlier.store)) as database:
        if earlier.history.parts():
            update_history(
                earlier.history.directory, None, database, None
            )  # each node's first check removes what is too much for it
        at = convert_to_new_cluster(database, genesis, chart, now_us)
    for settings in nodes:
        shutil.copytree(earlier.store, settings.store_path)
        for file in settings.store_path.iterdir():
            kv.sync_file(file)
        kv.sync_directory(settings.store_path)
        earlier.history.copy_to(settings.history_path)
        with closing(RocksKeyValue.open(settings.store_path)) as database:
            create_journal(settings, database, entropy, index=at.index, term=at.term)
            _take_snapshot(settings, database, genesis, chart)
        kv.sync_directory(settings.data_dir)
    shutil.rmtree(earlier.store)
    shutil.rmtree(earlier.history.directory, ignore_errors=True)


def convert_to_new_cluster(database: KeyValue, genesis: Genesis, chart: Chart, now_us: int) -> Position:
    """Turn a copy of the earlier state into the first state of the new cluster, and return its position."""
    subject = stored.open_for_check(database, chart)
    applied = restore.build_restore_entry(subject.create_machine(), subject.store.last_hlc, genesis, now_us)
    _remove_node_data(database)
    at, documents = applied.position, {"genesis": genesis_document.encode(genesis)}
    before = Position(at.index - 1, at.term, at.stamp_us - 1)
    Store.create(database, (), before, documents).commit(applied)
    database.flush()
    return at


def _remove_node_data(database: KeyValue) -> None:
    """Remove what is not state: log, votes, members, refusals, snapshots, and what the old members had agreed on.

    The index of the last erasure stays, so that the new nodes clean up after it: the old one may not have been done.
    So does the observed time, after which the time until the restore is a gap.
    """
    batch = KeyValueBatch()
    for family in (Family.META, Family.LOG, *layout.NODE_LOCAL):
        batch.delete_range(family, b"", _END)
    for key in (layout.ERASED, layout.OBSERVED_TIME):
        if (document := database.get(Family.META, key)) is not None:
            batch.put(Family.META, key, document)
    database.write(batch, sync=True)


def _take_snapshot(settings: NodeConfig, database: KeyValue, genesis: Genesis, chart: Chart) -> None:
    """Take a new node's first snapshot, and start its history with the same state.

    The node's next snapshot is replayed from this one, and a peer without a store installs it.
    """
    store, shelf = Store(database), DiskSnapshotStorage(settings.snapshots_path)
    machine = Machine(chart, genesis_document.cluster_id(genesis), store)
    manifest, index = snapshot.build_manifest(machine, store.last_hlc), machine.position.index
    store.save_snapshot_manifest(index, snapshot.encode(manifest), oldest=index)
    shelf.checkpoint(database, index)
    shelf.finish_blocking(manifest)
    History(settings.history_path).start_part(store)
