"""An archive of log entries that the Raft log no longer has, from which earlier states are computed.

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
from swoosh.errors import UNREADABLE, Corrupt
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

Entry = tuple[int, int, bytes | None]
"""Index, term and data of a log entry. The data of one of Raft's own no-ops is None."""


class Limits(NamedTuple):
    """How much is kept: bytes, and microseconds between the oldest entry and the newest."""

    size: int = 1 << 30
    age_us: int = 3_650 * DAY_US


LIMITS = Limits()


class Mark(msgspec.Struct, frozen=True, order=True):
    """A place in the log: the index of an entry, and the newest stamp up to it in microseconds."""

    index: int
    stamp_us: int

    def __str__(self) -> str:
        return f"{self.index}-{self.stamp_us}"


class Part(NamedTuple):
    """A state, and the entries that follow it up to each mark in ``logs``."""

    path: Path
    begin: Mark
    logs: tuple[Mark, ...]

    @property
    def end(self) -> Mark:
        """The last entry that is kept here."""
        return self.logs[-1] if self.logs else self.begin

    @property
    def size(self) -> int:
        """Bytes on disk."""
        return sum(file.stat().st_size for file in self.path.iterdir())


class Opening(msgspec.Struct, frozen=True):
    """What a state's file begins with."""

    position: Position
    facts: tuple[bytes, ...]


class History:
    """The parts in a directory, which need not exist yet."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory

    def parts(self) -> list[Part]:
        """Every part, oldest first."""
        found = (
            Part(path, begin, tuple(sorted(filter(None, map(_mark_of, path.iterdir())))))
            for path in (self.directory.iterdir() if self.directory.is_dir() else ())
            if (begin := _mark_of(path)) is not None and (path / (STATE + SUFFIX)).exists()
        )
        return sorted(found, key=lambda part: part.begin)

    # --- writing ------------------------------------------------------------------------------------------------------

    def begin(self, store: Store) -> None:
        """Begin a part with the state in a store."""
        position = store.position()
        path = self.directory / str(Mark(position.index, position.stamp_us))
        path.mkdir(parents=True, exist_ok=True)
        with _written(path / (STATE + SUFFIX)) as file:
            file.write(frame_of(Opening(position, tuple(map(canonical.encode, store.facts())))))
            for name, _ in store.projects():
                file.write(frame_of(name))
                file.write(frame_of(store.rows(name)))
        kv.sync_directory(self.directory)

    def add(self, entries: Iterable[Entry], upto: Position) -> None:
        """Add the entries that follow the newest one, up to ``upto``."""
        with _written(self.parts()[-1].path / f"{Mark(upto.index, upto.stamp_us)}{SUFFIX}") as file:
            for entry in entries:
                file.write(frame_of(entry))

    def is_full(self) -> bool:
        """Whether the newest part has so many entries that the next ones need a new part."""
        part = self.parts()[-1]
        state = (part.path / (STATE + SUFFIX)).stat().st_size
        return part.size - state > max(PART_BYTES_MIN, state)

    def prune(self, size: int, since_us: int) -> None:
        """Remove the oldest parts while all together take more than ``size`` bytes, or end before ``since_us``. The
        newest part stays. While the history is ``held``, all stay until the next call. Also removes what a killed
        process had begun to write or to remove."""
        parts = self.parts()
        total = sum(part.size for part in parts)
        with suppress(BlockingIOError), self._locked(fcntl.LOCK_EX | fcntl.LOCK_NB):
            for path in filter(_mark_of, self.directory.iterdir()):
                if not (path / (STATE + SUFFIX)).exists():
                    shutil.rmtree(path, ignore_errors=True)
            for draft in self.directory.glob(f"*/*{durable.DRAFT}"):
                draft.unlink()
            for part in parts[:-1]:
                if total <= size and part.end.stamp_us >= since_us:
                    return
                total -= part.size
                (part.path / (STATE + SUFFIX)).unlink()  # first: without it, an interrupted removal leaves no part
                shutil.rmtree(part.path)

    def remove_before(self, index: int) -> None:
        """Remove, durably, every part that begins before an entry, also those that are incomplete or ``held``."""
        if not self.directory.is_dir():
            return
        for path in self.directory.iterdir():
            if (begin := _mark_of(path)) is not None and begin.index < index:
                (path / (STATE + SUFFIX)).unlink(missing_ok=True)
                shutil.rmtree(path)
        kv.sync_directory(self.directory)

    # --- copying ------------------------------------------------------------------------------------------------------

    def held(self) -> AbstractContextManager[None]:
        """Within this block no process removes a part. Raises BlockingIOError while one does."""
        return self._locked(fcntl.LOCK_SH | fcntl.LOCK_NB)

    def names(self) -> list[str]:
        """Every file, oldest first, by its path below the directory."""
        return [f"{part.path.name}/{file}{SUFFIX}" for part in self.parts() for file in (STATE, *part.logs)]

    def copy_to(self, directory: Path) -> None:
        """Copy every file into a new directory, synced."""
        directory.mkdir()
        for name in self.names():
            (directory / name).parent.mkdir(exist_ok=True)
            kv.sync_file(Path(shutil.copyfile(self.directory / name, directory / name)))
        for path in (*directory.iterdir(), directory):
            kv.sync_directory(path)

    @contextmanager
    def _locked(self, operation: int) -> Iterator[None]:
        self.directory.mkdir(exist_ok=True)
        handle = os.open(self.directory, os.O_RDONLY)
        try:
            fcntl.flock(handle, operation)  # ends with the process, too
            yield
        finally:
            os.close(handle)


def is_name(text: str) -> bool:
    """Whether a file of a history can have this name."""
    return _FILE.fullmatch(text) is not None


def begin_of(name: str) -> Mark | None:
    """Where the part begins to which a file belongs."""
    return _mark_of(Path(name).parent)


# --- reading ----------------------------------------------------------------------------------------------------------


def state_of(part: Part, wanted: frozenset[str]) -> tuple[Opening, list[Row]]:
    """The state that a part begins with: its facts, and the rows of the projects that are wanted.

    Raises:
        Corrupt: the file is damaged.
    """
    with _read(part.path / (STATE + SUFFIX)) as frames:
        opening, rows = _decoded(next(frames), Opening), list[Row]()
        for name in frames:
            held = next(frames)
            if _decoded(name, str) in wanted:
                rows += _decoded(held, list[Row])
    return opening, rows


def entries_of(part: Part) -> Iterator[Entry]:
    """The entries of a part, in order.

    Raises:
        Corrupt: a file is damaged.
    """
    for mark in part.logs:
        with _read(part.path / f"{mark}{SUFFIX}") as frames:
            for frame in frames:
                yield _decoded(frame, Entry)


# --- frames: how values follow each other in a file or a pipe ---------------------------------------------------------


def frame_of(value: object) -> bytes:
    """The bytes of one value, with their length before them."""
    data = msgspec.msgpack.encode(value)
    return len(data).to_bytes(LENGTH_BYTES) + data


def frames_in(read: Callable[[int], bytes]) -> Iterator[bytes]:
    """Every value in what ``read`` returns, still encoded.

    Raises:
        Corrupt: the file ends within one.
    """
    while head := read(LENGTH_BYTES):
        data = read(size := int.from_bytes(head))
        if len(data) != size or len(head) != LENGTH_BYTES:
            raise Corrupt("the file is cut")
        yield data


@contextmanager
def _written(path: Path) -> Iterator[gzip.GzipFile]:
    """A compressed file that gets its name once all of it is on disk. After an error nothing is left."""
    with durable.new_file(path) as draft, gzip.open(draft, "wb", compresslevel=6) as file:
        file.write(frame_of(FORMAT))
        yield file


@contextmanager
def _read(path: Path) -> Iterator[Iterator[bytes]]:
    try:
        with gzip.open(path) as file:
            frames = frames_in(file.read)
            if (found := _decoded(next(frames), int)) != FORMAT:
                raise Corrupt(f"format {found}; this release reads format {FORMAT}")
            yield frames
    except (gzip.BadGzipFile, EOFError, zlib.error, StopIteration, Corrupt) as error:
        raise Corrupt(f"{path} cannot be read: {error or 'it is cut'}") from None


def _decoded(data: bytes, kind: Any) -> Any:
    try:
        return msgspec.msgpack.decode(data, type=kind)
    except UNREADABLE as error:
        raise Corrupt(f"a value does not decode: {error}") from None


def _mark_of(path: Path) -> Mark | None:
    found = _MARK.fullmatch(path.name.removesuffix(SUFFIX))
    return None if found is None else Mark(int(found[1]), int(found[2]))
