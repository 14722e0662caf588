"""A backup: one compressed file with a whole snapshot of one node.

It is a gzipped tar archive. Its first member, ``backup.json``, names the cluster, the snapshot's manifest, and every
file with its length and digest; the files follow in that order: the store, then what was proposed before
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
from cluster.storage.history import Mark
from cluster.storage.snapshot_install import READ_BYTES, File, Offer
from swoosh.errors import UNREADABLE, Corrupt
from swoosh.hashing import digest_file

FORMAT = 1
HEAD = "backup.json"
STORE = "store/"
HISTORY = "history/"
SUFFIX = ".tar.gz"
DAY_SECONDS = 86_400
LEVEL = 1
"""Higher levels take several times as long, for a few percent less."""
_NO_ARCHIVE = (gzip.BadGzipFile, EOFError, zlib.error, tarfile.TarError)


class Contents(msgspec.Struct, frozen=True):
    """``backup.json``: the cluster, and what its node offered."""

    cluster_id: str
    offer: Offer
    format: int = FORMAT
    history: tuple[File, ...] = ()
    """Each with its path below the directory of the history."""

    @property
    def oldest(self) -> Mark | None:
        """The oldest earlier state that it can show, if any."""
        return history.begin_of(self.history[0].name) if self.history else None

    @property
    def files(self) -> Iterator[tuple[str, File]]:
        """Every file after the first member, with the folder it is in."""
        yield from ((STORE, file) for file in self.offer.files)
        yield from ((HISTORY, file) for file in self.history)


class _Versioned(msgspec.Struct):
    format: int


# --- the archive, as a node sends it ----------------------------------------------------------------------------------


def size_of(contents: Contents) -> int:
    """The length of the archive before compression."""
    sizes = [len(_encode(contents)), *(file.size for _, file in contents.files)]
    return sum(tarfile.BLOCKSIZE + size + _padding(size) for size in sizes) + len(_END)


Read = Callable[[str, File, int], Awaitable[bytes]]
"""Returns some bytes of the file in a folder, from an offset on."""


async def archive(contents: Contents, read: Read) -> AsyncIterator[bytes]:
    """The archive, piece by piece."""
    head = _encode(contents)
    yield _header(HEAD, len(head)) + head + bytes(_padding(len(head)))
    for folder, file in contents.files:
        yield _header(folder + file.name, file.size)
        at = 0
        while at < file.size:
            piece = await read(folder, file, at)
            at += len(piece)
            yield piece
        yield bytes(_padding(file.size))
    yield _END


_END = bytes(2 * tarfile.BLOCKSIZE)


def _header(name: str, size: int) -> bytes:
    member = tarfile.TarInfo(name)
    member.size, member.mode = size, 0o600
    return member.tobuf(tarfile.GNU_FORMAT)


def _padding(size: int) -> int:
    return -size % tarfile.BLOCKSIZE


def _encode(contents: Contents) -> bytes:
    return msgspec.json.encode(contents)


# --- the file ---------------------------------------------------------------------------------------------------------


@contextmanager
def written(path: Path) -> Iterator[gzip.GzipFile]:
    """A temporary file for an archive. After the block it is verified, synced and renamed; after an error it is
    removed.

    Raises:
        FileExistsError: there is something at ``path``.
        OSError: it cannot be written.
        Corrupt: what was written is not a whole archive.
    """
    if path.exists():
        raise FileExistsError(f"{path} exists, and is not overwritten")
    with durable.new_file(path) as draft:
        with (
            open(os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as file,
            gzip.GzipFile("", "wb", LEVEL, file, mtime=0) as compressed,
        ):
            yield compressed
        examine(draft)


def path_in(directory: Path, cluster_id: str, index: int) -> Path:
    """Where a backup belongs in a directory of backups."""
    return directory / f"{cluster_id}-{index}{SUFFIX}"


def prune(directory: Path, cluster_id: str, keep: int) -> list[Path]:
    """Remove all but the newest backups of a cluster that ``path_in`` named, and drafts of a day before the newest one,
    whose writers were killed. Returns what was removed.
    """
    found = {}
    for path in directory.glob(f"{cluster_id}-*{SUFFIX}"):
        index = path.name.removeprefix(f"{cluster_id}-").removesuffix(SUFFIX)
        if index.isdecimal():
            found[int(index)] = path
    old = [found[index] for index in sorted(found)[:-keep]]
    newest = max((path.stat().st_mtime for path in found.values()), default=0)
    drafts = directory.glob(f"{cluster_id}-*{SUFFIX}{durable.DRAFT}")
    old += [path for path in drafts if path.stat().st_mtime < newest - DAY_SECONDS]
    for path in old:
        path.unlink()
    return old


def contents_of(path: Path) -> Contents:
    """What is in a backup, by its first member alone.

    Raises:
        Corrupt: it is no backup, or one of a newer format.
        OSError: it cannot be read.
    """
    with _opened(path) as (_, members):
        return _contents(path, members)


def examine(path: Path, store: Path | None = None, kept: Path | None = None) -> Contents:
    """Read a backup whole and compare every file with its digest. With ``store`` and ``kept``, existing directories,
    also write the files of the store and of the history there.

    Raises:
        Corrupt: it is no backup, cut, damaged, or of a newer format.
        OSError: it cannot be read, or the files cannot be written.
    """
    targets = {STORE: store, HISTORY: kept}
    with _opened(path) as (plain, members):
        contents = _contents(path, members)
        for folder, file in contents.files:
            member = members.next()
            content = None if member is None else members.extractfile(member)
            if member is None or content is None or member.name != folder + file.name:
                raise Corrupt(f"{path} is damaged: {file.name} is not in its place")
            with _target(targets[folder], file.name) as copy:
                found = digest_file(_copied(content, copy))
            if found != file.sha256:
                raise Corrupt(f"{path} is damaged: {file.name} has {found}, and had {file.sha256}")
        while plain.read(READ_BYTES):  # to the end, where the checksum of the whole is
            pass
    return contents


def _target(directory: Path | None, name: str) -> IO[bytes]:
    if directory is None:
        return open(os.devnull, "wb")
    (directory / name).parent.mkdir(exist_ok=True)
    return (directory / name).open("wb")


def _copied(source: IO[bytes], target: IO[bytes]) -> Iterator[bytes]:
    while piece := source.read(READ_BYTES):
        target.write(piece)
        yield piece


@contextmanager
def _opened(path: Path) -> Iterator[tuple[gzip.GzipFile, tarfile.TarFile]]:
    try:
        with gzip.open(path) as plain, tarfile.open(fileobj=plain, mode="r|") as members:
            yield plain, members
    except _NO_ARCHIVE as error:
        raise Corrupt(f"{path} is no SWOOSH backup, or is cut or damaged: {error}") from None


def _contents(path: Path, members: tarfile.TarFile) -> Contents:
    first = members.next()
    head = None if first is None or first.name != HEAD else members.extractfile(first)
    if head is None:
        raise Corrupt(f"{path} is no SWOOSH backup: it does not begin with {HEAD}")
    data = head.read()
    try:
        found = msgspec.json.decode(data, type=_Versioned).format
        if found != FORMAT:
            raise Corrupt(f"{path} has format {found}; this release reads format {FORMAT}: use a newer one")
        contents = msgspec.json.decode(data, type=Contents)
    except UNREADABLE as error:
        raise Corrupt(f"{path} is damaged: {HEAD}: {error}") from None
    contents.offer.check()
    if strange := [file.name for file in contents.history if not history.is_name(file.name) or file.size < 0]:
        raise Corrupt(f"{path} is damaged: {HEAD} names files that no history has: {strange[:20]}")
    return contents
