"""Examines the files of a damaged single node, and lists the stored states from which its state can be computed again.

RocksDB changes the files that it opens, so it gets copies in a scratch directory. Tables are linked, since they never
change. Only damage rules a source out. A full disk or a lack of memory ends the salvage instead, so that the salvage
never settles for an older state because of them.
"""

import errno
import shutil
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from cluster.config import NodeConfig
from cluster.integrity import store_files
from cluster.integrity.intact_entries import IntactEntries, LogEnd
from cluster.raft.journal import decode_meta_if_intact
from cluster.runtime import exits
from cluster.runtime.exits import ExitCode
from cluster.runtime.paths import exists, glob
from cluster.storage import kv, layout, log_damage
from cluster.storage.bootstrap import Bootstrap, read_bootstrap
from cluster.storage.history import History
from cluster.storage.kv import ColumnFamily, RocksKeyValue
from cluster.storage.linked_files import link_or_copy
from cluster.storage.snapshot_digests import check_digests, is_not_table
from cluster.storage.snapshots import read_manifest
from cluster.storage.store import read_applied_position
from swoosh.errors import CorruptDataError
from swoosh.machine import Position
from swoosh.snapshot import SnapshotManifest

STATE_FAMILIES = (ColumnFamily.META, *layout.REPLICATED_FAMILIES)
_DAMAGED_FILE_ERRNOS = (errno.ENOENT, errno.EIO, errno.EBADMSG)
"""A file system with checksums, such as btrfs, reports damage as an error of the read."""


@dataclass(frozen=True, slots=True)
class StoredState:
    """Describes the state in a store or snapshot at ``source``. Only a snapshot has a ``manifest``."""

    source: Path
    copy: Path
    position: Position
    manifest: SnapshotManifest | None


class SalvageSources:
    """Holds what is left of a node: its log ``entries``, and its stored ``states``, the most trustworthy first.

    Snapshots come before the store, because their manifests describe their whole state. ``problems`` says why the other
    sources cannot be used.
    """

    def __init__(self, settings: NodeConfig, scratch: Path) -> None:
        self.entries = IntactEntries(History(settings.history_path))
        self.states: list[StoredState] = []
        self.problems: list[str] = []
        self.bootstrap: Bootstrap | None = None
        self.sequence_before_damage = 0
        """The number of the last batch before the damage in the store's write-ahead log, or 0 without such damage."""
        self._scratch = scratch
        self._store = settings.store_path
        snapshots = sorted(store_files.list_snapshot_directories(settings), key=lambda path: int(path.name))
        for source in snapshots:
            self._add_entries(source)
        self.entries.forget_log_end()
        self._add_entries(self._store)
        for source in (*reversed(snapshots), self._store):
            with self.noting_damage(source):
                self._add_state(source)
        self.highest_index = max(
            self.entries.highest_index,
            *(int(path.name) for path in snapshots),
            *(state.position.index for state in self.states),
            0,
        )
        """The highest log index of which any file has a trace."""

    @contextmanager
    def noting_damage(self, source: Path) -> Iterator[None]:
        """End the block if it meets damage in ``source``, and add that to ``problems``."""
        try:
            with exits.raise_instead_of_exiting():
                yield
        except CorruptDataError as error:
            self.problems.append(f"{source}: {error}")
        except OSError as error:
            if error.errno not in _DAMAGED_FILE_ERRNOS or not self._is_source_file(error.filename):
                raise
            self.problems.append(f"{source}: {error}")
        except exits.FatalExit as stop:
            if stop.code is not ExitCode.DAMAGED or not self._is_source_file(stop.facts.get("path")):
                raise
            self.problems.append(f"{source}: {stop.reason} {stop.facts.get('error', '')}".strip())

    def _is_source_file(self, name: object) -> bool:
        """Return False for a file of the new store, whose failure says nothing about the source."""
        path = Path(str(name))
        return path.is_relative_to(self._scratch) or not path.is_relative_to(self._scratch.parent)

    def _add_entries(self, source: Path) -> None:
        if tables := list(glob(source, "*.sst")):
            copy = self._scratch / f"{source.name}-tables"
            self._copy_files(tables, copy)
            with self.noting_damage(source):
                if ColumnFamily.LOG in kv.rebuild_manifest(copy):
                    with closing(RocksKeyValue.open_families(copy, [ColumnFamily.LOG])) as database:
                        self.entries.add_from_tables(database)
            shutil.rmtree(copy)
        for file in log_damage.list_logs(source):
            self.entries.add_from_write_ahead_log(file)

    def _add_state(self, source: Path) -> None:
        manifest = None
        if source != self._store:
            check_digests(source, is_not_table)  # RocksDB verifies each block that it reads from a table
            manifest = read_manifest(source)
        copy = self._scratch / source.name
        files = [file for pattern in ("*.sst", "*.log", "MANIFEST-*", "IDENTITY") for file in glob(source, pattern)]
        self._copy_files(files, copy)
        _name_manifest(source, copy)
        gap = log_damage.find_log_gap(copy)
        if gap is not None:
            log_damage.forget_tables_after(gap)
            log_damage.drop_batches_after(gap)
        with self.noting_damage(source):
            self._read_journal(copy, is_store=manifest is None, is_cut_at_damage=gap is not None and gap.is_damage)
        with open_state(copy) as database:
            position, _ = read_applied_position(database)
        self.states.append(StoredState(source, copy, position, manifest))

    def _read_journal(self, copy: Path, *, is_store: bool, is_cut_at_damage: bool) -> None:
        """Read what the tables alone do not show: the intact beginning of a damaged table, and the end of the log."""
        with closing(RocksKeyValue.open_families(copy, [ColumnFamily.META])) as database:
            self.bootstrap = self.bootstrap or read_bootstrap(database)
            meta = decode_meta_if_intact(database.get(ColumnFamily.META, layout.RAFT_STATE_KEY) or b"")
        if meta is None:
            return
        self.entries.add_meta(meta)
        if not is_store:
            return
        if is_cut_at_damage:
            self.sequence_before_damage = meta.sequence
        with closing(RocksKeyValue.open_families(copy, [ColumnFamily.LOG])) as database:
            self.entries.add_from_tables(database)
            for key, _ in database.iterate(ColumnFamily.LOG, reverse=True):
                if not self.entries.has_entries_from_write_ahead_log:
                    self.entries.log_end = LogEnd(meta.sequence, layout.decode_number_key(key))
                break

    def _copy_files(self, files: list[Path], directory: Path) -> None:
        """Copy ``files`` into a new directory. A file that cannot be read is missing there."""
        directory.mkdir(parents=True)
        for file in files:
            with self.noting_damage(file.parent):
                if file.suffix == ".sst":
                    link_or_copy(file, directory / file.name)
                else:
                    (directory / file.name).write_bytes(file.read_bytes())


def open_state(copy: Path) -> closing[RocksKeyValue]:
    """Open the state in a copy for reading, even if the tables of its log or of its refusals are damaged."""
    return closing(RocksKeyValue.open_families(copy, STATE_FAMILIES))


def _name_manifest(source: Path, copy: Path) -> None:
    """Write the file CURRENT of a copy. That file only names the MANIFEST, so damage to it need cost nothing."""
    names = sorted(path.name for path in glob(copy, "MANIFEST-*"))
    if not names:
        raise CorruptDataError("there is no MANIFEST")
    current = (source / "CURRENT").read_bytes() if len(names) > 1 and exists(source / "CURRENT") else b""
    named = current.decode(errors="replace").strip()
    (copy / "CURRENT").write_text(f"{named if named in names else names[-1]}\n", encoding="ascii")
