"""Stores snapshots, which are checkpoints of the whole store with a manifest that describes its state.

A snapshot costs hard links, not copies: RocksDB never changes a table file after writing it, so the files of a
checkpoint stay the same while the store goes on. A snapshot is complete once ``manifest.json`` has its final name. One
without it was interrupted, and is removed. snapshot_taker.py decides when snapshots are taken and removed.
"""

import asyncio
import os
import re
import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from pathlib import Path

import structlog

from cluster.runtime import exits
from cluster.runtime.clock import SystemClock
from cluster.runtime.exits import ExitCode
from cluster.runtime.paths import exists, glob, is_dir
from cluster.storage import kv
from cluster.storage.kv import KeyValue, MemoryKeyValue, RocksKeyValue
from cluster.storage.linked_files import LinkedFiles
from cluster.storage.snapshot_digests import (
    DIGESTS_FILE_NAME,
    SnapshotDamaged,
    check_digests,
    describe_file,
    is_not_table,
    read_digests,
    record_digests,
)
from cluster.storage.snapshot_install import SnapshotFile, read_file_chunk
from swoosh import snapshot
from swoosh.errors import CorruptDataError
from swoosh.hashing import compute_file_digest
from swoosh.snapshot import SnapshotManifest

UNFLUSHED_BYTES_MAX = 8 << 20
"""On a slow disk, a snapshot copies this much of the write-ahead log, because a flush delays the next commits."""
HASHED_TABLE_SECONDS = 600.0
"""A table is not hashed again within this time. Hashing a large store may take longer than a peer waits for an offer,
and the peer's next request must then succeed."""
MANIFEST_FILE_NAME = "manifest.json"
CLEANED_MARKER_FILE_NAME = "CLEANED"
"""Names the file that records the last project erasure after which a directory was cleaned up (see purge.py).

A snapshot has this file only if it was set aside and put back. The file must not be sent to a peer.
"""
NON_STORE_FILE_NAMES = frozenset({MANIFEST_FILE_NAME, DIGESTS_FILE_NAME, CLEANED_MARKER_FILE_NAME})
_SNAPSHOT_DIRECTORY_REGEX = re.compile(r"\d+(\.tmp|\.reading-\d+)?")
"""Matches the directory name of a snapshot, of a snapshot that RocksDB has not finished, or of a temporary copy for
reading a snapshot.
"""
_SNAPSHOT_FILE_NAME_REGEX = re.compile(
    r"\d+\.(sst|log|blob|dbtmp)|(MANIFEST|OPTIONS)-\d+(\.dbtmp)?|CURRENT|IDENTITY|LOCK|LOG(\.old\.\d+)?"
    r"|rocksdict-config\.json|digests|manifest\.json(\.draft)?"
)
"""Matches the name of every file that a snapshot's directory can contain."""

_log = structlog.get_logger(__name__)


class DiskSnapshotStorage:
    """Stores snapshots on disk, each in a directory that is named after its log index.

    Other files in the root directory are left alone, because an operator may have configured a directory that has other
    uses too.
    """

    def __init__(self, root: Path) -> None:
        self._root = root
        self._working: asyncio.Future[None] | None = None
        self._staged: tuple[RocksKeyValue, LinkedFiles] | None = None
        """The newest checkpoint, until it is completed and moved to its place."""
        self._clock = SystemClock()
        self._hashed_at: dict[tuple[int, int], float] = {}
        """When each table last matched its digest, by its inode and its time of change."""
        root.mkdir(parents=True, exist_ok=True)
        for path in root.iterdir():
            if is_snapshot_directory(path) and not exists(path / MANIFEST_FILE_NAME):
                shutil.rmtree(path, ignore_errors=True)  # a check that this node began before may remove it as well

    def get_snapshot_path(self, index: int) -> Path:
        return self._root / str(index)

    def list_manifests(self) -> list[SnapshotManifest]:
        """Return the manifests of the complete snapshots, oldest first."""
        manifests = []
        for path in self._root.glob("*"):  # an operator may have removed the directory, too
            if path.name.isdecimal() and exists(path / MANIFEST_FILE_NAME):
                try:
                    manifests.append(read_manifest(path))
                except (CorruptDataError, OSError) as error:
                    _log.warning("a snapshot is unusable", path=str(path), error=str(error))
        return sorted(manifests, key=lambda manifest: manifest.last_applied_index)

    async def flush_before_checkpoint(self, store: KeyValue, *, is_disk_slow: bool = False) -> None:
        assert isinstance(store, RocksKeyValue)
        if not is_disk_slow or store.measure_write_ahead_logs() > UNFLUSHED_BYTES_MAX:
            await self._run_in_thread(store.flush)
        await self._run_in_thread(lambda: shutil.rmtree(store.staging, ignore_errors=True))  # a killed node left it

    def create_checkpoint(self, store: KeyValue, index: int) -> None:
        """Fix the content of the snapshot at the log index ``index``. `complete_snapshot` does the slow work."""
        assert isinstance(store, RocksKeyValue)
        self._staged = store, store.begin_checkpoint(store.staging)

    async def complete_snapshot(self, manifest: SnapshotManifest, drop: list[int]) -> None:
        """Write the ``manifest`` that completes a new snapshot, sync the snapshot, and remove the old snapshots at
        the log indexes in ``drop``. The work runs in a thread.
        """
        await self._run_in_thread(lambda: self.complete_snapshot_blocking(manifest, drop))

    async def clear(self) -> None:
        """Remove all snapshots, including incomplete snapshots. Ignore files that cannot be removed."""

        def remove() -> None:
            for path in list(filter(is_snapshot_directory, self._root.glob("*"))):
                _remove_snapshot_directory(path)

        await self._run_in_thread(remove)

    async def remove_snapshot(self, index: int) -> None:
        await self._run_in_thread(lambda: _remove_snapshot_directory(self.get_snapshot_path(index)))

    async def check_files(self, index: int, *, hash_tables: bool) -> None:
        """Raise `SnapshotDamaged` if the snapshot at ``index`` is gone, or is not as it was taken."""

        def check() -> None:
            path = self.get_snapshot_path(index)
            if not exists(path / MANIFEST_FILE_NAME):
                raise SnapshotDamaged(path / MANIFEST_FILE_NAME, "is missing")
            if hash_tables:
                self._check_all_files(path)
            else:
                check_digests(path, is_not_table)

        await asyncio.to_thread(check)

    def _check_all_files(self, path: Path) -> None:
        oldest = self._clock.monotonic() - HASHED_TABLE_SECONDS
        recent = {identity: at for identity, at in self._hashed_at.items() if at > oldest}
        hashed = []

        def should_hash(file: Path) -> bool:
            status = file.stat()
            identity = (status.st_ino, status.st_mtime_ns)
            hashed.append(identity)
            return is_not_table(file) or identity not in recent

        check_digests(path, should_hash)
        self._hashed_at = dict.fromkeys(hashed, self._clock.monotonic()) | recent

    async def list_files(self, index: int) -> tuple[SnapshotFile, ...]:
        """Return the store's files in the complete snapshot at ``index``. Raise `SnapshotDamaged`."""
        await self.check_files(index, hash_tables=True)
        path = self.get_snapshot_path(index)
        files = await asyncio.to_thread(lambda: read_digests(path) or list(map(describe_file, sorted(path.iterdir()))))
        return tuple(file for file in files if file.name not in NON_STORE_FILE_NAMES)

    async def read(self, index: int, name: str, offset: int, size: int) -> bytes:
        """Read up to ``size`` bytes of a snapshot's file, from an offset on."""
        return await read_file_chunk(self.get_snapshot_path(index) / name, offset, size)

    async def wait_until_idle(self) -> None:
        """Wait until the background thread has finished its snapshot work on the store."""
        if self._working is not None:
            await self._working

    async def _run_in_thread(self, work: Callable[[], None]) -> None:
        self._working = asyncio.get_running_loop().run_in_executor(None, work)
        await asyncio.shield(self._working)  # a thread cannot be cancelled, so `wait_until_idle` still waits for it

    def complete_snapshot_blocking(self, manifest: SnapshotManifest, drop: Sequence[int] = ()) -> None:
        """Write the ``manifest`` that completes a new snapshot, sync the snapshot, and remove the old snapshots at
        the log indexes in ``drop``. The work runs in the calling thread.
        """
        path = self.get_snapshot_path(manifest.last_applied_index)
        encoded = snapshot.encode(manifest)
        try:
            if self._staged is not None:
                store, files = self._staged
                self._staged = None
                store.complete_checkpoint(files)
                self._root.mkdir(parents=True, exist_ok=True)
                described = SnapshotFile(MANIFEST_FILE_NAME, len(encoded), compute_file_digest([encoded]))
                record_digests(files.path, described, filter(is_snapshot_directory, self._root.iterdir()))
                if is_snapshot_directory(path):  # its manifest cannot be read
                    _remove_snapshot_directory(path)
                _move_directory(files.path, path)
            kv.replace_file_durably(path / MANIFEST_FILE_NAME, encoded)
            kv.sync_directory(self._root)
            for index in drop:
                _remove_snapshot_directory(self.get_snapshot_path(index))
        except OSError as error:
            exits.exit_fatally(ExitCode.DISK, "a snapshot cannot be written", path=str(path), error=str(error))


def _remove_snapshot_directory(path: Path) -> None:
    """Remove the manifest first, because an interrupted removal must not look like a complete snapshot."""
    with suppress(OSError):
        (path / MANIFEST_FILE_NAME).unlink()
    shutil.rmtree(path, ignore_errors=True)


def _move_directory(source: Path, target: Path) -> None:
    """Move a directory of synced files. Copy them if the target is on another file system."""
    try:
        source.rename(target)
    except OSError:
        target.mkdir()
        for file in source.iterdir():
            kv.sync_file(Path(shutil.copyfile(file, target / file.name)))
        shutil.rmtree(source)


class MemorySnapshotStorage:
    """Stores snapshots as copies of a ``MemoryKeyValue``. It has no thread, so that simulated runs are repeatable."""

    def __init__(self) -> None:
        self._taken: dict[int, MemoryKeyValue] = {}
        self._manifests: dict[int, SnapshotManifest] = {}
        self._dumped = b""
        """The copy that was listed last, as the file in which it is sent. Only one is lent at a time."""

    def get_snapshot_path(self, index: int) -> Path:
        return Path(str(index))

    def list_manifests(self) -> list[SnapshotManifest]:
        return [self._manifests[index] for index in sorted(self._manifests)]

    async def flush_before_checkpoint(self, store: KeyValue, *, is_disk_slow: bool = False) -> None:
        store.flush()

    def create_checkpoint(self, store: KeyValue, index: int) -> None:
        assert isinstance(store, MemoryKeyValue)
        store.create_checkpoint(self.get_snapshot_path(index))
        self._taken[index] = store.checkpoints.pop(self.get_snapshot_path(index))

    def get_store_copy(self, index: int) -> MemoryKeyValue:
        """Return the copy of the store that the snapshot at the log index ``index`` holds."""
        return self._taken[index]

    async def complete_snapshot(self, manifest: SnapshotManifest, drop: list[int]) -> None:
        self._manifests[manifest.last_applied_index] = manifest
        for index in drop:
            await self.remove_snapshot(index)

    async def remove_snapshot(self, index: int) -> None:
        del self._manifests[index], self._taken[index]

    async def check_files(self, index: int, *, hash_tables: bool) -> None:
        pass

    async def clear(self) -> None:
        self._taken = {}
        self._manifests = {}
        self._dumped = b""

    async def list_files(self, index: int) -> tuple[SnapshotFile, ...]:
        self._dumped = self._taken[index].encode_all_rows()
        return (SnapshotFile("tables", len(self._dumped), compute_file_digest([self._dumped])),)

    async def read(self, index: int, name: str, offset: int, size: int) -> bytes:
        return self._dumped[offset : offset + size]

    async def wait_until_idle(self) -> None:
        pass


SnapshotStorage = DiskSnapshotStorage | MemorySnapshotStorage
"""Stores snapshots, either in a directory or in memory."""


def is_snapshot_directory(path: Path) -> bool:
    """Return whether ``path`` is the directory of a complete or incomplete snapshot, as opposed to an unrelated
    directory with a similar name.
    """
    return (
        _SNAPSHOT_DIRECTORY_REGEX.fullmatch(path.name) is not None
        and is_dir(path)
        and (
            exists(path / MANIFEST_FILE_NAME)
            or all(_SNAPSHOT_FILE_NAME_REGEX.fullmatch(file.name) for file in glob(path, "*"))
        )
    )


def read_manifest(path: Path) -> SnapshotManifest:
    """Read the manifest of the snapshot at ``path``.

    Raises:
        OSError: the snapshot has no manifest.
        CorruptDataError: the manifest does not decode.
    """
    return snapshot.decode_manifest((path / MANIFEST_FILE_NAME).read_bytes())


@contextmanager
def open_snapshot_store(path: Path, should_hash: Callable[[Path], bool] = lambda file: True) -> Iterator[RocksKeyValue]:
    """Open the store in the snapshot at ``path``, on a temporary copy beside it.

    Opening a store writes to it, and a snapshot must stay as it was taken. Table files, which never change, are linked.
    Raise `SnapshotDamaged` if a file has changed; see `check_digests`.
    """
    check_digests(path, should_hash)
    copy = path.with_name(f"{path.name}.reading-{os.getpid()}")
    copy.mkdir()
    try:
        for file in path.iterdir():
            if file.name not in NON_STORE_FILE_NAMES:  # without a manifest, a copy left behind looks incomplete
                (os.link if file.suffix == ".sst" else shutil.copyfile)(file, copy / file.name)
        with closing(RocksKeyValue.open(copy)) as store:
            yield store
    finally:
        shutil.rmtree(copy)


def remove_snapshot_copies(directory: Path, process: int) -> None:
    """Remove the temporary copies of snapshots that the killed process with the id ``process`` has left in
    ``directory``.
    """
    for copy in directory.glob(f"*.reading-{process}"):
        shutil.rmtree(copy, ignore_errors=True)
