"""The archive: records and tasks that have left the nodes, as gzip files with one JSON object per line.

```text
FOLDER/CLUSTER_ID/PROJECT/
  records-000000000001-000000004096.jsonl.gz    {"record": …, "decision": …}, and "submission" if the step has one
  tasks-000000004711-3fa9c2d41b07.jsonl.gz      {"id": …, "task": …}, as they were after record 4711
  results-000000004712-8c1d02e6a95f.jsonl.gz    the same for the finished tasks of a council
```

The objects have the bytes that were hashed, so the files continue the chains of the nodes. A file gets its name only
when it is complete and on disk, and two files with one name have the same content. So leaders need not know of each
other: each archives from the oldest record that the nodes still have, and readers skip what they have seen before.
A restored cluster has another id, and so never overwrites what the earlier one did after the backup.
"""

from __future__ import annotations

import asyncio
import gzip
import re
import threading
import zlib
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future
from enum import Enum
from pathlib import Path, PurePosixPath
from typing import Any, NamedTuple, TypeVar

import msgspec

from cluster.runtime import durable
from cluster.storage.oldest_records import StoredStep
from swoosh import canonical, wal
from swoosh.errors import UNREADABLE, Corrupt
from swoosh.hashing import digest_bytes
from swoosh.state import BoardTask, FinishedTask

_RECORDS = re.compile(r"records-(\d{12,})-(\d{12,})\.jsonl\.gz")
T = TypeVar("T")


class TaskKind(Enum):
    """The two kinds of tasks that leave the nodes. The value begins the names of their files."""

    BOARD = "tasks"
    COUNCIL = "results"

    @property
    def removal(self) -> str:
        """The transition that removes such tasks."""
        return "TASKS_REMOVED" if self is TaskKind.BOARD else "RESULTS_REMOVED"


class File(NamedTuple):
    """A file to write: its path below the cluster's folder, and its content before compression."""

    path: PurePosixPath
    lines: Sequence[bytes]


def records_file(project: str, first: int, steps: Sequence[StoredStep]) -> File:
    """The file with these steps, of which the first has the sequence number ``first``."""
    lines = [
        b'{"record":%b,"decision":%b%b}\n' % (record, decided, b',"submission":' + submitted if submitted else b"")
        for record, decided, submitted in steps
    ]
    return File(PurePosixPath(project, f"records-{first:012}-{first + len(steps) - 1:012}.jsonl.gz"), lines)


def task_line(name: str, task: BoardTask | FinishedTask) -> bytes:
    """The line of one task."""
    return canonical.encode({"id": name, "task": task}) + b"\n"


def tasks_file(project: str, seq: int, lines: Sequence[bytes], kind: TaskKind = TaskKind.BOARD) -> File:
    """The file with tasks as they were after the record ``seq``."""
    content = digest_bytes(b"".join(lines)).hex()[:12]
    return File(PurePosixPath(project, f"{kind.value}-{seq:012}-{content}.jsonl.gz"), lines)


# --- folders ----------------------------------------------------------------------------------------------------------


class DiskFolder:
    """An archive on a disk. The folder itself is never created: if it is missing, its disk may not be mounted."""

    def __init__(self, path: Path, node_id: str = "") -> None:
        """Only a node that writes needs to give its name."""
        self.path, self._node_id = path, node_id

    async def prepare(self, cluster_id: str) -> None:
        """Create the cluster's folder. Raises OSError if that is not possible."""
        await self._in_thread(cluster_id, ())

    async def write(self, cluster_id: str, file: File) -> None:
        """Write a file durably. After an OSError, nothing of it is left."""
        await self._in_thread(cluster_id, (file,))

    async def _in_thread(self, cluster_id: str, files: Sequence[File]) -> None:
        """A thread of its own: a network disk that hangs must hold up neither snapshots nor the end of the process."""
        done: Future[None] = Future()
        done.set_running_or_notify_cancel()

        def work() -> None:
            try:
                self._write(self.path / cluster_id, files)
            except Exception as error:
                done.set_exception(error)
            else:
                done.set_result(None)

        threading.Thread(target=work, name="archive", daemon=True).start()
        await asyncio.wrap_future(done)

    def _write(self, home: Path, files: Sequence[File]) -> None:
        _make_directory(home)
        for file in files:
            path = home / file.path
            _make_directory(path.parent)
            # An earlier leader may still be writing the same file, so the draft has a name of its own.
            with durable.new_file(path, writer=f"{self._node_id}-{threading.get_native_id()}") as draft:
                draft.touch(mode=0o640)
                draft.write_bytes(gzip.compress(b"".join(file.lines), compresslevel=6, mtime=0))

    def names(self, cluster_id: str, project: str) -> list[str]:
        """The names in a project's folder; none if there is no such folder."""
        folder = self.path / cluster_id / project
        return [each.name for each in folder.iterdir()] if folder.is_dir() else []

    def read(self, path: PurePosixPath) -> bytes:
        """The compressed content of a file, by its path below the folder."""
        return (self.path / path).read_bytes()


class MemoryFolder:
    """The in-memory version, for the simulation. While it has an ``error``, every write raises that."""

    def __init__(self) -> None:
        self.files: dict[PurePosixPath, bytes] = {}
        self.error: OSError | None = None

    async def prepare(self, cluster_id: str) -> None:
        if self.error is not None:
            raise self.error

    async def write(self, cluster_id: str, file: File) -> None:
        await self.prepare(cluster_id)
        self.files[cluster_id / file.path] = gzip.compress(b"".join(file.lines), compresslevel=1, mtime=0)

    def names(self, cluster_id: str, project: str) -> list[str]:
        return [path.name for path in self.files if path.parts[:2] == (cluster_id, project)]

    def read(self, path: PurePosixPath) -> bytes:
        return self.files[path]


Folder = DiskFolder | MemoryFolder
"""Where an archive is kept."""
OpenFolder = Callable[[Path, str], Folder]
"""Gives the folder at a path, for the node with this name."""


def _make_directory(path: Path) -> None:
    path.mkdir(mode=0o750, exist_ok=True)
    durable.sync_names(path.parent)  # also if it is there: whoever made it may have been killed before this


# --- reading ----------------------------------------------------------------------------------------------------------


class Writer(NamedTuple):
    """A cluster whose files belong to a history. If another was restored from it, only its steps up to the log index
    ``restored_at`` do."""

    cluster_id: str
    restored_at: int | None = None


class ArchivedStep(NamedTuple):
    """A step, and the file from which it was read."""

    seq: int
    step: StoredStep
    path: PurePosixPath


class _StepLine(msgspec.Struct, forbid_unknown_fields=True):
    record: msgspec.Raw
    decision: msgspec.Raw
    submission: msgspec.Raw = msgspec.Raw()


class _TaskLine(msgspec.Struct, forbid_unknown_fields=True):
    id: str
    task: dict[str, Any]


def steps_of(folder: Folder, writers: Sequence[Writer], project: str, start: int = 1) -> Iterator[ArchivedStep]:
    """A project's archived steps from the sequence number ``start`` on, in order and each once. There may be gaps.

    Raises:
        Corrupt: a file is damaged, does not have the records that its name says, or contradicts another.
    """
    files = sorted(
        (int(found[1]), int(found[2]), place, name)
        for place, writer in enumerate(writers)
        for name in folder.names(writer.cluster_id, project)
        if (found := _RECORDS.fullmatch(name)) and int(found[2]) >= start
    )
    seen: dict[int, ArchivedStep] = {}
    for first, last, place, name in files:
        cluster_id, restored_at = writers[place]
        seen = {seq: each for seq, each in seen.items() if seq >= first}
        for index, each in _steps_in(folder, PurePosixPath(cluster_id, project, name), range(first, last + 1)):
            if restored_at is not None and index > restored_at:
                break
            earlier = seen.setdefault(each.seq, each)
            if earlier.step != each.step:
                raise Corrupt(f"{earlier.path} and {each.path} differ in record {each.seq}")
            if earlier is each and each.seq >= start:
                yield each


def _steps_in(folder: Folder, path: PurePosixPath, named: range) -> list[tuple[int, ArchivedStep]]:
    """The steps of one file, each with its log index."""
    steps = [
        StoredStep(bytes(line.record), bytes(line.decision), bytes(line.submission) or None)
        for line in _lines(folder, path, _StepLine)
    ]
    try:
        records = [wal.decode(step.record) for step in steps]
    except Corrupt as error:
        raise Corrupt(f"{path}: {error}") from None
    if len(records) != len(named) or any(record.seq != seq for record, seq in zip(records, named, strict=True)):
        raise Corrupt(f"{path} does not have exactly the records {named[0]} to {named.stop - 1}")
    return [(record.index, ArchivedStep(record.seq, step, path)) for record, step in zip(records, steps, strict=True)]


def task_files(
    folder: Folder, cluster_id: str, project: str, kind: TaskKind = TaskKind.BOARD
) -> list[tuple[int, PurePosixPath]]:
    """The files with a project's tasks, oldest first, each with the sequence number at which they were read."""
    pattern = re.compile(rf"{kind.value}-(\d{{12,}})-[0-9a-f]{{12}}\.jsonl\.gz")
    found = filter(None, map(pattern.fullmatch, folder.names(cluster_id, project)))
    return sorted((int(each[1]), PurePosixPath(cluster_id, project, each[0])) for each in found)


def tasks_in(folder: Folder, path: PurePosixPath) -> dict[str, dict[str, Any]]:
    """The tasks in a file, by their ids. Raises Corrupt if it is damaged."""
    return {line.id: line.task for line in _lines(folder, path, _TaskLine)}


def _lines(folder: Folder, path: PurePosixPath, kind: type[T]) -> list[T]:
    try:
        return msgspec.json.Decoder(kind).decode_lines(gzip.decompress(folder.read(path)))
    except (OSError, EOFError, zlib.error, *UNREADABLE) as error:
        raise Corrupt(f"{path} cannot be read: {error}") from None
