"""Reads from RocksDB's MANIFEST which write-ahead logs a store needs, and how far its tables have got ahead of them.

Each record of that file is a list of fields that begin with a tag (db/version_edit.cc). This module never writes.
"""

import re
from collections.abc import Iterator
from contextlib import suppress
from itertools import takewhile
from pathlib import Path
from typing import NamedTuple

from cluster.storage.log_records import decode_varint, read_intact_records

_NEXT_LOG_TAG = 2
_OLDEST_LOG_TAG = 10
_NUMBER_TAGS = frozenset({_NEXT_LOG_TAG, 3, 4, 9, 203, _OLDEST_LOG_TAG})
"""A record begins with these fields, each of which is one number."""
_NEW_TABLE_TAG = 103
_END_OF_TABLE_TAG = 1
_VARINT_REGEX = re.compile(rb"[\x80-\xff]*[\x00-\x7f]")


class ManifestRecord(NamedTuple):
    """Describes the record at ``offset``. A number that the record lacks is 0.

    The store needs no log before ``oldest_log``. The record of a flush says that one column family needs no log before
    ``next_log``, because its new tables hold its writes up to the sequence number ``flushed_sequence``.
    """

    offset: int
    oldest_log: int
    next_log: int
    flushed_sequence: int


def read_manifest_records(manifest: Path) -> Iterator[ManifestRecord]:
    """Yield the records up to the first damaged one."""
    offset = 0
    for record in takewhile(lambda each: not each.follows_damage, read_intact_records(manifest)):
        numbers = dict(_FieldReader(record.content).read_fields())
        tags = (_OLDEST_LOG_TAG, _NEXT_LOG_TAG, _NEW_TABLE_TAG)
        yield ManifestRecord(offset, *(numbers.get(tag, 0) for tag in tags))
        offset = record.end_offset


class _FieldReader:
    def __init__(self, content: bytes) -> None:
        self._content = content
        self._position = 0

    def read_fields(self) -> Iterator[tuple[int, int]]:
        """Yield tags and numbers up to the first unknown tag. For tables, yield the highest sequence number so far."""
        highest = 0
        with suppress(EOFError):
            while (tag := self._read_number()) in _NUMBER_TAGS:
                yield tag, self._read_number()
            while tag == _NEW_TABLE_TAG:
                highest = max(highest, self._read_last_sequence_of_table())
                yield tag, highest
                tag = self._read_number()

    def _read_last_sequence_of_table(self) -> int:
        _level, _number, _size = self._read_number(), self._read_number(), self._read_number()
        self._skip_string()  # the first key
        self._skip_string()  # the last key
        _first_sequence, last_sequence = self._read_number(), self._read_number()
        while self._read_number() != _END_OF_TABLE_TAG:
            self._skip_string()
        return last_sequence

    def _read_number(self) -> int:
        found = _VARINT_REGEX.match(self._content, self._position)
        if found is None:
            raise EOFError
        self._position = found.end()
        return decode_varint(found[0])

    def _skip_string(self) -> None:
        length = self._read_number()
        self._position += length
