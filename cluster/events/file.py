"""Stores a history of events in a file that may be lost or damaged at any time.

Each line has a checksum, so damage costs only the lines that it touches. The first line is overwritten in place, and
says when the node was last running. Nothing is synced, and a thread does the writing, so a slow or full disk never
holds up the node.
"""

import os
import threading
import zlib
from pathlib import Path
from queue import SimpleQueue
from typing import NamedTuple, Protocol

import structlog

from cluster.runtime.durable import replace_file_atomically

EVENTS_FILE_NAME = "events.log"
FILE_BYTES_MAX = 4 << 20
CLOSE_SECONDS = 1.0
"""A process that is ending waits this long for its last events to be written."""

_log = structlog.get_logger(__name__)


def add_checksum(body: bytes) -> bytes:
    """Return the line that stores ``body``."""
    return b"%08x %b\n" % (zlib.crc32(body), body)


def verify_checksum(line: bytes) -> bytes | None:
    """Return the body of a line, or None if the line is damaged."""
    body = line.partition(b" ")[2]
    return body if add_checksum(body) == line + b"\n" else None


class FileUpdate(NamedTuple):
    """Holds a new first line of unchanged length, and lines that either follow or replace the others."""

    header: bytes
    lines: bytes
    replaces: bool


class EventFile(Protocol):
    """Stores the lines of a history. No method raises an error of the disk."""

    is_busy: bool
    has_failed: bool
    """The last update may be missing, so the next one must replace the file."""
    last_error: str

    def read(self) -> bytes: ...

    def write(self, update: FileUpdate) -> None: ...

    def close(self) -> None: ...


class DiskEventFile:
    """Writes the file in a thread, which never keeps the process from ending."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self.is_busy = False
        self.has_failed = False
        self.last_error = ""
        self._updates: SimpleQueue[FileUpdate | None] = SimpleQueue()
        self._thread = threading.Thread(target=self._write_until_closed, name="events", daemon=True)
        self._thread.start()

    def read(self) -> bytes:
        try:
            with self._path.open("rb") as file:
                return file.read(2 * FILE_BYTES_MAX)
        except FileNotFoundError:
            return b""
        except OSError as error:
            _log.warning("events not read", reason=str(error))
            return b""

    def write(self, update: FileUpdate) -> None:
        self.is_busy = True
        self._updates.put(update)

    def close(self) -> None:
        self._updates.put(None)
        self._thread.join(CLOSE_SECONDS)

    def _write_until_closed(self) -> None:
        while (update := self._updates.get()) is not None:
            try:
                if update.replaces:
                    self._replace(update)
                else:
                    self._append(update)
            except OSError as error:
                self.last_error = str(error)
                self.has_failed = True
            else:
                self.has_failed = False
            self.is_busy = False

    def _append(self, update: FileUpdate) -> None:
        with self._path.open("r+b") as file:
            file.write(update.header)
            file.seek(0, os.SEEK_END)
            file.write(update.lines)

    def _replace(self, update: FileUpdate) -> None:
        with replace_file_atomically(self._path, sync=False) as draft:
            draft.touch(0o600)
            draft.write_bytes(update.header + update.lines)


class MemoryEventFile:
    """Replaces `DiskEventFile` in simulations."""

    def __init__(self) -> None:
        self.content = bytearray()
        self.is_busy = False
        self.has_failed = False
        self.last_error = ""

    def read(self) -> bytes:
        return bytes(self.content)

    def write(self, update: FileUpdate) -> None:
        if update.replaces:
            self.content.clear()
        self.content[: len(update.header)] = update.header
        self.content += update.lines

    def close(self) -> None:
        pass
