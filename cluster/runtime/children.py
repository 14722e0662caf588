"""Starts child processes. No other module of the product starts a process.

A ``ChildProcess`` describes the process to start. By default the child gets no input, its output is discarded, and it
runs in a session of its own. So the child cannot ask questions on the terminal, and Ctrl-C in the terminal does not
reach it.

``build_python_command`` builds the command line for one of SWOOSH's own modules. watchdog.py ends a child whose parent
has died.
"""

import asyncio
import os
import signal
import subprocess
import sys
from asyncio.subprocess import Process
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import KW_ONLY, dataclass
from enum import Enum, auto
from pathlib import Path
from typing import IO, Any

PACKAGE_ROOT = Path(__file__).parents[2]
"""This folder contains the packages ``cluster`` and ``swoosh`` that the current process has loaded."""
_LAUNCHER_SCRIPT = Path(__file__).with_name("launcher.py")

BlockingProcess = subprocess.Popen[bytes]
CompletedProcess = subprocess.CompletedProcess[bytes]


def build_python_command(module: str, *arguments: str | Path, packages: Path = PACKAGE_ROOT) -> tuple[str, ...]:
    """Return the command that runs the SWOOSH module ``module`` as a program, with the same code as this process.

    The command works in any folder. ``packages`` may name the folder of another version of SWOOSH to run instead.
    """
    return (sys.executable, "-P", str(_LAUNCHER_SCRIPT), str(packages.absolute()), module, *map(str, arguments))


def link_own_python(folder: Path) -> str:
    """Make ``python3`` in ``folder`` lead to the Python of this process. Return a ``PATH`` that finds it first."""
    folder.mkdir(exist_ok=True)
    (folder / "python3").unlink(missing_ok=True)
    (folder / "python3").symlink_to(Path(sys.executable).resolve())
    return os.pathsep.join((str(folder.absolute()), *os.get_exec_path()))


def build_swoosh_command(*arguments: str | Path, packages: Path = PACKAGE_ROOT) -> tuple[str, ...]:
    """Return the command line that does the same as typing `swoosh` with these arguments."""
    return build_python_command("cluster", *arguments, packages=packages)


class StdioTarget(Enum):
    """Says where a standard stream of a child process leads.

    A stream may also lead to an open file, which this enum does not cover.
    """

    NULL = subprocess.DEVNULL
    PIPE = subprocess.PIPE
    INHERITED = None


class ProcessGroupMode(Enum):
    """Says which session and process group a child runs in."""

    OWN_SESSION = auto()
    OWN_GROUP = auto()
    """The child stays in this process's session, but Ctrl-C does not reach it."""
    INHERITED = auto()
    """The child can use this process's terminal, and gets the signals that are sent to this process's group."""


class StopMethod(Enum):
    """Says how to stop a child process that is still running.

    That is needed when its caller has failed, was cancelled, or no longer needs it.

    ``KILL_GROUP`` and ``TERMINATE_GROUP`` also reach the processes that the child has started, unless the child has
    inherited its process group.
    """

    KILL = auto()
    KILL_GROUP = auto()
    TERMINATE = auto()
    TERMINATE_GROUP = auto()
    LET_FINISH = auto()


@dataclass(frozen=True, slots=True)
class ChildProcess:
    """Describes a child process, and starts it. Each method raises OSError if the process cannot be started.

    - ``words``: Holds the program and its arguments. No shell reads them.
    - ``folder``: Names the child's working directory. By default, the child uses that of this process.
    - ``environment``: Holds all of the child's environment variables. By default, the child gets those of this process.
    - ``pass_fds``: Lists further file descriptors that the child inherits.
    - ``before_exec``: Runs in the new process, before the program does.
    """

    words: Sequence[str | Path]
    _: KW_ONLY
    folder: Path | None = None
    environment: Mapping[str, str] | None = None
    stdin: StdioTarget | IO[bytes] | int = StdioTarget.NULL
    stdout: StdioTarget | IO[bytes] | int = StdioTarget.NULL
    stderr: StdioTarget | IO[bytes] | int = StdioTarget.NULL
    group: ProcessGroupMode = ProcessGroupMode.OWN_SESSION
    pass_fds: Sequence[int] = ()
    before_exec: Callable[[], object] | None = None

    async def run(self, send: bytes | None = None, *, stop: StopMethod = StopMethod.KILL) -> CompletedProcess:
        """Run the process to its end. Write ``send`` to its input, and return what it has printed to its pipes."""
        async with self.run_during_block(stop) as process:
            stdout, stderr = await process.communicate(send)
            return CompletedProcess(self.words, await process.wait(), stdout, stderr)

    @asynccontextmanager
    async def run_during_block(self, stop: StopMethod = StopMethod.KILL) -> AsyncIterator[Process]:
        """Run the process during the block. Afterwards, stop it if it still runs, and wait until it has ended."""
        process = await self.start()
        try:
            yield process
        finally:
            if process.returncode is None and stop is not StopMethod.LET_FINISH:
                self._send_stop_signal(process.pid, stop)
            await process.wait()

    async def start(self) -> Process:
        """Start the process and return it.

        Use this only if the caller stops the process in a way that ``run_during_block`` does not offer.
        """
        return await asyncio.create_subprocess_exec(*self.words, **self._build_popen_options())

    def run_blocking(self, send: bytes | None = None, *, seconds: float | None = None) -> CompletedProcess:
        """Run the process to its end, as ``run`` does, for a caller without an event loop.

        Raises:
            subprocess.TimeoutExpired: The process was killed, because it had not ended within ``seconds``.
        """
        with self.start_without_event_loop() as process:
            try:
                stdout, stderr = process.communicate(send, seconds)
            finally:
                process.kill()
        return CompletedProcess(self.words, process.returncode, stdout, stderr)

    def start_without_event_loop(self) -> BlockingProcess:
        """Start the process for a caller without an event loop. The caller must wait for its end."""
        return subprocess.Popen(self.words, **self._build_popen_options())

    def _build_popen_options(self) -> dict[str, Any]:
        streams = {"stdin": self.stdin, "stdout": self.stdout, "stderr": self.stderr}
        options: dict[str, Any] = {
            **{name: each.value if isinstance(each, StdioTarget) else each for name, each in streams.items()},
            "cwd": self.folder,
            "env": self.environment,
            "start_new_session": self.group is ProcessGroupMode.OWN_SESSION,
            "pass_fds": self.pass_fds,
            "preexec_fn": self.before_exec,
        }
        if self.group is ProcessGroupMode.OWN_GROUP:  # uvloop refuses this option, whatever its value
            options["process_group"] = 0
        return options

    def _send_stop_signal(self, pid: int, stop: StopMethod) -> None:
        number = signal.SIGKILL if stop in (StopMethod.KILL, StopMethod.KILL_GROUP) else signal.SIGTERM
        is_for_group = stop in (StopMethod.KILL_GROUP, StopMethod.TERMINATE_GROUP)
        send = os.killpg if is_for_group and self.group is not ProcessGroupMode.INHERITED else os.kill
        with suppress(ProcessLookupError, PermissionError):  # it has just ended
            send(pid, number)
