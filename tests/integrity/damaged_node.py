"""A single node's files as a kill leaves them, made with the node's own code, and with every state that it had."""

import shutil
import subprocess
from contextlib import closing

from chaos.live import generator
from cluster import config
from cluster.directory.per_node_creation import Plan, create
from cluster.integrity import store_files, stored
from cluster.integrity.keep_history import update_history
from cluster.raft.journal import Journal
from cluster.raft.store_identities import PeerStoreTracker
from cluster.runtime.clock import SystemClock
from cluster.runtime.randomness import SeededEntropy
from cluster.storage import layout
from cluster.storage.kv import ColumnFamily, RocksKeyValue
from cluster.storage.snapshots import DiskSnapshotStorage
from cluster.storage.store import Store
from cluster.storage.sync_marker import FileSyncMarker
from swoosh import snapshot
from swoosh.client import Key
from swoosh.machine import Machine

FIRST_SNAPSHOT = 6
SECOND_SNAPSHOT = 12
FLUSHED = 16
"""The entries after this one are only in the write-ahead log."""
LAST = 28


def load_settings(home):
    return config.load_config(home / "swoosh.toml", {})


def copy_node(home, target):
    """Copy a node's directory with the hard links between its store and its snapshots."""
    subprocess.run(["cp", "-a", home, target], check=True)
    genesis = target.parent / "genesis.json"
    if not genesis.exists():
        shutil.copyfile(home.parent / genesis.name, genesis)
    return target


class KilledNode:
    """``rows`` has each entry as it is stored, and ``hashes`` the state after it, both by index.

    Only the column families ``flushed_last`` are flushed after the last entry.
    """

    def __init__(self, folder, flushed_last=()):
        create(folder / "c", Plan(1), SystemClock(), SeededEntropy(1))
        self.rows = {}
        self.hashes = {}
        settings = load_settings(folder / "c" / "node-1")
        key = Key.load(folder / "c" / "keys" / "operator.pem")
        with (
            closing(RocksKeyValue.open(settings.store_path)) as kv,
            closing(FileSyncMarker.open(settings.witness_path)) as witness,
        ):
            journal = Journal.open(kv, witness, cluster_id=settings.cluster_id, node=settings.node_id)
            journal.store_document_with_every_sync(layout.MEMBERS_KEY, PeerStoreTracker.decode((), None).encode)
            store = Store(kv)
            machine = Machine(config.packaged_chart(), settings.cluster_id, store)
            for index in range(1, LAST + 1):
                data = None if index == 1 else generator._build_entry(machine, key, [f"p{index % 3}"], 1)
                journal.add(b"\1" if data is None else generator.REGULAR + data, index, 1)
                journal.sync_changes_blocking()
                journal.setRaftCommitIndex(index)
                store.commit_applied_entry(machine.apply(index, 1, data))
                self.rows[index] = kv.get(ColumnFamily.LOG, layout.encode_number_key(index))
                self.hashes[index] = machine.cluster_hash
                if index in (FIRST_SNAPSHOT, SECOND_SNAPSHOT, FLUSHED):
                    kv.flush()
                if index in (FIRST_SNAPSHOT, SECOND_SNAPSHOT):
                    _take_snapshot(settings, store, machine)
                if index == SECOND_SNAPSHOT:
                    journal.delete_entries_before(FIRST_SNAPSHOT)
            for family in flushed_last:
                kv._tables[family].flush()
            self.home = copy_node(settings.data_dir, folder / "killed")
        shutil.rmtree(settings.data_dir)


def _take_snapshot(settings, store, machine):
    manifest = snapshot.build_manifest(machine, store.last_hlc)
    index = machine.position.index
    store.save_snapshot_manifest(index, snapshot.encode(manifest), oldest=0)
    shelf = DiskSnapshotStorage(settings.snapshots_path)
    shelf.create_checkpoint(store.kv, index)
    shelf.complete_snapshot_blocking(manifest)
    update_history(settings.history_path, None, store.kv, None)


def read_state(home):
    """Return the log index and the hash of the state of a node that `swoosh serve` would accept."""
    settings = load_settings(home)
    assert store_files.diagnose_store(settings).exit_code is None
    with closing(RocksKeyValue.open(settings.store_path)) as kv:
        machine = stored.open_store_for_check(kv, config.packaged_chart()).create_machine()
        return machine.position.index, machine.cluster_hash
