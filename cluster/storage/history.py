"""Keeps the log entries that the Raft log no longer has, so that earlier states can be reconstructed.

```text
history/
  0-0/                      a part: it begins with the state after entry 0, which has the stamp 0
    state.gz                every project and every fact in that state
    9120-1760840625123456.gz    the entries that follow, up to 9120, which has this stamp (µs)
    17033-1760840690654321.gz   the entries after 9120, up to 17033
    projects/
      3f…9a-412-1760840601000123.gz   one busy project, `@cluster` and every fact, after entry 412
  17033-1760840690654321/   the next part
```

A file gets its name only when it is complete. An earlier state is the one at the beginning of a part, with the entries
after it applied. So a new part begins when the last one has grown as large as a state, and old parts can be removed
whole.

These files are written by the process that checks snapshots. The node itself only removes them after an erasure. A
backup has a copy of them, and so does the cluster that is restored from it. This module does not apply entries.

The files in `projects/` are different. The node writes them (cluster/node/project_states.py), and they only shorten a
replay. So they are neither synced nor copied, and a reader ignores one that is incomplete or damaged. They are inside a
part that begins before them, so that every release removes them with that part, also after an erasure.
"""

import errno
import fcntl
import gzip
import os
import re
import shutil
import zlib
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from itertools import pairwise
from pathlib import Path
from typing import IO, Any, NamedTuple

import msgspec

from cluster.runtime import durable
from cluster.runtime.paths import exists, is_dir
from cluster.storage import kv
from cluster.storage.linked_files import link_or_copy
from cluster.storage.store import Store
from swoosh import canonical
from swoosh.errors import DECODE_OR_DEPTH_ERRORS, CorruptDataError
from swoosh.facts import StoredFact
from swoosh.hashing import compute_raw_sha256
from swoosh.machine import Position
from swoosh.proposal import CLUSTER
from swoosh.state import Project, Row, iter_changed_rows

HISTORY_FORMAT_VERSION = 1
HISTORY_DIRECTORY_NAME = "history"
"""Names the directory, inside a node's data directory, that holds the history of old log entries."""
STATE_FILE_STEM = "state"
HISTORY_FILE_SUFFIX = ".gz"
PROJECT_STATES_DIRECTORY_NAME = "projects"
PART_BYTES_MIN = 8 << 20
"""Sets how many bytes of log entries a part of the history holds at least before a new part begins.

Reading that many bytes takes about a second.
"""
DAY_US = 86_400_000_000
FRAME_LENGTH_BYTES = 4
_COMPRESSION_LEVEL = 6
_CHECK_CHUNK_BYTES = 1 << 20
_FRAME_PIECE_BYTES = 4 << 20
_GZIP_ERRORS = (gzip.BadGzipFile, EOFError, zlib.error)
DAMAGED_HISTORY_LINK = "docs/troubleshooting.md#a-store-is-damaged-or-too-old"
_LOG_MARK_REGEX = re.compile(r"(\d+)-(\d+)")
_HISTORY_FILE_NAME_REGEX = re.compile(
    rf"{_LOG_MARK_REGEX.pattern}/({STATE_FILE_STEM}|{_LOG_MARK_REGEX.pattern}){re.escape(HISTORY_FILE_SUFFIX)}"
)

HistoryEntry = tuple[int, int, bytes | None]
"""Holds the index, term and data of a log entry. The data is None for a no-op entry that Raft itself has written."""


class HistoryFileUnreadable(CorruptDataError):
    """Reports that a file of the history is damaged, or has an unknown format."""


class HistoryLimits(NamedTuple):
    """Limits the history of old log entries: ``size`` is its maximum size in bytes, and ``age_us`` is the maximum
    time between its oldest and newest entry, in microseconds. A history does not begin anew if its first state
    would leave less than ``min_free_bytes`` on the disk.
    """

    size: int = 1 << 30
    age_us: int = 3_650 * DAY_US
    min_free_bytes: int = 0


DEFAULT_HISTORY_LIMITS = HistoryLimits()


class LogMark(msgspec.Struct, frozen=True, order=True):
    """Identifies a position in the log by the index of an entry and the newest timestamp up to that entry, in
    microseconds.
    """

    index: int
    stamp_us: int

    def __str__(self) -> str:
        return f"{self.index}-{self.stamp_us}"


class HistoryPart(NamedTuple):
    """Describes one directory of the history.

    The directory holds the state at the log position ``begin``, and files with the following log entries. ``logs``
    lists the position at which each of these files ends.
    """

    path: Path
    begin: LogMark
    logs: tuple[LogMark, ...]

    @property
    def end_position(self) -> LogMark:
        """Return the position of the last log entry in this part of the history."""
        return self.logs[-1] if self.logs else self.begin

    @property
    def size(self) -> int:
        """Return the total size of the files in this part of the history."""
        return sum((folder / name).stat().st_size for folder, _, names in self.path.walk() for name in names)

    def list_project_states(self, project: str) -> list[tuple[LogMark, Path]]:
        """Return the position and the file of each state of ``project`` that was saved in this part."""
        prefix = _build_project_file_prefix(project)
        files = (self.path / PROJECT_STATES_DIRECTORY_NAME).glob(f"{prefix}*")
        return [(mark, file) for file in files if (mark := _parse_log_mark(Path(file.name.removeprefix(prefix))))]


class StateFileHeader(msgspec.Struct, frozen=True):
    """Holds the header of a state file in the history: the state's position in the log, and all facts of that state."""

    position: Position
    facts: tuple[bytes, ...]


class SavedState(NamedTuple):
    """Holds what a replay for one project begins with: all facts, and the rows of that project and of ``@cluster``."""

    header: StateFileHeader
    rows: list[Row]


class History:
    """Stores a node's old log entries and states in a directory, divided into parts. The directory need not exist
    yet.
    """

    def __init__(self, directory: Path) -> None:
        self.directory = directory

    def list_parts(self) -> list[HistoryPart]:
        """Return all complete parts of the history, oldest first."""
        parts = (
            HistoryPart(path, begin, tuple(sorted(filter(None, map(_parse_log_mark, path.iterdir())))))
            for path in (self.directory.iterdir() if is_dir(self.directory) else ())
            if (begin := _parse_log_mark(path)) is not None and exists(path / (STATE_FILE_STEM + HISTORY_FILE_SUFFIX))
        )
        return sorted(parts, key=lambda part: part.begin)

    # --- writing ------------------------------------------------------------------------------------------------------

    def start_part(self, store: Store, min_free_bytes: int = 0) -> None:
        """Start a new part of the history with the current state of a store.

        Raises:
            OSError: the state cannot be written, or might leave less than ``min_free_bytes`` on the disk.
        """
        position = store.position()
        path = self.directory / str(LogMark(position.index, position.stamp_us))
        path.mkdir(parents=True, exist_ok=True)
        with _open_gzip_for_atomic_write(path / (STATE_FILE_STEM + HISTORY_FILE_SUFFIX)) as file:
            file.write(encode_frame(StateFileHeader(position, tuple(map(canonical.encode, store.facts())))))
            for name, _ in store.projects():
                frames = encode_frame(name) + encode_frame(store.read_project_rows(name))
                if min_free_bytes and kv.measure_free_bytes(path) - len(frames) < min_free_bytes:
                    raise OSError(errno.ENOSPC, "the disk has no room for a state above disk.free_min_mib")
                file.write(frames)
        kv.sync_directory(self.directory)

    def append_entries(self, entries: Iterable[HistoryEntry], upto: Position) -> None:
        """Write ``entries`` to a new file in the newest part of the history.

        They must follow the newest stored entry, and end at the log position ``upto``.
        """
        with _open_gzip_for_atomic_write(
            self.list_parts()[-1].path / f"{LogMark(upto.index, upto.stamp_us)}{HISTORY_FILE_SUFFIX}"
        ) as file:
            for entry in entries:
                file.write(encode_frame(entry))

    def save_project_state(
        self, position: Position, project: Project, cluster: Project, facts: Iterable[StoredFact]
    ) -> None:
        """Save a project, the project ``@cluster`` and all facts, as they were at ``position``.

        Do nothing if no part begins at or before that position, as after an erasure.

        Raises:
            OSError: the file cannot be written, or its part is being removed.
        """
        parts = [part for part in self.list_parts() if part.begin.index <= position.index]
        if not parts:
            return
        values: list[object] = [HISTORY_FORMAT_VERSION, StateFileHeader(position, tuple(map(canonical.encode, facts)))]
        for name, each in {project.id: project, CLUSTER: cluster}.items():
            values += [name, list(iter_changed_rows(None, each))]
        content = gzip.compress(b"".join(map(encode_frame, values)), _COMPRESSION_LEVEL)
        folder = parts[-1].path / PROJECT_STATES_DIRECTORY_NAME
        folder.mkdir(exist_ok=True)  # without its parents, so that a part that an erasure has removed stays removed
        mark = LogMark(position.index, position.stamp_us)
        (folder / f"{_build_project_file_prefix(project.id)}{mark}{HISTORY_FILE_SUFFIX}").write_bytes(content)

    def needs_new_part(self) -> bool:
        """Return whether the newest part of the history has grown so large that further log entries should go into
        a new part.
        """
        part = self.list_parts()[-1]
        state = (part.path / (STATE_FILE_STEM + HISTORY_FILE_SUFFIX)).stat().st_size
        return part.size - state > max(PART_BYTES_MIN, state)

    def prune_old_parts(self, size: int, since_us: int) -> None:
        """Remove the oldest parts of the history until it is within its limits of size and age.

        The oldest part is removed if the history exceeds ``size`` bytes, or if the part ends before the time
        ``since_us``. The newest part always stays, and nothing is removed while `prevent_pruning` is in effect. Also
        delete files that a killed process left half written or half removed.
        """
        parts = self.list_parts()
        total = sum(part.size for part in parts)
        with suppress(BlockingIOError), self._lock_directory(fcntl.LOCK_EX | fcntl.LOCK_NB):
            for path in filter(_parse_log_mark, self.directory.iterdir()):
                if not exists(path / (STATE_FILE_STEM + HISTORY_FILE_SUFFIX)):
                    shutil.rmtree(path, ignore_errors=True)
            for draft in self.directory.glob(f"*/*{durable.DRAFT_SUFFIX}"):
                draft.unlink()
            for part in parts[:-1]:
                if total <= size and part.end_position.stamp_us >= since_us:
                    return
                total -= part.size
                # The state goes first, so that what an interrupted removal leaves does not count as a part.
                (part.path / (STATE_FILE_STEM + HISTORY_FILE_SUFFIX)).unlink()
                shutil.rmtree(part.path)

    def remove_parts_before(self, index: int) -> None:
        """Durably remove every part of the history that begins before the log index ``index``, even if the part is
        incomplete or is being copied.
        """
        if not is_dir(self.directory):
            return
        for path in self.directory.iterdir():
            if (begin := _parse_log_mark(path)) is not None and begin.index < index:
                (path / (STATE_FILE_STEM + HISTORY_FILE_SUFFIX)).unlink(missing_ok=True)
                shutil.rmtree(path)
        kv.sync_directory(self.directory)

    # --- copying ------------------------------------------------------------------------------------------------------

    def prevent_pruning(self) -> AbstractContextManager[None]:
        """Return a context manager that keeps all processes from pruning the history.

        Entering it raises BlockingIOError if a process is pruning the history now.
        """
        return self._lock_directory(fcntl.LOCK_SH | fcntl.LOCK_NB)

    def list_files(self) -> list[str]:
        """Return the paths of all files of the history, relative to its directory and oldest first."""
        return [
            f"{part.path.name}/{file}{HISTORY_FILE_SUFFIX}"
            for part in self.list_parts()
            for file in (STATE_FILE_STEM, *part.logs)
        ]

    def list_damaged_files(self) -> list[str]:
        """Read the whole history, and return those of `list_files` that cannot be read or fail their checksum."""
        return [name for name in self.list_files() if not _is_path_intact(self.directory / name)]

    def copy_to(self, directory: Path) -> None:
        """Copy all files of the history into a new directory, and sync them."""
        directory.mkdir()
        for name in self.list_files():
            (directory / name).parent.mkdir(exist_ok=True)
            kv.sync_file(Path(shutil.copyfile(self.directory / name, directory / name)))
        for path in (*directory.iterdir(), directory):
            kv.sync_directory(path)

    def copy_intact_files_to(self, directory: Path, *, upto: int) -> None:
        """Copy each part into a new directory, up to its first file that is damaged or ends after entry ``upto``."""
        directory.mkdir()
        for part in self.list_parts():
            for stem, end in ((STATE_FILE_STEM, part.begin), *((str(mark), mark) for mark in part.logs)):
                file = part.path / (stem + HISTORY_FILE_SUFFIX)
                if end.index > upto or not _is_path_intact(file):
                    break
                (directory / part.path.name).mkdir(exist_ok=True)
                link_or_copy(file, directory / part.path.name / file.name)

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
    return _HISTORY_FILE_NAME_REGEX.fullmatch(text) is not None


def parse_part_start_position(name: str) -> LogMark | None:
    """Return the log position at which a part of the history begins, given the path ``name`` of a file in that part.

    Return None if the path contains no position.
    """
    return _parse_log_mark(Path(name).parent)


# --- reading ----------------------------------------------------------------------------------------------------------


def is_file_intact(content: IO[bytes]) -> bool:
    """Return whether a file of the history matches the checksum with which it was written."""
    size = 0
    try:
        with gzip.open(content) as file:
            while chunk := file.read(_CHECK_CHUNK_BYTES):
                size += len(chunk)
    except _GZIP_ERRORS:
        return False
    return size > 0


def _is_path_intact(path: Path) -> bool:
    try:
        with path.open("rb") as content:
            return is_file_intact(content)
    except OSError:
        return False


def read_intact_entries(history: History, *, after: int) -> list[HistoryEntry]:
    """Return the entries that follow the index ``after`` in one intact file of the history, if there is such a file."""
    for part in history.list_parts():
        for begin, end in pairwise((part.begin, *part.logs)):
            if begin.index <= after < end.index:
                with suppress(CorruptDataError):
                    entries = list(read_part_entries(part._replace(logs=(end,))))
                    if entries and entries[0][0] <= after + 1:  # else the file before this one is missing
                        return [entry for entry in entries if entry[0] > after]
    return []


def describe_damaged_files(names: Iterable[str]) -> str:
    """Say what the damage to these files of a history costs, and where its remedy is."""
    return (
        f"some earlier states are lost, because the history is damaged in {', '.join(names)}. "
        f"The present state and the records do not need it. See {DAMAGED_HISTORY_LINK}"
    )


def read_part_initial_state(part: HistoryPart, project: str) -> SavedState:
    """Read what concerns ``project`` from the state with which a part of the history begins.

    Raises:
        CorruptDataError: the file is damaged.
    """
    return read_state_file(part.path / (STATE_FILE_STEM + HISTORY_FILE_SUFFIX), project)


def read_state_file(path: Path, project: str) -> SavedState:
    """Read what concerns ``project`` from a file with a state.

    Raises:
        CorruptDataError: the file is damaged.
    """
    with _open_frames_file(path) as frames:
        header = _decode_frame(next(frames), StateFileHeader)
        rows = list[Row]()
        for name in frames:
            encoded_rows = next(frames)
            if _decode_frame(name, str) in (project, CLUSTER):
                rows += _decode_frame(encoded_rows, list[Row])
    return SavedState(header, rows)


def read_part_entries(part: HistoryPart) -> Iterator[HistoryEntry]:
    """Yield the log entries of a part of the history, in order.

    Raises:
        CorruptDataError: a file is damaged.
    """
    for mark in part.logs:
        with _open_frames_file(part.path / f"{mark}{HISTORY_FILE_SUFFIX}") as frames:
            for frame in frames:
                yield _decode_frame(frame, HistoryEntry)


# --- frames: how values follow each other in a file or a pipe ---------------------------------------------------------


def encode_frame(value: object) -> bytes:
    """Encode a value as msgpack, and prefix it with its length."""
    data = msgspec.msgpack.encode(value)
    return len(data).to_bytes(FRAME_LENGTH_BYTES) + data


def read_frames(read: Callable[[int], bytes]) -> Iterator[bytes]:
    """Read length-prefixed frames with ``read`` until it returns nothing, and yield the encoded value of each.

    Raises:
        CorruptDataError: the data ends in the middle of a frame.
    """
    while head := read(FRAME_LENGTH_BYTES):
        size = int.from_bytes(head)
        # A damaged length must not reserve gigabytes.
        pieces = (read(min(size - start, _FRAME_PIECE_BYTES)) for start in range(0, size, _FRAME_PIECE_BYTES))
        data = b"".join(pieces)
        if len(data) != size or len(head) != FRAME_LENGTH_BYTES:
            raise CorruptDataError("the file is cut")
        yield data


@contextmanager
def _open_gzip_for_atomic_write(path: Path) -> Iterator[gzip.GzipFile]:
    """Open a new compressed file, which gets its name once all of it is on disk. After an error nothing is left."""
    with (
        durable.replace_file_atomically(path) as draft,
        gzip.open(draft, "wb", compresslevel=_COMPRESSION_LEVEL) as file,
    ):
        file.write(encode_frame(HISTORY_FORMAT_VERSION))
        yield file


@contextmanager
def _open_frames_file(path: Path) -> Iterator[Iterator[bytes]]:
    try:
        with gzip.open(path) as file:
            frames = read_frames(file.read)
            if (version := _decode_frame(next(frames), int)) != HISTORY_FORMAT_VERSION:
                raise CorruptDataError(f"format {version}; this release reads format {HISTORY_FORMAT_VERSION}")
            yield frames
    except (*_GZIP_ERRORS, StopIteration, CorruptDataError) as error:
        raise HistoryFileUnreadable(f"{path} cannot be read: {error or 'it is cut'}") from None


def _decode_frame(data: bytes, kind: Any) -> Any:
    try:
        return msgspec.msgpack.decode(data, type=kind)
    except DECODE_OR_DEPTH_ERRORS as error:
        raise CorruptDataError(f"a value does not decode: {error}") from None


def _build_project_file_prefix(project: str) -> str:
    """Return how the names of a project's files begin. A hash is a valid name on every file system."""
    return compute_raw_sha256(project.encode()).hex() + "-"


def _parse_log_mark(path: Path) -> LogMark | None:
    matched = _LOG_MARK_REGEX.fullmatch(path.name.removesuffix(HISTORY_FILE_SUFFIX))
    return None if matched is None else LogMark(int(matched[1]), int(matched[2]))
