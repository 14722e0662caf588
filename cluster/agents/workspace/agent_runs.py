"""Lets a check find out whether agents have run beside it, and run while none does.

Agents run the project's tests and servers whenever they like, perhaps on the same port or database as the check. The
locks are file locks, so they cover all processes of a repository, and end with their process.
"""

import os
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path

from cluster.runtime.clock import Clock
from cluster.runtime.file_locks import has_shared_lock, is_file_locked_exclusively, try_lock_file, wait_for_file_lock
from cluster.runtime.paths import exists

_POLL_SECONDS = 0.2
_WAIT_SECONDS_MAX = 7_200.0
"""Limits each wait, since the other process may be frozen."""


class AgentRunLock:
    """Is a readers-writer lock in ``folder``, a repository's ``.git/swoosh``. Agents' runs are its readers."""

    def __init__(self, folder: Path, clock: Clock) -> None:
        self._running = folder / "runs.lock"
        self._held_back = folder / "runs-held-back.lock"
        self._clock = clock

    @property
    def are_runs_held_back(self) -> bool:
        """Return whether a new run would have to wait for a check."""
        return is_file_locked_exclusively(self._held_back)

    @asynccontextmanager
    async def hold_for_run(self) -> AsyncIterator[None]:
        """Wait until no check holds runs back, and count the block as a run."""
        self._running.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        deadline = self._clock.monotonic() + _WAIT_SECONDS_MAX
        while True:
            with open(wait_for_file_lock(self._running, shared=True), "ab", buffering=0) as running:
                if not self.are_runs_held_back or self._clock.monotonic() > deadline:
                    running.write(b".")  # the file's size counts the runs that have begun
                    yield
                    return
            await self._clock.sleep(_POLL_SECONDS)

    def watch_for_runs(self) -> Callable[[], bool]:
        """Return a function that says whether any agent has been running since this call."""
        begun = self._count_begun_runs()
        was_running = has_shared_lock(self._running)
        return lambda: was_running or self._count_begun_runs() != begun

    @asynccontextmanager
    async def hold_back_runs(self) -> AsyncIterator[None]:
        """Let no run begin until the block ends, and wait for those that have begun. Raise ``TimeoutError``."""
        deadline = self._clock.monotonic() + _WAIT_SECONDS_MAX
        while (lock := try_lock_file(self._held_back)) is None:
            await self._pause(deadline)
        try:
            while has_shared_lock(self._running):
                await self._pause(deadline)
            yield
        finally:
            os.close(lock)

    def _count_begun_runs(self) -> int:
        return self._running.stat().st_size if exists(self._running) else 0

    async def _pause(self, deadline: float) -> None:
        if self._clock.monotonic() > deadline:
            raise TimeoutError("a failed check must be repeated while no agent runs, but one does not end; stop it")
        await self._clock.sleep(_POLL_SECONDS)
