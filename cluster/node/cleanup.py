"""Removes every older copy of a project from this node after the project has been erased.

The erasure itself only changes the state. The project's text is still in the log, in snapshots, in the history, in
stored refusals and in RocksDB's files. Each node removes these copies by itself, whenever its store has an erasure that
is newer than its last cleanup. So it makes no difference whether the node was down, has installed a snapshot, is new or
was restored. A cleanup that is interrupted starts again.

The order matters:

1. The log must keep its last two entries, and the entry of the erasure may hold other steps of the project. So the
   leader adds entries until two entries follow the erasure.
2. A new snapshot replaces all others, so that a peer that lacks the deleted entries has a snapshot to install.
3. The log is cut right after the erasure, at the same entry on every node. The refusals are deleted.
4. The store is compacted, once the disk has room for the compaction. All nodes reach this step at the same moment.
5. The snapshot of step 2 shares the files from before the compaction, so another snapshot replaces it.
"""

from collections.abc import Awaitable, Callable
from enum import StrEnum
from functools import partial

import msgspec
import structlog
from humanize import naturalsize

from cluster.integrity.scrubber import StoreScrubber
from cluster.proposals.disk_check import MIB, DiskMonitor
from cluster.proposals.queue import ProposalQueue
from cluster.raft.driver import Raft, Role
from cluster.raft.install import SnapshotInstaller
from cluster.runtime import exits
from cluster.runtime.clock import Clock, WakeupSignal
from cluster.storage import layout
from cluster.storage.between_syncs import await_job
from cluster.storage.kv import ColumnFamily
from cluster.storage.purge import Purger
from cluster.storage.snapshot_taker import SnapshotTaker
from cluster.storage.store import Store
from swoosh.entry import HashRequestItem
from swoosh.machine import Applied, Machine

ENTRIES_AFTER_ERASURE = 2
POLL_SECONDS = 0.1
LAGGING_PEER_WAIT_SECONDS = 10.0
"""A leader waits this many seconds for connected peers to receive the log entry of an erasure.

It then deletes the older part of its log.

Peers that still lack the entry must then install a snapshot.
"""
RETRY_SECONDS = 30.0
IDLE_SECONDS = 3_600.0
PROJECTS_BETWEEN_PAUSES = 64

_log = structlog.get_logger(__name__)


class CleanupStage(StrEnum):
    """Lists the stages of a node's cleanup after the erasure of a project."""

    WAITING = "waiting for the leader"
    SNAPSHOT = "replacing snapshots and history"
    LOG = "cutting the log"
    COMPACTING = "compacting the store"
    FILES = "deleting old files"
    DONE = "done"


class CleanupProgress(msgspec.Struct, frozen=True):
    """Says how far a node has got with removing its copies of erased projects.

    ``erased_at`` is the log index of the newest erasure that the node has applied. ``cleaned`` is the log index of the
    last erasure after which the node has cleaned up. Each is 0 if there is no such erasure. ``error`` says why the last
    attempt to clean up failed. If the attempt failed for lack of disk space, ``needs_free_bytes`` says how many bytes
    must be free.
    """

    erased_at: int = 0
    cleaned: int = 0
    stage: CleanupStage = CleanupStage.DONE
    error: str | None = None
    needs_free_bytes: int | None = None

    @property
    def is_pending(self) -> bool:
        """Return whether the node may still hold data of an erased project."""
        return self.cleaned < self.erased_at

    @property
    def problem(self) -> str | None:
        """Return a message that describes the unfinished cleanup, or None if no cleanup is pending."""
        if not self.is_pending:
            return None
        doing = f"failed, and is tried again: {self.error}" if self.error else f"is not finished: {self.stage}"
        return (
            f"the cleanup after the erasure at index {self.erased_at} {self.error if self.needs_free_bytes else doing}"
        )


class _NoRoomForCompaction(Exception):
    """Signals that the disk lacks the free space for compacting the store."""

    def __init__(self, required: int, free: int) -> None:
        super().__init__(
            f"waits for disk space: it needs {naturalsize(required, binary=True)} free, "
            f"and has {naturalsize(free, binary=True)}. It goes on by itself once you have made room"
        )
        self.required = required


class ErasureCleanup:
    """Removes this node's older copies of a project after the project has been erased."""

    def __init__(
        self,
        machine: Machine,
        store: Store,
        purger: Purger,
        clock: Clock,
        *,
        raft: Raft,
        proposals: ProposalQueue,
        snapshots: SnapshotTaker,
        installer: SnapshotInstaller,
        scrubber: StoreScrubber,
        disk: DiskMonitor,
    ) -> None:
        self._machine = machine
        self._store = store
        self._purger = purger
        self._clock = clock
        self._raft = raft
        self._proposals = proposals
        self._snapshots = snapshots
        self._installer = installer
        self._scrubber = scrubber
        self._disk = disk
        self._cleaned = purger.read_last_cleaned_erasure_index()
        self._stage = CleanupStage.WAITING
        self._error: str | None = None
        self._needs_free_bytes: int | None = None
        self._erased = WakeupSignal()
        self._is_adding_entry = False

    @property
    def progress(self) -> CleanupProgress:
        """Return how far this node has got with the cleanup after the newest erasure of a project."""
        erased_at = self._store.erased_at
        stage = self._stage if self._cleaned < erased_at else CleanupStage.DONE
        return CleanupProgress(erased_at, self._cleaned, stage, self._error, self._needs_free_bytes)

    def on_applied(self, applied: Applied) -> None:
        """Start the cleanup at once if the applied entry is an erasure."""
        if self._store.erased_at == applied.position.index:
            self._erased.wake()

    async def run(self) -> None:
        """Clean up after each erasure, until cancelled."""
        while True:
            if self.progress.is_pending:
                await self._remove_erased_data(self._store.erased_at)
            else:
                await self._erased.wait_for_wakeup(self._clock, IDLE_SECONDS)

    async def wait_until_idle(self) -> None:
        """Wait until the cleanup has no operation running on the store's files.

        Call this after cancelling ``run`` and before closing the store.
        """
        await self._purger.wait_until_idle()

    async def _remove_erased_data(self, erased_at: int) -> None:
        began = self._clock.monotonic()
        _log.info("cleaning up after an erasure", index=erased_at)
        self._enter_stage(CleanupStage.WAITING)
        while self._machine.position.index < erased_at + ENTRIES_AFTER_ERASURE:
            self._append_empty_entry()
            await self._clock.sleep(POLL_SECONDS)

        self._enter_stage(CleanupStage.SNAPSHOT)
        async with self._snapshots.replace_all_snapshots(self._machine):
            await self._purger.remove_history_before_erasure(erased_at)

        self._enter_stage(CleanupStage.LOG)
        await self._delete_log_entries_before(erased_at + 1)
        await await_job(self._raft.run_between_syncs, self._store.delete_all_refusals)

        self._enter_stage(CleanupStage.COMPACTING)
        await self._retry_until_success(
            partial(
                self._purger.compact_erased_projects, await self._find_erased_projects(), self._require_free_disk_space
            )
        )

        self._enter_stage(CleanupStage.FILES)
        await self._delete_files(erased_at)
        await self._purger.mark_erasure_cleaned(erased_at)
        self._cleaned = erased_at
        self._stage = CleanupStage.WAITING
        _log.info("cleaned up after an erasure", index=erased_at, took_s=round(self._clock.monotonic() - began, 3))

    def _enter_stage(self, stage: CleanupStage) -> None:
        self._stage = stage
        exits.failpoint(f"cleanup.{stage.name.lower()}")

    def _append_empty_entry(self) -> None:
        """On the leader, append a log entry that changes no state."""

        def on_done(committed: bool) -> None:
            self._is_adding_entry = False

        if self._raft.role is Role.LEADER and self._raft.suspended is None and not self._is_adding_entry:
            self._is_adding_entry = True
            self._proposals.enqueue_note(HashRequestItem(), on_done)

    async def _delete_log_entries_before(self, first: int) -> None:
        """Delete the log entries before the index ``first``.

        Wait until the deletion is written to the store, so that a later compaction drops those entries from the files.
        """
        raft = self._raft
        deadline = self._clock.monotonic() + LAGGING_PEER_WAIT_SECONDS

        def may_cut() -> bool:
            is_needed = any(peer.reachable and peer.match_index < first for peer in raft.list_peer_statuses())
            return raft.role is not Role.LEADER or not is_needed or self._clock.monotonic() >= deadline

        if raft.first_index < first:
            await self._wait_until(may_cut)
            raft.delete_entries_before(first)
        await self._wait_until(
            lambda: next(self._store.kv.iterate(ColumnFamily.LOG, end=layout.encode_number_key(first)), None) is None
        )

    async def _find_erased_projects(self) -> list[str]:
        """Return the projects that were erased since the last cleanup."""
        erased = []
        for number, project in enumerate(self._machine.project_ids(), 1):
            if (erasure := self._store.read_erasure(project)) is not None and erasure.index > self._cleaned:
                erased.append(project)
            if number % PROJECTS_BETWEEN_PAUSES == 0:
                await self._clock.sleep(0)
        return erased

    def _require_free_disk_space(self, work_bytes: int) -> None:
        required = self._disk.compute_required_free_bytes(work_bytes)
        if self._disk.free_bytes < required:
            raise _NoRoomForCompaction(required, self._disk.free_bytes)
        if self._needs_free_bytes:
            self._error = self._needs_free_bytes = None

    async def _delete_files(self, erased_at: int) -> None:
        if await self._purger.has_obsolete_files():
            self._scrubber.restart_pass()
        while await self._purger.has_obsolete_files():
            await self._clock.sleep(POLL_SECONDS)
        async with self._snapshots.replace_all_snapshots(self._machine):
            oldest_clean = self._machine.position.index
        exits.failpoint("cleanup.replaced")
        await self._installer.discard_partial_download()
        await self._retry_until_success(partial(self._purger.remove_leftover_files, erased_at, oldest_clean))

    async def _retry_until_success(self, work: Callable[[], Awaitable[None]]) -> None:
        """Repeat an operation on files until it succeeds. Meanwhile the node keeps serving, and reports the error."""
        while True:
            try:
                await work()
            except _NoRoomForCompaction as lack:
                if not self._needs_free_bytes:
                    _log.warning("the cleanup after an erasure waits for disk space", needs_mib=lack.required // MIB)
                self._error = str(lack)
                self._needs_free_bytes = lack.required
                await self._wait_for_free_disk_space(lack.required)
            except OSError as error:
                self._error = str(error)
                _log.warning("the cleanup after an erasure failed", reason=self._error)
                await self._clock.sleep(RETRY_SECONDS)
            else:
                self._error = None
                return

    async def _wait_for_free_disk_space(self, required: int) -> None:
        """Wait until the disk has ``required`` free bytes.

        Return after `RETRY_SECONDS` at the latest, because the required amount may have shrunk meanwhile.
        """
        deadline = self._clock.monotonic() + RETRY_SECONDS
        await self._wait_until(lambda: self._disk.free_bytes >= required or self._clock.monotonic() >= deadline)

    async def _wait_until(self, condition: Callable[[], bool]) -> None:
        while not condition():
            await self._clock.sleep(POLL_SECONDS)
