"""Decides when a node takes, checks, replaces and removes its snapshots (snapshots.py).

A snapshot is taken after a number of entries (snapshot_turns.py) and when a project enters REVERB (Brief §16), never
before the minimum interval has passed. The newest two are kept.

The manifest must describe exactly the state in the checkpoint, so no entry may be applied between writing the
description and making the links. Both happen on the event loop, in one job between two syncs, in a few milliseconds. A
thread does the slow work before and after: first it flushes memory to table files, which changes nothing that can be
read; afterwards it syncs the snapshot and removes old snapshots, whose files no longer change. If the snapshots are on
another file system than the store, it also copies the files there. The thread neither reads nor writes state.
``wait_until_idle`` waits for it, so that the store is not closed while it works.

Each snapshot is checked before the next is taken. A check uses only idle time, so on a busy node it can last as long as
the load. Only a snapshot that an operator orders does not wait for it.

A snapshot that a peer (snapshot_server.py) or a check needs is kept until they are done, except after an erasure. A
damaged snapshot is replaced, and stops the node only if the store shares the damaged file.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path

import structlog

from cluster.runtime import exits
from cluster.runtime.clock import Clock, TimerHandle, run_with_timeout
from cluster.runtime.exits import ExitCode
from cluster.runtime.together import cancel_and_wait, run_until_first_ends
from cluster.storage import kv
from cluster.storage.between_syncs import JobRunner, await_job, run_at_once
from cluster.storage.kv import RocksKeyValue
from cluster.storage.snapshot_digests import SnapshotDamaged, is_shared
from cluster.storage.snapshot_turns import SINGLE_MEMBER_SCHEDULE, SnapshotSchedule
from cluster.storage.snapshots import SnapshotStorage
from cluster.storage.store import Store
from swoosh import snapshot
from swoosh.chart import Chart
from swoosh.machine import Applied, Machine
from swoosh.snapshot import SnapshotManifest

SNAPSHOTS_KEPT = 2
MIN_INTERVAL_SECONDS = 60.0
FIRST_SNAPSHOT_DELAY_SECONDS = 15.0
ORDER_INTERVAL_SECONDS = 5.0
"""A snapshot that an operator orders waits only until the previous one is this old."""
DAMAGE_CHECK_SECONDS = 300.0
SNAPSHOT_OVERDUE_SECONDS = 300.0
CHECK_OVERDUE_SECONDS = 1_800.0
MANY_REMOVED, AFTER_REMOVAL_SECONDS = 20_000, 300.0
"""After retention has removed this many records, snapshots follow each other at this interval until none is left that
shares the files with those records. The first one flushes the deletions, which starts the compaction."""

_log = structlog.get_logger(__name__)

SnapshotCheck = Callable[[Path | None, Path, bool], Awaitable[str | None]]
"""Checks a new snapshot.

It takes the path of the previous snapshot (None if there is none), the path of the newest snapshot, and whether to
replay the log between the two. It returns a description of any inconsistency in the newest snapshot, or None. It
raises `SnapshotDamaged` if a file of that snapshot has changed.
"""


class SnapshotTaker:
    """Takes snapshots of the store in the background, one at a time.

    Args:
        turns: says at which log indexes snapshots are due, and which sections of the log this member replays.
        min_interval: is the minimum number of seconds between two snapshots.
        first_after: is the number of seconds from the node's start to the first snapshot. A starting node has waiting
            callers to serve first.
        apart: is the number of seconds between the snapshots of two members. Without this delay, all members would take
            a snapshot at once, and callers would notice.
        check: examines each new snapshot.
        on_contradiction: is called with the inconsistency that a check has found. It does not return, because the node
            must stop.
        is_lent: returns whether a peer is downloading the snapshot at an index.
        recall: ends a peer's download.
        between_syncs: runs the job that writes to the store and captures its files.
        is_disk_slow: returns whether syncs usually take long.
    """

    def __init__(
        self,
        store: Store,
        shelf: SnapshotStorage,
        chart: Chart,
        clock: Clock,
        *,
        turns: SnapshotSchedule = SINGLE_MEMBER_SCHEDULE,
        min_interval: float = MIN_INTERVAL_SECONDS,
        first_after: float = FIRST_SNAPSHOT_DELAY_SECONDS,
        apart: float = 0.0,
        check: SnapshotCheck | None = None,
        on_contradiction: Callable[[str], Awaitable[None]] | None = None,
        is_lent: Callable[[int], bool] = lambda index: False,
        recall: Callable[[], None] = lambda: None,
        between_syncs: JobRunner = run_at_once,
        is_disk_slow: Callable[[], bool] = lambda: False,
    ) -> None:
        self._is_disk_slow = is_disk_slow
        self._store = store
        self._shelf = shelf
        self._clock = clock
        self.turns = turns
        self._min_interval = min_interval
        self._check = check
        self._is_lent = is_lent
        self._on_contradiction = on_contradiction
        self._between_syncs = between_syncs
        self._recall = recall
        self._reverb_transitions = frozenset(_find_reverb_transitions(chart))
        self._kept = shelf.list_manifests()
        self._first_after = first_after
        self._apart = apart
        self._scheduled: TimerHandle | None = None
        self._due = turns.compute_next_section_start(self._newest_index)
        self._removed = 0
        self._requested = asyncio.Event()
        self._may_take = asyncio.Event()
        """This is set when the checks have caught up, or by an order. A requested snapshot waits for it."""
        self._ordered = asyncio.Event()
        self._taking_began: float | None = None
        self._damage_suspected = asyncio.Event()
        self._taken = asyncio.Event()
        """Set while a snapshot waits for its check to begin."""
        self._needed: tuple[int, ...] = (self._newest_index,)
        """The snapshots that the running check reads, or the one at which the next will begin."""
        self._check_began: float | None = None
        self._checking: asyncio.Future[str | None] | None = None
        self._lock = asyncio.Lock()  # guards no state: the shelf works on one snapshot at a time
        self._is_replacing = self._was_replaced = False
        self.verified = 0
        """The index of the newest snapshot that this process has taken and checked. No log entry before it is needed
        any more, not even for the next check."""

    @property
    def newest_manifest(self) -> SnapshotManifest | None:
        """Return the manifest of the newest snapshot, or None if there is no snapshot."""
        return self._kept[-1] if self._kept else None

    @property
    def seconds_in_current_check(self) -> float:
        """Return how long the current snapshot check has been running, or 0 if none is running.

        The Raft log cannot be compacted during a check.
        """
        return 0.0 if self._check_began is None else self._clock.monotonic() - self._check_began

    def describe_overdue_work(self) -> str | None:
        """Return a problem for `swoosh status` if a snapshot or its check takes far too long."""
        if self._taking_began is not None and self._clock.monotonic() - self._taking_began > SNAPSHOT_OVERDUE_SECONDS:
            minutes = SNAPSHOT_OVERDUE_SECONDS / 60
            return f"a snapshot is not finished after {minutes:g} minutes, so backups wait: check the node's disk"
        if self.seconds_in_current_check > CHECK_OVERDUE_SECONDS:
            minutes = CHECK_OVERDUE_SECONDS / 60
            return (
                f"the check of a snapshot is not finished after {minutes:g} minutes, so the log grows: "
                "give the node more processor time"
            )
        return None

    @property
    def _newest_index(self) -> int:
        return self._kept[-1].last_applied_index if self._kept else 0

    def list_manifests(self) -> list[SnapshotManifest]:
        """Return the manifests of all snapshots, oldest first."""
        return list(self._kept)

    def on_applied(self, applied: Applied) -> None:
        """Schedule a snapshot if the applied log entry makes one due.

        Members take turns, so it is scheduled for this member's turn.

        Also count the old records that the entry has removed.
        """
        index = applied.position.index
        entered_reverb = any(record.transition_name in self._reverb_transitions for record, _ in applied.records)
        if (entered_reverb or index >= self._due) and self._scheduled is None:
            self._scheduled = self._clock.call_later(self._compute_seconds_until_turn(index), self.request_snapshot)
        self._removed += sum(each.upto - each.after for each in applied.removals if not each.is_erasure)

    def _compute_seconds_until_turn(self, index: int) -> float:
        return self._apart * self.turns.count_members_with_earlier_turn(index)

    def request_snapshot(self) -> None:
        """Ask for a snapshot.

        It is taken once the previous snapshot has been checked and the minimum interval has passed.
        """
        self._requested.set()

    def request_urgent_snapshot(self) -> None:
        """Ask for a snapshot that waits neither for the minimum interval nor for the check of the previous snapshot.

        Backups need such a snapshot.
        """
        self._requested.set()
        self._may_take.set()
        self._ordered.set()

    def report_damage(self) -> None:
        """Have the snapshots examined and the damaged ones replaced, because a reader has met damage."""
        self._damage_suspected.set()

    async def run(self, machine: Machine) -> None:
        """Take a snapshot soon after the start, and then whenever one is asked for, until cancelled."""
        await self._wait_for(
            self._ordered, self._first_after + self._compute_seconds_until_turn(machine.position.index)
        )
        self.request_urgent_snapshot()
        await run_until_first_ends(
            self._keep_taking_snapshots(machine),
            self._keep_checking_snapshots(),
            self._keep_replacing_damaged_snapshots(),
            self._request_snapshots_after_removals(),
        )

    async def _wait_for(self, event: asyncio.Event, seconds_max: float) -> None:
        with suppress(TimeoutError):
            await run_with_timeout(self._clock, seconds_max, event.wait())

    async def _keep_replacing_damaged_snapshots(self) -> None:
        while True:
            await self._wait_for(self._damage_suspected, DAMAGE_CHECK_SECONDS)
            hash_tables = self._damage_suspected.is_set()
            self._damage_suspected.clear()
            async with self._lock:
                if await self._remove_damaged_snapshots(hash_tables=hash_tables):
                    self.request_urgent_snapshot()

    async def replace_damaged_snapshots(self, machine: Machine) -> None:
        """Compare all files of the snapshots with their digests, and take a new snapshot now if one is damaged."""
        async with self._lock:
            if await self._remove_damaged_snapshots(hash_tables=True):
                await self._take_snapshot_under_lock(machine)
                self._taken.set()

    async def _remove_damaged_snapshots(self, *, hash_tables: bool) -> bool:
        """Remove the snapshots that are damaged, and return whether there were any. The caller holds the lock."""
        before = list(self._kept)
        for manifest in before:
            index = manifest.last_applied_index
            try:
                await self._shelf.check_files(index, hash_tables=hash_tables)
            except SnapshotDamaged as damage:
                if self._is_table_of_store(damage.file):
                    exits.exit_fatally(
                        ExitCode.DAMAGED, f"{damage}, and the store uses that file", next=kv.DAMAGE_ADVICE
                    )
                _log.warning("a damaged snapshot is replaced", index=index, reason=str(damage))
                self._kept.remove(manifest)
                if index in self._needed:
                    await self._cancel_check()
                await self._shelf.remove_snapshot(index)
        return self._kept != before

    def _is_table_of_store(self, file: Path) -> bool:
        store = self._store.kv
        return file.suffix == ".sst" and isinstance(store, RocksKeyValue) and is_shared(file, store.path)

    async def _cancel_check(self) -> None:
        await cancel_and_wait([] if self._checking is None else [self._checking])
        self._needed = self._needed[:1]
        self._check_began = None

    async def _request_snapshots_after_removals(self) -> None:
        """Request new snapshots whenever retention has removed many old records. Run until cancelled.

        A quiet node takes snapshots rarely, and its old snapshots would keep the disk space of the removed records in
        use.
        """
        wanted = 0
        while True:
            await self._clock.sleep(AFTER_REMOVAL_SECONDS)
            if self._removed >= MANY_REMOVED:
                wanted = SNAPSHOTS_KEPT + 1
                self._removed = 0
            if wanted:
                wanted -= 1
                self.request_snapshot()

    async def _keep_taking_snapshots(self, machine: Machine) -> None:
        while True:
            await self._requested.wait()
            await self._may_take.wait()
            self._requested.clear()
            self._may_take.clear()
            self._ordered.clear()
            await self.take_snapshot(machine)
            self._taken.set()
            await asyncio.gather(
                self._clock.sleep(min(ORDER_INTERVAL_SECONDS, self._min_interval)),
                self._wait_for(self._ordered, self._min_interval),
            )

    async def _keep_checking_snapshots(self) -> None:
        while True:
            await self._taken.wait()
            self._taken.clear()
            if self._newest_index > self.verified and not await self._check_newest_snapshot():
                continue
            await self._wait_for(self._taken, self._min_interval)
            if not self._taken.is_set():
                self._may_take.set()

    async def _check_newest_snapshot(self) -> bool:
        """Check the newest snapshot against the last checked snapshot, which also covers any snapshots in between.

        Return True if the check has finished, and False if the snapshot is damaged or was replaced before that.
        """
        if self._is_replacing:
            return False
        *older, target = (manifest.last_applied_index for manifest in self._kept)
        base = max((index for index in older if index <= self._needed[-1]), default=0)
        self._needed = (base, target)
        self._check_began = self._clock.monotonic()
        if self._check is not None:
            earlier = self._shelf.get_snapshot_path(base) if base else None
            replays = self.turns.should_replay_between_snapshots(base, target) and not (
                self._was_replaced and earlier is None
            )
            checking = self._checking = asyncio.ensure_future(
                self._check(earlier, self._shelf.get_snapshot_path(target), replays)
            )
            try:
                await asyncio.wait([checking])
            finally:
                await cancel_and_wait([] if checking.done() else [checking])
            if checking.cancelled():
                return False
            if isinstance(checking.exception(), SnapshotDamaged):
                self.report_damage()
                self.request_urgent_snapshot()
                return False
            if (contradiction := checking.result()) is not None and self._on_contradiction is not None:
                await self._on_contradiction(contradiction)
        self._needed = (target,)
        self._check_began = None
        self.verified = target
        return True

    @asynccontextmanager
    async def replace_all_snapshots(self, machine: Machine) -> AsyncIterator[None]:
        """Delete all snapshots, even those that a check or a peer is reading, and take a new snapshot after the
        ``with`` block.

        No snapshot check runs within the block, so nothing writes to the history of old log entries.
        """
        async with self._lock:
            self._is_replacing = self._was_replaced = True
            try:
                await self._cancel_check()
                self._kept = []
                self._needed = (0,)
                self._recall()
                await self._shelf.clear()
                self._recall()  # a peer may have borrowed one meanwhile
                yield
                await self._take_snapshot_under_lock(machine)
            finally:
                self._is_replacing = False
                self._taken.set()

    async def take_snapshot(self, machine: Machine) -> SnapshotManifest:
        """Take a snapshot now, and return its manifest.

        If no log entry was applied since the newest snapshot, return that snapshot's manifest instead.

        ``machine`` must be the state machine that commits to the store.
        """
        async with self._lock:
            return await self._take_snapshot_under_lock(machine)

    async def _take_snapshot_under_lock(self, machine: Machine) -> SnapshotManifest:
        self._due = self.turns.compute_next_section_start(machine.position.index)
        if self._scheduled is not None:
            self._scheduled.cancel()
            self._scheduled = None
        self._taking_began = self._clock.monotonic()
        await self._remove_damaged_snapshots(hash_tables=False)
        await self._shelf.flush_before_checkpoint(self._store.kv, is_disk_slow=self._is_disk_slow())
        kept = await await_job(self._between_syncs, partial(self._capture_store, machine))
        manifest = kept[-1]
        if kept != self._kept:
            exits.failpoint("snapshot.checkpoint")
            dropped = [old.last_applied_index for old in self._kept if old not in kept]
            await self._shelf.complete_snapshot(manifest, dropped)
            self._kept = kept
            index = manifest.last_applied_index
            _log.info("snapshot", index=index, cluster_hash=manifest.cluster_hash, hlc=manifest.last_applied_hlc)
        self._taking_began = None
        return manifest

    def _capture_store(self, machine: Machine) -> list[SnapshotManifest]:
        """Fix the content of a new snapshot, unless the newest has the same state. Return the snapshots to keep."""
        manifest = snapshot.build_manifest(machine, self._store.last_hlc)
        index = manifest.last_applied_index
        if self._kept and index <= self._newest_index:
            return self._kept
        kept = [old for old in self._kept[: 1 - SNAPSHOTS_KEPT] if self._is_snapshot_in_use(old.last_applied_index)]
        kept += [*self._kept[1 - SNAPSHOTS_KEPT :], manifest]
        self._store.save_snapshot_manifest(index, snapshot.encode(manifest), oldest=kept[0].last_applied_index)
        self._shelf.create_checkpoint(self._store.kv, index)
        return kept

    async def wait_until_idle(self) -> None:
        """Wait until no work on the store is running.

        Call this after cancelling ``run`` and before closing the store.
        """
        await self._shelf.wait_until_idle()

    def _is_snapshot_in_use(self, index: int) -> bool:
        return index in self._needed or self._is_lent(index)


def _find_reverb_transitions(chart: Chart) -> Iterator[str]:
    """Yield the names of the transitions that move a project's execution into REVERB."""
    for transition in (row for each in chart.list_all_charts() for row in each.iter_transitions()):
        entered = {target for source, target in transition.targets.items() if source != target}
        if transition.region == "execution" and "REVERB" in entered:
            yield transition.name
