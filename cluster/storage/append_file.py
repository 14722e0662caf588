"""Appends lines durably to a file, for an outbox whose sink is a file.

When `append_lines` returns, its lines and all earlier lines are on disk. After a crash, the next `append_lines` cuts
off a half-written last line; the caller was never told that this line was stored, and writes it again. The file is
opened anew for each write, so it may be moved away while the node runs. A file that would grow beyond its size limit is
renamed to `NAME.1`, which replaces any earlier file of that name. A failed write raises an exception and never ends the
process, because the failure says nothing about the node's own store.

A thread does the disk work and touches only this file. `MemoryLineAppender` does the same in memory, without a thread.
"""

import asyncio
import os
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO

from cluster.runtime import durable, system
from cluster.runtime.paths import exists

_SEARCH_CHUNK_BYTES = 64 << 10


class FileLineAppender:
    """Appends lines durably to a file on disk, using a thread."""

    def __init__(self, path: Path, bytes_max: int = 0) -> None:
        """Create the appender. The file is rotated when it would exceed ``bytes_max``; 0 means never."""
        self._path = path
        self._bytes_max = bytes_max
        self._working: asyncio.Future[None] | None = None

    async def append(self, lines: bytes) -> None:
        """Append whole lines durably. A cancelled write still runs to its end, and the next write waits for it.

        Raises:
            OSError: the lines may or may not be stored.
        """
        if self._working is not None:
            await asyncio.wait([self._working])
        self._working = asyncio.get_running_loop().run_in_executor(
            None, append_lines, self._path, lines, self._bytes_max
        )
        self._working.add_done_callback(lambda done: done.cancelled() or done.exception())  # or asyncio logs it
        await asyncio.shield(self._working)


class MemoryLineAppender:
    """Keeps appended lines in memory, and replaces `FileLineAppender` in tests.

    It can simulate a power cut during a write.
    """

    def __init__(self) -> None:
        self.content = b""

    async def append(self, lines: bytes) -> None:
        """Append whole lines, after cutting off a half-written last line."""
        self.content = self.content[: self.content.rfind(b"\n") + 1] + lines

    def simulate_power_cut(self, size: int) -> None:
        """Simulate a power cut after which only the first ``size`` bytes are on the disk."""
        self.content = self.content[:size]


LineAppender = FileLineAppender | MemoryLineAppender
"""Appends lines to a file on disk or in memory."""


def append_lines(path: Path, lines: bytes, bytes_max: int = 0) -> None:
    """Append whole lines durably to the file, in the calling thread. Rotate it if it would exceed ``bytes_max``."""
    path = path.resolve()  # a symbolic link stays, and its target is rotated
    if bytes_max and exists(path) and path.stat().st_size + len(lines) > bytes_max:
        _rotate_file(path)
    with open(os.open(path, os.O_RDWR | os.O_CREAT, 0o640), "r+b", buffering=0) as file:
        end = _find_end_of_last_complete_line(file)
        file.truncate(end)
        file.seek(end)
        try:
            _write_all(file, lines)
            system.sync_to_disk(file.fileno())
            if end == 0:  # the file may be new
                durable.sync_directory(path.parent)
        except OSError:
            with suppress(OSError):
                file.truncate(end)  # after a failed sync, these bytes may or may not be on disk
            raise


def _rotate_file(path: Path) -> None:
    """Rename the file to `NAME.1`, keeping only its complete lines."""
    with path.open("r+b") as file:
        file.truncate(_find_end_of_last_complete_line(file))
    path.replace(path.with_name(f"{path.name}.1"))


def _write_all(file: BinaryIO, data: bytes) -> None:
    rest = memoryview(data)
    while rest:
        rest = rest[file.write(rest) :]


def _find_end_of_last_complete_line(file: BinaryIO) -> int:
    """Return the offset just after the file's last line feed, or 0 if it has none."""
    end = file.seek(0, os.SEEK_END)
    while end > 0:
        start = max(0, end - _SEARCH_CHUNK_BYTES)
        file.seek(start)
        found = file.read(end - start).rfind(b"\n")
        if found >= 0:
            return start + found + 1
        end = start
    return 0
