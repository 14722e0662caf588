"""Reads the records of RocksDB's write-ahead logs and of its MANIFEST, also those that follow a damaged record.

Both kinds of file consist of blocks of 32 KiB. A record that does not fit into its block is split into fragments, and
each fragment has a header with a checksum. RocksDB itself stops at the first bad fragment. This module never writes.
"""

import errno
import os
import re
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import google_crc32c

BLOCK_BYTES = 32_768
FRAGMENT_HEADER = struct.Struct("<IHB")  # checksum, length, type
_WHOLE, _FIRST, _MIDDLE, _LAST = range(1, 5)
_RECORD_START_TYPE_REGEX = re.compile(b"[%c%c]" % (_WHOLE, _FIRST))
_PAGE_BYTES = 4_096
_CHECKSUM_MASK = 0xA282EAD8


class LogRecord(NamedTuple):
    """Holds an intact record. ``follows_damage`` is true if unreadable bytes come right before it."""

    content: bytes
    end_offset: int
    follows_damage: bool


def read_intact_records(path: Path) -> Iterator[LogRecord]:
    """Yield the records of a file whose checksums are right, in order."""
    fragments: list[bytes] = []
    follows_damage = False
    expected_offset = 0
    for offset, kind, content in _read_intact_fragments(path):
        continues_record = kind in (_MIDDLE, _LAST)
        has_skipped_bytes = offset - expected_offset >= FRAGMENT_HEADER.size  # fewer bytes only fill up a block
        expected_offset = offset + FRAGMENT_HEADER.size + len(content)
        if has_skipped_bytes or continues_record != bool(fragments):
            follows_damage = True
            fragments.clear()
            if continues_record:
                continue
        fragments.append(content)
        if kind in (_WHOLE, _LAST):
            yield LogRecord(b"".join(fragments), expected_offset, follows_damage)
            follows_damage = False
            fragments.clear()


def _read_intact_fragments(path: Path) -> Iterator[tuple[int, int, bytes]]:
    """Yield the offset, the type and the content of each intact fragment."""
    with path.open("rb") as file:
        for number, block in enumerate(iter(lambda: file.read(BLOCK_BYTES), b"")):
            position = 0
            while (start := position + FRAGMENT_HEADER.size) <= len(block):
                checksum, length, kind = FRAGMENT_HEADER.unpack_from(block, position)
                end = start + length
                if end <= len(block) and checksum == _compute_checksum(block[start - 1 : end]):
                    yield number * BLOCK_BYTES + position, kind, block[start:end]
                    position = end
                elif candidate := _RECORD_START_TYPE_REGEX.search(block, start):  # the length may be wrong too
                    position = candidate.end() - FRAGMENT_HEADER.size
                else:
                    break


def read_without_block_headers(path: Path) -> bytes:
    """Return a file without the header at the start of each block, so that each record's content is in one piece.

    No checksum is verified.
    """
    pieces: list[bytes] = []
    with path.open("rb", buffering=0) as file:
        for start in range(0, path.stat().st_size, BLOCK_BYTES):
            pieces += _read_pages(file.fileno(), start + FRAGMENT_HEADER.size, start + BLOCK_BYTES)
    return b"".join(pieces)


def _read_pages(descriptor: int, start: int, end: int) -> Iterator[bytes]:
    """Yield the bytes from ``start`` to ``end`` page by page, with zeros for a page that the disk cannot read."""
    while start < end:
        size = _PAGE_BYTES - start % _PAGE_BYTES
        try:
            yield os.pread(descriptor, size, start)
        except OSError as error:
            if error.errno != errno.EIO:
                raise
            yield bytes(size)
        start += size


def decode_varint(encoded: bytes) -> int:
    return sum((byte & 0x7F) << (7 * place) for place, byte in enumerate(encoded))


def _compute_checksum(type_and_content: bytes) -> int:
    crc: int = google_crc32c.value(type_and_content)
    return ((crc >> 15 | crc << 17) + _CHECKSUM_MASK) & 0xFFFFFFFF
