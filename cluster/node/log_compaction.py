"""Compacts the Raft log regularly, and frees the disk space of entries that were kept for a slow peer.

Deleting entries frees no space by itself: RocksDB keeps them until it rewrites their files, and the snapshots share
those files. Both happen only after further writes, which a node with a low disk refuses.
"""

import structlog

from cluster.node.cleanup import ErasureCleanup
from cluster.proposals.disk_check import MIB, DiskMonitor
from cluster.raft.driver import Raft
from cluster.runtime.clock import Clock, compute_seconds_to_next_multiple
from cluster.storage.purge import Purger
from cluster.storage.snapshot_taker import SnapshotTaker
from swoosh.machine import Machine

INTERVAL_SECONDS = 1.0

_log = structlog.get_logger(__name__)


class LogCompactor:
    """Deletes the entries that the newest verified snapshot covers, and asks for a snapshot when the log is long."""

    def __init__(
        self,
        machine: Machine,
        purger: Purger,
        clock: Clock,
        *,
        raft: Raft,
        snapshots: SnapshotTaker,
        cleanup: ErasureCleanup,
        disk: DiskMonitor,
    ) -> None:
        self._machine = machine
        self._purger = purger
        self._clock = clock
        self._raft = raft
        self._snapshots = snapshots
        self._cleanup = cleanup
        self._disk = disk

    async def run(self) -> None:
        """Compact the log regularly, until cancelled."""
        while True:
            await self._clock.sleep(compute_seconds_to_next_multiple(self._clock, INTERVAL_SECONDS))
            if self._should_free_disk_space():  # the previous round's deletion has been written by now
                await self._free_disk_space()
            if self._disk.is_nearly_low:
                self._raft.retention.stop_waiting_for_peers()
            else:
                self._raft.retention.resume_waiting_for_peers()
            if self._raft.retention.needs_snapshot():
                self._snapshots.request_snapshot()
            self._raft.compact_log(self._snapshots.verified)

    def _should_free_disk_space(self) -> bool:
        return (
            self._disk.is_nearly_low
            and self._raft.retention.has_deleted_entries_kept_for_peers
            and self._raft.disk_stall_seconds is None
            and not self._cleanup.progress.is_pending  # that cleanup compacts the log's files too
        )

    async def _free_disk_space(self) -> None:
        self._raft.retention.has_deleted_entries_kept_for_peers = False
        async with self._snapshots.replace_all_snapshots(self._machine):
            try:
                await self._purger.compact_log(self._has_room_for)
            except OSError as error:
                _log.warning("the files of the log were not compacted", error=str(error))
        self._disk.refresh_free_space()
        _log.info("the log that was kept for a slow peer is deleted", free_mib=self._disk.free_bytes // MIB)

    def _has_room_for(self, work_bytes: int) -> bool:
        self._disk.refresh_free_space()
        return 2 * work_bytes <= self._disk.free_bytes
