"""Starts a new cluster with the state of an earlier cluster.

The state comes from a backup, from a snapshot, or from the store that a lost cluster's node left. The state is copied
first, so the source is never written to. Votes, members, the log and everything else that described one node are
removed from the copy, and ``swoosh.restore`` adds the first entry of the new cluster. Each new node then gets a copy,
with its own Raft term and vote, and a first snapshot. The history of log entries is copied too, so that earlier states
can still be shown.

So a restored node can never vote in the earlier cluster, and the result is like that of `swoosh init`.
"""

import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from cluster.config import NodeConfig
from cluster.integrity import stored, verify
from cluster.integrity.keep_history import update_history
from cluster.integrity.store_files import INCARNATION_BYTES, StoreIdentity, create_journal
from cluster.raft.journal import decode_journal_meta
from cluster.runtime.paths import exists, is_file
from cluster.runtime.randomness import Entropy
from cluster.storage import backup, kv, layout, log_damage
from cluster.storage.bootstrap import Bootstrap, encode_first_documents
from cluster.storage.history import HISTORY_DIRECTORY_NAME, History, describe_damaged_files
from cluster.storage.kv import ColumnFamily, KeyValue, KeyValueBatch, RocksKeyValue
from cluster.storage.snapshot_digests import DIGESTS_FILE_NAME, check_digests
from cluster.storage.snapshot_install import find_current_store_path
from cluster.storage.snapshots import MANIFEST_FILE_NAME, DiskSnapshotStorage, read_manifest
from cluster.storage.store import Store
from cluster.storage.sync_marker import read_sync_mark
from swoosh import genesis as genesis_document
from swoosh import restore, snapshot
from swoosh.chart import Chart
from swoosh.errors import ChartError, CorruptDataError
from swoosh.genesis import Genesis, RestoreOrigin
from swoosh.machine import Machine, Position
from swoosh.snapshot import SnapshotManifest

_KEY_UPPER_BOUND = b"\xff" * 9  # greater than every key


@dataclass(frozen=True, slots=True)
class CopiedClusterState:
    """Holds the state of an earlier cluster, copied for a restore.

    ``store`` and ``history`` are copies that may be changed. ``completeness`` tells the operator up to which log index
    the state is complete.
    """

    store: Path
    history: History
    origin: RestoreOrigin
    manifest: SnapshotManifest
    completeness: str

    @property
    def chart_hash(self) -> str:
        """Return the hash of the statechart that is active in this state."""
        return self.manifest.chart_hash


StateLoader = Callable[[Path, Chart], CopiedClusterState]
"""Copies the state of an earlier cluster into a new directory.

The function raises ``CorruptDataError`` with the reason if the state cannot be used, and ``OSError`` if the state
cannot be read or written.
"""


def is_snapshot_or_backup(path: Path) -> bool:
    return is_file(path) or exists(path / MANIFEST_FILE_NAME)


def choose_state_loader(path: Path) -> StateLoader:
    """Return the loader for ``path``, which is a backup, a snapshot, or a stopped node's data directory."""
    return partial(load_from_snapshot if is_snapshot_or_backup(path) else load_from_store, path)


def load_from_snapshot(path: Path, store: Path, chart: Chart) -> CopiedClusterState:
    """Copy the state from a backup or from a snapshot's directory into ``store``. See ``StateLoader``."""
    store.mkdir()
    history = _get_history_beside_store(store)
    if is_file(path):
        history.directory.mkdir()
        manifest = backup.verify_backup(path, store, history.directory).offer.manifest
    elif exists(path / MANIFEST_FILE_NAME):
        check_digests(path)
        manifest = read_manifest(path)
        _copy_store_files(path, store)
    else:
        raise CorruptDataError(
            f"{path} is not a snapshot: it has no {MANIFEST_FILE_NAME}; for a node's directory use --from-store"
        )
    completeness = f"complete up to index {manifest.last_applied_index}; later entries of that cluster are not in it"
    completeness += _describe_history_damage(history)
    with _open_store_copy(path, store) as database:
        return CopiedClusterState(
            store, history, verify_state_and_build_origin(database, chart, manifest), manifest, completeness
        )


def load_from_store(path: Path, store: Path, chart: Chart) -> CopiedClusterState:
    """Copy a stopped node's state into ``store``, and apply the rest of its log. See ``StateLoader``."""
    source = _find_stopped_node_store(path)
    store.mkdir()
    _copy_store_files(source, store)
    history = _get_history_beside_store(store)
    left_out = _drop_damaged_end_of_log(store)
    try:
        History(path / HISTORY_DIRECTORY_NAME).copy_to(history.directory)
    except OSError as error:  # a dying disk, perhaps: the state matters more
        shutil.rmtree(history.directory, ignore_errors=True)
        left_out += f"; earlier states are left out: {error}"
    left_out += _describe_history_damage(history)
    with _open_store_copy(path, store) as database:
        committed, last = apply_remaining_entries(database, chart)
        manifest = snapshot.build_manifest(
            stored.open_store_for_check(database, chart).create_machine(), Store(database).last_hlc
        )
        completeness = _describe_restore_completeness(committed, last) + left_out
        completeness += _describe_lost_syncs(path / "witness", database)
        return CopiedClusterState(
            store, history, verify_state_and_build_origin(database, chart, manifest), manifest, completeness
        )


def _describe_history_damage(history: History) -> str:
    """Return what to add to the report. A damaged history does not stop a restore, since the state matters more."""
    damaged = history.list_damaged_files()
    return f"; {describe_damaged_files(damaged)}" if damaged else ""


def _drop_damaged_end_of_log(copy: Path) -> str:
    """Let a copy of a survivor's store open although its log is damaged. Return what to add to the report."""
    gap = log_damage.find_log_gap(copy)
    if gap is None or not gap.is_damage:
        return ""
    log_damage.forget_tables_after(gap)
    log_damage.drop_batches_after(gap)
    return f"; {gap.describe()}, so what this node stored later is missing too"


def _describe_lost_syncs(witness: Path, database: KeyValue) -> str:
    """Return what to add to the report if the witness shows that a survivor's store has lost its last writes."""
    mark = read_sync_mark(witness)
    meta = decode_journal_meta(database.get(ColumnFamily.META, layout.RAFT_STATE_KEY))
    if mark is None or mark.incarnation != meta.incarnation or mark.sequence <= meta.sequence:
        return ""
    return f"; this store is damaged and lacks its last {mark.sequence - meta.sequence:,} synced writes"


def load_from_most_advanced_store(paths: Sequence[Path], store: Path, chart: Chart) -> CopiedClusterState:
    """Copy the most advanced state among the stopped nodes at ``paths`` into ``store``.

    See ``StateLoader`` for the errors.

    The most advanced node is the node whose log ends with the newest entry. Its log has every entry that a majority has
    stored.
    """
    return load_from_store(max(paths, key=_read_last_term_and_index), store, chart)


def _read_last_term_and_index(path: Path) -> tuple[int, int]:
    """Return the term and the index of the last entry in a stopped node's log."""
    store = _find_stopped_node_store(path)
    with closing(RocksKeyValue.open_families(store, [ColumnFamily.META, ColumnFamily.LOG])) as database:
        last = stored.read_last_log_index(database)
        [(index, term, _)] = stored.read_log(database, last, last)
    return term, index


def _find_stopped_node_store(path: Path) -> Path:
    source = find_current_store_path(path)
    if not exists(source / "CURRENT"):
        raise CorruptDataError(f"{path} is not a node's directory: there is no store at {source}")
    if kv.is_store_open_elsewhere(source):
        raise CorruptDataError(
            f"a node is running on {source}; stop it first, or take a backup with swoosh snapshot save"
        )
    return source


def _get_history_beside_store(store: Path) -> History:
    return History(store.with_name(f"{store.name}-{HISTORY_DIRECTORY_NAME}"))


@contextmanager
def _open_store_copy(path: Path, store: Path) -> Iterator[KeyValue]:
    """Open ``store``, which is a copy of the store at ``path``. Errors name the original path."""
    try:
        with closing(RocksKeyValue.open(store)) as database:
            yield database
    except (CorruptDataError, ChartError) as error:
        raise CorruptDataError(f"{path} cannot be restored: {error}") from None


def _copy_store_files(source: Path, target: Path) -> None:
    for file in source.iterdir():
        if is_file(file) and file.name not in (MANIFEST_FILE_NAME, DIGESTS_FILE_NAME):
            shutil.copyfile(file, target / file.name)


def apply_remaining_entries(database: KeyValue, chart: Chart) -> tuple[int, int]:
    """Apply all entries in the store's log that its state does not include yet.

    Return the index up to which the log is known to be committed, and the index of the last applied entry.

    A node learns that a majority has an entry only with the leader's next message. So even the last entries may have
    been acknowledged to callers, and no entry is left out.
    """
    subject = stored.open_store_for_check(database, chart)
    _require_supported_statechart(subject.create_machine())
    applied = subject.store.position().index
    last = stored.read_last_log_index(database)
    committed = min(
        max(applied, decode_journal_meta(database.get(ColumnFamily.META, layout.RAFT_STATE_KEY)).commit),
        max(applied, last),
    )
    replay = subject.create_replay(subject.store)
    for entry in stored.read_log(database, applied + 1, last):
        subject.store.commit_applied_entry(replay.apply(*entry))
    return committed, max(committed, last)


def _describe_restore_completeness(committed: int, last: int) -> str:
    if last == committed:
        return f"complete up to index {committed}; what the other nodes stored after it is missing"
    return (
        f"complete up to index {committed}; entries {committed + 1} to {last} were in this node's log and are applied, "
        "though it did not know whether a majority stored them; what the other nodes stored after it is missing"
    )


def verify_state_and_build_origin(database: KeyValue, chart: Chart, manifest: SnapshotManifest) -> RestoreOrigin:
    """Verify the earlier cluster's state in ``database`` against ``manifest``.

    Return a record that names this state as the origin of the new cluster.
    """
    subject = stored.open_store_for_check(database, chart)
    _require_supported_statechart(subject.create_machine())
    if subject.store.divergence is not None:
        raise CorruptDataError(
            "the majority had computed another state than this node: use another node's store, or a backup"
        )
    report = verify.verify_checkpoint_against_manifest(database, chart, manifest)
    for finding in report.findings:
        raise CorruptDataError(finding.reason)
    return RestoreOrigin(subject.genesis, manifest.last_applied_index, manifest.term, manifest.cluster_hash)


def _require_supported_statechart(machine: Machine) -> None:
    if machine.lacking is not None:
        raise CorruptDataError(f"statechart {machine.lacking} was active, and this release lacks it: use a newer one")


# --- the new cluster --------------------------------------------------------------------------------------------------


def create_restored_stores(
    nodes: Sequence[NodeConfig],
    earlier: CopiedClusterState,
    genesis: Genesis,
    chart: Chart,
    entropy: Entropy,
    now_us: int,
) -> None:
    """Create the stores of all ``nodes`` of the new cluster from the ``earlier`` state, and sync them to disk.

    Then remove the temporary copy of the earlier state.

    Raise ``FileExistsError`` if a node already has a store or a witness file, and ``OSError`` if something cannot be
    written.
    """
    at = _convert_copy(earlier, genesis, chart, now_us, None)
    for settings in nodes:
        shutil.copytree(earlier.store, settings.store_path)
        for file in settings.store_path.iterdir():
            kv.sync_file(file)
        kv.sync_directory(settings.store_path)
        earlier.history.copy_to(settings.history_path)
        identity = StoreIdentity(entropy.generate_token_bytes(INCARNATION_BYTES))
        _add_journal_and_snapshot(settings, genesis, chart, identity, at)
    shutil.rmtree(earlier.store)
    shutil.rmtree(earlier.history.directory, ignore_errors=True)


def create_restored_store(
    settings: NodeConfig,
    earlier: CopiedClusterState,
    genesis: Genesis,
    chart: Chart,
    identity: StoreIdentity,
    now_us: int,
) -> None:
    """Turn the copy of a backup into one node's store, on the same file system. The caller syncs its files."""
    at = _convert_copy(earlier, genesis, chart, now_us, identity.bootstrap)
    earlier.store.rename(settings.store_path)
    earlier.history.directory.rename(settings.history_path)
    _add_journal_and_snapshot(settings, genesis, chart, identity, at)


def _convert_copy(
    earlier: CopiedClusterState, genesis: Genesis, chart: Chart, now_us: int, bootstrap: Bootstrap | None
) -> Position:
    with closing(RocksKeyValue.open(earlier.store)) as database:
        if earlier.history.list_parts():
            # Each node's first check removes what is too much for it.
            update_history(earlier.history.directory, None, database, None)
        return convert_to_new_cluster(database, genesis, chart, now_us, bootstrap)


def _add_journal_and_snapshot(
    settings: NodeConfig, genesis: Genesis, chart: Chart, identity: StoreIdentity, at: Position
) -> None:
    with closing(RocksKeyValue.open(settings.store_path)) as database:
        create_journal(settings, database, identity, index=at.index, term=at.term)
        _take_snapshot(settings, database, genesis, chart)
    kv.sync_directory(settings.data_dir)


def convert_to_new_cluster(
    database: KeyValue, genesis: Genesis, chart: Chart, now_us: int, bootstrap: Bootstrap | None = None
) -> Position:
    """Turn a copy of the earlier state into the first state of the new cluster, and return its position."""
    subject = stored.open_store_for_check(database, chart)
    applied = restore.build_restore_entry(subject.create_machine(), subject.store.last_hlc, genesis, now_us)
    _remove_node_local_data(database)
    at = applied.position
    documents = encode_first_documents(genesis, bootstrap)
    before = Position(at.index - 1, at.term, at.stamp_us - 1)
    Store.create(database, (), before, documents).commit_applied_entry(applied)
    database.flush()
    return at


def _remove_node_local_data(database: KeyValue) -> None:
    """Remove from ``database`` everything that is not replicated state: the log, votes, members, refusals, snapshots,
    and the agreements of the old members.

    The index of the last erasure of a project is kept, so that the new nodes clean up after that erasure, which the old
    node may not have finished. The observed time is kept too, so that the time from then until the restore counts as a
    gap.
    """
    batch = KeyValueBatch()
    for family in (ColumnFamily.META, ColumnFamily.LOG, *layout.NODE_LOCAL_FAMILIES):
        batch.delete_range(family, b"", _KEY_UPPER_BOUND)
    for key in (layout.LAST_ERASURE_KEY, layout.OBSERVED_TIME_KEY):
        if (document := database.get(ColumnFamily.META, key)) is not None:
            batch.put(ColumnFamily.META, key, document)
    database.write(batch, sync=True)


def _take_snapshot(settings: NodeConfig, database: KeyValue, genesis: Genesis, chart: Chart) -> None:
    """Take a new node's first snapshot, and start the node's history with the same state.

    The replay that checks the node's next snapshot starts from this snapshot, and a peer without a store can install
    it.
    """
    store = Store(database)
    shelf = DiskSnapshotStorage(settings.snapshots_path)
    machine = Machine(chart, genesis_document.cluster_id(genesis), store)
    manifest = snapshot.build_manifest(machine, store.last_hlc)
    index = machine.position.index
    store.save_snapshot_manifest(index, snapshot.encode(manifest), oldest=index)
    shelf.create_checkpoint(database, index)
    shelf.complete_snapshot_blocking(manifest)
    History(settings.history_path).start_part(store)
