"""Makes a working store from the intact parts of a damaged one, for a node that has no other member to copy from.

The new store has the state that reaches furthest: a snapshot, the damaged store's own state or the genesis, with all
intact log entries that follow it. No damaged file is deleted. A member of a larger cluster must never be salvaged: it
would vote although it has forgotten entries that it acknowledged.

```text
data/salvaging/
  sources/   copies of the damaged store and of the snapshots (salvage_sources.py)
  draft/     the new store, its witness and its history (salvaged_store.py); a second run begins them again
  ready/     the same when they are complete, with the report; a second run goes on moving them into data/
```

The old witness is set aside first and the new one arrives last, so no node can start in between.
"""

import os
import shutil
from collections.abc import Iterator
from contextlib import closing, contextmanager
from enum import StrEnum
from pathlib import Path

import msgspec

from cluster.config import NodeConfig
from cluster.integrity import salvaged_store, store_files
from cluster.integrity.salvage_sources import SalvageSources, StoredState
from cluster.raft.journal import JournalMeta, write_journal
from cluster.runtime.durable import sync_directory, sync_tree_to_disk
from cluster.runtime.exits import ExitCode
from cluster.runtime.file_locks import try_lock_directory
from cluster.runtime.paths import exists, glob
from cluster.storage.history import HISTORY_DIRECTORY_NAME, History
from cluster.storage.kv import KeyValue, RocksKeyValue, is_store_open_elsewhere
from cluster.storage.store import INITIAL_POSITION, Store
from cluster.storage.sync_marker import FileSyncMarker, SyncMark, read_sync_mark
from swoosh.chart import Chart
from swoosh.errors import ChartError
from swoosh.genesis import Genesis
from swoosh.machine import Position
from swoosh.restore import RESTORE_INDEX_GAP

WORK_DIRECTORY_NAME = "salvaging"
SKIPPED_TERMS = 10_000
"""A single node uses one term for each start. A restore skips more terms, but a member with an empty store would take
a term that is so far ahead of its genesis for a forgery (`cluster.raft.message_filter.TERM_JUMP_MAX`)."""
NOT_ALONE_REASON = (
    "this node has other members, which still have its data: start it with `swoosh serve --rejoin`. "
    "If most of them are lost too, see docs/recovery.md#a-majority-is-lost"
)
_STORE_NAME = "store"
_WITNESS_NAME = "witness"
_REPORT_NAME = "report.json"


class SalvageRefused(Exception):
    """Reports why a store is left as it is, and what to do instead."""


class Loss(StrEnum):
    """Says whether the node had log entries after the last one that was saved."""

    NONE = "none"
    POSSIBLE = "possible"
    CERTAIN = "certain"


class SalvageReport(msgspec.Struct, frozen=True):
    """Says what was saved. ``last_write_us`` is when the damaged store was last written to.

    The log goes on after ``continues_after``. The damaged files get the suffix `.damaged-<aside_number>`.
    """

    damage: str
    saved: Position
    continues_after: int
    loss: Loss
    lost_entries_min: int
    last_write_us: int
    aside_number: int


def salvage_store(settings: NodeConfig, chart: Chart) -> SalvageReport:
    """Replace a single node's damaged store by its intact part. Raise `SalvageRefused` or OSError."""
    if len(settings.members) > 1:
        raise SalvageRefused(NOT_ALONE_REASON)
    work = settings.data_dir / WORK_DIRECTORY_NAME
    ready = work / "ready"
    with _locking_data_directory(settings):
        try:
            if not _was_replacement_begun(settings, ready):
                _prepare_replacement(settings, chart, work, ready)
            report = msgspec.json.decode((ready / _REPORT_NAME).read_bytes(), type=SalvageReport)
            _replace_store(settings, ready, report)
        finally:
            store_files.chown_store_to_directory_owner(settings)
        shutil.rmtree(work, ignore_errors=True)
    return report


@contextmanager
def _locking_data_directory(settings: NodeConfig) -> Iterator[None]:
    descriptor = try_lock_directory(settings.data_dir)
    if descriptor is None:
        raise SalvageRefused("another `swoosh salvage` is working on this node; wait until it has ended")
    try:
        yield
    finally:
        os.close(descriptor)


def list_files_set_aside(settings: NodeConfig, report: SalvageReport) -> list[Path]:
    pattern = f"*{store_files.DAMAGED_SUFFIX}{report.aside_number}"
    return sorted([*glob(settings.data_dir, pattern), *glob(settings.snapshots_path, pattern)])


def _was_replacement_begun(settings: NodeConfig, ready: Path) -> bool:
    """Return whether an interrupted run must be finished. Until the old witness is gone, the node may have run."""
    return exists(ready / _REPORT_NAME) and not (exists(ready / _WITNESS_NAME) and exists(settings.witness_path))


def _prepare_replacement(settings: NodeConfig, chart: Chart, work: Path, ready: Path) -> None:
    """Make the directory ``ready``, or leave nothing behind."""
    if exists(ready / _REPORT_NAME):
        (ready / _REPORT_NAME).unlink()  # first, so that a half deleted directory never counts
        sync_directory(ready)
    shutil.rmtree(work, ignore_errors=True)
    condition = store_files.diagnose_store(settings, chart)
    if condition.exit_code is not ExitCode.DAMAGED:
        raise SalvageRefused(f"nothing was salvaged: {condition.reason}")
    mark = read_sync_mark(settings.witness_path)
    draft = work / "draft"
    try:
        report = _Salvage(settings, chart, SalvageSources(settings, work / "sources"), draft).run(condition.reason)
        (draft / _REPORT_NAME).write_bytes(msgspec.json.encode(report))
        sync_tree_to_disk(draft)
        if is_store_open_elsewhere(settings.store_path) or read_sync_mark(settings.witness_path) != mark:
            raise SalvageRefused("nothing was salvaged, because the node was started meanwhile: stop it, and try again")
        draft.rename(ready)
        sync_directory(work)
        sync_directory(settings.data_dir)
    except BaseException:
        if not exists(ready):
            shutil.rmtree(work, ignore_errors=True)
        raise


def _replace_store(settings: NodeConfig, ready: Path, report: SalvageReport) -> None:
    """Put the files in ``ready`` in the place of the damaged ones. Each step may be interrupted and repeated."""
    if not exists(ready / _WITNESS_NAME):
        return
    places = {HISTORY_DIRECTORY_NAME: settings.history_path, _STORE_NAME: settings.store_path}
    places = {name: path for name, path in places.items() if exists(ready / name)}
    too_new = [path for path in store_files.list_snapshot_directories(settings) if int(path.name) > report.saved.index]
    for path in (settings.witness_path, *too_new, *places.values()):
        store_files.rename_with_damaged_suffix(settings, [path], number=report.aside_number)
    for name, path in (*places.items(), (_WITNESS_NAME, settings.witness_path)):
        (ready / name).rename(path)
        sync_directory(path.parent)


class _Salvage:
    """Tries the sources until one gives a store that verifies, and leaves that store in the directory ``draft``."""

    def __init__(self, settings: NodeConfig, chart: Chart, sources: SalvageSources, draft: Path) -> None:
        self._settings = settings
        self._chart = chart
        self._sources = sources
        self._entries = sources.entries
        self._draft = draft
        self._mark = read_sync_mark(settings.witness_path)

    def run(self, damage: str) -> SalvageReport:
        for start in self._iterate_starting_states():
            shutil.rmtree(self._draft, ignore_errors=True)
            source = self._settings.genesis_path if isinstance(start, Genesis) else start.source
            with (
                self._sources.noting_damage(source),
                closing(RocksKeyValue.create(self._draft / _STORE_NAME)) as database,
            ):
                return self._build_store(start, database, damage)
        problems = "; ".join(dict.fromkeys(self._sources.problems))
        raise SalvageRefused(
            f"no intact state is left ({problems}). Restore a backup: docs/recovery.md#a-majority-is-lost"
        )

    def _iterate_starting_states(self) -> Iterator[StoredState | Genesis]:
        """Yield the states from which the intact entries reach furthest first."""
        reaches: list[tuple[int, StoredState | Genesis]] = []
        for state in self._sources.states:
            reach = self._find_last_reachable_index(state.position)
            if reach == self._sources.highest_index:
                yield state
            else:
                reaches.append((reach, state))
        genesis = self._settings.load_genesis()
        if not genesis.origin and (reach := self._find_last_reachable_index(INITIAL_POSITION)):
            reaches.append((reach, genesis))
        for _, start in sorted(reaches, key=lambda pair: -pair[0]):
            yield start

    def _find_last_reachable_index(self, start: Position) -> int:
        following = self._entries.iterate_after(start.index, start.term)
        return max((index for index, _, _ in following), default=start.index)

    def _build_store(self, start: StoredState | Genesis, database: KeyValue, damage: str) -> SalvageReport:
        chart = self._chart
        try:
            if isinstance(start, Genesis):
                salvaged_store.write_first_state(start, self._sources.bootstrap, database, chart)
            else:
                salvaged_store.copy_stored_state(start, database, chart)
            machine = salvaged_store.apply_intact_entries(self._entries, database, chart)
        except ChartError as error:
            raise SalvageRefused(f"nothing was salvaged: {error}; use the release that wrote this store") from None
        members = machine.registry.cluster.members
        if len(members.nodes) > 1 or members.change:
            raise SalvageRefused(NOT_ALONE_REASON)
        saved = machine.position
        loss = self._judge_loss(saved)
        log = self._entries.list_ending_at(saved.index, saved.term)
        meta = self._build_meta(saved)
        can_log_go_on = loss is Loss.NONE and len(log) >= min(saved.index, 2)  # a start needs the last two entries
        if not can_log_go_on:
            write_journal(database, meta, log, epoch=members.config_epoch)
            history = History(self._settings.history_path)
            history = salvaged_store.copy_history(history, self._draft / HISTORY_DIRECTORY_NAME, database)
            later = Position(self._sources.highest_index + RESTORE_INDEX_GAP, meta.term + SKIPPED_TERMS, saved.stamp_us)
            log = salvaged_store.skip_ahead(database, later)
            meta = self._build_meta(later)
            history.start_part(Store(database))
        salvaged_store.write_log_and_verify(log, meta, database, chart)
        database.flush()
        with closing(FileSyncMarker.create(self._draft / _WITNESS_NAME)) as witness:
            witness.write(SyncMark(meta.incarnation, meta.sequence))
        return SalvageReport(
            damage=damage,
            saved=saved,
            continues_after=meta.commit,
            loss=loss,
            lost_entries_min=self._sources.highest_index - saved.index,
            last_write_us=max(self._find_last_write_us(), saved.stamp_us),
            aside_number=store_files.find_unused_damaged_number(self._settings),
        )

    def _judge_loss(self, saved: Position) -> Loss:
        """Nothing is lost if the newest batch that any file knows of has left the log at the saved entry."""
        if self._sources.highest_index > saved.index:
            return Loss.CERTAIN
        end = self._entries.log_end
        if self._mark is None or end is None or end.last_index != saved.index:
            return Loss.POSSIBLE
        if end.sequence <= self._sources.sequence_before_damage:
            return Loss.POSSIBLE  # the damage may hide batches, and after a power cut the witness lacks the last ones
        return Loss.NONE if end.sequence >= self._find_highest_sequence() else Loss.POSSIBLE

    def _find_highest_sequence(self) -> int:
        return max((each.sequence for each in (self._mark, self._entries.newest_meta) if each is not None), default=1)

    def _build_meta(self, end: Position) -> JournalMeta:
        """Build the term and vote for a log that ends at ``end``. The store keeps its id, which its state may name."""
        newest = self._entries.newest_meta
        known = newest or self._mark
        if known is None:
            raise SalvageRefused("no file names this store. Restore a backup: docs/recovery.md#a-majority-is-lost")
        return JournalMeta(
            self._settings.cluster_id,
            self._settings.node_id,
            known.incarnation,
            boots=0 if newest is None else newest.boots,
            sequence=self._find_highest_sequence(),
            term=max(end.term, 0 if newest is None else newest.term),
            vote=None,
            commit=end.index,
        )

    def _find_last_write_us(self) -> int:
        files = filter(exists, (self._settings.witness_path, *glob(self._settings.store_path, "*.log")))
        return max((file.stat().st_mtime_ns // 1000 for file in files if file.stat().st_size), default=0)
