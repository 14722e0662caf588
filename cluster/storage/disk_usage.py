"""Measures how much disk space each part of a node's data takes.

RocksDB knows the size of each family without reading the disk. The directories are listed in a thread, which reads only
the sizes of files and never touches the store. A snapshot consists mostly of hard links to the store's table files, so
each file counts once: for the store while it uses the file, and for the snapshots afterwards.
"""

import asyncio
import os
from contextlib import suppress
from enum import StrEnum
from pathlib import Path

import msgspec

from cluster.storage.kv import ColumnFamily, RocksKeyValue

_BLOCK_BYTES = 512


class DiskCategory(StrEnum):
    """Names a kind of data for which a node uses disk space."""

    RECORDS = "records"
    KEYS = "keys"
    STATE = "state"
    LOG = "log"
    SNAPSHOTS = "snapshots"
    HISTORY = "history"
    OTHER = "other"
    """Covers the store's files that belong to no other category, mainly the newest writes, which are not yet in
    RocksDB's table files.
    """


FAMILIES_BY_DISK_CATEGORY = {
    DiskCategory.RECORDS: (ColumnFamily.WAL, ColumnFamily.DECISION, ColumnFamily.SUBMISSION),
    DiskCategory.KEYS: (ColumnFamily.LEDGER,),
    DiskCategory.STATE: (
        ColumnFamily.PROJECT,
        ColumnFamily.HEAD,
        ColumnFamily.REGISTRY,
        ColumnFamily.OUTBOX,
        ColumnFamily.META,
    ),
    DiskCategory.LOG: (ColumnFamily.LOG,),
}


class DiskUsage(msgspec.Struct, frozen=True):
    """Holds the bytes on disk for each kind of data, and RocksDB's estimate of the store's size after a full
    compaction.
    """

    parts: dict[DiskCategory, int]
    live_bytes: int


async def measure_disk_usage(kv: RocksKeyValue, *, store: Path, snapshots: Path, history: Path) -> DiskUsage:
    """Measure the disk space of the store ``kv`` and of these directories. A directory need not exist."""
    sizes = {family: kv.size(family) for family in ColumnFamily}
    parts = {
        part: sum(sizes[family].tables for family in families) for part, families in FAMILIES_BY_DISK_CATEGORY.items()
    }
    of_store, of_snapshots, of_history = await asyncio.to_thread(_measure_directory_sizes, store, snapshots, history)
    other = max(0, of_store - sum(parts.values()))  # a compaction may have ended in between
    parts |= {DiskCategory.SNAPSHOTS: of_snapshots, DiskCategory.HISTORY: of_history, DiskCategory.OTHER: other}
    return DiskUsage(parts, sum(size.live for size in sizes.values()))


def _measure_directory_sizes(*directories: Path) -> list[int]:
    """Return, for each directory, the bytes that the files below it take on disk.

    A file with hard links in several directories counts only for the first of them.
    """
    counted_inodes: set[tuple[int, int]] = set()

    def measure_tree(top: Path) -> int:
        size = 0
        for directory, _, names in os.walk(top):
            for name in names:
                with suppress(OSError):  # it was deleted meanwhile
                    file = os.lstat(f"{directory}/{name}")
                    if (file.st_dev, file.st_ino) not in counted_inodes:
                        counted_inodes.add((file.st_dev, file.st_ino))
                        size += file.st_blocks * _BLOCK_BYTES
        return size

    return [measure_tree(directory) for directory in directories]
