"""Keeps the witness, a plain file beside the store that records how far the store has synced.

A write-ahead log that has lost its end looks like a shorter log with an older vote, since no later record reveals the
loss (log_damage.py). The node would then forget its promises: the votes that it gave and the entries that it
acknowledged. To detect that, every batch that syncs a promise has a number, which is written here after the sync
returns. If a store starts with a smaller number than its witness, it has lost promises.

The file has two slots, written in turn, each in its own disk sector. An interrupted write damages only one of them, and
the other is at most one batch behind. No caller waits for this file: a thread syncs it `SYNC_DELAY_SECONDS` after a
write. An old witness is harmless, it only proves less. It must never be ahead of the store, so write it only after the
store's sync has returned.
"""

import os
import struct
import threading
import zlib
from dataclasses import dataclass
from pathlib import Path

from cluster.runtime import exits
from cluster.runtime.exits import ExitCode
from cluster.storage import kv

SYNC_DELAY_SECONDS = 1.0
"""After a power cut, the witness knows of every batch that is older than this delay and two syncs of the disk."""

_SLOT_STRUCT = struct.Struct(">16sQI")  # incarnation, sequence, crc32 of both
_SECTOR_BYTES = 512


@dataclass(frozen=True, slots=True)
class SyncMark:
    """Shows how far a store has synced to disk. It is the content of the witness file beside the store.

    ``incarnation`` is the store's random id. ``sequence`` is the number of the last batch that synced a vote or an
    acknowledged log entry.
    """

    incarnation: bytes
    """Identifies the store by 16 random bytes that were drawn when the store was created."""
    sequence: int


class FileSyncMarker:
    """Keeps the witness, a file beside the store that records how far the store has synced.

    Call `create` once together with the store, and `open` at every start.
    """

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._has_unsynced_mark = threading.Event()
        self._is_closing = threading.Event()
        self._sync_thread: threading.Thread | None = None

    @classmethod
    def create(cls, path: Path) -> FileSyncMarker:
        """Create an empty witness file.

        Raise FileExistsError if there is one, because a witness without its store means that the store is lost.
        """
        witness = cls(os.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o600))
        os.ftruncate(witness._descriptor, 2 * _SECTOR_BYTES)
        witness.sync()
        kv.sync_directory(path.parent)
        return witness

    @classmethod
    def open(cls, path: Path) -> FileSyncMarker:
        """Open the witness of an existing store. Raise FileNotFoundError if it is missing."""
        try:
            return cls(os.open(path, os.O_RDWR))
        except FileNotFoundError:
            raise
        except OSError as error:
            kv.exit_on_open_error(path, error)

    def read(self) -> SyncMark | None:
        """Return the newest readable sync mark in the witness file, or None if neither of the file's two slots
        holds a readable mark.
        """
        try:
            return _decode_newest_mark(os.pread(self._descriptor, 2 * _SECTOR_BYTES, 0))
        except OSError as error:
            exits.exit_fatally(ExitCode.DISK, "witness read failed", error=str(error))

    def write(self, mark: SyncMark) -> None:
        try:
            os.pwrite(self._descriptor, _encode_sync_mark(mark), (mark.sequence % 2) * _SECTOR_BYTES)
        except OSError as error:
            exits.exit_fatally(ExitCode.DISK, "witness write failed", error=str(error))
        if self._sync_thread is None:
            self._sync_thread = threading.Thread(target=self._sync_after_writes, daemon=True)
            self._sync_thread.start()
        if not self._has_unsynced_mark.is_set():  # setting it takes a lock
            self._has_unsynced_mark.set()

    def _sync_after_writes(self) -> None:
        while self._has_unsynced_mark.wait() and not self._is_closing.wait(SYNC_DELAY_SECONDS):
            self._has_unsynced_mark.clear()
            self.sync()
            if self._is_closing.is_set():  # its signal may just have been cleared
                return

    def sync(self) -> None:
        kv.sync_descriptor(self._descriptor)

    def close(self) -> None:
        if self._sync_thread is not None:
            self._is_closing.set()
            self._has_unsynced_mark.set()
            self._sync_thread.join()
        self.sync()
        os.close(self._descriptor)


class MemorySyncMarker:
    """Remembers in memory how far a store has synced, for tests and the simulator.

    It has no thread that syncs it, so a simulated power cut may leave a much older mark than a real one.
    """

    def __init__(self) -> None:
        self._mark: SyncMark | None = None
        self._durable_mark: SyncMark | None = None

    def read(self) -> SyncMark | None:
        return self._mark

    def write(self, mark: SyncMark) -> None:
        self._mark = mark

    def sync(self) -> None:
        self._durable_mark = self._mark

    def close(self) -> None:
        self.sync()

    def forget_unsynced_marks(self) -> None:
        """Lose what a power cut may lose."""
        self._mark = self._durable_mark


Witness = FileSyncMarker | MemorySyncMarker
"""Stores the last ``SyncMark``."""


def read_sync_mark(path: Path) -> SyncMark | None:
    """Return the mark in a stopped node's witness file, or None if the file is missing or unreadable."""
    try:
        return _decode_newest_mark(path.read_bytes())
    except OSError:
        return None


def _decode_newest_mark(content: bytes) -> SyncMark | None:
    slots = (content[start : start + _SLOT_STRUCT.size] for start in (0, _SECTOR_BYTES))
    marks = [mark for mark in map(_decode_sync_mark, slots) if mark is not None]
    return max(marks, key=lambda mark: mark.sequence, default=None)


def _encode_sync_mark(mark: SyncMark) -> bytes:
    body = _SLOT_STRUCT.pack(mark.incarnation, mark.sequence, 0)[:-4]
    return body + zlib.crc32(body).to_bytes(4)


def _decode_sync_mark(raw: bytes) -> SyncMark | None:
    if len(raw) != _SLOT_STRUCT.size:
        return None
    incarnation, sequence, crc = _SLOT_STRUCT.unpack(raw)
    return SyncMark(incarnation, sequence) if crc == zlib.crc32(raw[:-4]) and sequence > 0 else None
