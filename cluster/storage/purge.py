"""Removes from a node's disk what an erasure has deleted only logically. cluster/node/cleanup.py decides when.

RocksDB keeps a deleted row, and the key of its deletion, until a compaction rewrites that file. Keys are also in its
list of files (MANIFEST) and in its own log (LOG). Other copies are in the history, and in stores that were set aside.

The file ``CLEANED`` in a store's directory has the log index of the last erasure after which the node has cleaned up.
Checkpoints do not have it, so a node cleans up again after it has installed a snapshot or was restored from one: the
peer may not have been done. All of this may be interrupted and repeated.

`MemoryPurger` is the version for tests and the simulator. A store in memory keeps no deleted rows.
"""

from __future__ import annotations

import asyncio
import re
import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, TypeVar

from cluster.runtime import exits
from cluster.storage import kv, layout
from cluster.storage.history import History
from cluster.storage.kv import Family, MemoryKeyValue, RocksKeyValue
from cluster.storage.snapshots import CLEANED_NAME, is_snapshot_directory

BY_PROJECT = (Family.PROJECT, Family.LEDGER, Family.WAL, Family.DECISION, Family.SUBMISSION)
"""These families grow without a bound, so only the rows of erased projects are compacted. The other families are
compacted as a whole."""
RANGES_MAX = 16
"""More projects than this are compacted as one range, since each range rewrites the files at both of its ends."""

_OLD_STORE = re.compile(r"store(-\d+)?")
_SET_ASIDE = re.compile(r"(store(-\d+)?|history|incoming|\d+)\.damaged-\d+")

T = TypeVar("T")


class DirectoryPurger:
    """Removes erased data from a node's files, in a thread. After an OSError, a method may be called again."""

    def __init__(self, store: RocksKeyValue, data: Path, snapshots: Path, history: History) -> None:
        self._store, self._data, self._snapshots, self._history = store, data, snapshots, history
        self._working: asyncio.Future[Any] | None = None
        self._obsolete: set[str] = set()

    def read_cleaned_index(self) -> int:
        """Return the log index of the last erasure after which the node has cleaned up; 0 if there is none."""
        return read_cleaned_marker(self._store.path)

    async def remove_history(self, erased_at: int) -> None:
        """Remove the history's states and entries from before an erasure. No check of a snapshot may be running."""
        with suppress(OSError):  # `remove_leftovers` tries again, and raises it
            await self._run_in_thread(partial(self._history.remove_before, erased_at))

    async def compact(self, projects: Sequence[str], require_room: Callable[[int], None]) -> None:
        """Rewrite the files that may hold deleted rows of these projects, of the log or of refusals.

        Before each part of the work, ``require_room`` gets the bytes that the rest will write, and may raise. A
        snapshot shares the old files, so they free no space meanwhile.
        """
        older = await self._run_in_thread(self._store.retire_logs)
        ranges = list(_list_compaction_ranges(sorted(projects)))
        sizes = await self._run_in_thread(lambda: [self._estimate_compaction(*each) for each in ranges])
        for place, (family, start, end) in enumerate(ranges):
            for piece in await self._run_in_thread(partial(self._store.split_compaction_range, start, end)):
                require_room(sum(sizes[place:]) + kv.MANIFEST_REPLACEMENT_BYTES)
                await self._run_in_thread(partial(self._store.compact, family, *piece))
            exits.failpoint("cleanup.compacted")
        require_room(kv.MANIFEST_REPLACEMENT_BYTES)
        older |= await self._run_in_thread(self._store.retire_manifest)
        self._obsolete = older | await self._run_in_thread(self._store.unused_tables)

    def _estimate_compaction(self, family: Family, start: bytes | None, end: bytes | None) -> int:
        first_entry = next(self._store.iterate(family), None) if family is Family.LOG else None
        return self._store.estimate_compaction(family, start, end, kept=first_entry[0] if first_entry else b"")

    async def has_obsolete_files(self) -> bool:
        """Return whether files from before ``compact`` still exist. RocksDB keeps a file while an iterator reads it."""
        self._obsolete = await self._run_in_thread(partial(self._store.filter_unused_files, self._obsolete))
        return bool(self._obsolete)

    async def remove_leftovers(self, erased_at: int, snapshot: int) -> None:
        """Remove the other places that may hold erased data.

        These are RocksDB's own log, the history before the erasure, snapshots before the index ``snapshot``, stores
        that are no longer in use, and what was set aside before the cleanup after this erasure.
        """

        def remove() -> None:
            self._store.empty_info_log()
            self._history.remove_before(erased_at)
            for directory in list(self._find_leftovers(erased_at, snapshot)):
                _remove_directory(directory)
            for parent in filter(Path.is_dir, (self._data, self._snapshots)):
                kv.sync_directory(parent)

        await self._run_in_thread(remove)

    def _find_leftovers(self, erased_at: int, snapshot: int) -> Iterator[Path]:
        for path in self._data.iterdir():
            if _OLD_STORE.fullmatch(path.name) and path.is_dir() and not path.samefile(self._store.path):
                yield path
        for path in self._snapshots.glob("*"):
            if is_snapshot_directory(path) and int(path.name.partition(".")[0]) < snapshot:
                yield path
        for path in {*self._data.iterdir(), *self._snapshots.glob("*")}:
            if _SET_ASIDE.fullmatch(path.name) and path.is_dir() and read_cleaned_marker(path) < erased_at:
                yield path

    async def mark_cleaned(self, erased_at: int) -> None:
        """Record durably that the cleanup after this erasure is complete."""
        await self._run_in_thread(partial(kv.replace_file, self._store.path / CLEANED_NAME, b"%d\n" % erased_at))

    async def wait_until_idle(self) -> None:
        """Wait until the purger's thread has finished its work on the store."""
        if self._working is not None:
            await asyncio.wait([self._working])

    async def _run_in_thread(self, work: Callable[[], T]) -> T:
        self._working = working = asyncio.get_running_loop().run_in_executor(None, work)
        return await asyncio.shield(working)  # a thread cannot be cancelled, so `wait_until_idle` still waits for it


class MemoryPurger:
    """An in-memory replacement for `DirectoryPurger`, for tests and the simulation."""

    def __init__(self, store: MemoryKeyValue) -> None:
        self._store = store

    def read_cleaned_index(self) -> int:
        return self._store.cleaned

    async def remove_history(self, erased_at: int) -> None:
        pass

    async def compact(self, projects: Sequence[str], require_room: Callable[[int], None]) -> None:
        require_room(kv.MANIFEST_REPLACEMENT_BYTES)
        self._store.flush()
        exits.failpoint("cleanup.compacted")

    async def has_obsolete_files(self) -> bool:
        return False

    async def remove_leftovers(self, erased_at: int, snapshot: int) -> None:
        pass

    async def mark_cleaned(self, erased_at: int) -> None:
        self._store.cleaned = erased_at

    async def wait_until_idle(self) -> None:
        pass


Purger = DirectoryPurger | MemoryPurger


def read_cleaned_marker(directory: Path) -> int:
    """Read the log index in a directory's file ``CLEANED``. Return 0 if that fails, which only repeats a cleanup."""
    try:
        return int((directory / CLEANED_NAME).read_bytes())
    except (OSError, ValueError):
        return 0


def mark_set_aside(directory: Path, cleaned: int) -> None:
    """Record that a directory which was set aside holds nothing that was erased up to the index ``cleaned``.

    The directory then stays until the next erasure. Errors are ignored, because its disk may be failing.
    """
    if cleaned and directory.is_dir():
        with suppress(OSError):
            (directory / CLEANED_NAME).write_bytes(b"%d\n" % cleaned)


def _list_compaction_ranges(projects: Sequence[str]) -> Iterator[tuple[Family, bytes | None, bytes | None]]:
    ranges = [layout.prefix_range(project) for project in projects]
    if len(ranges) > RANGES_MAX:
        ranges = [(ranges[0][0], ranges[-1][1])]
    for family in Family:
        if family in BY_PROJECT:
            yield from ((family, start, end) for start, end in ranges)
        else:
            yield family, None, None


def _remove_directory(directory: Path) -> None:
    """Remove a directory's content, and the directory too if possible. It may be a link or a mount point."""
    for path in directory.iterdir():
        if path.name != "lost+found":
            shutil.rmtree(path) if path.is_dir() and not path.is_symlink() else path.unlink()
    kv.sync_directory(directory)
    with suppress(OSError):
        directory.unlink() if directory.is_symlink() else directory.rmdir()
