"""Searches files for a planted text, as somebody would who has the disk.

RocksDB's interface hides deleted and overwritten rows. So this decompresses every block of a table file by itself.
"""

import gzip
import zlib
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

PLANTED = "zq7planted4wombat9kx2vj"
"""It is a valid id of a task, and a valid idempotency key."""
_END = PLANTED[-14:].encode()
"""A table file leaves out the beginning that a key shares with the one before it."""
_FORMS = (_END, _END.hex().encode(), _END.hex().upper().encode())
_SNAPPY = b"\x01"
"""The byte after a block of a table file that is compressed with Snappy."""


def is_in(data: bytes) -> bool:
    """Whether the text is there, plain or in hexadecimal."""
    return any(form in data for form in _FORMS)


def files_with_it(directory: Path) -> list[str]:
    """The files below a directory that have the text. A running node may delete some meanwhile."""
    found = []
    for path in sorted(directory.rglob("*")):
        with suppress(FileNotFoundError, IsADirectoryError):
            if any(map(is_in, _contents(path))):
                found.append(str(path.relative_to(directory)))
    return found


def _contents(path: Path) -> Iterator[bytes]:
    data = path.read_bytes()
    yield path.name.encode()
    yield data
    if data.startswith(b"\x1f\x8b"):
        try:
            yield gzip.decompress(data)
        except EOFError:  # a draft
            yield zlib.decompressobj(wbits=31).decompress(data)
    if path.suffix == ".sst":
        yield from _snappy_blocks(data)


def _snappy_blocks(data: bytes) -> Iterator[bytes]:
    """Try every offset, so that nothing depends on the file's index."""
    at = 0
    while at < len(data):
        try:
            block, end = _unsnap(data, at)
        except ValueError, IndexError:
            at += 1
            continue
        yield block
        at = end if len(block) > 64 else at + 1


def _unsnap(data: bytes, at: int) -> tuple[bytes, int]:
    """The block that begins at an offset, and where it ends. Raises ValueError or IndexError if none begins there."""
    size = 0
    for shift in (0, 7, 14, 21):
        size = size | (data[at] & 0x7F) << shift
        at = at + 1
        if data[at - 1] < 0x80:
            break
    block = bytearray()
    while len(block) < size:
        kind = data[at] & 3
        number = data[at] >> 2
        at = at + 1
        if kind == 0:
            if number >= 60:
                number, at = int.from_bytes(data[at : at + number - 59], "little"), at + number - 59
            if len(block) + number >= size:
                raise ValueError
            block += data[at : at + number + 1]
            at += number + 1
            continue
        width = (1, 2, 4)[kind - 1]
        back = int.from_bytes(data[at : at + width], "little")
        at = at + width
        length, back = ((number & 7) + 4, back | number >> 3 << 8) if kind == 1 else (number + 1, back)
        if not 0 < back <= len(block):
            raise ValueError
        start = len(block) - back
        block += (block[start : start + length] * (length // back + 1))[:length]
    if not size or len(block) != size or data[at : at + 1] != _SNAPPY:
        raise ValueError
    return bytes(block), at
