"""Tells a damaged write-ahead log from a torn write, before RocksDB opens the store and drops the rest of the log.

Unsynced batches may reach the disk in any order, so intact batches after a gap prove nothing. Therefore the store
appends a *sync record* after each sync, with the sequence number up to which the log is durable. A gap is damage only
if a later sync record covers it (Alagappan et al., "Protocol-Aware Recovery for Consensus-Based Storage", FAST 2018).

A sync record reaches the disk with the next sync. So the loss of the log's end looks like a torn write, and only the
witness can reveal it (sync_marker.py). A sync record puts a row and deletes it again, so no reader ever sees the row.

A missing file is a gap like any other. On btrfs, RocksDB does not sync the directory after it has created a log
(facebook/rocksdb#8903), so a power cut may remove a log that has never been synced.

Column families are flushed one by one, and RocksDB syncs a log before it flushes any of it. So a table counts as a sync
record too. Cutting a log before the writes that a table holds would leave some column families ahead of the others.
"""

import os
import re
import struct
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

from cluster.runtime import system
from cluster.runtime.paths import exists, glob
from cluster.storage.log_records import read_intact_records
from cluster.storage.manifest_records import ManifestRecord, read_manifest_records

SYNC_RECORD_KEY = b"synced"
SEQUENCE_BYTES = 8
_BATCH_HEADER = struct.Struct("<QI")  # sequence number of the first operation, number of operations
_SYNC_RECORD_REGEX = re.compile(rb"\x05.\x06synced\x08(?P<sequence>.{8})\x04.\x06synced", re.DOTALL)
"""Matches a put and a deletion, each with its type, its column family, and the lengths of its strings."""


class LogPosition(NamedTuple):
    """Names a byte of a write-ahead log file."""

    file: Path
    offset: int


class LoggedBatch(NamedTuple):
    """Describes an intact batch. A sync record says that the log was durable up to ``synced_sequence``."""

    sequences: range
    end: LogPosition
    follows_damage: bool = False
    synced_sequence: int = 0


class LogGap(NamedTuple):
    """Says where the intact part of a log ends although batches follow, and how many syncs have covered the gap.

    ``intact_sequence`` is the last sequence number before the gap, or 0 if the gap is at the beginning.
    """

    start: LogPosition
    later_syncs: int
    intact_sequence: int

    @property
    def is_damage(self) -> bool:
        return self.later_syncs > 0

    def describe(self) -> str:
        file, offset = self.start
        if not exists(file):
            return f"the write-ahead log {file.name} is missing, or the MANIFEST is damaged"
        return f"the write-ahead log {file.name} is damaged at byte {offset}"


def find_log_gap(store: Path) -> LogGap | None:
    """Return the first gap in the write-ahead logs of a closed store, if there is one."""
    files = _list_needed_logs(store)
    if not files:
        return None
    flushed = max((each.flushed_sequence for each in _list_flushes_from(files[0])), default=0)
    return find_first_gap(_read_batches(files, flushed), LogPosition(files[0], 0))


def find_first_gap(batches: Iterable[LoggedBatch], start: LogPosition) -> LogGap | None:
    """Return the first gap among the intact ``batches`` of a log that begins at ``start``, if there is one."""
    remaining = iter(batches)
    previous: LoggedBatch | None = None
    for batch in remaining:
        if batch.follows_damage or (previous is not None and batch.sequences.start > previous.sequences.stop):
            lost_sequence = max(1, batch.sequences.start - 1) if previous is None else previous.sequences.stop
            later_syncs = sum(each.synced_sequence >= lost_sequence for each in (batch, *remaining))
            if previous is None:
                return LogGap(start, later_syncs, 0)
            return LogGap(previous.end, later_syncs, previous.sequences.stop - 1)
        previous = batch
    return None


def drop_batches_after(gap: LogGap) -> None:
    """Cut the logs at a gap. RocksDB would overlook a gap between two files, and apply the batches after it."""
    first = gap.start.file
    for path in reversed(list_logs(first.parent, int(first.stem))):
        with path.open("r+b") as file:
            file.truncate(gap.start.offset if path == first else 0)
            system.sync_to_disk(file.fileno())


def forget_tables_after(gap: LogGap) -> None:
    """Cut the MANIFEST of a damaged store's copy before the first flush of writes that follow the gap."""
    store = gap.start.file.parent
    for flush in _list_flushes_from(_list_needed_logs(store)[0]):
        if flush.flushed_sequence > gap.intact_sequence:
            os.truncate(_find_manifest(store), flush.offset)
            return


def _list_flushes_from(oldest_log: Path) -> list[ManifestRecord]:
    """List the flushes of writes that are also in the logs which the store still needs."""
    records = read_manifest_records(_find_manifest(oldest_log.parent))
    return [each for each in records if each.next_log > int(oldest_log.stem)]


def _read_batches(files: list[Path], flushed_sequence: int) -> Iterator[LoggedBatch]:
    """Yield the intact batches, and then a sync record that stands for the tables."""
    has_batches = False
    follows_empty_file = False  # RocksDB begins another file only after it has written to the previous one
    for file in files:
        is_empty = True
        for record in read_intact_records(file) if exists(file) else ():
            if len(record.content) < _BATCH_HEADER.size:
                continue
            is_empty = False
            has_batches = True
            first, count = _BATCH_HEADER.unpack_from(record.content)
            sync_record = _SYNC_RECORD_REGEX.fullmatch(record.content, _BATCH_HEADER.size)
            yield LoggedBatch(
                range(first, first + count),
                LogPosition(file, record.end_offset),
                record.follows_damage or follows_empty_file,
                int.from_bytes(sync_record["sequence"]) if sync_record else 0,
            )
        follows_empty_file = is_empty
    if flushed_sequence:
        following = range(flushed_sequence + 1, flushed_sequence + 1)
        yield LoggedBatch(following, LogPosition(files[-1], 0), not has_batches, flushed_sequence)


def list_logs(store: Path, oldest: int = 0) -> list[Path]:
    """List the write-ahead logs from the number ``oldest`` on, in order."""
    by_number = {int(file.stem): file for file in glob(store, "*.log") if file.stem.isdecimal() and exists(file)}
    return [by_number[number] for number in sorted(by_number) if number >= oldest]


def _list_needed_logs(store: Path) -> list[Path]:
    """List the logs whose batches are not all in table files yet, oldest first.

    The oldest one is listed even if it is not there. Then either that file is lost, or the MANIFEST has lost the
    records about the tables that replaced the file. RocksDB notices neither.
    """
    manifest = _find_manifest(store)
    if manifest not in glob(store, "MANIFEST-*[0-9]"):
        return []  # RocksDB refuses the store, and changes nothing
    numbers = _read_possible_numbers_of_oldest_log(manifest)
    files = list_logs(store, numbers.start)
    was_opened = any(glob(store, "IDENTITY"))  # a snapshot of an early release has no log
    if was_opened and not any(int(file.stem) in numbers for file in files):
        return [store / f"{numbers.start:06}.log", *files]
    return files


def _read_possible_numbers_of_oldest_log(manifest: Path) -> range:
    """A flush records the exact number. A start records only a lower bound, but creates its log before its MANIFEST."""
    oldest = max((record.oldest_log for record in read_manifest_records(manifest)), default=0)
    manifest_number = int(manifest.name.removeprefix("MANIFEST-"))
    return range(oldest, max(oldest + 1, manifest_number))


def _find_manifest(store: Path) -> Path:
    return store / (store / "CURRENT").read_text(encoding="ascii", errors="replace").strip()
