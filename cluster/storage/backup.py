"""Writes and reads backups. A backup is one compressed file with a whole snapshot of one node.

It is a gzipped tar archive. Its first member, ``backup.json``, names the cluster, the snapshot's manifest, and every
file with its length and digest; the files follow in that order: the store, then the history of old log entries
(history.py), which earlier releases skip. They hold no private keys, since a store has none. The votes and members in
them belong to the node that was backed up, so a backup is never started: `swoosh init --from-snapshot` takes only the
state and the history from it.

A file appears under its name once all of it is on disk and was read again. This module must never open the store inside
a backup.
"""

from __future__ import annotations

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
from cluster.storage import history
from cluster.storage.history import LogMark
from cluster.storage.snapshot_install import READ_BYTES, SnapshotFile, SnapshotOffer
from swoosh.errors import DECODE_OR_DEPTH_ERRORS, CorruptDataError
from swoosh.hashing import digest_file

FORMAT = 1
HEAD = "backup.json"
STORE = "store/"
HISTORY = "history/"
SUFFIX = ".tar.gz"
DAY_SECONDS = 86_400
LEVEL = 1
"""This is the level of gzip. Higher levels take several times as long, and save only a few percent."""
_NO_ARCHIVE = (gzip.BadGzipFile, EOFError, zlib.error, tarfile.TarError)


class BackupContents(msgspec.Struct, frozen=True):
    """The content of ``backup.json``: the cluster's id, the snapshot's manifest, and the list of files."""

    cluster_id: str
    offer: SnapshotOffer
    format: int = FORMAT
    history: tuple[SnapshotFile, ...] = ()
    """The files of the history, each named by its path below the history's directory."""

    @property
    def oldest_position(self) -> LogMark | None:
        """The log position of the oldest state that the backup's history can show, or None if it has no history."""
        return history.parse_part_start(self.history[0].name) if self.history else None

    @property
    def files(self) -> Iterator[tuple[str, SnapshotFile]]:
        """All files that follow ``backup.json`` in the archive, each with the folder that it is in."""
        yield from ((STORE, file) for file in self.offer.files)
        yield from ((HISTORY, file) for file in self.history)


class _FormatField(msgspec.Struct):
    format: int


# --- the archive, as a node sends it ----------------------------------------------------------------------------------


def uncompressed_size(contents: BackupContents) -> int:
    """Return the length of a backup's tar archive before compression."""
    sizes = [len(_encode_contents(contents)), *(file.size for _, file in contents.files)]
    return sum(tarfile.BLOCKSIZE + size + _padding_size(size) for size in sizes) + len(_END)


ReadChunk = Callable[[str, SnapshotFile, int], Awaitable[bytes]]
"""Returns some bytes of the file in a folder, from an offset on."""


async def stream_archive(contents: BackupContents, read: ReadChunk) -> AsyncIterator[bytes]:
    """Yield a backup's uncompressed tar archive in chunks, fetching the content of its files with ``read``."""
    head = _encode_contents(contents)
    yield _tar_header(HEAD, len(head)) + head + bytes(_padding_size(len(head)))
    for folder, file in contents.files:
        yield _tar_header(folder + file.name, file.size)
        at = 0
        while at < file.size:
            piece = await read(folder, file, at)
            at += len(piece)
            yield piece
        yield bytes(_padding_size(file.size))
    yield _END


_END = bytes(2 * tarfile.BLOCKSIZE)


def _tar_header(name: str, size: int) -> bytes:
    member = tarfile.TarInfo(name)
    member.size, member.mode = size, 0o600
    return member.tobuf(tarfile.GNU_FORMAT)


def _padding_size(size: int) -> int:
    return -size % tarfile.BLOCKSIZE


def _encode_contents(contents: BackupContents) -> bytes:
    return msgspec.json.encode(contents)


# --- the file ---------------------------------------------------------------------------------------------------------


@contextmanager
def open_for_writing(path: Path) -> Iterator[gzip.GzipFile]:
    """Open a temporary file to which a backup's archive is written.

    After the block, the file is verified, synced and renamed to ``path``. After an error, it is removed.

    Raises:
        FileExistsError: there is something at ``path``.
        OSError: it cannot be written.
        CorruptDataError: what was written is not a whole archive.
    """
    if path.exists():
        raise FileExistsError(f"{path} exists, and is not overwritten")
    with durable.replace_file_atomically(path) as draft:
        with (
            open(os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as file,
            gzip.GzipFile("", "wb", LEVEL, file, mtime=0) as compressed,
        ):
            yield compressed
        verify_backup(draft)


def backup_path(directory: Path, cluster_id: str, index: int) -> Path:
    """Return the path that the backup of a cluster at a log index has in a directory of backups."""
    return directory / f"{cluster_id}-{index}{SUFFIX}"


def prune_backups(directory: Path, cluster_id: str, keep: int) -> list[Path]:
    """Remove all but the newest ``keep`` backups of a cluster, and return the paths that were removed.

    Only files named by ``backup_path`` count. Temporary files are removed too if they are a day older than the newest
    backup, because their writers must have been killed.
    """
    by_index = {}
    for path in directory.glob(f"{cluster_id}-*{SUFFIX}"):
        index = path.name.removeprefix(f"{cluster_id}-").removesuffix(SUFFIX)
        if index.isdecimal():
            by_index[int(index)] = path
    old = [by_index[index] for index in sorted(by_index)[:-keep]]
    newest = max((path.stat().st_mtime for path in by_index.values()), default=0)
    drafts = directory.glob(f"{cluster_id}-*{SUFFIX}{durable.DRAFT_SUFFIX}")
    old += [path for path in drafts if path.stat().st_mtime < newest - DAY_SECONDS]
    for path in old:
        path.unlink()
    return old


def read_contents(path: Path) -> BackupContents:
    """Read the table of contents of a backup, without reading or verifying its other files.

    Raises:
        CorruptDataError: it is no backup, or one of a newer format.
        OSError: it cannot be read.
    """
    with _open_archive(path) as (_, members):
        return _parse_contents(path, members)


def verify_backup(path: Path, store: Path | None = None, history_directory: Path | None = None) -> BackupContents:
    """Read a whole backup, and compare every file with its digest.

    If ``store`` and ``history_directory`` are given, also extract the files of the store and of the history into these
    directories, which must exist.

    Raises:
        CorruptDataError: it is no backup, cut, damaged, or of a newer format.
        OSError: it cannot be read, or the files cannot be written.
    """
    targets = {STORE: store, HISTORY: history_directory}
    with _open_archive(path) as (plain, members):
        contents = _parse_contents(path, members)
        for folder, file in contents.files:
            member = members.next()
            content = None if member is None else members.extractfile(member)
            if member is None or content is None or member.name != folder + file.name:
                raise CorruptDataError(f"{path} is damaged: {file.name} is not in its place")
            with _open_extraction_target(targets[folder], file.name) as copy:
                actual_digest = digest_file(_copy_chunks(content, copy))
            if actual_digest != file.sha256:
                raise CorruptDataError(f"{path} is damaged: {file.name} has {actual_digest}, and had {file.sha256}")
        while plain.read(READ_BYTES):  # to the end, where the checksum of the whole is
            pass
    return contents


def _open_extraction_target(directory: Path | None, name: str) -> IO[bytes]:
    if directory is None:
        return open(os.devnull, "wb")
    (directory / name).parent.mkdir(exist_ok=True)
    return (directory / name).open("wb")


def _copy_chunks(source: IO[bytes], target: IO[bytes]) -> Iterator[bytes]:
    while piece := source.read(READ_BYTES):
        target.write(piece)
        yield piece


@contextmanager
def _open_archive(path: Path) -> Iterator[tuple[gzip.GzipFile, tarfile.TarFile]]:
    try:
        with gzip.open(path) as plain, tarfile.open(fileobj=plain, mode="r|") as members:
            yield plain, members
    except _NO_ARCHIVE as error:
        raise CorruptDataError(f"{path} is no SWOOSH backup, or is cut or damaged: {error}") from None


def _parse_contents(path: Path, members: tarfile.TarFile) -> BackupContents:
    first = members.next()
    head = None if first is None or first.name != HEAD else members.extractfile(first)
    if head is None:
        raise CorruptDataError(f"{path} is no SWOOSH backup: it does not begin with {HEAD}")
    data = head.read()
    try:
        version = msgspec.json.decode(data, type=_FormatField).format
        if version != FORMAT:
            raise CorruptDataError(f"{path} has format {version}; this release reads format {FORMAT}: use a newer one")
        contents = msgspec.json.decode(data, type=BackupContents)
    except DECODE_OR_DEPTH_ERRORS as error:
        raise CorruptDataError(f"{path} is damaged: {HEAD}: {error}") from None
    contents.offer.check_file_names()
    if invalid := [
        file.name for file in contents.history if not history.is_history_file_name(file.name) or file.size < 0
    ]:
        raise CorruptDataError(f"{path} is damaged: {HEAD} names files that no history has: {invalid[:20]}")
    return contents
