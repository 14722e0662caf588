"""Creates a node's store on disk, diagnoses its condition, and moves it aside.

A node whose store is created by accident has forgotten its Raft votes. So a store that votes is created only for
a new cluster, by `swoosh init` or `swoosh bootstrap`. Any other is durably marked as rejoining before it is used, and
does not count for a majority until the members have accepted it.

Nothing here is ever deleted or repaired. A store that is replaced is moved aside, so that it can be examined. Only the
cleanup after the erasure of a project deletes such a store (cluster/storage/purge.py).

Operators may run `swoosh serve --rejoin` as root. The new files are then given to the owner of the data directory,
since the node later runs as that user. A file that the user may not open does not count as damage, and is no reason to
replace a store.
"""

from contextlib import ExitStack, closing
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from typing import NamedTuple

from cluster.config import NodeConfig
from cluster.events.file import EVENTS_FILE_NAME
from cluster.integrity import verify
from cluster.raft.journal import META_KEY, Journal, decode_journal_meta, exit_if_witness_disagrees
from cluster.runtime import exits
from cluster.runtime.exits import ExitCode
from cluster.runtime.paths import exists, glob
from cluster.runtime.randomness import Entropy
from cluster.security import owners
from cluster.storage.bootstrap import Bootstrap, encode_first_documents
from cluster.storage.history import History
from cluster.storage.kv import ColumnFamily, KeyValue, RocksKeyValue, StoreMissing, sync_directory
from cluster.storage.purge import mark_directory_cleaned, read_cleaned_marker
from cluster.storage.snapshot_digests import check_shared_tables
from cluster.storage.snapshot_install import (
    CURRENT_STORE_FILE_NAME,
    INCOMING_DIRECTORY_NAME,
    READY_MARKER_FILE_NAME,
    is_store_name,
)
from cluster.storage.snapshots import is_snapshot_directory
from cluster.storage.store import INITIAL_POSITION, Store
from cluster.storage.sync_marker import FileSyncMarker
from swoosh import genesis as genesis_document
from swoosh import restore
from swoosh.chart import Chart
from swoosh.errors import CorruptDataError
from swoosh.genesis import Genesis

INCARNATION_BYTES = 16
DAMAGED_SUFFIX = ".damaged-"

REPLACEABLE_STORE_EXIT_CODES = frozenset({ExitCode.DAMAGED, ExitCode.ROLLED_BACK})


@dataclass(frozen=True, slots=True)
class StoreCondition:
    """Says whether a store is healthy, and if not, why `swoosh serve` would refuse it.

    ``exit_code`` is the code with which `swoosh serve` would refuse the store, or None for a healthy store. ``reason``
    describes the condition in words. ``rejoining`` is true if the store replaces a lost store and the members have not
    accepted it yet.
    """

    exit_code: ExitCode | None
    reason: str
    rejoining: bool = False

    @property
    def is_replaceable(self) -> bool:
        """Return whether the store is certainly unusable, so that it may be replaced."""
        return self.exit_code in REPLACEABLE_STORE_EXIT_CODES


class StoreIdentity(NamedTuple):
    """Holds what tells a new store from all others, and whether the members must first accept it."""

    incarnation: bytes
    is_rejoining: bool = False
    bootstrap: Bootstrap | None = None


def create_store(
    settings: NodeConfig, genesis: Genesis, chart: Chart, entropy: Entropy, *, rejoining: bool = False
) -> None:
    """Create a store with a random id, for a cluster without a bootstrap. See `write_new_store`."""
    write_new_store(settings, genesis, chart, StoreIdentity(entropy.generate_token_bytes(INCARNATION_BYTES), rejoining))


def write_new_store(settings: NodeConfig, genesis: Genesis, chart: Chart, identity: StoreIdentity) -> None:
    """Create a node's store with an empty log, the genesis state and the witness file, and sync them.

    Raises:
        FileExistsError: there is already a store or a witness.
    """
    rows = genesis_document.build_initial_rows(genesis, chart)
    with closing(RocksKeyValue.create(settings.store_path)) as kv:
        store = Store.create(kv, rows, INITIAL_POSITION, encode_first_documents(genesis, identity.bootstrap))
        create_journal(settings, kv, identity, term=restore.compute_first_term(genesis))
        if not genesis.origin:  # the genesis of a restored cluster does not hold its state
            History(settings.history_path).start_part(store)
    chown_store_to_directory_owner(settings)
    sync_directory(settings.data_dir)


def create_journal(
    settings: NodeConfig, kv: KeyValue, identity: StoreIdentity, *, index: int = 0, term: int = 0
) -> None:
    """Create a store's Raft journal, which consists of its log, its witness file, and its term and vote.

    The keyword arguments are passed to ``Journal.create``.
    """
    with closing(FileSyncMarker.create(settings.witness_path)) as witness:
        Journal.create(
            kv,
            witness,
            cluster_id=settings.cluster_id,
            node=settings.node_id,
            incarnation=identity.incarnation,
            rejoining=identity.is_rejoining,
            index=index,
            term=term,
        )


def list_store_parts(settings: NodeConfig) -> list[Path]:
    """List what a store has left on the node's disk, unless it was moved aside. Without any, the disk is empty."""
    stores = sorted(path for path in glob(settings.data_dir, "store*") if is_store_name(path.name))
    installing = [
        settings.data_dir / name for name in (CURRENT_STORE_FILE_NAME, INCOMING_DIRECTORY_NAME, READY_MARKER_FILE_NAME)
    ]
    others = (settings.witness_path, *list_snapshot_directories(settings), *installing, settings.history_path)
    return [*stores, *filter(exists, others)]


def chown_store_to_directory_owner(settings: NodeConfig) -> None:
    """Make the owner of the data directory the owner of the store's files, if this process has created them as root.

    Call this only while the store is closed.
    """
    names = (
        "store*",
        "witness*",
        "history*",
        EVENTS_FILE_NAME,
        f"{INCOMING_DIRECTORY_NAME}*",
        f"{CURRENT_STORE_FILE_NAME}*",
        f"{READY_MARKER_FILE_NAME}*",
    )
    made = [path for name in names for path in settings.data_dir.glob(name)]
    owners.chown_to_directory_owner([*made, settings.snapshots_path], settings.data_dir)


def open_witnessed_store(store: Path, witness: Path) -> RocksKeyValue:
    """Open a node's store. If the store has lost batches that ``witness`` knows of, end the process and change no file.

    Raises:
        StoreMissing: there is no store.
        FileNotFoundError: there is no witness.
    """

    def compare_with_witness(kv: KeyValue) -> None:
        meta = decode_journal_meta(kv.get(ColumnFamily.META, META_KEY))
        with closing(FileSyncMarker.open(witness)) as opened:
            exit_if_witness_disagrees(opened.read(), meta)

    return RocksKeyValue.open(store, compare_with_witness)


def exit_if_store_is_inaccessible(settings: NodeConfig) -> None:
    """End the process with the exit code MISCONFIGURED if the process's user may not open the store's files."""

    def check(path: Path, mode: str) -> None:
        try:
            path.open(mode).close()
        except PermissionError:
            reason = f"the store is closed: {owners.explain_permission_error(path, settings.data_dir)}"
            exits.exit_fatally(ExitCode.MISCONFIGURED, reason, path=str(path))
        except OSError:
            pass  # a file that is missing or damaged is reported by what needs it

    check(settings.data_dir / CURRENT_STORE_FILE_NAME, "rb")
    check(settings.data_dir / READY_MARKER_FILE_NAME, "rb")
    check(settings.store_path / "CURRENT", "rb")
    check(settings.witness_path, "r+b")


def diagnose_store(settings: NodeConfig, chart: Chart | None = None) -> StoreCondition:
    """Find out whether `swoosh serve` would accept the node's store, without changing the store.

    The diagnosis covers the checks that `swoosh serve` makes at its start. If `chart` is given, all stored data is
    verified too, as a running node does later. That takes long for a large store.
    """
    try:
        with ExitStack() as stack:
            stack.callback(chown_store_to_directory_owner, settings)
            stack.enter_context(exits.raise_instead_of_exiting())
            exit_if_store_is_inaccessible(settings)
            kv = stack.enter_context(closing(open_witnessed_store(settings.store_path, settings.witness_path)))
            witness = stack.enter_context(closing(FileSyncMarker.open(settings.witness_path)))
            journal = Journal.open_read_only(kv, witness, cluster_id=settings.cluster_id, node=settings.node_id)
            if not journal.continues_from_index(Store(kv).position().index):
                return StoreCondition(ExitCode.DAMAGED, "the log does not reach the state")
            if chart is not None and (findings := verify.verify_store(kv, chart).findings):
                return StoreCondition(ExitCode.DAMAGED, f"{findings[0].place}: {findings[0].reason}")
            if chart is not None:
                for snapshot in list_snapshot_directories(settings):
                    check_shared_tables(snapshot, settings.store_path)
            return StoreCondition(None, "the store is healthy", journal.is_rejoining)
    except exits.FatalExit as stop:
        return StoreCondition(stop.code, stop.reason)
    except StoreMissing:
        return StoreCondition(ExitCode.DAMAGED, f"no store at {settings.store_path}")
    except FileNotFoundError as error:
        return StoreCondition(ExitCode.DAMAGED, f"{error.filename} is missing")
    except CorruptDataError as error:
        return StoreCondition(ExitCode.DAMAGED, str(error))


def is_snapshot_install_pending(settings: NodeConfig) -> bool:
    """Return whether a snapshot from a peer is ready to replace this store's state."""
    return exists(settings.data_dir / READY_MARKER_FILE_NAME)


def move_store_aside(settings: NodeConfig) -> list[Path]:
    """Rename the node's store, its witness file, its snapshots and any unfinished snapshot install to
    `<name>.damaged-<n>`. Return the new paths.

    The store is moved first. If the renaming is interrupted, a witness file without a store then still shows that the
    store is lost. The history is moved only if the node will wait, since it may then join another bootstrap's cluster.
    """
    kept = () if settings.file.empty_disk == "wait" else (settings.history_path,)
    parts = (settings.store_path, settings.witness_path, *list_store_parts(settings))
    return rename_with_damaged_suffix(settings, [path for path in parts if path not in kept])


def move_snapshots_aside(settings: NodeConfig) -> list[Path]:
    """Move the node's snapshots and history aside, but not its store. Return the new paths.

    If the node's state is wrong, its snapshots and history may hold the wrong state too, and peers could install those
    snapshots.
    """
    return rename_with_damaged_suffix(settings, [*list_snapshot_directories(settings), settings.history_path])


def list_snapshot_directories(settings: NodeConfig) -> list[Path]:
    """List the node's snapshot directories.

    They are moved aside one by one, because their parent may be a mount point, which cannot be renamed.
    """
    return sorted(
        path for path in glob(settings.snapshots_path, "*") if path.name.isdecimal() and is_snapshot_directory(path)
    )


def find_unused_damaged_number(settings: NodeConfig) -> int:
    """Return the lowest number that no file which was moved aside has in its name."""
    pattern = f"*{DAMAGED_SUFFIX}*"
    names = [path.name for path in (*glob(settings.data_dir, pattern), *glob(settings.snapshots_path, pattern))]
    used = {name.rpartition(DAMAGED_SUFFIX)[2] for name in names}
    return next(number for number in count(1) if str(number) not in used)


def rename_with_damaged_suffix(settings: NodeConfig, paths: list[Path], *, number: int = 0) -> list[Path]:
    """Rename those of ``paths`` that exist to `<name>.damaged-<number>`, in order. Return the new paths.

    By default, the number is one that is not in use.
    """
    number = number or find_unused_damaged_number(settings)
    cleaned = read_cleaned_marker(settings.store_path)
    moved = []
    for path in paths:
        if exists(path):
            moved.append(path.rename(path.with_name(f"{path.name}{DAMAGED_SUFFIX}{number}")))
            sync_directory(path.parent)
            if path.name != INCOMING_DIRECTORY_NAME:  # that came from a peer, which may not have cleaned up
                mark_directory_cleaned(moved[-1], cleaned)
    return moved
