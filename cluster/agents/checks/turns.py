"""Provides a lock, shared between processes, that lets one check of a repository run while no other check runs.

Checks usually run in parallel, and may disturb each other through a fixed port or a shared database. So a failure
counts only if the check also fails when it runs alone. The locks are file locks, which are released when their process
ends.
"""

import fcntl
import os
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from typing import BinaryIO

from cluster.agents.checks.output import get_check_output_folder
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.clock import Clock

_POLL_SECONDS = 0.1
_WAIT_SECONDS_MIN = 600.0


class CheckLock:
    """Is a readers-writer lock for the checks of one repository, each of which takes at most ``seconds``.

    Every wait has a timeout, since the process that holds the lock may be frozen.
    """

    def __init__(self, home: RepositoryHome, clock: Clock, seconds: float) -> None:
        self._folder = get_check_output_folder(home)
        self._clock = clock
        self._wait_seconds = max(2 * seconds, _WAIT_SECONDS_MIN)

    @asynccontextmanager
    async def hold_shared(self) -> AsyncIterator[Callable[[], bool]]:
        """Hold the lock while other checks may hold it too.

        Yield a function that returns whether no other check has run at the same time as this check.
        """
        with self._open_lock_file("running.lock") as running:
            began_alone = False
            with self._open_lock_file("entrance.lock") as entrance, suppress(TimeoutError):
                await self._wait_for_file_lock(entrance, fcntl.LOCK_EX)
                if began_alone := _try_acquire_file_lock(running, fcntl.LOCK_EX):
                    running.truncate(0)
                await self._wait_for_file_lock(running, fcntl.LOCK_SH)
                running.write(b".")  # the file's size counts the checks that have started since none was running
            yield lambda: began_alone and os.fstat(running.fileno()).st_size == 1

    @asynccontextmanager
    async def hold_exclusive(self) -> AsyncIterator[None]:
        """Wait until the running checks have ended, and let no other check begin until the block ends.

        Raise ``TimeoutError`` if the running checks do not end in time.
        """
        with self._open_lock_file("entrance.lock") as entrance, self._open_lock_file("running.lock") as running:
            await self._wait_for_file_lock(entrance, fcntl.LOCK_EX)
            await self._wait_for_file_lock(running, fcntl.LOCK_EX)
            yield

    def _open_lock_file(self, name: str) -> BinaryIO:
        self._folder.parent.mkdir(mode=0o700, exist_ok=True)
        self._folder.mkdir(exist_ok=True)
        return (self._folder / name).open("a+b", buffering=0)

    async def _wait_for_file_lock(self, file: BinaryIO, kind: int) -> None:
        for _ in range(round(self._wait_seconds / _POLL_SECONDS)):
            if _try_acquire_file_lock(file, kind):
                return
            await self._clock.sleep(_POLL_SECONDS)
        raise TimeoutError("another check of this repository does not end; look for a suspended `swoosh` process")


def _try_acquire_file_lock(file: BinaryIO, kind: int) -> bool:
    try:
        fcntl.flock(file, kind | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True
