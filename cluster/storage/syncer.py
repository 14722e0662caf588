"""Runs synced writes in a writer thread, beside the event loop.

The loop never waits for the disk. It reads and checks the next requests meanwhile, so a slow disk does not make a
healthy node unreachable. The caller holds back everything that must not happen before the write is done
(`cluster.raft.slow_disk`).

Only one write runs at a time, in the order of the calls, because a second writer could restore data that the first
writer had replaced. A write is never retried. A write that takes longer than `HUNG_SYNC_SECONDS` ends the process, even
if the loop is blocked. The time until the loop collects a finished write is never held against the disk.

`BlockingSyncer` waits for each write, for tools and tests without an event loop. `MemorySyncer` simulates a disk on
virtual time, whose syncs take a configured time or hang.
"""

import asyncio
import threading
from collections.abc import Callable
from contextlib import suppress

from cluster.runtime import exits
from cluster.runtime.clock import Clock, SystemClock
from cluster.runtime.exits import ExitCode

QUICK_SYNC_SECONDS = 0.02
"""Sets the longest duration of a simulated sync that is already complete when `MemorySyncer.start_write` returns."""
HUNG_SYNC_SECONDS = 10
"""Sets how long a sync may take before the disk counts as failed."""

SyncedWrite = Callable[[], None]


class BlockingSyncer:
    """Runs each write at once in the caller's thread, for tools and tests that have no event loop."""

    last_write_seconds = 0.0
    uncollected_seconds = 0.0

    def start_write(self, write: SyncedWrite, finished: Callable[[], None]) -> bool:
        write()
        return True

    def is_done(self) -> bool:
        return True

    def wait(self) -> None:
        pass


class ThreadSyncer:
    """Runs synced writes in a writer thread, and ends the process if one hangs.

    Call `close` before closing the store.
    """

    def __init__(self) -> None:
        # These locks are only signals: one side releases them, the other takes them. They guard nothing.
        self._work = threading.Lock()
        self._done = threading.Lock()
        self._closing = threading.Lock()
        for signal in (self._work, self._done, self._closing):
            signal.acquire()
        self._clock = SystemClock()
        self.on_synced: Callable[[float], None] = lambda seconds: None
        """This is called in the writer thread with the seconds that each write took."""
        self._write: SyncedWrite | None = None
        self.last_write_seconds = 0.0
        self._began_at: float | None = None
        """This is set only while the writer thread waits for the disk."""
        self._finished_at: float | None = None
        self._uncollected_seconds = 0.0
        self._error: BaseException | None = None
        self._wake: Callable[[], object] = lambda: None
        self._threads = [
            threading.Thread(target=run, daemon=True) for run in (self._run_writes, self._watch_for_hung_writes)
        ]
        for thread in self._threads:
            thread.start()

    def start_write(self, write: SyncedWrite, finished: Callable[[], None]) -> bool:
        """Start ``write`` in the writer thread. Return False, which means that the write is not complete yet.

        ``write`` must return only once its data is on stable storage. After that, ``finished`` is called on the event
        loop at least once, and the caller should then call `is_done`. Do not start another write before `is_done`
        returns True. An exception in ``write`` is raised by `is_done` or `wait_for_write`.
        """
        loop = asyncio.get_running_loop()
        self._write = write
        self._wake = lambda: _notify_loop(loop, finished)
        self._work.release()
        return False

    @property
    def uncollected_seconds(self) -> float:
        """Return for how long, in all, finished writes have waited for the loop to notice them."""
        finished_at = self._finished_at
        return self._uncollected_seconds + (0.0 if finished_at is None else self._clock.monotonic() - finished_at)

    def is_done(self) -> bool:
        """Return whether no write is under way."""
        if self._write is not None and self._done.acquire(blocking=False):
            self._clear_write_and_raise_error()
        return self._write is None

    def wait(self) -> None:
        """Block until no write is under way. This is for callers that cannot continue without the write."""
        if self._write is not None:
            self._done.acquire()
            self._clear_write_and_raise_error()

    def close(self) -> None:
        """Wait for the write under way, and end the threads."""
        self.wait()
        self._closing.release()
        self._work.release()
        for thread in self._threads:
            thread.join()

    def _clear_write_and_raise_error(self) -> None:
        self._uncollected_seconds = self.uncollected_seconds
        self._finished_at = None
        self._write = None
        error = self._error
        self._error = None
        if error is not None:
            raise error

    def _run_writes(self) -> None:
        while True:
            self._work.acquire()
            write = self._write
            if write is None:
                return
            began = self._began_at = self._clock.monotonic()
            try:
                write()
            except BaseException as error:  # raised again in the caller's thread
                self._error = error
            self._began_at = None
            self._finished_at = self._clock.monotonic()
            self.last_write_seconds = self._finished_at - began
            self.on_synced(self.last_write_seconds)
            self._done.release()
            self._wake()

    def _watch_for_hung_writes(self) -> None:
        """Count the seconds that each write takes, and end the process if a write takes too long.

        The seconds are counted one by one instead of being read from a clock. So a process that was suspended for a
        minute does not mistake that for a hung disk.
        """
        watched: float | None = None
        seconds = 0
        while not self._closing.acquire(timeout=1.0):
            began_at = self._began_at
            seconds = seconds + 1 if began_at is not None and began_at == watched else 0
            watched = began_at
            if seconds >= HUNG_SYNC_SECONDS:
                _exit_on_hung_sync()


class MemorySyncer:
    """Simulates synced writes on virtual time.

    Disk failures are not simulated here, but by the store, whose `write` stops the node.

    A fast sync completes at once, so that simulations cover both possible results of `begin`.

    Args:
        seconds: returns how long the next sync takes. Infinity means that the sync hangs.
    """

    uncollected_seconds = 0.0

    def __init__(self, clock: Clock, seconds: Callable[[], float]) -> None:
        self._clock = clock
        self._seconds = seconds
        self._write: SyncedWrite | None = None
        self._finished: Callable[[], None] = lambda: None
        self._hangs = False
        self.last_write_seconds = 0.0

    def start_write(self, write: SyncedWrite, finished: Callable[[], None]) -> bool:
        seconds = self.last_write_seconds = self._seconds()
        if seconds <= QUICK_SYNC_SECONDS:
            write()
            return True
        self._write = write
        self._finished = finished
        self._hangs = seconds > HUNG_SYNC_SECONDS

        def finish_if_current() -> None:
            if self._write is write:
                self.wait()

        self._clock.call_later(min(seconds, HUNG_SYNC_SECONDS), finish_if_current)
        return False

    def is_done(self) -> bool:
        return self._write is None

    def wait(self) -> None:
        if self._write is None:
            return
        if self._hangs:
            _exit_on_hung_sync()
        write = self._write
        self._write = None
        write()
        self._clock.call_later(0, self._finished)  # the real syncer signals also for a write that was waited for

    def simulate_power_cut(self, luck: float) -> None:
        """Simulate a power cut. The write under way reached the disk if `luck` is below 0.5; its caller is not told."""
        write = self._write
        self._write = None
        if write is not None and not self._hangs and luck < 0.5:
            write()


Syncer = ThreadSyncer | MemorySyncer | BlockingSyncer
"""Runs synced writes to the store, one at a time."""


def _notify_loop(loop: asyncio.AbstractEventLoop, finished: Callable[[], None]) -> None:
    with suppress(RuntimeError):  # the loop is closed, and no caller waits any more
        loop.call_soon_threadsafe(finished)


def _exit_on_hung_sync() -> None:
    runbook = "docs/troubleshooting.md#a-disk-is-slow-or-full"
    exits.exit_fatally(ExitCode.DISK, "a sync did not finish", seconds=HUNG_SYNC_SECONDS, next=runbook)
