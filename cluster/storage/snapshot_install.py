"""Receives the files of a peer's snapshot, and switches the node over to them as its store.

```text
data/
  store            the store the node was created with; installed ones are `store-1`, `store-2`, …
  CURRENT_STORE    the name of the store in use; without this file it is `store`
  incoming/        a checkpoint being received, with `offer`, which describes it
  install.ready    the checkpoint is complete, verified and synced: the next start makes it the store
```

After a power cut at any moment, these names show the next start how far the install had come. The received files count
once `install.ready` exists, and the new store counts once `CURRENT_STORE` names it; only then is the old one removed.
This module does not read the content of a store, and does not decide whether an install is useful: install.py does.

`MemoryInbox` is the in-memory version for tests and the simulator. It takes the same steps on a `MemoryKeyValue`, which
is sent as one file.
"""

import asyncio
import re
import shutil
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from functools import wraps
from pathlib import Path
from typing import Any

import msgspec
import structlog

from cluster.runtime import exits
from cluster.runtime.exits import ExitCode
from cluster.runtime.paths import exists, is_symlink
from cluster.storage import kv
from cluster.storage.kv import KeyValue, MemoryKeyValue, RocksKeyValue, StoreMissing
from swoosh.errors import DECODE_OR_DEPTH_ERRORS, CorruptDataError
from swoosh.hashing import compute_file_digest
from swoosh.snapshot import SnapshotManifest

FIRST_STORE_NAME = "store"
CURRENT_STORE_FILE_NAME = "CURRENT_STORE"
INCOMING_DIRECTORY_NAME = "incoming"
OFFER_FILE_NAME = "offer"
READY_MARKER_FILE_NAME = "install.ready"
READ_CHUNK_BYTES = 1 << 20

_STORE_NAME_REGEX = re.compile(r"store(-(?P<number>[1-9]\d{0,8}))?")
_CHECKPOINT_FILE_NAME_REGEX = re.compile(r"[A-Za-z0-9_][A-Za-z0-9._-]{0,127}")

_log = structlog.get_logger(__name__)


def wrap_in_thread[**P, T](work: Callable[P, T]) -> Callable[P, Coroutine[Any, Any, T]]:
    """Turn the blocking function ``work`` into a coroutine function that runs it in a thread.

    This is meant for work on the files of an incoming snapshot, so a disk error ends the process. If the caller is
    cancelled, the thread still runs to its end.
    """

    @wraps(work)
    async def run(*arguments: P.args, **options: P.kwargs) -> T:
        try:
            return await asyncio.to_thread(work, *arguments, **options)
        except OSError as error:
            exits.exit_fatally(ExitCode.DISK, "a checkpoint cannot be received", error=str(error))

    return run


class SnapshotFile(msgspec.Struct, frozen=True, array_like=True):
    """Describes one file of a snapshot by its name, its length in bytes, and the `sha256-…` digest of its content."""

    name: str
    size: int
    sha256: str


class SnapshotOffer(msgspec.Struct, frozen=True):
    """Describes a snapshot that a peer offers for download: the peer's name, the snapshot's manifest, and the
    snapshot's files.
    """

    donor: str
    manifest: SnapshotManifest
    files: tuple[SnapshotFile, ...]

    def check_file_names(self) -> None:
        """Raise CorruptDataError if the offer has a file name that cannot belong to a RocksDB database.

        This ensures that no name points into another directory.
        """
        names = [file.name for file in self.files]
        bad = [name for name in names if not _CHECKPOINT_FILE_NAME_REGEX.fullmatch(name) or name == OFFER_FILE_NAME]
        if bad or len(set(names)) != len(names) or min((file.size for file in self.files), default=-1) < 0:
            raise CorruptDataError(
                f"the offer from {self.donor} contains file names that are not allowed: {names[:20]}"
            )


class InstallReadyMarker(msgspec.Struct, frozen=True):
    """Holds the content of the file `install.ready`: the manifest of the received snapshot, and the directory name
    that the snapshot will have as the node's store.
    """

    manifest: SnapshotManifest
    store: str


def is_store_name(name: str) -> bool:
    """Return whether a store may have this name in the data directory."""
    return _STORE_NAME_REGEX.fullmatch(name) is not None


def find_current_store_path(data: Path) -> Path:
    """Return the directory of the store that the node uses, within the data directory ``data``.

    The store's directory need not exist.
    """
    try:
        name = (data / CURRENT_STORE_FILE_NAME).read_text(encoding="utf-8").strip()
    except FileNotFoundError:
        return data / FIRST_STORE_NAME
    except (OSError, UnicodeDecodeError) as error:
        exits.exit_fatally(ExitCode.DAMAGED, "the name of the store in use cannot be read", error=str(error))
    if not is_store_name(name):
        exits.exit_fatally(ExitCode.DAMAGED, f"{CURRENT_STORE_FILE_NAME} does not name a store", name=name[:80])
    return data / name


class DiskSnapshotInbox:
    """Receives a peer's snapshot into a node's data directory, and makes the snapshot the node's store at the next
    start.

    Args:
        check: returns None if the snapshot in a directory has the state that its manifest describes, and otherwise a
            description of the problem. It takes seconds, so it must not run on the event loop.
    """

    def __init__(self, data: Path, check: Callable[[Path, SnapshotManifest], Awaitable[str | None]]) -> None:
        self._data = data
        self._check = check
        self._incoming = data / INCOMING_DIRECTORY_NAME

    # --- receiving ----------------------------------------------------------------------------------------------------

    def read_current_offer(self) -> SnapshotOffer | None:
        """Return the offer of the checkpoint being received, or None if there is none or some of its files are gone."""
        try:
            offer = msgspec.json.decode((self._incoming / OFFER_FILE_NAME).read_bytes(), type=SnapshotOffer)
        except (OSError, *DECODE_OR_DEPTH_ERRORS):
            return None
        return offer if all(exists(self._incoming / file.name) for file in offer.files) else None

    @wrap_in_thread
    def start_download(self, offer: SnapshotOffer) -> None:
        """Create empty files for the snapshot that ``offer`` describes, after removing any earlier download."""
        self._remove_incoming_directories()
        self._incoming.mkdir()
        for file in offer.files:
            (self._incoming / file.name).touch()
        kv.replace_file_durably(self._incoming / OFFER_FILE_NAME, msgspec.json.encode(offer))

    def count_received_bytes(self, name: str) -> int:
        """Return how many bytes of the incoming snapshot's file ``name`` have been received."""
        return (self._incoming / name).stat().st_size

    @wrap_in_thread
    def append_to_file(self, name: str, data: bytes) -> None:
        with (self._incoming / name).open("ab") as file:
            file.write(data)

    async def find_download_mismatch(self, offer: SnapshotOffer) -> str | None:
        """Check that the received files, and the state in them, match ``offer``.

        Return None if they do, and otherwise a description of the mismatch.
        """
        for file in offer.files:
            actual_digest = await wrap_in_thread(hash_file)(self._incoming / file.name)
            if actual_digest != file.sha256:
                return f"{file.name} has {actual_digest}; the offer says {file.sha256}"
        return await self._check(self._incoming, offer.manifest)

    @wrap_in_thread
    def mark_ready_to_install(self, offer: SnapshotOffer) -> None:
        """Sync all received files, and then mark the checkpoint durably as ready to be installed."""
        for file in offer.files:
            kv.sync_file(self._incoming / file.name)
        kv.sync_directory(self._incoming)
        kv.sync_directory(self._data)
        exits.failpoint("install.synced")
        kv.replace_file_durably(
            self._data / READY_MARKER_FILE_NAME,
            msgspec.json.encode(InstallReadyMarker(offer.manifest, self._choose_next_store_name())),
        )
        exits.failpoint("install.ready")

    def _choose_next_store_name(self) -> str:
        number = _STORE_NAME_REGEX.fullmatch(find_current_store_path(self._data).name)["number"]  # type: ignore[index]
        return f"{FIRST_STORE_NAME}-{int(number or 0) + 1}"

    async def discard_download(self) -> None:
        """Remove the snapshot that is being downloaded."""
        await wrap_in_thread(self._remove_incoming_directories)()

    def _remove_incoming_directories(self) -> None:
        """Remove the directory of the snapshot being received, and any copies of it that an interrupted check has
        left.
        """
        for path in self._data.glob(f"{INCOMING_DIRECTORY_NAME}*"):
            shutil.rmtree(path, ignore_errors=True)

    # --- at the next start --------------------------------------------------------------------------------------------

    def read_ready_manifest(self) -> SnapshotManifest | None:
        """Return the manifest of the fully received snapshot that becomes the node's store at the next start, or
        None if there is none.
        """
        ready = self._read_ready_marker()
        return None if ready is None else ready.manifest

    def is_snapshot_moved_into_place(self) -> bool:
        """Return whether the fully received snapshot has already been renamed from `incoming` to its store directory.

        If so, it already contains this node's log, term and vote.
        """
        ready = self._read_ready_marker()
        return ready is not None and not exists(self._incoming) and exists(self._data / ready.store)

    def open_current_store(self) -> RocksKeyValue:
        return RocksKeyValue.open(find_current_store_path(self._data))

    def open_incoming_store(self) -> RocksKeyValue:
        """Open the fully received snapshot as a store.

        Raise CorruptDataError if files are missing or damaged, so that the snapshot is fetched again.
        """
        try:
            with exits.raise_instead_of_exiting():
                return RocksKeyValue.open(self._incoming)
        except StoreMissing:
            raise CorruptDataError(f"{self._incoming} was removed") from None
        except exits.FatalExit as stop:
            if stop.code is ExitCode.DAMAGED:
                raise CorruptDataError(f"{stop.reason}: {stop.facts}") from None
            exits.exit_fatally(stop.code, stop.reason, **stop.facts)

    def switch_to_received_store(self) -> None:
        """Make the fully received snapshot the node's store, durably, and remove the old store."""
        ready = self._read_ready_marker()
        assert ready is not None
        if exists(self._incoming):
            (self._incoming / OFFER_FILE_NAME).unlink(missing_ok=True)
            self._incoming.rename(self._data / ready.store)
            kv.sync_directory(self._data)
        exits.failpoint("install.renamed")
        kv.replace_file_durably(self._data / CURRENT_STORE_FILE_NAME, ready.store.encode())
        exits.failpoint("install.switched")
        for path in self._data.iterdir():
            if is_store_name(path.name) and path.name != ready.store:
                _remove_old_store(path)
        exits.failpoint("install.removed")
        self.remove_ready_snapshot()

    def remove_ready_snapshot(self) -> None:
        """Remove the fully received snapshot and its marker `install.ready`.

        The marker is removed first, so that it never refers to missing files.
        """
        (self._data / READY_MARKER_FILE_NAME).unlink()
        kv.sync_directory(self._data)
        exits.failpoint("install.withdrawn")
        self._remove_incoming_directories()

    def _read_ready_marker(self) -> InstallReadyMarker | None:
        path = self._data / READY_MARKER_FILE_NAME
        try:
            return msgspec.json.decode(path.read_bytes(), type=InstallReadyMarker)
        except FileNotFoundError:
            return None
        except (OSError, *DECODE_OR_DEPTH_ERRORS) as error:
            exits.exit_fatally(ExitCode.DAMAGED, "install.ready cannot be read", path=str(path), error=str(error))


def _remove_old_store(store: Path) -> None:
    """Remove a store that is no longer in use, and only log a failure.

    The store's directory may be a symbolic link or a mount point that an operator has set up.
    """
    try:
        store.unlink() if is_symlink(store) else shutil.rmtree(store)
    except OSError as error:
        _log.warning("an old store cannot be removed", path=str(store), error=str(error))


class MemorySnapshotInbox:
    """Replaces `DiskSnapshotInbox` in tests and simulations.

    It holds the node's in-memory store, and outlives the node.

    Args:
        make: creates an empty store.
        check: gets the received store and its manifest, and returns None if they match, and otherwise a description of
            the problem.
    """

    def __init__(
        self,
        make: Callable[[], MemoryKeyValue] = MemoryKeyValue,
        check: Callable[[KeyValue, SnapshotManifest], str | None] = lambda store, manifest: None,
    ) -> None:
        self._make = make
        self._check = check
        self.store = make()
        self._offer: SnapshotOffer | None = None
        self._files: dict[str, bytes] = {}
        self._arrived: MemoryKeyValue | None = None
        self._manifest: SnapshotManifest | None = None

    def simulate_power_cut(self) -> None:
        """Simulate a power cut, which loses a checkpoint that was not marked as ready.

        The caller simulates the crash of the store in use.
        """
        if self._manifest is None:
            self._offer = None
            self._files = {}
            self._arrived = None

    def read_current_offer(self) -> SnapshotOffer | None:
        return self._offer

    async def start_download(self, offer: SnapshotOffer) -> None:
        self._offer = offer
        self._files = {file.name: b"" for file in offer.files}
        self._arrived = None

    def count_received_bytes(self, name: str) -> int:
        return len(self._files[name])

    async def append_to_file(self, name: str, data: bytes) -> None:
        self._files[name] += data

    async def find_download_mismatch(self, offer: SnapshotOffer) -> str | None:
        for file in offer.files:
            if compute_file_digest([self._files[file.name]]) != file.sha256:
                return f"{file.name} differs from the offer"
        return self._check(self.open_incoming_store(), offer.manifest)

    async def mark_ready_to_install(self, offer: SnapshotOffer) -> None:
        exits.failpoint("install.synced")
        self._manifest = offer.manifest
        exits.failpoint("install.ready")

    async def discard_download(self) -> None:
        self._offer = None
        self._files = {}
        self._arrived = None

    def read_ready_manifest(self) -> SnapshotManifest | None:
        return self._manifest

    def is_snapshot_moved_into_place(self) -> bool:
        return False

    def open_current_store(self) -> MemoryKeyValue:
        return self.store

    def open_incoming_store(self) -> MemoryKeyValue:
        if self._arrived is None:
            arrived = self._make()
            for data in self._files.values():
                arrived.load_encoded_rows(data)
            self._arrived = arrived
        return self._arrived

    def switch_to_received_store(self) -> None:
        self.store = self.open_incoming_store()
        exits.failpoint("install.switched")
        self.remove_ready_snapshot()

    def remove_ready_snapshot(self) -> None:
        self._offer = None
        self._files = {}
        self._arrived = None
        self._manifest = None


SnapshotInbox = DiskSnapshotInbox | MemorySnapshotInbox
"""Receives one snapshot at a time from a peer, and makes that snapshot the node's store at the next start."""


def hash_file(path: Path) -> str:
    """Return the digest of a file's content, in the form `sha256-…`."""
    with path.open("rb") as file:
        return compute_file_digest(iter(lambda: file.read(READ_CHUNK_BYTES), b""))


async def describe_snapshot_files(directory: Path, names: Iterable[str]) -> tuple[SnapshotFile, ...]:
    """Return the size and digest of each file in ``names`` below ``directory``.

    Raise OSError if a file has been removed.
    """
    paths = [(name, directory / name) for name in names]
    return await asyncio.to_thread(
        lambda: tuple(SnapshotFile(name, path.stat().st_size, hash_file(path)) for name, path in paths)
    )


async def read_file_chunk(path: Path, offset: int, size: int) -> bytes:
    """Read up to `size` bytes of a file, starting at ``offset``, in a thread.

    Raise OSError if the file has been removed.
    """

    def read() -> bytes:
        with path.open("rb") as file:
            file.seek(offset)
            return file.read(size)

    return await asyncio.to_thread(read)
