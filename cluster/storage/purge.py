"""Removes from a node's disk the data that the erasure of a project has deleted only logically. cluster/node/cleanup.py
decides when that happens.

RocksDB keeps a deleted row, and the key of its deletion, until a compaction rewrites the file. Keys are also in
RocksDB's list of files (MANIFEST) and in its diagnostic log (LOG). Other copies are in the history, and in damaged
stores that were set aside.

The file ``CLEANED`` in a store's directory has the log index of the last erasure after which the node has cleaned up.
Checkpoints do not have this file. So a node cleans up again after it has installed a snapshot or was restored from a
snapshot, because the snapshot's source may not have finished its own cleanup. Every step may be interrupted and
repeated.

`MemoryErasurePurger` is the version for tests and the simulator. A store in memory keeps no deleted rows.
"""

import asyncio
import errno
import re
import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

from cluster.runtime import exits
from cluster.runtime.paths import glob, is_dir, is_symlink
from cluster.storage import kv, layout
from cluster.storage.history import History
from cluster.storage.kv import ColumnFamily, MemoryKeyValue, RocksKeyValue
from cluster.storage.snapshots import CLEANED_MARKER_FILE_NAME, is_snapshot_directory

PER_PROJECT_COMPACTED_FAMILIES = (
    ColumnFamily.PROJECT,
    ColumnFamily.LEDGER,
    ColumnFamily.WAL,
    ColumnFamily.DECISION,
    ColumnFamily.SUBMISSION,
)
"""Lists the column families in which only the rows of erased projects are compacted, because these families grow
without a bound. All other families are compacted as a whole.
"""
COMPACTION_RANGES_MAX = 16
"""Limits the number of erased projects that are compacted separately.

If there are more, all are compacted as one key range, because each range rewrites the files at both of its ends.
"""

_STORE_DIRECTORY_REGEX = re.compile(r"store(-\d+)?")
_SET_ASIDE_DIRECTORY_REGEX = re.compile(r"(store(-\d+)?|history|incoming|\d+)\.damaged-\d+|salvaging")


class DiskErasurePurger:
    """Removes the data of erased projects from a node's files, in a thread.

    A method that has raised an OSError may be called again.
    """

    def __init__(self, store: RocksKeyValue, data: Path, snapshots: Path, history: History) -> None:
        self._store = store
        self._data = data
        self._snapshots = snapshots
        self._history = history
        self._working: asyncio.Future[Any] | None = None
        self._obsolete: set[str] = set()

    def read_last_cleaned_erasure_index(self) -> int:
        """Return the log index of the last project erasure whose disk cleanup is complete. Return 0 if there is
        none.
        """
        return read_cleaned_marker(self._store.path)

    async def remove_history_before_erasure(self, erased_at: int) -> None:
        """Remove the history's states and log entries from before the project erasure at the log index ``erased_at``.

        The caller must ensure that no snapshot check is running.
        """
        with suppress(OSError):  # `remove_leftover_files` tries again, and raises it
            await self._run_in_thread(partial(self._history.remove_parts_before, erased_at))

    async def compact_erased_projects(self, projects: Sequence[str], require_room: Callable[[int], None]) -> None:
        """Compact the store, so that its files no longer hold deleted rows of the erased ``projects``, the Raft log or
        recorded refusals.

        Before each part of the work, call ``require_room`` with the bytes that the remaining work will write. It may
        raise an exception. The old files free no space meanwhile, because a snapshot shares them.
        """
        older = await self._run_in_thread(self._store.drop_write_ahead_logs)
        ranges = list(_list_compaction_ranges(sorted(projects)))
        sizes = await self._run_in_thread(lambda: [self._estimate_compaction_bytes(*each) for each in ranges])
        for place, (family, start, end) in enumerate(ranges):
            for piece in await self._run_in_thread(partial(self._store.split_compaction_range, start, end)):
                require_room(sum(sizes[place:]) + kv.MANIFEST_REPLACEMENT_BYTES)
                await self._run_in_thread(partial(self._store.compact, family, *piece))
            exits.failpoint("cleanup.compacted")
        require_room(kv.MANIFEST_REPLACEMENT_BYTES)
        older |= await self._run_in_thread(self._store.start_new_manifest)
        self._obsolete = older | await self._run_in_thread(self._store.list_unused_table_files)

    async def compact_log(self, has_room_for: Callable[[int], bool]) -> None:
        """Rewrite the files of the Raft log without its deleted entries. Raise OSError if that does not fit."""
        await self._run_in_thread(self._store.flush)
        size = await self._run_in_thread(partial(self._estimate_compaction_bytes, ColumnFamily.LOG, None, None))
        if not has_room_for(size):
            raise OSError(errno.ENOSPC, f"the disk has no room to rewrite {size:,} bytes")
        await self._run_in_thread(partial(self._store.compact, ColumnFamily.LOG, None, None))

    def _estimate_compaction_bytes(self, family: ColumnFamily, start: bytes | None, end: bytes | None) -> int:
        first_entry = next(self._store.iterate(family), None) if family is ColumnFamily.LOG else None
        return self._store.estimate_compaction_bytes(family, start, end, kept=first_entry[0] if first_entry else b"")

    async def has_obsolete_files(self) -> bool:
        """Return whether files from before ``compact_erased_projects`` still exist.

        RocksDB keeps a file while an iterator reads it.
        """
        self._obsolete = await self._run_in_thread(partial(self._store.select_existing_unused_files, self._obsolete))
        return bool(self._obsolete)

    async def remove_leftover_files(self, erased_at: int, snapshot: int) -> None:
        """Remove the remaining files that may hold data of a project that was erased at the log index ``erased_at``.

        These files are:

        * RocksDB's diagnostic log
        * the history from before the erasure
        * the snapshots before the log index ``snapshot``
        * stores that are no longer in use
        * damaged directories that were set aside before this erasure was cleaned up
        """

        def remove() -> None:
            self._store.truncate_info_log()
            self._history.remove_parts_before(erased_at)
            for directory in list(self._find_leftover_directories(erased_at, snapshot)):
                _remove_directory(directory)
            for parent in filter(is_dir, (self._data, self._snapshots)):
                kv.sync_directory(parent)

        await self._run_in_thread(remove)

    def _find_leftover_directories(self, erased_at: int, snapshot: int) -> Iterator[Path]:
        for path in self._data.iterdir():
            if _STORE_DIRECTORY_REGEX.fullmatch(path.name) and is_dir(path) and not path.samefile(self._store.path):
                yield path
        for path in glob(self._snapshots, "*"):
            if is_snapshot_directory(path) and int(path.name.partition(".")[0]) < snapshot:
                yield path
        for path in {*self._data.iterdir(), *glob(self._snapshots, "*")}:
            if (
                _SET_ASIDE_DIRECTORY_REGEX.fullmatch(path.name)
                and is_dir(path)
                and read_cleaned_marker(path) < erased_at
            ):
                yield path

    async def mark_erasure_cleaned(self, erased_at: int) -> None:
        """Record durably that the disk cleanup after the project erasure at the log index ``erased_at`` is complete."""
        await self._run_in_thread(
            partial(kv.replace_file_durably, self._store.path / CLEANED_MARKER_FILE_NAME, b"%d\n" % erased_at)
        )

    async def wait_until_idle(self) -> None:
        """Wait until the purger's thread has finished its work on the store."""
        if self._working is not None:
            await asyncio.wait([self._working])

    async def _run_in_thread[T](self, work: Callable[[], T]) -> T:
        self._working = working = asyncio.get_running_loop().run_in_executor(None, work)
        return await asyncio.shield(working)  # a thread cannot be cancelled, so `wait_until_idle` still waits for it


class MemoryErasurePurger:
    """Replaces `DiskErasurePurger` for an in-memory store, in tests and the simulation."""

    def __init__(self, store: MemoryKeyValue) -> None:
        self._store = store

    def read_last_cleaned_erasure_index(self) -> int:
        return self._store.cleaned

    async def remove_history_before_erasure(self, erased_at: int) -> None:
        pass

    async def compact_erased_projects(self, projects: Sequence[str], require_room: Callable[[int], None]) -> None:
        require_room(kv.MANIFEST_REPLACEMENT_BYTES)
        self._store.flush()
        exits.failpoint("cleanup.compacted")

    async def compact_log(self, has_room_for: Callable[[int], bool]) -> None:
        self._store.flush()

    async def has_obsolete_files(self) -> bool:
        return False

    async def remove_leftover_files(self, erased_at: int, snapshot: int) -> None:
        pass

    async def mark_erasure_cleaned(self, erased_at: int) -> None:
        self._store.cleaned = erased_at

    async def wait_until_idle(self) -> None:
        pass


Purger = DiskErasurePurger | MemoryErasurePurger


def read_cleaned_marker(directory: Path) -> int:
    """Read the file ``CLEANED`` in ``directory``, which holds the log index of the last project erasure that was
    cleaned up. Return 0 if the file cannot be read, which only causes the cleanup to be repeated.
    """
    try:
        return int((directory / CLEANED_MARKER_FILE_NAME).read_bytes())
    except OSError, ValueError:
        return 0


def mark_directory_cleaned(directory: Path, cleaned: int) -> None:
    """Record that ``directory``, which was set aside as damaged, holds no erased data.

    The mark covers all project erasures up to the log index ``cleaned``. The directory is then kept until the next
    erasure. Ignore errors, because the directory's disk may be failing.
    """
    if cleaned and is_dir(directory):
        with suppress(OSError):
            (directory / CLEANED_MARKER_FILE_NAME).write_bytes(b"%d\n" % cleaned)


def _list_compaction_ranges(projects: Sequence[str]) -> Iterator[tuple[ColumnFamily, bytes | None, bytes | None]]:
    ranges = [layout.build_prefix_range(project) for project in projects]
    if len(ranges) > COMPACTION_RANGES_MAX:
        ranges = [(ranges[0][0], ranges[-1][1])]
    for family in ColumnFamily:
        if family in PER_PROJECT_COMPACTED_FAMILIES:
            yield from ((family, start, end) for start, end in ranges)
        else:
            yield family, None, None


def _remove_directory(directory: Path) -> None:
    """Remove a directory's content, and then the directory itself if possible.

    The directory may be a symbolic link or a mount point.
    """
    for path in directory.iterdir():
        if path.name != "lost+found":
            shutil.rmtree(path) if is_dir(path) and not is_symlink(path) else path.unlink()
    kv.sync_directory(directory)
    with suppress(OSError):
        directory.unlink() if is_symlink(directory) else directory.rmdir()
