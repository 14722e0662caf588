"""Runs child processes, and starts them again when they exit.

No child is left running when this process ends, even if it is killed.
"""

import asyncio
import json
import os
import signal
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass
from pathlib import Path

from cluster.local_cluster.resources import describe_disk_shortage
from cluster.runtime.children import PACKAGE_ROOT, ChildProcess, StdioTarget
from cluster.runtime.clock import Clock, wait_for_future_or_deadline
from cluster.runtime.exits import ExitCode
from cluster.runtime.paths import exists
from cluster.runtime.watchdog import Watchdog, kill_child_if_parent_dies

STOP_GRACE_SECONDS = 15.0
QUICK_SECONDS = 10.0
QUICK_ENDS_MAX = 3
LOG_BYTES_MAX = 10 << 20
_EXTERNAL_STOP_EXIT_CODES = (0, -signal.SIGKILL, -signal.SIGTERM, -signal.SIGINT)
"""Lists the exit codes which show that somebody has killed a service or told it to stop."""


class ServiceFailed(Exception):
    """Signals that a service does not stay up. The message contains the reason from its log."""


@dataclass(frozen=True, slots=True)
class SupervisedService:
    """Describes a program that should keep running. Without a ``log``, the program prints to this process's terminal.

    ``variables`` are added to the program's environment. ``watchdog`` says how the program is ended if this process
    dies.
    """

    name: str
    command: Sequence[str]
    variables: Mapping[str, str]
    log: Path | None
    watchdog: Callable[[], AbstractContextManager[Watchdog]] = kill_child_if_parent_dies


@dataclass(frozen=True, slots=True)
class RestartPolicy:
    """Says when a service that has exited is restarted.

    Attributes:
        pause_seconds: how long it stays down.
        waits_for_room: a service that exits on a full disk is restarted once there is space, however long that takes.
        expects_kills: the user kills services on purpose. So each has a PID file, and no kill counts as a failure.
        waits_for_store: a node that finds its store or its port in use is restarted. Otherwise it has failed.
    """

    pause_seconds: float = 1.0
    waits_for_room: bool = True
    expects_kills: bool = False
    waits_for_store: bool = True


class ServiceSupervisor:
    """Keeps services running. Their files are in ``folder``, and they inherit none of the ``hidden_variables``."""

    def __init__(
        self,
        folder: Path,
        restarts: RestartPolicy,
        clock: Clock,
        say: Callable[[str], None],
        *,
        hidden_variables: Collection[str],
    ) -> None:
        self._folder = folder
        self._restarts = restarts
        self._clock = clock
        self._say = say
        self._hidden_variables = hidden_variables
        self.disk_shortages: dict[str, str] = {}
        """Maps each service that waits for disk space to a message for the user."""

    async def keep_service_running(self, service: SupervisedService) -> None:
        """Keep a service running until this is cancelled; then stop it with SIGTERM.

        Raises:
            ServiceFailed: it ended several times right after its start.
        """
        name = service.name
        quick = 0
        while True:
            began = self._clock.monotonic()
            code = await self.run_service_once(service)
            if code == ExitCode.DISK and (why := describe_disk_shortage([self._folder])):
                await self._wait_for_disk_space(name, why)
                continue
            if self._restarts.expects_kills and code in _EXTERNAL_STOP_EXIT_CODES:
                self._say(f"{name} was killed, and starts again in {self._restarts.pause_seconds:g} s.")
            else:
                quick = quick + 1 if self._clock.monotonic() - began < QUICK_SECONDS else 0
                why = f": {_read_exit_reason_from_log(service.log)} (its log: {service.log})" if service.log else ""
                if code == ExitCode.UNAVAILABLE and not self._restarts.waits_for_store:
                    raise ServiceFailed(f"{name} cannot start{why}")
                if quick >= QUICK_ENDS_MAX:
                    raise ServiceFailed(f"{name} ended {quick} times with code {code}{why}")
                self._say(f"{name} ended with code {code} and starts again" + (why if code > 0 else ""))
            await self._clock.sleep(self._restarts.pause_seconds)

    async def _wait_for_disk_space(self, name: str, why: str) -> None:
        if not self._restarts.waits_for_room:
            raise ServiceFailed(why)
        text = f"{name} has stopped, and starts again once there is room: {why}"
        self.disk_shortages[name] = text
        self._say(text)
        while describe_disk_shortage([self._folder]):
            await self._clock.sleep(self._restarts.pause_seconds)
        del self.disk_shortages[name]

    async def run_service_once(self, service: SupervisedService) -> int:
        """Run the service once, and return its exit code."""
        has_pid_file = self._restarts.expects_kills
        with service.watchdog() as watchdog:
            process = await _start_service(service, watchdog, self._hidden_variables)
            try:
                with maintain_pid_file(self._folder, service.name, process.pid) if has_pid_file else nullcontext():
                    return await process.wait()
            finally:
                await self._stop_process(process)

    async def _stop_process(self, process: asyncio.subprocess.Process) -> None:
        if process.returncode is not None:
            return
        process.terminate()
        ended = asyncio.ensure_future(process.wait())
        if not await wait_for_future_or_deadline(self._clock, self._clock.monotonic() + STOP_GRACE_SECONDS, ended):
            process.kill()
        await ended


def get_pid_file_path(folder: Path, name: str) -> Path:
    """Return the file that has the process id of a service while it runs."""
    return folder / f"{name}.pid"


@contextmanager
def maintain_pid_file(folder: Path, name: str, pid: int) -> Iterator[None]:
    """Write a service's PID file, and remove it after the block."""
    path = get_pid_file_path(folder, name)
    path.write_text(f"{pid}\n")
    try:
        yield
    finally:
        path.unlink(missing_ok=True)


async def _start_service(
    service: SupervisedService, watchdog: Watchdog, hidden_variables: Collection[str]
) -> asyncio.subprocess.Process:
    log = service.log
    if log and exists(log) and log.stat().st_size > LOG_BYTES_MAX:
        log.replace(log.with_suffix(".log.1"))
    variables = {name: value for name, value in os.environ.items() if name not in hidden_variables}
    with log.open("ab") if log else nullcontext(StdioTarget.INHERITED) as output:
        return await ChildProcess(
            service.command,
            folder=PACKAGE_ROOT,  # so that it does not depend on the folder in which the user has started it
            environment={**variables, **service.variables},
            stdout=output,
            stderr=output,
            before_exec=lambda: watchdog.watch_child(os.getpid()),
        ).start()


def _read_exit_reason_from_log(log: Path) -> str:
    """Read the reason for a service's exit from the last line of its ``log``.

    Return the line's JSON field ``reason`` or ``event``, or else the whole line. For a damaged store, add the remedy.
    """
    lines = log.read_text(errors="replace").splitlines()
    try:
        entry = json.loads(lines[-1])
        reason = str(entry.get("reason") or entry.get("event"))
        return f"{reason}. Next: {entry['next']}" if entry.get("exit") == ExitCode.DAMAGED else reason
    except IndexError, ValueError:
        return lines[-1] if lines else "it printed nothing"
