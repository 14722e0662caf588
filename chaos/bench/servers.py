"""Servers of other makers, which the bench starts itself on free ports of this machine."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from pathlib import Path

from chaos.bench.load import Unavailable
from cluster.chaos.programs import BackgroundProgram, ExpectationFailed

READY_SECONDS = 60.0
POLL_SECONDS = 0.1


class Servers:
    """The processes of one system. They keep their files in ``directory``."""

    def __init__(self, directory: Path) -> None:
        self.log = directory / "log"
        self._programs: list[BackgroundProgram] = []
        directory.mkdir()

    def start(self, *command: object, **variables: str) -> None:
        """Start a server."""
        self._programs.append(BackgroundProgram(self.log, *command))
        self._programs[-1].start(**variables)

    def kill(self, number: int) -> None:
        """Kill a server with all its processes. Servers are numbered from 0, in the order of their start."""
        self._programs[number].close()

    def close(self) -> None:
        for each in self._programs:
            each.close()

    @property
    def pids(self) -> Collection[int]:
        return [each.pid for each in self._programs]

    async def until[Found](self, probe: Callable[[], Awaitable[Found | None]]) -> Found:
        """Ask until there is an answer.

        Raises:
            ExpectationFailed: there was none in time; the text ends with what the servers logged.
        """
        deadline = time.monotonic() + READY_SECONDS
        while time.monotonic() < deadline:
            with suppress(OSError, Unavailable):
                if (found := await probe()) is not None:
                    return found
            await asyncio.sleep(POLL_SECONDS)
        raise ExpectationFailed(f"{type(self).__name__} is not ready: {self.log.read_text()[-2000:]}")
