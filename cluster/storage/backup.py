"""Writes and reads backups. A backup is one compressed file with a whole snapshot of one node.

It is a gzipped tar archive. Its first member, ``backup.json``, names the cluster, the snapshot's manifest, and every
file with its length and digest; the files follow in that order: the store, then the history of old log entries
(history.py), which earlier releases skip. They hold no private keys, since a store has none. The votes and members in
them belong to the node that was backed up, so a backup is never started: `swoosh init --from-snapshot` takes only the
state and the history from it.

A file appears under its name once all of it is on disk and was read again. This module must never open the store inside
a backup.
"""

import gzip
import os
import tarfile
import zlib
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO

import msgspec

from cluster.runtime import durable
from cluster.runtime.paths import exists
from cluster.storage import history
from cluster.storage.history import LogMark
from cluster.storage.snapshot_install import READ_CHUNK_BYTES, SnapshotFile, SnapshotOffer
from swoosh.errors import DECODE_OR_DEPTH_ERRORS, CorruptDataError
from swoosh.hashing import compute_file_digest

BACKUP_FORMAT_VERSION = 1
CONTENTS_FILE_NAME = "backup.json"
STORE_FOLDER_PREFIX = "store/"
HISTORY_FOLDER_PREFIX = "history/"
BACKUP_FILE_SUFFIX = ".tar.gz"
DAY_SECONDS = 86_400
_BOOTSTRAP_CHARS = 12
GZIP_LEVEL = 1
"""Sets the gzip compression level of backups. Higher levels take several times as long, and save only a few percent."""
CONTENTS_BYTES_MAX = 64 << 20
"""Limits the table of contents, which is enough for several hundred thousand files."""
_EXTENDED_HEADER_BYTES_MAX = 64 << 10
_INVALID_ARCHIVE_ERRORS = (gzip.BadGzipFile, EOFError, zlib.error, tarfile.TarError, RecursionError)


class BackupContents(msgspec.Struct, frozen=True):
    """Holds a backup's table of contents, ``backup.json``: the cluster's id, the snapshot's manifest, and the list
    of files.
    """

    cluster_id: str
    offer: SnapshotOffer
    format: int = BACKUP_FORMAT_VERSION
    history: tuple[SnapshotFile, ...] = ()
    """Lists the backup's files of old log entries (the history).

    Each file is named by its path below the history's directory.
    """

    @property
    def oldest_log_position(self) -> LogMark | None:
        """Return the oldest log position whose state can be rebuilt from this backup.

        Return None if the backup has no old log entries.
        """
        return history.parse_part_start_position(self.history[0].name) if self.history else None

    @property
    def files_with_folders(self) -> Iterator[tuple[str, SnapshotFile]]:
        """Yield the folder and the description of each file that follows ``backup.json`` in the tar archive."""
        yield from ((STORE_FOLDER_PREFIX, file) for file in self.offer.files)
        yield from ((HISTORY_FOLDER_PREFIX, file) for file in self.history)


class _BackupFormatVersion(msgspec.Struct):
    format: int


# --- the archive, as a node sends it ----------------------------------------------------------------------------------


def compute_uncompressed_size(contents: BackupContents) -> int:
    """Return the length of a backup's tar archive before compression."""
    sizes = [len(_encode_table_of_contents(contents)), *(file.size for _, file in contents.files_with_folders)]
    return sum(tarfile.BLOCKSIZE + size + _compute_tar_padding(size) for size in sizes) + len(_TAR_END_MARKER)


BackupChunkReader = Callable[[str, SnapshotFile, int], Awaitable[bytes]]
"""Reads one chunk of a file for a backup.

It takes the folder, the file and the offset, and returns the bytes from that offset on.
"""


async def stream_backup_archive(contents: BackupContents, read: BackupChunkReader) -> AsyncIterator[bytes]:
    """Yield a backup's uncompressed tar archive in chunks, fetching the content of its files with ``read``."""
    head = _encode_table_of_contents(contents)
    yield _build_tar_header(CONTENTS_FILE_NAME, len(head)) + head + bytes(_compute_tar_padding(len(head)))
    for folder, file in contents.files_with_folders:
        yield _build_tar_header(folder + file.name, file.size)
        at = 0
        while at < file.size:
            piece = await read(folder, file, at)
            at += len(piece)
            yield piece
        yield bytes(_compute_tar_padding(file.size))
    yield _TAR_END_MARKER


_TAR_END_MARKER = bytes(2 * tarfile.BLOCKSIZE)


def _build_tar_header(name: str, size: int) -> bytes:
    member = tarfile.TarInfo(name)
    member.size = size
    member.mode = 0o600
    return member.tobuf(tarfile.GNU_FORMAT)


def _compute_tar_padding(size: int) -> int:
    return -size % tarfile.BLOCKSIZE


def _encode_table_of_contents(contents: BackupContents) -> bytes:
    return msgspec.json.encode(contents)


# --- the file ---------------------------------------------------------------------------------------------------------


@contextmanager
def open_backup_for_writing(path: Path) -> Iterator[gzip.GzipFile]:
    """Open a temporary gzip file to which the caller writes a backup's tar archive.

    After the ``with`` block, the file is verified, synced and renamed to ``path``. After an error, the file is removed.

    Raises:
        FileExistsError: ``path`` exists already.
        OSError: the file cannot be written.
        CorruptDataError: the written data is not a complete backup.
    """
    if exists(path):
        raise FileExistsError(f"{path} exists, and is not overwritten")
    with durable.replace_file_atomically(path) as draft:
        with (
            open(os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as file,
            gzip.GzipFile("", "wb", GZIP_LEVEL, file, mtime=0) as compressed,
        ):
            yield compressed
        verify_backup(draft)


def choose_backup_prefix(directory: Path, cluster_id: str, bootstrap: str | None, index: int, cluster_hash: str) -> str:
    """Return how the names of a cluster's backups in ``directory`` begin, given its state at the log index ``index``.

    A cluster that is bootstrapped again has the same id and another log, so the indexes of its backups do not compare
    with the earlier ones. The bare id belongs to the bootstrap that a hidden file names. Others add their hash.
    """
    if bootstrap is None:
        return cluster_id
    note = directory / f".{cluster_id}.bootstrap"
    longer = f"{cluster_id}-{bootstrap[-_BOOTSTRAP_CHARS:]}"
    if exists(note):
        return cluster_id if note.read_bytes() == bootstrap.encode() else longer
    if _list_backups(directory, longer) or any(
        other > index or read_backup_table_of_contents(path).offer.manifest.cluster_hash != cluster_hash
        for other, path in _list_backups(directory, cluster_id).items()
        if other >= index
    ):
        return longer
    with durable.replace_file_atomically(note) as draft:
        draft.write_bytes(bootstrap.encode())
    return cluster_id


def build_backup_path(directory: Path, prefix: str, index: int) -> Path:
    """Return the path in ``directory`` for a backup at the log index ``index``."""
    return directory / f"{prefix}-{index}{BACKUP_FILE_SUFFIX}"


def _list_backups(directory: Path, prefix: str) -> dict[int, Path]:
    """Map log indexes to the files whose names have the form that ``build_backup_path`` produces."""
    paths = directory.glob(f"{prefix}-*{BACKUP_FILE_SUFFIX}")
    indexes = {path.name.removeprefix(f"{prefix}-").removesuffix(BACKUP_FILE_SUFFIX): path for path in paths}
    return {int(index): path for index, path in indexes.items() if index.isdecimal()}


def prune_backups(written: Path, keep: int) -> list[Path]:
    """Remove the backups with the prefix of ``written``, except for it and the newest ``keep``. Return their paths.

    Also remove temporary files that are a day older than the newest backup, because the processes that wrote them must
    have been killed.
    """
    directory = written.parent
    prefix = written.name.rpartition("-")[0]
    by_index = _list_backups(directory, prefix)
    old = [by_index[index] for index in sorted(by_index)[:-keep] if by_index[index] != written]
    newest = max((path.stat().st_mtime for path in by_index.values()), default=0)
    drafts = directory.glob(f"{prefix}-*{BACKUP_FILE_SUFFIX}{durable.DRAFT_SUFFIX}")
    old += [path for path in drafts if path.stat().st_mtime < newest - DAY_SECONDS]
    for path in old:
        path.unlink()
    return old


def read_backup_table_of_contents(path: Path) -> BackupContents:
    """Read the table of contents of a backup, without reading or verifying its other files.

    Raises:
        CorruptDataError: the file is not a backup, or has a newer format.
        OSError: the file cannot be read.
    """
    with _open_archive(path) as (_, members):
        return _parse_table_of_contents(path, members)


def verify_backup(path: Path, store: Path | None = None, history_directory: Path | None = None) -> BackupContents:
    """Read a whole backup, compare every file in it with its digest, and return the table of contents.

    If ``store`` and ``history_directory`` are given, also extract the files of the store and of the history into these
    directories, which must exist.

    Raises:
        CorruptDataError: the file is not a backup, is truncated or damaged, or has a newer format.
        OSError: the backup cannot be read, or the extracted files cannot be written.
    """
    targets = {STORE_FOLDER_PREFIX: store, HISTORY_FOLDER_PREFIX: history_directory}
    with _open_archive(path) as (plain, members):
        contents = _parse_table_of_contents(path, members)
        for folder, file in contents.files_with_folders:
            member = members.next()
            content = None if member is None else members.extractfile(member)
            if member is None or content is None or member.name != folder + file.name:
                raise CorruptDataError(f"{path} is damaged: {file.name} is not in its place")
            if member.size != file.size:
                raise CorruptDataError(f"{path} is damaged: {file.name} has {member.size} bytes, and had {file.size}")
            with _open_extraction_target_or_devnull(targets[folder], file.name) as copy:
                actual_digest = compute_file_digest(_copy_and_yield_chunks(content, copy))
            if actual_digest != file.sha256:
                raise CorruptDataError(f"{path} is damaged: {file.name} has {actual_digest}, and had {file.sha256}")
        while plain.read(READ_CHUNK_BYTES):  # to the end, where the checksum of the whole is
            pass
    return contents


def list_damaged_history_files(path: Path) -> list[str]:
    """Return the files of a verified backup's history that were already damaged on the node.

    Their digests cannot show that, because the node computes those when it sends the backup.
    """
    damaged = []
    with _open_archive(path) as (_, members):
        for member in members:
            content = members.extractfile(member)
            if content and member.name.startswith(HISTORY_FOLDER_PREFIX) and not history.is_file_intact(content):
                damaged.append(member.name.removeprefix(HISTORY_FOLDER_PREFIX))
    return damaged


def _open_extraction_target_or_devnull(directory: Path | None, name: str) -> IO[bytes]:
    if directory is None:
        return open(os.devnull, "wb")
    (directory / name).parent.mkdir(exist_ok=True)
    return (directory / name).open("wb")


def _copy_and_yield_chunks(source: IO[bytes], target: IO[bytes]) -> Iterator[bytes]:
    while piece := source.read(READ_CHUNK_BYTES):
        target.write(piece)
        yield piece


class _LimitedMember(tarfile.TarInfo):
    """Refuses the headers that ``tarfile`` would read into memory whatever their size."""

    def _proc_member(self, archive: tarfile.TarFile) -> tarfile.TarInfo:
        is_file = self.type in (tarfile.REGTYPE, tarfile.AREGTYPE)
        if self.type == tarfile.GNUTYPE_SPARSE or (not is_file and self.size > _EXTENDED_HEADER_BYTES_MAX):
            raise tarfile.ReadError("a header is longer than any that a backup has")
        member: tarfile.TarInfo = super()._proc_member(archive)  # type: ignore[misc]  # it is meant for subclasses
        return member


@contextmanager
def _open_archive(path: Path) -> Iterator[tuple[gzip.GzipFile, tarfile.TarFile]]:
    try:
        with gzip.open(path) as plain, tarfile.open(fileobj=plain, mode="r|", tarinfo=_LimitedMember) as members:
            yield plain, members
    except _INVALID_ARCHIVE_ERRORS as error:
        raise CorruptDataError(f"{path} is not a SWOOSH backup, or is truncated or damaged: {error}") from None


def _parse_table_of_contents(path: Path, members: tarfile.TarFile) -> BackupContents:
    first = members.next()
    head = None if first is None or first.name != CONTENTS_FILE_NAME else members.extractfile(first)
    if first is None or head is None:
        raise CorruptDataError(f"{path} is not a SWOOSH backup: it does not begin with {CONTENTS_FILE_NAME}")
    if first.size > CONTENTS_BYTES_MAX:
        raise CorruptDataError(
            f"{path} is damaged: {CONTENTS_FILE_NAME} has more than {CONTENTS_BYTES_MAX >> 20} MiB; use another backup"
        )
    data = head.read()
    try:
        version = msgspec.json.decode(data, type=_BackupFormatVersion).format
        if version != BACKUP_FORMAT_VERSION:
            raise CorruptDataError(
                f"{path} has format {version}; this release reads format {BACKUP_FORMAT_VERSION}: use a newer one"
            )
        contents = msgspec.json.decode(data, type=BackupContents)
    except DECODE_OR_DEPTH_ERRORS as error:
        raise CorruptDataError(f"{path} is damaged: {CONTENTS_FILE_NAME}: {error}. Use another backup") from None
    contents.offer.check_file_names()
    if invalid := [
        file.name for file in contents.history if not history.is_history_file_name(file.name) or file.size < 0
    ]:
        raise CorruptDataError(
            f"{path} is damaged: {CONTENTS_FILE_NAME} names files that no history has: {invalid[:20]}"
        )
    return contents
