"""Keeps the files of a node that has no store yet, and turns them into a store.

```text
data/waiting/
  id                   the random id that the store will have
  CLUSTER_ID.tar.gz    the backup that a restore sends
  draft/               a store that is being made; a restart begins it again
  ready/               the store counts; it is moved into data/, also after a power cut
```

So a crash leaves either an empty disk with the same id, or a whole store. No existing store is ever replaced.
"""

import asyncio
import shutil
from dataclasses import replace
from pathlib import Path

from cluster.config import NodeConfig
from cluster.integrity import restore, store_files
from cluster.integrity.store_files import INCARNATION_BYTES, StoreIdentity
from cluster.runtime import exits
from cluster.runtime.durable import replace_file_atomically, sync_directory, sync_tree_to_disk
from cluster.runtime.paths import exists, glob
from cluster.runtime.randomness import Entropy
from cluster.storage.backup import BACKUP_FILE_SUFFIX
from swoosh.chart import Chart
from swoosh.errors import CorruptDataError
from swoosh.genesis import Genesis
from swoosh.hashing import is_hex

WAITING_DIRECTORY_NAME = "waiting"
_READY_DIRECTORY_NAME = "ready"
_SNAPSHOTS_DIRECTORY_NAME = "snapshots"


class EmptyDataDirectory:
    """Manages the data directory of a node without a store. The methods may raise OSError."""

    def __init__(self, settings: NodeConfig, genesis: Genesis, chart: Chart, entropy: Entropy) -> None:
        """Read the id of the future store, or draw and sync one."""
        self._settings = settings
        self._genesis = genesis
        self._chart = chart
        self._folder = settings.data_dir / WAITING_DIRECTORY_NAME
        self._draft = self._folder / "draft"
        self._backup = self._folder / (settings.cluster_id + BACKUP_FILE_SUFFIX)
        self._folder.mkdir(mode=0o700, exist_ok=True)
        sync_directory(settings.data_dir)
        if not is_hex(self._read_store_id(), 2 * INCARNATION_BYTES):
            with replace_file_atomically(self._folder / "id") as draft:
                draft.write_bytes(entropy.generate_token_bytes(INCARNATION_BYTES).hex().encode())
        self.store_id = self._read_store_id()

    def _read_store_id(self) -> str:
        return (self._folder / "id").read_bytes().decode(errors="replace") if exists(self._folder / "id") else ""

    def is_still_empty(self) -> bool:
        """Return False once somebody has mounted, copied or deleted something here."""
        return self._read_store_id() == self.store_id and not store_files.list_store_parts(self._settings)

    def count_received_bytes(self) -> int:
        """Return how much of a restore's backup has arrived."""
        return self._backup.stat().st_size if exists(self._backup) else 0

    def append_to_backup(self, data: bytes) -> None:
        """Add the next piece of a restore's backup. It is not synced, since all of it is verified before its use."""
        with self._backup.open("ab") as file:
            file.write(data)

    async def prepare_store(self, identity: StoreIdentity) -> None:
        """Make a store that does not count yet. Raise CorruptDataError if a restore's backup is not the right one."""
        await asyncio.to_thread(self._write_draft, identity)

    def _write_draft(self, identity: StoreIdentity) -> None:
        shutil.rmtree(self._draft, ignore_errors=True)
        self._draft.mkdir()
        settings = replace(self._settings, data_dir=self._draft, snapshots_path=self._draft / _SNAPSHOTS_DIRECTORY_NAME)
        if self._genesis.origin and not identity.is_rejoining:
            now_us = self._genesis.created_ms * 1000  # all nodes must write the same first entry
            restore.create_restored_store(settings, self._load_backup(), self._genesis, self._chart, identity, now_us)
        else:
            store_files.write_new_store(settings, self._genesis, self._chart, identity)
        sync_tree_to_disk(self._draft)

    def _load_backup(self) -> restore.CopiedClusterState:
        try:
            earlier = restore.load_from_snapshot(self._backup, self._draft / "restoring", self._chart)
            if earlier.origin != self._genesis.origin:
                raise CorruptDataError("the data that was sent is not the state that genesis.json names")
        except CorruptDataError:
            self._backup.unlink(missing_ok=True)
            raise
        return earlier

    def commit_store(self) -> None:
        """Make the prepared store count, durably. `move_committed_store` then puts it into its place."""
        exits.failpoint("bootstrap.prepared")
        self._draft.rename(self._folder / _READY_DIRECTORY_NAME)
        sync_directory(self._folder)
        exits.failpoint("bootstrap.committed")


def move_committed_store(settings: NodeConfig) -> None:
    """Move a committed store into the data directory, if there is one. Call this at every start.

    Once there is a store, remove the id too, so that it cannot be given to a second store.
    """
    folder = settings.data_dir / WAITING_DIRECTORY_NAME
    snapshots = folder / _READY_DIRECTORY_NAME / _SNAPSHOTS_DIRECTORY_NAME
    for path in sorted(set(glob(folder / _READY_DIRECTORY_NAME, "*")) - {snapshots}):
        if exists(settings.data_dir / path.name):
            raise FileExistsError(f"{settings.data_dir} has two stores; remove {folder} to keep the other one")
        path.rename(settings.data_dir / path.name)
        sync_directory(settings.data_dir)
        exits.failpoint("bootstrap.moving")
    for path in list(glob(snapshots, "*")):
        _move_snapshot(path, settings.snapshots_path / path.name)
    if exists(folder) and store_files.list_store_parts(settings):
        shutil.rmtree(folder)
        sync_directory(settings.data_dir)


def _move_snapshot(source: Path, target: Path) -> None:
    """Move a snapshot, perhaps to another file system. The source stays whole until the target is."""
    target.parent.mkdir(parents=True, exist_ok=True)
    try:
        source.rename(target)
    except OSError:
        shutil.copytree(source, target, dirs_exist_ok=True)
    sync_tree_to_disk(target)
