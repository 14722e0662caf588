"""Simulates a machine: its disk, which survives a crash, and the process that currently runs on it."""

from collections.abc import Callable
from copy import deepcopy
from pathlib import Path
from typing import Any

from chaos.simulation.keyed_random import KeyedRandom
from chaos.simulation.process import CURRENT, Process, Stop
from cluster.events.file import MemoryEventFile
from cluster.events.history import EventHistory
from cluster.runtime import exits
from cluster.runtime.clock import Clock
from cluster.runtime.exits import ExitCode
from cluster.runtime.version import VERSION
from cluster.storage import log_damage
from cluster.storage.kv import KeyValue, KeyValueBatch, MemoryKeyValue, MemoryTables
from cluster.storage.log_damage import LoggedBatch, LogPosition
from cluster.storage.snapshot_install import MemorySnapshotInbox
from cluster.storage.snapshots import MemorySnapshotStorage
from cluster.storage.sync_marker import MemorySyncMarker, SyncMark
from swoosh.snapshot import SnapshotManifest

_LOG_START = LogPosition(Path("000001.log"), 0)
SYNC_MARKER_LOSS_PROBABILITY = 0.5
"""In this share of crashes, the sync marker loses its unsynced marks.

In the other crashes it keeps them, which makes its check of the store as strict as possible.
"""


class Host[P: Process]:
    """Simulates one machine. Subclasses define the content of its first store, and the process that it runs."""

    def __init__(self, name: str, rng: KeyedRandom) -> None:
        self.name = name
        self._rng = rng
        self.stores = self.starts = 0
        self.process: P | None = None
        self.stopped: Stop | None = None
        """Says why the last process has exited, if it has exited by itself."""
        self.wall_offset_us = 0
        self.is_disk_full = self.sync_fails = False
        self.get_sync_seconds: Callable[[], float] = lambda: 0.0
        """Returns how long the next sync takes."""
        self.is_disk_lost = False
        """While this is true, there is no store, so no process starts."""
        self.lost_disks: list[MemoryTables] = []
        """Holds the content of the disk before each time that it was damaged or replaced."""
        self._backup: tuple[Disk, SyncMark | None, MemorySnapshotStorage] | None = None
        self.event_file = MemoryEventFile()
        self.recorded_starts = 0
        self.new_store(rejoining=False)

    # --- for subclasses to define -------------------------------------------------------------------------------------

    def initialize_store(self, incarnation: bytes, *, rejoining: bool) -> None:
        """Write the first content of a new store."""
        raise NotImplementedError

    def make_process(self) -> P:
        """Return a new process for this machine."""
        raise NotImplementedError

    def verify_received_store(self, store: KeyValue, manifest: SnapshotManifest) -> str | None:
        """Return what is wrong with a store that a peer has sent, or None if nothing is wrong."""
        return None

    # --- the disk -----------------------------------------------------------------------------------------------------

    @property
    def kv(self) -> MemoryKeyValue:
        """Return the current store. Installing a snapshot replaces it."""
        return self.place.store

    @property
    def disk(self) -> Disk:
        """Return the current store as a `Disk`, which has the methods that inject faults."""
        assert isinstance(self.kv, Disk)
        return self.kv

    def new_store(self, *, rejoining: bool) -> None:
        """Create a store as `swoosh init` does. With `rejoining`, create it as `swoosh serve --rejoin` does."""
        if self.stores:
            self.lost_disks.append(self.kv.durable_tables)
        self.stores += 1
        self.is_disk_lost = False
        self.place = MemorySnapshotInbox(lambda: Disk(self), self.verify_received_store)
        self.witness = MemorySyncMarker()
        self.shelf = MemorySnapshotStorage()
        self.initialize_store(f"{self.name}/{self.stores}".encode().rjust(16), rejoining=rejoining)

    def open_event_history(self, clock: Clock) -> EventHistory:
        """Return the history of events for a process that starts now."""
        events = EventHistory(self.event_file, clock, cluster="simulated", node=self.name)
        events.record_start(VERSION)
        self.recorded_starts += 1
        return events

    def back_up(self) -> None:
        """Copy the whole disk, as an image of the machine would."""
        kv = Disk(self)
        kv.load_encoded_rows(self.kv.encode_all_rows())
        self._backup = (kv, self.witness.read(), deepcopy(self.shelf))

    def has_backup(self) -> bool:
        """Return whether `back_up` has made a copy that is still unused."""
        return self._backup is not None

    def put_back(self) -> None:
        """Replace the disk, including its sync marker, with the copy that `back_up` has made."""
        if self._backup is not None:
            self.lost_disks.append(self.kv.durable_tables)
            kv, mark, shelf = self._backup
            self.place = MemorySnapshotInbox(lambda: Disk(self), self.verify_received_store)
            self.place.store = kv
            self.witness = MemorySyncMarker()
            self.shelf = shelf
            self._backup = None
            if mark is not None:
                self.witness.write(mark)
                self.witness.sync()

    # --- the process --------------------------------------------------------------------------------------------------

    def start(self) -> None:
        """Start a process, unless one runs or there is no store."""
        if self.process is None and not self.is_disk_lost:
            self.starts += 1
            self.stopped = None
            self.process = self.make_process()
            self.process.begin()

    def kill(self) -> None:
        """Cut the machine's power now."""
        if self.process is not None:
            self.process.end()

    def kill_within(self, steps: int) -> None:
        """Cut the machine's power after its process has passed ``steps`` crash points, such as writes and sends."""
        if self.process is not None:
            self.process.crash_points_left = steps

    def set_wall_offset(self, us: int) -> None:
        """Set the machine's clock ahead of the true time by ``us`` microseconds."""
        self.wall_offset_us = us
        if self.process is not None:
            self.process.clock.wall_offset_us = us

    def on_process_ended(self, *, crash: bool) -> None:
        """Forget the process. After a crash, also lose a random part of the writes that were not synced."""
        process = self.process
        self.process = None
        if crash and process is not None:
            surviving_share = self._rng.draw_fraction("crash", self.name, self.starts)
            process.syncer.simulate_power_cut(surviving_share)
            self.kv.simulate_power_cut(surviving_share)
            self.place.simulate_power_cut()
            if self._rng.draw_fraction("witness", self.name, self.starts) < SYNC_MARKER_LOSS_PROBABILITY:
                self.witness.forget_unsynced_marks()


class Disk(MemoryKeyValue):
    """Simulates the store of a host. A process may crash before and after each of its writes."""

    def __init__(self, host: Host[Any]) -> None:
        super().__init__()
        self._host = host
        self._syncs = 0
        self._marked: tuple[int, MemoryTables] | None = None
        self._batches_after_damage: list[LoggedBatch] = []

    def mark_end_of_log(self) -> None:
        """Choose the next synced batch as the one that `damage_log` destroys."""
        self._marked = (self._syncs, self.durable_tables.copy())

    def damage_log(self) -> bool:
        """Lose the marked batch and all later ones, as RocksDB does. Return False if no later sync could reveal that.

        Each sync stands for one batch here, and carries the sync record of the previous sync to the disk.
        """
        if self._marked is None or self._syncs <= self._marked[0] + 1:
            return False
        intact_syncs, tables = self._marked
        damaged = intact_syncs + 1
        self._host.lost_disks.append(self.durable_tables)
        self._disk = tables
        self._live = tables.copy()
        self._batches_after_damage = [
            LoggedBatch(range(number, number + 1), _LOG_START, number == damaged + 1, synced_sequence=number - 1)
            for number in range(damaged + 1, self._syncs + 1)
        ]
        return True

    def check_log(self) -> None:
        """Check the write-ahead log as `RocksKeyValue.open` does."""
        gap = log_damage.find_first_gap(self._batches_after_damage, _LOG_START)
        if gap is not None and gap.is_damage:
            exits.exit_fatally(ExitCode.DAMAGED, gap.describe())

    def write(self, batch: KeyValueBatch, *, sync: bool) -> None:
        if CURRENT.get() is None:  # the simulation itself writes
            super().write(batch, sync=sync)
            return
        self._pass_crash_point()
        if self._host.is_disk_full:
            exits.exit_fatally(ExitCode.DISK, "store write failed", error="No space left on device")
        if sync and self._host.sync_fails:
            exits.exit_fatally(ExitCode.DISK, "store write failed", error="Input/output error")
        super().write(batch, sync=sync)
        self._pass_crash_point()

    def flush(self) -> None:
        self._pass_crash_point()
        self._syncs += 1
        super().flush()

    def create_checkpoint(self, path: Path) -> None:
        self._pass_crash_point()
        super().create_checkpoint(path)

    def _pass_crash_point(self) -> None:
        process = CURRENT.get()
        if process is not None:
            process.pass_crash_point()
