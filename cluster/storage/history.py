"""Keeps the log entries that the Raft log no longer has, so that earlier states can be reconstructed.

```text
history/
  0-0/                      a part: it begins with the state after entry 0, which has the stamp 0
    state.gz                every project and every fact in that state
    9120-1760840625123456.gz    the entries that follow, up to 9120, which has this stamp (µs)
    17033-1760840690654321.gz   the entries after 9120, up to 17033
  17033-1760840690654321/   the next part
```

A file gets its name only when it is complete. An earlier state is the one at the beginning of a part, with the entries
after it applied. So a new part begins when the last one has grown as large as a state, and old parts can be removed
whole.

The files are written by the process that checks snapshots, never by the node itself, which only removes them after an
erasure. A backup has a copy of them, and so does the cluster that is restored from it. This module does not apply
entries.
"""

from __future__ import annotations

import fcntl
import gzip
import os
import re
import shutil
import zlib
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from cluster.runtime import durable
from cluster.storage import kv
from cluster.storage.store import Store
from swoosh import canonical
from swoosh.errors import DECODE_OR_DEPTH_ERRORS, CorruptDataError
from swoosh.machine import Position
from swoosh.state import Row

FORMAT = 1
DIRECTORY = "history"
"""Its name in a node's data directory."""
STATE = "state"
SUFFIX = ".gz"
PART_BYTES_MIN = 8 << 20
"""A part takes at least this many bytes of entries: reading them takes about a second."""
DAY_US = 86_400_000_000
LENGTH_BYTES = 4
_MARK = re.compile(r"(\d+)-(\d+)")
_FILE = re.compile(rf"{_MARK.pattern}/({STATE}|{_MARK.pattern}){re.escape(SUFFIX)}")

HistoryEntry = tuple[int, int, bytes | None]
"""Index, term and data of a log entry. The data of one of Raft's own no-ops is None."""


class HistoryLimits(NamedTuple):
    """The limits of the history: its size in bytes, and the microseconds between its oldest and newest entry."""

    size: int = 1 << 30
    age_us: int = 3_650 * DAY_US


LIMITS = HistoryLimits()


class LogMark(msgspec.Struct, frozen=True, order=True):
    """A position in the log: the index of an entry, and the newest timestamp up to it in microseconds."""

    index: int
    stamp_us: int

    def __str__(self) -> str:
        return f"{self.index}-{self.stamp_us}"


class HistoryPart(NamedTuple):
    """One directory of the history. It holds a state, and files with the entries up to each position in ``logs``."""

    path: Path
    begin: LogMark
    logs: tuple[LogMark, ...]

    @property
    def end(self) -> LogMark:
        """The position of the last log entry in this part."""
        return self.logs[-1] if self.logs else self.begin

    @property
    def size(self) -> int:
        """The bytes that this part's files take on disk."""
        return sum(file.stat().st_size for file in self.path.iterdir())


class StateHeader(msgspec.Struct, frozen=True):
    """The start of a history's state file: the position of the state in the log, and all facts."""

    position: Position
    facts: tuple[bytes, ...]


class History:
    """The old log entries and states of a node, stored in parts in a directory that need not exist yet."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory

    def parts(self) -> list[HistoryPart]:
        """Return all complete parts of the history, oldest first."""
        parts = (
            HistoryPart(path, begin, tuple(sorted(filter(None, map(_parse_mark, path.iterdir())))))
            for path in (self.directory.iterdir() if self.directory.is_dir() else ())
            if (begin := _parse_mark(path)) is not None and (path / (STATE + SUFFIX)).exists()
        )
        return sorted(parts, key=lambda part: part.begin)

    # --- writing ------------------------------------------------------------------------------------------------------

    def start_part(self, store: Store) -> None:
        """Start a new part of the history with the current state of a store."""
        position = store.position()
        path = self.directory / str(LogMark(position.index, position.stamp_us))
        path.mkdir(parents=True, exist_ok=True)
        with _open_for_writing(path / (STATE + SUFFIX)) as file:
            file.write(encode_frame(StateHeader(position, tuple(map(canonical.encode, store.facts())))))
            for name, _ in store.projects():
                file.write(encode_frame(name))
                file.write(encode_frame(store.rows(name)))
        kv.sync_directory(self.directory)

    def append_entries(self, entries: Iterable[HistoryEntry], upto: Position) -> None:
        """Write the entries that follow the newest one, up to ``upto``, to a new file in the newest part."""
        with _open_for_writing(self.parts()[-1].path / f"{LogMark(upto.index, upto.stamp_us)}{SUFFIX}") as file:
            for entry in entries:
                file.write(encode_frame(entry))

    def needs_new_part(self) -> bool:
        """Return whether the newest part has so many entries that the next ones need a new part."""
        part = self.parts()[-1]
        state = (part.path / (STATE + SUFFIX)).stat().st_size
        return part.size - state > max(PART_BYTES_MIN, state)

    def prune(self, size: int, since_us: int) -> None:
        """Remove the oldest parts while the history exceeds ``size`` bytes, or while they end before ``since_us``.

        The newest part always stays, and nothing is removed while `prevent_removal` is in effect. What a killed process
        had begun to write or to remove is removed as well.
        """
        parts = self.parts()
        total = sum(part.size for part in parts)
        with suppress(BlockingIOError), self._lock_directory(fcntl.LOCK_EX | fcntl.LOCK_NB):
            for path in filter(_parse_mark, self.directory.iterdir()):
                if not (path / (STATE + SUFFIX)).exists():
                    shutil.rmtree(path, ignore_errors=True)
            for draft in self.directory.glob(f"*/*{durable.DRAFT_SUFFIX}"):
                draft.unlink()
            for part in parts[:-1]:
                if total <= size and part.end.stamp_us >= since_us:
                    return
                total -= part.size
                (part.path / (STATE + SUFFIX)).unlink()  # first: without it, an interrupted removal leaves no part
                shutil.rmtree(part.path)

    def remove_before(self, index: int) -> None:
        """Durably remove every part that begins before the log index, even if it is incomplete or being copied."""
        if not self.directory.is_dir():
            return
        for path in self.directory.iterdir():
            if (begin := _parse_mark(path)) is not None and begin.index < index:
                (path / (STATE + SUFFIX)).unlink(missing_ok=True)
                shutil.rmtree(path)
        kv.sync_directory(self.directory)

    # --- copying ------------------------------------------------------------------------------------------------------

    def prevent_removal(self) -> AbstractContextManager[None]:
        """Keep all processes from pruning the history within this block.

        Raise BlockingIOError if one is pruning now.
        """
        return self._lock_directory(fcntl.LOCK_SH | fcntl.LOCK_NB)

    def list_files(self) -> list[str]:
        """Return the paths of all files of the history, relative to its directory and oldest first."""
        return [f"{part.path.name}/{file}{SUFFIX}" for part in self.parts() for file in (STATE, *part.logs)]

    def copy_to(self, directory: Path) -> None:
        """Copy all files of the history into a new directory, and sync them."""
        directory.mkdir()
        for name in self.list_files():
            (directory / name).parent.mkdir(exist_ok=True)
            kv.sync_file(Path(shutil.copyfile(self.directory / name, directory / name)))
        for path in (*directory.iterdir(), directory):
            kv.sync_directory(path)

    @contextmanager
    def _lock_directory(self, operation: int) -> Iterator[None]:
        self.directory.mkdir(exist_ok=True)
        handle = os.open(self.directory, os.O_RDONLY)
        try:
            fcntl.flock(handle, operation)  # ends with the process, too
            yield
        finally:
            os.close(handle)


def is_history_file_name(text: str) -> bool:
    """Return whether a relative path has the form that the files of a history have."""
    return _FILE.fullmatch(text) is not None


def parse_part_start(name: str) -> LogMark | None:
    """Return the log position at which the part that holds this file begins, or None if the path has none."""
    return _parse_mark(Path(name).parent)


# --- reading ----------------------------------------------------------------------------------------------------------


def read_state(part: HistoryPart, wanted: frozenset[str]) -> tuple[StateHeader, list[Row]]:
    """Read the state with which a part begins. Return its header, and the rows of the wanted projects.

    Raises:
        CorruptDataError: the file is damaged.
    """
    with _open_frames(part.path / (STATE + SUFFIX)) as frames:
        opening, rows = _decode_frame(next(frames), StateHeader), list[Row]()
        for name in frames:
            encoded_rows = next(frames)
            if _decode_frame(name, str) in wanted:
                rows += _decode_frame(encoded_rows, list[Row])
    return opening, rows


def read_entries(part: HistoryPart) -> Iterator[HistoryEntry]:
    """Yield the log entries of a part of the history, in order.

    Raises:
        CorruptDataError: a file is damaged.
    """
    for mark in part.logs:
        with _open_frames(part.path / f"{mark}{SUFFIX}") as frames:
            for frame in frames:
                yield _decode_frame(frame, HistoryEntry)


# --- frames: how values follow each other in a file or a pipe ---------------------------------------------------------


def encode_frame(value: object) -> bytes:
    """Encode a value as msgpack, and prefix it with its length."""
    data = msgspec.msgpack.encode(value)
    return len(data).to_bytes(LENGTH_BYTES) + data


def read_frames(read: Callable[[int], bytes]) -> Iterator[bytes]:
    """Read length-prefixed frames with ``read`` until it returns nothing, and yield the encoded value of each.

    Raises:
        CorruptDataError: the data ends in the middle of a frame.
    """
    while head := read(LENGTH_BYTES):
        data = read(size := int.from_bytes(head))
        if len(data) != size or len(head) != LENGTH_BYTES:
            raise CorruptDataError("the file is cut")
        yield data


@contextmanager
def _open_for_writing(path: Path) -> Iterator[gzip.GzipFile]:
    """Open a new compressed file, which gets its name once all of it is on disk. After an error nothing is left."""
    with durable.replace_file_atomically(path) as draft, gzip.open(draft, "wb", compresslevel=6) as file:
        file.write(encode_frame(FORMAT))
        yield file


@contextmanager
def _open_frames(path: Path) -> Iterator[Iterator[bytes]]:
    try:
        with gzip.open(path) as file:
            frames = read_frames(file.read)
            if (version := _decode_frame(next(frames), int)) != FORMAT:
                raise CorruptDataError(f"format {version}; this release reads format {FORMAT}")
            yield frames
    except (gzip.BadGzipFile, EOFError, zlib.error, StopIteration, CorruptDataError) as error:
        raise CorruptDataError(f"{path} cannot be read: {error or 'it is cut'}") from None


def _decode_frame(data: bytes, kind: Any) -> Any:
    try:
        return msgspec.msgpack.decode(data, type=kind)
    except DECODE_OR_DEPTH_ERRORS as error:
        raise CorruptDataError(f"a value does not decode: {error}") from None


def _parse_mark(path: Path) -> LogMark | None:
    matched = _MARK.fullmatch(path.name.removesuffix(SUFFIX))
    return None if matched is None else LogMark(int(matched[1]), int(matched[2]))
