"""Snapshots: checkpoints of the whole store, each with a manifest that describes its state.

A snapshot is taken after a number of entries (snapshot_turns.py) and when a project enters REVERB (Brief §8), but never
before the minimum interval has passed. The newest two are kept. A snapshot costs hard links, not copies: RocksDB never
changes a table file after writing it, so the files of a checkpoint stay the same while the store goes on.

The manifest must describe exactly the state in the checkpoint, so no entry may be applied between writing the
description and making the links. Both happen on the event loop, without an await between them, in a few milliseconds. A
thread does the slow work before and after: first it flushes memory to table files, which changes nothing that can be
read; afterwards it syncs the manifest and removes old snapshots, whose files no longer change. If the snapshots are on
another file system than the store, it also copies the files there. The thread neither reads nor writes state.
``settle`` waits for it, so that the store is not closed while it works.

Each snapshot is checked before the next is taken. A check uses only idle time, so on a busy node it can last as long as
the load. Only a snapshot that an operator orders does not wait for it.

A snapshot is complete once ``manifest.json`` has its final name. One without it was interrupted, and is removed. A
snapshot that a peer (snapshot_server.py) or a check needs is kept until they are done, except after an erasure.
"""

from __future__ import annotations

import asyncio
import os
import re
import shutil
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import asynccontextmanager, closing, contextmanager, suppress
from pathlib import Path

import structlog

from cluster.runtime import exits
from cluster.runtime.clock import Bell, Clock, Handle
from cluster.runtime.exits import ExitCode
from cluster.runtime.together import end_all, until_one_ends
from cluster.storage import kv
from cluster.storage.kv import KeyValue, MemoryKeyValue, RocksKeyValue
from cluster.storage.snapshot_install import File, digest_of, piece_of
from cluster.storage.snapshot_turns import ALONE, Turns
from cluster.storage.store import Store
from swoosh import snapshot
from swoosh.chart import Chart
from swoosh.errors import Corrupt
from swoosh.hashing import digest_file
from swoosh.machine import Applied, Machine
from swoosh.snapshot import Manifest

KEPT = 2
MIN_INTERVAL_SECONDS = 60.0
FIRST_AFTER_SECONDS = 15.0
STALLED_SECONDS = 0.1
MANY_REMOVED, AFTER_REMOVAL_SECONDS = 20_000, 300.0
"""After retention has removed this many records, snapshots follow each other at this interval until none is left that
shares the files with those records. The first one flushes the deletions, which starts the compaction."""
MANIFEST_NAME = "manifest.json"
CLEANED_NAME = "CLEANED"
"""See purge.py. A snapshot has this file only if it was set aside and put back, and a peer must not get it."""
_OURS = re.compile(r"\d+(\.tmp|\.reading-\d+)?")
"""The name of a snapshot, of one that RocksDB was making, or of a copy made to read one."""
_FILES = re.compile(
    r"\d+\.(sst|log|blob|dbtmp)|(MANIFEST|OPTIONS)-\d+(\.dbtmp)?|CURRENT|IDENTITY|LOCK|LOG(\.old\.\d+)?"
    r"|rocksdict-config\.json|manifest\.json(\.draft)?"
)
"""The names of all files in these."""

_log = structlog.get_logger(__name__)

Check = Callable[[Path | None, Path, bool], Awaitable[str | None]]
"""Called with the previous snapshot (None if there is none), the newest, and whether to replay the log from one to the
other. Returns what the newest contradicts, or None."""


class Snapshots:
    """Takes snapshots in the background, one at a time.

    Args:
        turns: where snapshots are due, and which of them this member replays.
        min_interval: the minimum number of seconds between two snapshots.
        first_after: seconds from the start to the first snapshot. A starting node has waiting callers to serve first.
        apart: seconds between the snapshots of two members that the same entry makes due, or that start together.
            Without it, all members would be busy with a snapshot at once, and callers would notice.
        check: examines each new snapshot.
        on_contradiction: called with what a check found. It does not return: the node must not go on.
        is_lent: whether a peer is reading the snapshot at an index.
        recall: ends such a loan.
        may_write: False while a write would have to wait for a slow sync.
    """

    def __init__(
        self,
        store: Store,
        shelf: Shelf,
        chart: Chart,
        clock: Clock,
        *,
        turns: Turns = ALONE,
        min_interval: float = MIN_INTERVAL_SECONDS,
        first_after: float = FIRST_AFTER_SECONDS,
        apart: float = 0.0,
        check: Check | None = None,
        on_contradiction: Callable[[str], Awaitable[None]] | None = None,
        is_lent: Callable[[int], bool] = lambda index: False,
        recall: Callable[[], None] = lambda: None,
        may_write: Callable[[], bool] = lambda: True,
    ) -> None:
        self._store, self._shelf, self._clock = store, shelf, clock
        self.turns, self._min_interval, self._check, self._is_lent = turns, min_interval, check, is_lent
        self._on_contradiction, self._may_write, self._recall = on_contradiction, may_write, recall
        self._reverb_transitions = frozenset(_reverb_transitions(chart))
        self._kept = shelf.manifests()
        self._first_after, self._apart = first_after, apart
        self._scheduled: Handle | None = None
        self._due = turns.next_section(self._newest_index)
        self._removed = 0
        self._asked = asyncio.Event()
        self._may_take = asyncio.Event()
        """Set when the checks have caught up, or by an order. A snapshot that is asked for waits for it."""
        self._taken = asyncio.Event()
        """Set while a snapshot waits for its check to begin."""
        self._needed: tuple[int, ...] = (self._newest_index,)
        """The snapshots that the running check reads, or the one at which the next will begin."""
        self._check_began: float | None = None
        self._checking: asyncio.Future[str | None] | None = None
        self._turn = asyncio.Lock()  # guards no state: the shelf works on one snapshot at a time
        self._is_replacing = self._was_replaced = False
        self._replaced = Bell()
        self.verified = 0
        """The index of the newest snapshot that this process has taken and checked. No log entry before it is needed
        any more, not even for the next check."""

    @property
    def newest(self) -> Manifest | None:
        """The manifest of the newest snapshot, or None."""
        return self._kept[-1] if self._kept else None

    @property
    def check_running_s(self) -> float:
        """How long the current check has been running; 0 between checks. The log cannot be shortened meanwhile."""
        return 0.0 if self._check_began is None else self._clock.monotonic() - self._check_began

    @property
    def _newest_index(self) -> int:
        return self._kept[-1].last_applied_index if self._kept else 0

    def kept(self) -> list[Manifest]:
        """The manifests of all snapshots, oldest first."""
        return list(self._kept)

    def on_applied(self, applied: Applied) -> None:
        """Note an applied entry. If it makes a snapshot due, ask for it when it is this member's turn."""
        index = applied.position.index
        turned = any(record.transition_name in self._reverb_transitions for record, _ in applied.records)
        if (turned or index >= self._due) and self._scheduled is None:
            self._scheduled = self._clock.call_later(self._seconds_until_turn(index), self.request)
        self._removed += sum(each.upto - each.after for each in applied.removals if not each.is_erasure)

    def _seconds_until_turn(self, index: int) -> float:
        return self._apart * self.turns.order(index)

    def request(self) -> None:
        """Ask for a snapshot. It is taken when the one before is checked and the minimum interval has passed."""
        self._asked.set()

    def order(self) -> None:
        """Ask for a snapshot on behalf of an operator, as for a backup. It waits for the minimum interval, but not for
        a check."""
        self._asked.set()
        self._may_take.set()

    async def run(self, machine: Machine) -> None:
        """Take a snapshot soon after the start, and then whenever one is asked for, until cancelled."""
        await self._clock.sleep(self._first_after + self._seconds_until_turn(machine.position.index))
        self.order()
        await until_one_ends(self._keep_taking(machine), self._keep_checking(), self._free_removed())

    async def _free_removed(self) -> None:
        """A quiet node takes snapshots rarely, and its old ones would hold on to the disk space of removed records."""
        wanted = 0
        while True:
            await self._clock.sleep(AFTER_REMOVAL_SECONDS)
            if self._removed >= MANY_REMOVED:
                wanted, self._removed = KEPT + 1, 0
            if wanted:
                wanted -= 1
                self.request()

    async def _keep_taking(self, machine: Machine) -> None:
        while True:
            await self._asked.wait()
            await self._may_take.wait()
            self._asked.clear()
            self._may_take.clear()
            await self.take(machine)
            self._taken.set()
            await self._clock.sleep(self._min_interval)

    async def _keep_checking(self) -> None:
        while True:
            await self._taken.wait()
            self._taken.clear()
            if self._newest_index > self.verified and not await self._check_newest():
                continue
            await self._replaced.rest(self._clock, self._min_interval)
            if not self._taken.is_set():
                self._may_take.set()

    async def _check_newest(self) -> bool:
        """Check the newest snapshot against the last one that was checked, which covers any in between. Returns False
        if it was replaced before the check had ended."""
        if self._is_replacing:
            return False
        *older, target = (manifest.last_applied_index for manifest in self._kept)
        base = max((index for index in older if index <= self._needed[-1]), default=0)
        self._needed, self._check_began = (base, target), self._clock.monotonic()
        if self._check is not None:
            earlier = self._shelf.path(base) if base else None
            replays = self.turns.replays(base, target) and not (self._was_replaced and earlier is None)
            checking = self._checking = asyncio.ensure_future(self._check(earlier, self._shelf.path(target), replays))
            try:
                await asyncio.wait([checking])
            finally:
                await end_all([] if checking.done() else [checking])
            if checking.cancelled():
                return False
            if (contradiction := checking.result()) is not None and self._on_contradiction is not None:
                await self._on_contradiction(contradiction)
        self._needed, self._check_began, self.verified = (target,), None, target
        return True

    @asynccontextmanager
    async def replaced(self, machine: Machine) -> AsyncIterator[None]:
        """Delete all snapshots, also those that a check or a peer is reading, and take a new one after the block.

        No check runs within the block, so nothing writes to the history.
        """
        async with self._turn:
            self._is_replacing = self._was_replaced = True
            try:
                await end_all([] if self._checking is None else [self._checking])
                self._kept, self._needed, self._check_began = [], (0,), None
                self._recall()
                await self._shelf.clear()
                self._recall()  # a peer may have borrowed one meanwhile
                yield
                await self._take(machine)
            finally:
                self._is_replacing = False
                self._taken.set()
                self._replaced.ring()

    async def take(self, machine: Machine) -> Manifest:
        """Take a snapshot now. If nothing was applied since the newest one, return that one instead.

        ``machine`` must be the one that commits to the store.
        """
        async with self._turn:
            return await self._take(machine)

    async def _take(self, machine: Machine) -> Manifest:
        self._due = self.turns.next_section(machine.position.index)
        if self._scheduled is not None:
            self._scheduled.cancel()
            self._scheduled = None
        await self._shelf.prepare(self._store.kv)
        while not self._may_write():
            await self._clock.sleep(STALLED_SECONDS)
        manifest = snapshot.describe(machine, self._store.last_hlc)
        index = manifest.last_applied_index
        if self._kept and index <= self._newest_index:
            return self._kept[-1]
        kept = [*(old for old in self._kept[: 1 - KEPT] if self._is_in_use(old.last_applied_index))]
        kept += [*self._kept[1 - KEPT :], manifest]
        self._store.keep_snapshot(index, snapshot.encode(manifest), oldest=kept[0].last_applied_index)
        self._shelf.checkpoint(self._store.kv, index)
        exits.failpoint("snapshot.checkpoint")
        dropped = [old.last_applied_index for old in self._kept if old not in kept]
        await self._shelf.finish(manifest, dropped)
        self._kept = kept
        _log.info("snapshot", index=index, cluster_hash=manifest.cluster_hash, hlc=manifest.last_applied_hlc)
        return manifest

    async def settle(self) -> None:
        """Return when no work on the store is left. Call it after cancelling ``run`` and before closing the store."""
        await self._shelf.settle()

    def _is_in_use(self, index: int) -> bool:
        return index in self._needed or self._is_lent(index)


class DirectoryShelf:
    """Stores snapshots on disk: one directory per snapshot, named by its index.

    Other files in the directory are left alone: an operator may have configured a directory that is used for more.
    """

    def __init__(self, root: Path) -> None:
        self._root = root
        self._working: asyncio.Future[None] | None = None
        self._staged: Path | None = None
        """The newest checkpoint, as long as it must be copied to its place."""
        self._digests: dict[tuple[int, int, int], str] = {}
        """By inode, size and time of change: most files of a snapshot are in the next one, too."""
        root.mkdir(parents=True, exist_ok=True)
        for path in root.iterdir():
            if is_ours(path) and not (path / MANIFEST_NAME).exists():
                shutil.rmtree(path, ignore_errors=True)  # a check that this node began before may remove it as well

    def path(self, index: int) -> Path:
        return self._root / str(index)

    def manifests(self) -> list[Manifest]:
        """The manifests of the complete snapshots, oldest first."""
        found = []
        for path in self._root.glob("*"):  # an operator may have removed the directory, too
            if path.name.isdecimal() and (path / MANIFEST_NAME).exists():
                try:
                    found.append(read_manifest(path))
                except (Corrupt, OSError) as error:
                    _log.warning("a snapshot is unusable", path=str(path), error=str(error))
        return sorted(found, key=lambda manifest: manifest.last_applied_index)

    async def prepare(self, store: KeyValue) -> None:
        assert isinstance(store, RocksKeyValue)
        await self._in_thread(store.flush)
        await self._in_thread(lambda: shutil.rmtree(store.staging, ignore_errors=True))  # a killed node left it

    def checkpoint(self, store: KeyValue, index: int) -> None:
        """Make the links. RocksDB would copy files to another file system itself, and the whole node would wait."""
        assert isinstance(store, RocksKeyValue)
        self._root.mkdir(parents=True, exist_ok=True)
        store.checkpoint(store.staging)
        try:
            store.staging.rename(self.path(index))
        except OSError:
            self._staged = store.staging

    async def finish(self, manifest: Manifest, drop: list[int]) -> None:
        """Make the snapshot complete and durable, and remove those at ``drop``."""
        await self._in_thread(lambda: self.complete(manifest, drop))

    async def clear(self) -> None:
        """Remove all snapshots, and what is left of any, as far as that is possible."""

        def remove() -> None:
            for path in list(filter(is_ours, self._root.glob("*"))):
                with suppress(OSError):
                    (path / MANIFEST_NAME).unlink()
                shutil.rmtree(path, ignore_errors=True)

        await self._in_thread(remove)

    async def files(self, index: int) -> tuple[File, ...]:
        """The files of the complete snapshot at ``index``, without its manifest."""
        return await asyncio.to_thread(self._list, self.path(index))

    def _list(self, path: Path) -> tuple[File, ...]:
        listed, found = list[File](), set[tuple[int, int, int]]()
        for file in sorted(file for file in path.iterdir() if file.name not in (MANIFEST_NAME, CLEANED_NAME)):
            status = file.stat()
            same = status.st_ino, status.st_size, status.st_mtime_ns
            digest = self._digests[same] = self._digests.get(same) or digest_of(file)
            listed.append(File(file.name, status.st_size, digest))
            found.add(same)
        for gone in self._digests.keys() - found:
            self._digests.pop(gone, None)
        return tuple(listed)

    async def read(self, index: int, name: str, offset: int, size: int) -> bytes:
        """Up to ``size`` bytes of one of these files."""
        return await piece_of(self.path(index) / name, offset, size)

    async def settle(self) -> None:
        """Return when no work on the store is left."""
        if self._working is not None:
            await self._working

    async def _in_thread(self, work: Callable[[], None]) -> None:
        self._working = asyncio.get_running_loop().run_in_executor(None, work)
        await asyncio.shield(self._working)  # a thread cannot be cancelled, so `settle` still waits for it

    def complete(self, manifest: Manifest, drop: Sequence[int] = ()) -> None:
        """As ``finish``, for a caller without an event loop."""
        path = self.path(manifest.last_applied_index)
        try:
            if self._staged is not None:
                path.mkdir()
                for file in self._staged.iterdir():
                    kv.sync_file(Path(shutil.copyfile(file, path / file.name)))
                shutil.rmtree(self._staged)
                self._staged = None
            kv.replace_file(path / MANIFEST_NAME, snapshot.encode(manifest))
            kv.sync_directory(self._root)
            for index in drop:
                # Remove the manifest first: an interrupted removal must not look like a complete snapshot.
                (self.path(index) / MANIFEST_NAME).unlink(missing_ok=True)
                shutil.rmtree(self.path(index), ignore_errors=True)
        except OSError as error:
            exits.fatal(ExitCode.DISK, "a snapshot cannot be written", path=str(path), error=str(error))


class MemoryShelf:
    """The in-memory version: it keeps copies of a ``MemoryKeyValue``. It has no thread, so that simulated runs are
    repeatable."""

    def __init__(self) -> None:
        self._taken: dict[int, MemoryKeyValue] = {}
        self._manifests: dict[int, Manifest] = {}
        self._dumped = b""
        """The copy that was listed last, as the file in which it is sent. Only one is lent at a time."""

    def path(self, index: int) -> Path:
        return Path(str(index))

    def manifests(self) -> list[Manifest]:
        return [self._manifests[index] for index in sorted(self._manifests)]

    async def prepare(self, store: KeyValue) -> None:
        store.flush()

    def checkpoint(self, store: KeyValue, index: int) -> None:
        assert isinstance(store, MemoryKeyValue)
        store.checkpoint(self.path(index))
        self._taken[index] = store.checkpoints.pop(self.path(index))

    def taken(self, index: int) -> MemoryKeyValue:
        """The copy at this index."""
        return self._taken[index]

    async def finish(self, manifest: Manifest, drop: list[int]) -> None:
        self._manifests[manifest.last_applied_index] = manifest
        for index in drop:
            del self._manifests[index], self._taken[index]

    async def clear(self) -> None:
        self._taken, self._manifests, self._dumped = {}, {}, b""

    async def files(self, index: int) -> tuple[File, ...]:
        self._dumped = self._taken[index].dump()
        return (File("tables", len(self._dumped), digest_file([self._dumped])),)

    async def read(self, index: int, name: str, offset: int, size: int) -> bytes:
        return self._dumped[offset : offset + size]

    async def settle(self) -> None:
        pass


Shelf = DirectoryShelf | MemoryShelf
"""Where snapshots are stored: in a directory, or in memory."""


def is_ours(path: Path) -> bool:
    """Whether this is a snapshot, or what is left of one, and not a directory of the operator with such a name."""
    return (
        _OURS.fullmatch(path.name) is not None
        and path.is_dir()
        and ((path / MANIFEST_NAME).exists() or all(_FILES.fullmatch(file.name) for file in path.glob("*")))
    )


def read_manifest(path: Path) -> Manifest:
    """The manifest of the snapshot at ``path``.

    Raises:
        OSError: there is none.
        Corrupt: it does not decode.
    """
    return snapshot.decode((path / MANIFEST_NAME).read_bytes())


@contextmanager
def opened(path: Path) -> Iterator[RocksKeyValue]:
    """Open the store in the snapshot at ``path``, on a temporary copy beside it.

    Opening a store writes to it, and a snapshot must stay as it was taken. Table files, which never change, are linked.
    """
    copy = path.with_name(f"{path.name}.reading-{os.getpid()}")
    copy.mkdir()
    try:
        for file in path.iterdir():
            if file.name != MANIFEST_NAME:  # without a manifest, a copy left behind looks incomplete
                (os.link if file.suffix == ".sst" else shutil.copyfile)(file, copy / file.name)
        with closing(RocksKeyValue.open(copy)) as store:
            yield store
    finally:
        shutil.rmtree(copy)


def remove_copies(directory: Path, process: int) -> None:
    """Remove the copies below a directory that a process which was killed has left."""
    for copy in directory.glob(f"*.reading-{process}"):
        shutil.rmtree(copy, ignore_errors=True)


def _reverb_transitions(chart: Chart) -> Iterator[str]:
    """Transitions that move a project's execution into REVERB."""
    for transition in (row for each in chart.every() for row in each.transitions()):
        entered = {target for source, target in transition.targets.items() if source != target}
        if transition.region == "execution" and "REVERB" in entered:
            yield transition.name
