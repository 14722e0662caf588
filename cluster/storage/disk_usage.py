"""Measures what takes the disk of a node.

RocksDB knows the size of each family without reading the disk. The directories are listed in a thread, which reads only
the sizes of files and never touches the store. A snapshot consists mostly of hard links to the store's table files, so
each file counts once: for the store while it uses the file, and for the snapshots afterwards.
"""

from __future__ import annotations

import asyncio
import os
from contextlib import suppress
from enum import StrEnum
from pathlib import Path

import msgspec

from cluster.storage.kv import Family, RocksKeyValue

_BLOCK_BYTES = 512


class Part(StrEnum):
    """What a node uses its disk for."""

    RECORDS = "records"
    KEYS = "keys"
    STATE = "state"
    LOG = "log"
    SNAPSHOTS = "snapshots"
    HISTORY = "history"
    OTHER = "other"
    """The rest of the store, above all the newest writes, which are not yet in table files."""


FAMILIES = {
    Part.RECORDS: (Family.WAL, Family.DECISION, Family.SUBMISSION),
    Part.KEYS: (Family.LEDGER,),
    Part.STATE: (Family.PROJECT, Family.HEAD, Family.REGISTRY, Family.OUTBOX, Family.META),
    Part.LOG: (Family.LOG,),
}


class DiskUsage(msgspec.Struct, frozen=True):
    """The bytes of each part, and RocksDB's estimate of the store's size after a full compaction."""

    parts: dict[Part, int]
    live_bytes: int


async def measure(kv: RocksKeyValue, *, store: Path, snapshots: Path, history: Path) -> DiskUsage:
    """What the store ``kv`` and these directories take. A directory need not exist."""
    sizes = {family: kv.size(family) for family in Family}
    parts = {part: sum(sizes[family].tables for family in families) for part, families in FAMILIES.items()}
    of_store, of_snapshots, of_history = await asyncio.to_thread(_sizes, store, snapshots, history)
    other = max(0, of_store - sum(parts.values()))  # a compaction may have ended in between
    parts |= {Part.SNAPSHOTS: of_snapshots, Part.HISTORY: of_history, Part.OTHER: other}
    return DiskUsage(parts, sum(size.live for size in sizes.values()))


def _sizes(*directories: Path) -> list[int]:
    """The bytes that the files below each directory take. A file with several names counts for the first."""
    seen: set[tuple[int, int]] = set()

    def size_of(top: Path) -> int:
        size = 0
        for directory, _, names in os.walk(top):
            for name in names:
                with suppress(OSError):  # it was deleted meanwhile
                    file = os.lstat(f"{directory}/{name}")
                    if (file.st_dev, file.st_ino) not in seen:
                        seen.add((file.st_dev, file.st_ino))
                        size += file.st_blocks * _BLOCK_BYTES
        return size

    return [size_of(directory) for directory in directories]
