"""Runs local processes that can be killed and restarted, and finds free ports for them."""

import os
import random
import re
import signal
import socket
import subprocess
import time
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, nullcontext, suppress
from pathlib import Path
from typing import Any

from cluster.directory.addresses import PEER_PORT_OFFSET
from cluster.network.ports import FIRST_WORKSPACE_PORT
from cluster.runtime.children import (
    PACKAGE_ROOT,
    BlockingProcess,
    ChildProcess,
    ProcessGroupMode,
    StdioTarget,
    build_swoosh_command,
)
from cluster.runtime.paths import exists
from cluster.runtime.watchdog import kill_child_if_parent_dies

SWOOSH_COMMAND = build_swoosh_command()
COMMAND_TIMEOUT_SECONDS = 180.0
"""Is the time limit for one ``swoosh`` command.

It is long, because ``swoosh snapshot`` may have to wait for a minute, and then for the snapshot's verification.
"""
LOOPBACK = "127.0.0.1"
START_SECONDS = 30.0
END_SECONDS = 60.0
POLL_INTERVAL_SECONDS = 0.02
BASE_PORTS = [base for base in range(20_000, FIRST_WORKSPACE_PORT, 10) if base // PEER_PORT_OFFSET % 2 == 0]
"""Lists the base ports for test clusters.

A cluster uses the ten ports after its base port. Every other block of a hundred ports is left free for the nodes' peer
ports.
"""
MAX_PORT_RESERVATIONS = 24
_port_reservations: list[int] = []


class ExpectationFailed(Exception):
    """Signals that an expected event did not happen, or not in time.

    The message ends with the log of the process concerned.
    """


class UnsupportedOnMachine(Exception):
    """Signals that this machine cannot do something. The message says what the machine lacks."""


def swoosh(
    *words: object,
    timeout: float = COMMAND_TIMEOUT_SECONDS,
    answer: str = "",
    cwd: Path | None = None,
    version: Path = PACKAGE_ROOT,
    **variables: str,
) -> subprocess.CompletedProcess[str]:
    """Run a ``swoosh`` command until it exits, as an operator would. ``answer`` is sent to its standard input.

    ``version`` is the folder of the SWOOSH version to run.
    """
    done = ChildProcess(
        build_swoosh_command(*map(str, words), packages=version),
        folder=cwd,
        environment=os.environ | variables,
        stdin=StdioTarget.PIPE,
        stdout=StdioTarget.PIPE,
        stderr=StdioTarget.PIPE,
        group=ProcessGroupMode.INHERITED,
    ).run_blocking(answer.encode(), seconds=timeout)
    return subprocess.CompletedProcess(done.args, done.returncode, done.stdout.decode(), done.stderr.decode())


def run_swoosh_checked(*words: object, **how: Any) -> str:
    """Run a ``swoosh`` command, and return its standard output. ``how`` is passed to ``run_swoosh_command``.

    Raises:
        ExpectationFailed: The command failed or timed out.
    """
    try:
        done = swoosh(*words, **how)
    except subprocess.TimeoutExpired as error:
        raise ExpectationFailed(
            f"swoosh {' '.join(map(str, words[:2]))} did not end within {error.timeout:.0f} s"
        ) from None
    if done.returncode:
        raise ExpectationFailed(f"swoosh {' '.join(map(str, words[:2]))}: {done.stdout}{done.stderr}")
    return done.stdout


class BackgroundProgram:
    """Runs a command in the background, by default in its own terminal session.

    The program's output goes to the file ``log``, or to this process's output if ``log`` is None. ``ports`` are the
    ports on which the program listens.

    If ``apart`` is false, the program stays in this process's session, so that its low-priority work yields to the
    other programs. In separate sessions it would not, because Linux shares the processors equally among sessions. If
    ``has_watchdog`` is set, the program is killed when this process dies.
    """

    def __init__(
        self,
        log: Path | None,
        *command: object,
        ports: Sequence[int] = (),
        host: str = LOOPBACK,
        cwd: Path | None = None,
        variables: Mapping[str, str] | None = None,
        apart: bool = True,
        has_watchdog: bool = False,
    ) -> None:
        self.log = log
        self.command = [str(word) for word in command]
        self._addresses = [(host, port) for port in ports]
        self._cwd = cwd
        self._variables = variables or {}
        self._apart = apart
        self._has_watchdog = has_watchdog
        self._watching = ExitStack()
        self._process: BlockingProcess | None = None

    def start(self, **variables: str) -> None:
        """Start the program, and wait until it accepts connections on its ports, if it has any.

        Raises:
            ExpectationFailed: It exited, or did not accept connections in time.
        """
        environment = os.environ | self._variables | variables
        watchdog = self._watching.enter_context(kill_child_if_parent_dies()) if self._has_watchdog else None
        with self.log.open("ab") if self.log else nullcontext(StdioTarget.INHERITED) as output:
            self._process = ChildProcess(
                self.command,
                folder=self._cwd,
                environment=environment,
                stdout=output,
                stderr=output,
                group=ProcessGroupMode.OWN_SESSION if self._apart else ProcessGroupMode.OWN_GROUP,
            ).start_without_event_loop()
        if watchdog:
            watchdog.watch_child(self._process.pid)
        deadline = time.monotonic() + START_SECONDS
        while not all(map(is_listening, self._addresses)):
            if self.exit_code is not None or time.monotonic() > deadline:
                raise ExpectationFailed(f"{self.command[0]} did not start: {self.read_log()[-2000:]}")
            time.sleep(POLL_INTERVAL_SECONDS)

    @property
    def pid(self) -> int:
        """Return the process id, even after the program has exited."""
        assert self._process is not None, "it was never started"
        return self._process.pid

    @property
    def exit_code(self) -> int | None:
        """Return the exit code, or None while the program runs."""
        return None if self._process is None else self._process.poll()

    def send_signal(self, how: signal.Signals) -> None:
        """Send a signal to the program, but not to its child processes."""
        assert self._process is not None, "it was never started"
        self._process.send_signal(how)

    def signal_and_wait(self, how: signal.Signals = signal.SIGTERM) -> int:
        """Send the signal ``how`` to the program, wait until the program exits, and return its exit code.

        Raises:
            subprocess.TimeoutExpired: The program did not exit.
        """
        self.send_signal(how)
        return self.wait()

    def wait(self, seconds: float = END_SECONDS) -> int:
        """Wait until the program exits by itself, and return its exit code."""
        assert self._process is not None, "it was never started"
        code = self._process.wait(seconds)
        self._watching.close()
        return code

    def interrupt(self) -> int:
        """Interrupt the program as Ctrl-C would, and return its exit code."""
        with suppress(ProcessLookupError):
            os.killpg(self.pid, signal.SIGCONT)
            os.killpg(self.pid, signal.SIGINT)
        return self.wait()

    def stop(self) -> None:
        """Interrupt the program as Ctrl-C would, and then kill any of its processes that have not exited in time."""
        with suppress(subprocess.TimeoutExpired):
            self.interrupt()
        self.close()

    def close(self) -> None:
        """Kill the program and all processes that it started."""
        if self._process is not None:
            with suppress(ProcessLookupError):
                os.killpg(self._process.pid, signal.SIGKILL)
            self._process.wait()
        self._watching.close()

    def wait_for_log_pattern(self, pattern: str, seconds: float = 90.0) -> None:
        """Wait until the program's log matches the pattern.

        Raises:
            ExpectationFailed: The wait timed out, or the program has exited.
        """
        deadline = time.monotonic() + seconds
        while not re.search(pattern, self.read_log()):
            if self.exit_code is not None or time.monotonic() > deadline:
                raise ExpectationFailed(f"never said {pattern}, but:\n{self.read_log()[-4000:]}")
            time.sleep(POLL_INTERVAL_SECONDS)

    def read_log(self) -> str:
        """Read the program's log."""
        return self.log.read_text(errors="replace") if self.log and exists(self.log) else ""


def is_listening(address: tuple[str, int]) -> bool:
    """Return whether the address accepts connections."""
    with socket.socket() as probe:
        return probe.connect_ex(address) == 0


def find_free_port() -> int:
    """Find a loopback port that is free right now."""
    return find_free_ports(1)[0]


def find_free_ports(count: int) -> list[int]:
    """Find distinct free ports, outside the range that the system assigns automatically."""
    base = find_free_base_port(count)
    return list(range(base + 1, base + 1 + count))


def find_free_base_port(nodes: int) -> int:
    """Find and reserve a base port for a cluster of ``nodes`` nodes.

    All loopback ports that ``swoosh init`` derives from the base port are free.

    The reservation keeps other processes from getting the same base port, even before a node listens on its ports or
    while a node is down.
    """
    for base in random.sample(BASE_PORTS, len(BASE_PORTS)):
        ports = [base + number + offset for number in range(1, nodes + 1) for offset in (0, PEER_PORT_OFFSET)]
        if all(map(is_port_free, ports)) and _try_reserve_base_port(base):
            return base
    raise ExpectationFailed("no free ports on loopback")


def _try_reserve_base_port(base: int) -> bool:
    """Try to reserve the base port ``base`` against other processes, by binding the UDP port of that number as a lock.

    Return whether that succeeded.

    If this process holds too many reservations, release the oldest, so that long runs leave some ports free.
    """
    with socket.socket(type=socket.SOCK_DGRAM) as reservation:
        try:
            reservation.bind((LOOPBACK, base))
        except OSError:
            return False
        _port_reservations.append(reservation.detach())
    if len(_port_reservations) > MAX_PORT_RESERVATIONS:
        os.close(_port_reservations.pop(0))
    return True


def is_port_free(port: int) -> bool:
    """Return whether a loopback port is free right now."""
    with socket.socket() as probe:
        try:
            probe.bind((LOOPBACK, port))
        except OSError:
            return False
        return True
