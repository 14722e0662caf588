"""Keeps RocksDB from hanging in an endless loop on a damaged record.

RocksDB writes its log, and the list of its files (MANIFEST), as records in blocks of 32 KiB. Recycled log files have
record types of their own. Since version 9.3, RocksDB does not get past a record of such a type in a log that was not
recycled (facebook/rocksdb#13333), so one flipped bit in a record's type can make a node hang at its start. SWOOSH's
stores never recycle logs, so every such record is damaged. This module gives each of these records a type that RocksDB
knows to be invalid, and RocksDB then treats it like any other damaged record.
"""

import mmap
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from cluster.storage.log_records import BLOCK_BYTES, FRAGMENT_HEADER

ENDLESS_LOOP_RECORD_TYPES = frozenset({5, 6, 7, 8, 11})
INVALID_RECORD_TYPE = 12


def invalidate_records_that_hang_rocksdb(store: Path) -> None:
    """Mark as invalid each damaged record on which RocksDB would loop forever.

    Search the store's write-ahead logs and its MANIFEST, and overwrite the type of each such record. RocksDB then
    treats the record as ordinary damage, and does not hang.
    """
    for path in (*store.glob("MANIFEST-*"), *store.glob("*.log")):
        with suppress(FileNotFoundError):  # a node that has the store open removes files; RocksDB then sees its lock
            _invalidate_hanging_records_in_file(path)


def _invalidate_hanging_records_in_file(path: Path) -> None:
    if path.stat().st_size:
        with path.open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as content:
            offsets = list(_find_hanging_record_offsets(content))
        if offsets:
            with path.open("r+b") as damaged:
                for position in offsets:
                    damaged.seek(position)
                    damaged.write(bytes([INVALID_RECORD_TYPE]))


def _find_hanging_record_offsets(content: mmap.mmap) -> Iterator[int]:
    """Yield the offset of the type byte of each record in ``content`` on which RocksDB would loop forever."""
    position = 0
    end = len(content) - FRAGMENT_HEADER.size
    while position <= end:
        left = BLOCK_BYTES - position % BLOCK_BYTES
        if left < FRAGMENT_HEADER.size:  # no header fits into the rest of a block
            position += left
            continue
        _, length, kind = FRAGMENT_HEADER.unpack_from(content, position)
        if kind in ENDLESS_LOOP_RECORD_TYPES:
            yield position + FRAGMENT_HEADER.size - 1
        position += left if kind == length == 0 else FRAGMENT_HEADER.size + length
