"""Records the digests of a snapshot's files when the snapshot is taken, and compares the files with them later.

The list has a digest of its own, so that damage to the list is never blamed on a table file that the store shares. The
list is no part of an offer or a backup, which carry the same digests in their own format. Snapshots of releases before
0.13.0 have no list.
"""

from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path

import msgspec

from cluster.storage import kv
from cluster.storage.snapshot_install import SnapshotFile, hash_file
from swoosh.errors import CorruptDataError
from swoosh.hashing import compute_file_digest

DIGESTS_FILE_NAME = "digests"


class SnapshotDamaged(CorruptDataError):
    """Reports that a file of a snapshot is not as it was when the snapshot was taken."""

    def __init__(self, file: Path, problem: str) -> None:
        super().__init__(f"the snapshot {file.parent} is damaged: {file.name} {problem}")
        self.file = file


def describe_file(file: Path) -> SnapshotFile:
    return SnapshotFile(file.name, file.stat().st_size, hash_file(file))


def record_digests(snapshot: Path, manifest: SnapshotFile, earlier_snapshots: Iterable[Path]) -> None:
    """Write the list for a snapshot that lacks only its ``manifest``. A file keeps the digest that it had before."""
    shared: dict[str, SnapshotFile] = {}
    for earlier in earlier_snapshots:
        with suppress(SnapshotDamaged):
            shared |= {each.name: each for each in read_digests(earlier) if is_shared(earlier / each.name, snapshot)}
    files = [shared.get(file.name) or describe_file(file) for file in sorted(snapshot.iterdir())]
    listing = msgspec.json.encode([*files, manifest])
    (snapshot / DIGESTS_FILE_NAME).write_bytes(compute_file_digest([listing]).encode() + b"\n" + listing)
    kv.sync_file(snapshot / DIGESTS_FILE_NAME)


def is_shared(file: Path, directory: Path) -> bool:
    """Return whether ``directory`` has a hard link to ``file`` under the same name."""
    try:
        return file.samefile(directory / file.name)
    except OSError:
        return False


def read_digests(snapshot: Path) -> list[SnapshotFile]:
    """Return the files whose digests were recorded. Raise `SnapshotDamaged` if the list itself is damaged."""
    file = snapshot / DIGESTS_FILE_NAME
    try:
        digest, _, listing = file.read_bytes().partition(b"\n")
    except FileNotFoundError:
        return []
    except OSError as error:
        raise SnapshotDamaged(file, f"cannot be read: {error.strerror}") from None
    if digest != compute_file_digest([listing]).encode():
        raise SnapshotDamaged(file, "has changed")
    return msgspec.json.decode(listing, type=list[SnapshotFile])


def check_digests(snapshot: Path, should_hash: Callable[[Path], bool] = lambda file: True) -> None:
    """Raise `SnapshotDamaged` unless each file has its recorded size and, if ``should_hash`` selects it, its digest."""
    for recorded in read_digests(snapshot):
        file = snapshot / recorded.name
        try:
            if file.stat().st_size != recorded.size or (should_hash(file) and hash_file(file) != recorded.sha256):
                raise SnapshotDamaged(file, "has changed")
        except OSError as error:
            raise SnapshotDamaged(file, f"cannot be read: {error.strerror}") from None


def check_shared_tables(snapshot: Path, store: Path) -> None:
    """Raise `CorruptDataError` if a table that ``store`` shares with the snapshot has changed, even in deleted rows."""
    with suppress(SnapshotDamaged):
        for recorded in read_digests(snapshot):
            file = snapshot / recorded.name
            if file.suffix == ".sst" and is_shared(file, store) and describe_file(file) != recorded:
                raise CorruptDataError(f"the table {store / file.name} is damaged")


def is_not_table(file: Path) -> bool:
    """Select the files for a quick check. Tables are large, and RocksDB verifies each block of them that it reads."""
    return file.suffix != ".sst"
