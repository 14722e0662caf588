"""Writes and reads the archive, which holds records and tasks that retention has removed from the nodes.

The files are compressed with gzip, and have one JSON object per line.

```text
FOLDER/CLUSTER_ID/PROJECT/
  records-000000000001-000000004096.jsonl.gz    {"record": …, "decision": …}, and any "submission" or "report"
  tasks-000000004711-3fa9c2d41b07.jsonl.gz      {"id": …, "task": …}, as they were after record 4711
  results-000000004712-8c1d02e6a95f.jsonl.gz    the same for the finished tasks of a council
```

The objects have the bytes that were hashed, so the files continue the chains of the nodes. A file gets its name only
when it is complete and on disk, and two files with one name have the same content. So leaders need not know of each
other: each archives from the oldest record that the nodes still have, and readers skip what they have seen before.
A restored cluster has another id, and so never overwrites what the earlier one did after the backup.
"""

import asyncio
import gzip
import re
import threading
import zlib
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future
from enum import Enum
from pathlib import Path, PurePosixPath
from typing import Any, NamedTuple

import msgspec

from cluster.runtime import durable
from cluster.runtime.paths import is_dir
from cluster.storage.oldest_records import StoredStep
from swoosh import canonical, wal
from swoosh.errors import DECODE_OR_DEPTH_ERRORS, CorruptDataError
from swoosh.hashing import compute_raw_sha256
from swoosh.state import BoardTask, FinishedTask

_RECORDS_FILE_NAME_REGEX = re.compile(r"records-(\d{12,})-(\d{12,})\.jsonl\.gz")


class ArchivedTaskKind(Enum):
    """Distinguishes the two kinds of tasks that can be archived: board tasks and council tasks.

    Each value is the prefix of the names of the archive files.
    """

    BOARD = "tasks"
    COUNCIL = "results"

    @property
    def removal_transition(self) -> str:
        """Return the name of the transition that removes tasks of this kind from the nodes."""
        return "TASKS_REMOVED" if self is ArchivedTaskKind.BOARD else "RESULTS_REMOVED"


class ArchiveFile(NamedTuple):
    """Holds a file to write to the archive: its path below the cluster's folder, and its lines before compression."""

    path: PurePosixPath
    lines: Sequence[bytes]


def build_records_file(project: str, first: int, steps: Sequence[StoredStep]) -> ArchiveFile:
    """Build the archive file for consecutive steps of a project, starting at the sequence number ``first``."""
    lines = list(map(_encode_step_line, steps))
    return ArchiveFile(PurePosixPath(project, f"records-{first:012}-{first + len(steps) - 1:012}.jsonl.gz"), lines)


def _encode_step_line(step: StoredStep) -> bytes:
    fields = (b'"%b":%b' % (name.encode(), data) for name, data in step._asdict().items() if data)
    return b"{%b}\n" % b",".join(fields)


def encode_task_line(name: str, task: BoardTask | FinishedTask) -> bytes:
    """Encode one task as a line of an archive file."""
    return canonical.encode({"id": name, "task": task}) + b"\n"


def build_tasks_file(
    project: str, seq: int, lines: Sequence[bytes], kind: ArchivedTaskKind = ArchivedTaskKind.BOARD
) -> ArchiveFile:
    """Build the archive file for the encoded tasks of a project, as they were after the record ``seq``."""
    content = compute_raw_sha256(b"".join(lines)).hex()[:12]
    return ArchiveFile(PurePosixPath(project, f"{kind.value}-{seq:012}-{content}.jsonl.gz"), lines)


# --- folders ----------------------------------------------------------------------------------------------------------


class DiskArchiveFolder:
    """Reads and writes an archive in a folder on disk.

    The top folder is never created, because a missing folder may mean that its disk is not mounted.
    """

    def __init__(self, path: Path, node_id: str = "") -> None:
        """Open the archive at ``path``. Only a node that writes needs ``node_id``, which names its temporary files."""
        self.path = path
        self._node_id = node_id

    async def create_cluster_folder(self, cluster_id: str) -> None:
        """Create the cluster's folder in the archive. Raise OSError if that is not possible."""
        await self._write_in_thread(cluster_id, ())

    async def write(self, cluster_id: str, file: ArchiveFile) -> None:
        """Write ``file`` durably into the cluster's folder of the archive.

        If an OSError is raised, no part of the file is left behind.
        """
        await self._write_in_thread(cluster_id, (file,))

    async def _write_in_thread(self, cluster_id: str, files: Sequence[ArchiveFile]) -> None:
        """Write the archive files in a new daemon thread.

        The shared thread pool is not used, because a hanging network disk must delay neither snapshots nor the exit of
        the process.
        """
        done: Future[None] = Future()
        done.set_running_or_notify_cancel()

        def write_and_report() -> None:
            try:
                self._write_files(self.path / cluster_id, files)
            except Exception as error:
                done.set_exception(error)
            else:
                done.set_result(None)

        threading.Thread(target=write_and_report, name="archive", daemon=True).start()
        await asyncio.wrap_future(done)

    def _write_files(self, home: Path, files: Sequence[ArchiveFile]) -> None:
        _make_directory_durably(home)
        for file in files:
            path = home / file.path
            _make_directory_durably(path.parent)
            # An earlier leader may still be writing the same file, so the draft has a name of its own.
            with durable.replace_file_atomically(path, writer=f"{self._node_id}-{threading.get_native_id()}") as draft:
                draft.touch(mode=0o640)
                draft.write_bytes(gzip.compress(b"".join(file.lines), compresslevel=6, mtime=0))

    def list_files(self, cluster_id: str, project: str) -> list[str]:
        """Return the names of the files in a project's folder, or an empty list if there is no such folder."""
        folder = self.path / cluster_id / project
        return [each.name for each in folder.iterdir()] if is_dir(folder) else []

    def read(self, path: PurePosixPath) -> bytes:
        """Return the compressed content of a file, given its path below the archive's folder."""
        return (self.path / path).read_bytes()


class MemoryArchiveFolder:
    """Keeps an archive in memory, for the simulation.

    While the attribute ``error`` is set, every write raises that error.
    """

    def __init__(self) -> None:
        self.files: dict[PurePosixPath, bytes] = {}
        self.error: OSError | None = None

    async def create_cluster_folder(self, cluster_id: str) -> None:
        if self.error is not None:
            raise self.error

    async def write(self, cluster_id: str, file: ArchiveFile) -> None:
        await self.create_cluster_folder(cluster_id)
        self.files[cluster_id / file.path] = gzip.compress(b"".join(file.lines), compresslevel=1, mtime=0)

    def list_files(self, cluster_id: str, project: str) -> list[str]:
        return [path.name for path in self.files if path.parts[:2] == (cluster_id, project)]

    def read(self, path: PurePosixPath) -> bytes:
        return self.files[path]


ArchiveFolder = DiskArchiveFolder | MemoryArchiveFolder
"""Stores an archive, either on disk or in memory."""
ArchiveFolderOpener = Callable[[Path, str], ArchiveFolder]
"""Opens the archive at a path, for the node with the given name."""


def _make_directory_durably(path: Path) -> None:
    path.mkdir(mode=0o750, exist_ok=True)
    durable.sync_directory(path.parent)  # sync even if it existed: its creator may have been killed before the sync


# --- reading ----------------------------------------------------------------------------------------------------------


class ArchivingCluster(NamedTuple):
    """Identifies a cluster that has written part of a project's archive.

    ``restored_at`` is set if a later cluster was restored from this cluster's backup. It is a log index, and this
    cluster's archived steps are valid only up to that index.
    """

    cluster_id: str
    restored_at: int | None = None


class ArchivedStep(NamedTuple):
    """Holds a step that was read from the archive, with its sequence number and the path of its file."""

    seq: int
    step: StoredStep
    path: PurePosixPath


class _ArchivedStepLine(msgspec.Struct, forbid_unknown_fields=True):
    record: msgspec.Raw
    decision: msgspec.Raw
    submission: msgspec.Raw = msgspec.Raw()
    report: msgspec.Raw = msgspec.Raw()


class _ArchivedTaskLine(msgspec.Struct, forbid_unknown_fields=True):
    id: str
    task: dict[str, Any]


def read_archived_steps(
    folder: ArchiveFolder, writers: Sequence[ArchivingCluster], project: str, start: int = 1
) -> Iterator[ArchivedStep]:
    """Yield a project's archived steps from the sequence number ``start`` on, in order and without duplicates.

    The sequence numbers may have gaps.

    Raises:
        CorruptDataError: a file is damaged, does not have the records that its name says, or contradicts another file.
    """
    files = sorted(
        (int(matched[1]), int(matched[2]), place, name)
        for place, writer in enumerate(writers)
        for name in folder.list_files(writer.cluster_id, project)
        if (matched := _RECORDS_FILE_NAME_REGEX.fullmatch(name)) and int(matched[2]) >= start
    )
    previous_steps: dict[int, ArchivedStep] = {}
    for first, last, place, name in files:
        cluster_id, restored_at = writers[place]
        previous_steps = {seq: each for seq, each in previous_steps.items() if seq >= first}
        for index, each in _read_step_file(folder, PurePosixPath(cluster_id, project, name), range(first, last + 1)):
            if restored_at is not None and index > restored_at:
                break
            earlier = previous_steps.setdefault(each.seq, each)
            if earlier.step != each.step:
                raise CorruptDataError(f"{earlier.path} and {each.path} differ in record {each.seq}")
            if earlier is each and each.seq >= start:
                yield each


def _read_step_file(folder: ArchiveFolder, path: PurePosixPath, expected_seqs: range) -> list[tuple[int, ArchivedStep]]:
    """Read the steps in one archive file, and return each with its log index.

    Raise CorruptDataError unless their sequence numbers are exactly ``expected_seqs``.
    """
    steps = [
        StoredStep(bytes(line.record), bytes(line.decision), bytes(line.submission) or None, bytes(line.report) or None)
        for line in _decode_archive_lines(folder, path, _ArchivedStepLine)
    ]
    try:
        records = [wal.decode_wal_record(step.record) for step in steps]
    except CorruptDataError as error:
        raise CorruptDataError(f"{path}: {error}") from None
    if len(records) != len(expected_seqs) or any(
        record.seq != seq for record, seq in zip(records, expected_seqs, strict=True)
    ):
        raise CorruptDataError(
            f"{path} does not have exactly the records {expected_seqs[0]} to {expected_seqs.stop - 1}"
        )
    return [(record.index, ArchivedStep(record.seq, step, path)) for record, step in zip(records, steps, strict=True)]


def list_task_files(
    folder: ArchiveFolder, cluster_id: str, project: str, kind: ArchivedTaskKind = ArchivedTaskKind.BOARD
) -> list[tuple[int, PurePosixPath]]:
    """List the archive files that hold a project's tasks, oldest first.

    Each item is a sequence number and a path. The number identifies the project's newest record at the time when the
    tasks were archived.
    """
    pattern = re.compile(rf"{kind.value}-(\d{{12,}})-[0-9a-f]{{12}}\.jsonl\.gz")
    matched = filter(None, map(pattern.fullmatch, folder.list_files(cluster_id, project)))
    return sorted((int(each[1]), PurePosixPath(cluster_id, project, each[0])) for each in matched)


def read_archived_tasks(folder: ArchiveFolder, path: PurePosixPath) -> dict[str, dict[str, Any]]:
    """Read the tasks in an archive file, and return them by their ids. Raise CorruptDataError if the file is
    damaged.
    """
    return {line.id: line.task for line in _decode_archive_lines(folder, path, _ArchivedTaskLine)}


def _decode_archive_lines[T](folder: ArchiveFolder, path: PurePosixPath, kind: type[T]) -> list[T]:
    try:
        return msgspec.json.Decoder(kind).decode_lines(gzip.decompress(folder.read(path)))
    except (OSError, EOFError, zlib.error, *DECODE_OR_DEPTH_ERRORS) as error:
        raise CorruptDataError(f"{path} cannot be read: {error}") from None
