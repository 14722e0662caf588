"""Lets a check run while no other check of the repository does, in whatever process.

Checks usually run side by side, and may disturb each other through a fixed port or a shared database. So a failure is
believed only if the check also fails alone. The locks are those of files, and end with their process.
"""

from __future__ import annotations

import fcntl
import os
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from typing import BinaryIO

from cluster.agents.checks.output import folder_of
from cluster.agents.home import Home
from cluster.runtime.clock import Clock

_LOOK_SECONDS = 0.1
_PATIENCE_SECONDS_MIN = 600.0


class Turns:
    """The turns of checks that take at most ``seconds``. Nobody waits for ever, since a process may be frozen."""

    def __init__(self, home: Home, clock: Clock, seconds: float) -> None:
        self._folder, self._clock, self._patience = folder_of(home), clock, max(2 * seconds, _PATIENCE_SECONDS_MIN)

    @asynccontextmanager
    async def shared(self) -> AsyncIterator[Callable[[], bool]]:
        """Run beside other checks. Yields a function that says whether none has run so far."""
        with self._open("running.lock") as running:
            began_alone = False
            with self._open("entrance.lock") as entrance, suppress(TimeoutError):
                await self._lock(entrance, fcntl.LOCK_EX)
                if began_alone := _try_lock(running, fcntl.LOCK_EX):
                    running.truncate(0)
                await self._lock(running, fcntl.LOCK_SH)
                running.write(b".")  # the size counts the checks since none was running
            yield lambda: began_alone and os.fstat(running.fileno()).st_size == 1

    @asynccontextmanager
    async def alone(self) -> AsyncIterator[None]:
        """Wait for the running checks, and let no other begin until the block ends.

        Raises:
            TimeoutError: they did not end.
        """
        with self._open("entrance.lock") as entrance, self._open("running.lock") as running:
            await self._lock(entrance, fcntl.LOCK_EX)
            await self._lock(running, fcntl.LOCK_EX)
            yield

    def _open(self, name: str) -> BinaryIO:
        self._folder.parent.mkdir(mode=0o700, exist_ok=True)
        self._folder.mkdir(exist_ok=True)
        return (self._folder / name).open("a+b", buffering=0)

    async def _lock(self, file: BinaryIO, kind: int) -> None:
        for _ in range(round(self._patience / _LOOK_SECONDS)):
            if _try_lock(file, kind):
                return
            await self._clock.sleep(_LOOK_SECONDS)
        raise TimeoutError("another check of this repository does not end; look for a suspended `swoosh` process")


def _try_lock(file: BinaryIO, kind: int) -> bool:
    try:
        fcntl.flock(file, kind | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True
