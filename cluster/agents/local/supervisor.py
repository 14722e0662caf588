"""Runs child processes, starts them again when they end, and leaves none behind, even if this process is killed."""

from __future__ import annotations

import asyncio
import json
import os
import signal
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass
from pathlib import Path

from cluster.agents.forges.registry import TOKEN_VARIABLES
from cluster.agents.policy.notices import Notice, NoticeKind
from cluster.agents.workspace.resources import shortage
from cluster.runtime.children import PACKAGES, ChildProcess, Stream
from cluster.runtime.clock import Clock, done_by
from cluster.runtime.exits import ExitCode
from cluster.runtime.watchdog import Watchdog, killing

STOP_SECONDS = 15.0
QUICK_SECONDS, QUICK_ENDS_MAX = 10.0, 3
LOG_BYTES_MAX = 10 << 20
_ENDED_FROM_OUTSIDE = (0, -signal.SIGKILL, -signal.SIGTERM, -signal.SIGINT)
"""The exit codes of a service that somebody has killed or told to stop."""


class ServiceFailed(Exception):
    """A service does not stay up; the text has the reason from its log."""


@dataclass(frozen=True, slots=True)
class Service:
    """A program that should keep running. Without a ``log``, it prints to this process's terminal.

    ``variables`` are added to its environment. ``watchdog`` says how it is ended if this process dies.
    """

    name: str
    command: Sequence[str]
    variables: Mapping[str, str]
    log: Path | None
    watchdog: Callable[[], AbstractContextManager[Watchdog]] = killing


@dataclass(frozen=True, slots=True)
class Restarts:
    """When a service that has ended is started again.

    Attributes:
        pause_seconds: how long it stays down.
        waits_for_room: one that ends on a full disk is started again once there is room, however long that takes.
        expects_kills: the user kills services on purpose. So each has a ``pid_file``, and no kill counts as a failure.
    """

    pause_seconds: float = 1.0
    waits_for_room: bool = True
    expects_kills: bool = False


class Supervisor:
    """Keeps services running whose files are in ``folder``."""

    def __init__(self, folder: Path, restarts: Restarts, clock: Clock, say: Callable[[str], None]) -> None:
        self._folder, self._restarts, self._clock, self._say = folder, restarts, clock, say
        self.notices: dict[str, Notice] = {}
        """By service: why it is not running."""

    async def keep(self, service: Service) -> None:
        """Keep a service running until this is cancelled; then stop it with SIGTERM.

        Raises:
            ServiceFailed: it ended several times right after its start.
        """
        name, quick = service.name, 0
        while True:
            began = self._clock.monotonic()
            code = await self._run(service)
            if code == ExitCode.DISK and (why := shortage([self._folder])):
                await self._wait_for_room(name, why)
                continue
            if self._restarts.expects_kills and code in _ENDED_FROM_OUTSIDE:
                self._say(f"{name} was killed, and starts again in {self._restarts.pause_seconds:g} s.")
            else:
                quick = quick + 1 if self._clock.monotonic() - began < QUICK_SECONDS else 0
                why = f": {_last_reason(service.log)} (its log: {service.log})" if service.log else ""
                if quick >= QUICK_ENDS_MAX:
                    raise ServiceFailed(f"{name} ended {quick} times with code {code}{why}")
                self._say(f"{name} ended with code {code} and starts again" + (why if code > 0 else ""))
            await self._clock.sleep(self._restarts.pause_seconds)

    async def _wait_for_room(self, name: str, why: str) -> None:
        if not self._restarts.waits_for_room:
            raise ServiceFailed(why)
        text = f"{name} has stopped, and starts again once there is room: {why}"
        self.notices[name] = Notice(NoticeKind.MACHINE, text, about=name)
        self._say(text)
        while shortage([self._folder]):
            await self._clock.sleep(self._restarts.pause_seconds)
        del self.notices[name]

    async def _run(self, service: Service) -> int:
        """Run the service once, and return its exit code."""
        has_pid_file = self._restarts.expects_kills
        with service.watchdog() as watchdog:
            process = await _start(service, watchdog)
            try:
                with recording_pid(self._folder, service.name, process.pid) if has_pid_file else nullcontext():
                    return await process.wait()
            finally:
                await self._stop(process)

    async def _stop(self, process: asyncio.subprocess.Process) -> None:
        if process.returncode is not None:
            return
        process.terminate()
        ended = asyncio.ensure_future(process.wait())
        if not await done_by(self._clock, self._clock.monotonic() + STOP_SECONDS, ended):
            process.kill()
        await ended


def pid_file(folder: Path, name: str) -> Path:
    """Return the file that has the process id of a service while it runs."""
    return folder / f"{name}.pid"


@contextmanager
def recording_pid(folder: Path, name: str, pid: int) -> Iterator[None]:
    """Keep a process id in its ``pid_file`` during the block."""
    path = pid_file(folder, name)
    path.write_text(f"{pid}\n")
    try:
        yield
    finally:
        path.unlink(missing_ok=True)


async def _start(service: Service, watchdog: Watchdog) -> asyncio.subprocess.Process:
    log = service.log
    if log and log.exists() and log.stat().st_size > LOG_BYTES_MAX:
        log.replace(log.with_suffix(".log.1"))
    variables = {name: value for name, value in os.environ.items() if name not in TOKEN_VARIABLES}
    with log.open("ab") if log else nullcontext(Stream.INHERITED) as output:
        return await ChildProcess(
            service.command,
            folder=PACKAGES,  # so that it does not depend on the folder in which the user has started it
            environment={**variables, **service.variables},
            stdout=output,
            stderr=output,
            before_exec=lambda: watchdog.watch(os.getpid()),
        ).start()


def _last_reason(log: Path) -> str:
    """Return the reason in the last line of a log."""
    lines = log.read_text(errors="replace").splitlines()
    try:
        said = json.loads(lines[-1])
        return str(said.get("reason") or said.get("event"))
    except (IndexError, ValueError):
        return lines[-1] if lines else "it said nothing"
