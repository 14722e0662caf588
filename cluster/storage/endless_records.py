"""Keeps RocksDB from reading one damaged record for ever.

RocksDB writes its log, and the list of its files (MANIFEST), as records in blocks of 32 KiB. Recycled log files have
record types of their own. Since version 9.3, RocksDB does not get past such a record in a log that was not recycled
(facebook/rocksdb#13333), so one flipped bit in a type can let a node hang at its start. Our stores never recycle logs.
So each such record is damage, and gets a type that RocksDB knows to be wrong: it then treats the record like any other
damaged one.
"""

from __future__ import annotations

import mmap
import struct
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

ENDLESS = frozenset({5, 6, 7, 8, 11})
WRONG = 12
BLOCK = 32_768
_HEADER = struct.Struct("<IHB")  # checksum, length, type


def invalidate_endless_records(store: Path) -> None:
    """Give an invalid type to each record that RocksDB would read for ever, in a store's logs and its MANIFEST."""
    for path in (*store.glob("MANIFEST-*"), *store.glob("*.log")):
        with suppress(FileNotFoundError):  # a node that has the store open removes files; RocksDB then sees its lock
            _invalidate_in_file(path)


def _invalidate_in_file(path: Path) -> None:
    if path.stat().st_size:
        with path.open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as content:
            offsets = list(_find_endless_records(content))
        if offsets:
            with path.open("r+b") as damaged:
                for position in offsets:
                    damaged.seek(position)
                    damaged.write(bytes([WRONG]))


def _find_endless_records(content: mmap.mmap) -> Iterator[int]:
    """Yield the offset of the type byte of each record that RocksDB would read for ever."""
    position, end = 0, len(content) - _HEADER.size
    while position <= end:
        left = BLOCK - position % BLOCK
        if left < _HEADER.size:  # no header fits into the rest of a block
            position += left
            continue
        _, length, kind = _HEADER.unpack_from(content, position)
        if kind in ENDLESS:
            yield position + _HEADER.size - 1
        position += left if kind == length == 0 else _HEADER.size + length
