"""Keeps the data of a restore in the cluster's directory, as a backup that `swoosh bootstrap` sends to the nodes.

The file is named by its state's hash, and written before the new genesis. So after a crash, the genesis always has its
data.
"""

import asyncio
import shutil
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from cluster.config import packaged_chart
from cluster.directory.new_genesis import NewGenesis, give_new_genesis
from cluster.directory.platform_creation import locate_nodes
from cluster.directory.platform_directory import PlatformDirectory
from cluster.directory.platforms.platform import NodeLocation
from cluster.integrity.restore import CopiedClusterState, StateLoader
from cluster.runtime.clock import Clock
from cluster.runtime.durable import sync_directory
from cluster.runtime.randomness import Entropy
from cluster.storage import backup
from cluster.storage.snapshot_install import (
    READ_CHUNK_BYTES,
    SnapshotFile,
    SnapshotOffer,
    describe_snapshot_files,
    read_file_chunk,
)
from swoosh.genesis import RestoreOrigin, cluster_id

RESTORE_FOLDER = "restore"


def find_restore_data(directory: PlatformDirectory, origin: RestoreOrigin) -> Path:
    """Return the path of the backup with the state ``origin``. It is gone once all nodes have it."""
    return directory.path / RESTORE_FOLDER / (origin.cluster_hash + backup.BACKUP_FILE_SUFFIX)


def remove_restore_data(directory: PlatformDirectory) -> None:
    """Delete the directory's copy of the data, which no erasure would reach."""
    shutil.rmtree(directory.path / RESTORE_FOLDER, ignore_errors=True)


@contextmanager
def load_earlier_state(directory: PlatformDirectory, load: StateLoader) -> Iterator[CopiedClusterState]:
    """Yield a verified copy of an earlier cluster's state, which lasts for the block. See ``StateLoader``."""
    scratch = directory.path / RESTORE_FOLDER / "unpacked"
    shutil.rmtree(scratch, ignore_errors=True)
    scratch.parent.mkdir(mode=0o700, exist_ok=True)
    scratch.mkdir()
    try:
        yield load(scratch / "store", packaged_chart())
    finally:
        shutil.rmtree(scratch)


def locate_restored_nodes(directory: PlatformDirectory, machines: Sequence[str | None]) -> tuple[NodeLocation, ...]:
    """Place one node on each of ``machines``. The members keep their names, unless their number changes."""
    names = [row.id for row in directory.summary.nodes if not row.joining]
    return locate_nodes(directory.platform, machines, names if len(names) == len(machines) else ())


def stage_restore(
    directory: PlatformDirectory,
    earlier: CopiedClusterState,
    clock: Clock,
    entropy: Entropy,
    nodes: Sequence[NodeLocation] = (),
) -> NewGenesis:
    """Make ``directory`` describe a new cluster, whose bootstrap begins it with the ``earlier`` state.

    The cluster has these ``nodes``, or else the present members.
    """
    packed = earlier.store.with_name("packed")
    asyncio.run(_write_backup(earlier, packed))
    path = packed.rename(find_restore_data(directory, earlier.origin))
    sync_directory(path.parent)
    return give_new_genesis(directory, earlier, clock, entropy, nodes)


async def _write_backup(earlier: CopiedClusterState, path: Path) -> None:
    folders = {backup.STORE_FOLDER_PREFIX: earlier.store, backup.HISTORY_FOLDER_PREFIX: earlier.history.directory}
    files = await describe_snapshot_files(earlier.store, sorted(each.name for each in earlier.store.iterdir()))
    contents = backup.BackupContents(
        cluster_id(earlier.origin.genesis),
        SnapshotOffer("restore", earlier.manifest, files),
        history=await describe_snapshot_files(earlier.history.directory, earlier.history.list_files()),
    )

    async def read(folder: str, file: SnapshotFile, offset: int) -> bytes:
        return await read_file_chunk(folders[folder] / file.name, offset, READ_CHUNK_BYTES)

    with backup.open_backup_for_writing(path) as archive:
        async for piece in backup.stream_backup_archive(contents, read):
            archive.write(piece)
