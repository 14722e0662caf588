"""Processes on this machine that can be killed and started again, and free ports for them."""

from __future__ import annotations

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

from cluster.agents.workspace.ports import FIRST as FIRST_WORKSPACE_PORT
from cluster.cli.init import PEER_PORT_OFFSET
from cluster.runtime.children import PACKAGES, BlockingProcess, ChildProcess, ProcessGroup, Stream, swoosh_command
from cluster.runtime.watchdog import killing

SWOOSH = swoosh_command()
COMMAND_SECONDS = 180.0
"""How long a command may take. A snapshot may have to wait for a minute, and then for its check."""
LOOPBACK = "127.0.0.1"
START_SECONDS, END_SECONDS = 30.0, 60.0
LOOK_SECONDS = 0.02
BASE_PORTS = [base for base in range(20_000, FIRST_WORKSPACE_PORT, 10) if base // PEER_PORT_OFFSET % 2 == 0]
"""Each stands for the ten ports after it. Every other hundred is left out for their peer ports."""
MAX_RESERVATIONS = 24
_reservations: list[int] = []


class Trouble(Exception):
    """What should have happened did not, or not in time. The text ends with the last log lines of who did not do it."""


class Unfit(Exception):
    """This machine cannot do that; the text says what it lacks."""


def swoosh(
    *words: object,
    timeout: float = COMMAND_SECONDS,
    answer: str = "",
    cwd: Path | None = None,
    version: Path = PACKAGES,
    **variables: str,
) -> subprocess.CompletedProcess[str]:
    """Run a ``swoosh`` command to its end, as an operator would. ``answer`` is typed when it asks.

    ``version`` is the folder of the version that runs.
    """
    done = ChildProcess(
        swoosh_command(*map(str, words), packages=version),
        folder=cwd,
        environment=os.environ | variables,
        stdin=Stream.PIPE,
        stdout=Stream.PIPE,
        stderr=Stream.PIPE,
        group=ProcessGroup.INHERITED,
    ).run_blocking(answer.encode(), seconds=timeout)
    return subprocess.CompletedProcess(done.args, done.returncode, done.stdout.decode(), done.stderr.decode())


def ordered(*words: object, **how: Any) -> str:
    """What a ``swoosh`` command prints; ``how`` as for `swoosh`.

    Raises:
        Trouble: it failed, or did not end.
    """
    try:
        done = swoosh(*words, **how)
    except subprocess.TimeoutExpired as error:
        raise Trouble(f"swoosh {' '.join(map(str, words[:2]))} did not end within {error.timeout:.0f} s") from None
    if done.returncode:
        raise Trouble(f"swoosh {' '.join(map(str, words[:2]))}: {done.stdout}{done.stderr}")
    return done.stdout


class Program:
    """A command in a terminal of its own. Without a ``log`` it writes to ours. It listens on ``ports``, if any.

    Linux shares the processors equally among terminals, whatever the priorities in them. So one that is not ``apart``
    stays in ours, where its background work gives way to the other programs. One that ``has_watchdog`` is killed if
    this process dies.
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
        self.log, self.command = log, [str(word) for word in command]
        self._addresses = [(host, port) for port in ports]
        self._cwd, self._variables, self._apart = cwd, variables or {}, apart
        self._has_watchdog, self._watching = has_watchdog, ExitStack()
        self._process: BlockingProcess | None = None

    def start(self, **variables: str) -> None:
        """Return once it accepts connections, if it should.

        Raises:
            Trouble: it does not.
        """
        told = os.environ | self._variables | variables
        watchdog = self._watching.enter_context(killing()) if self._has_watchdog else None
        with self.log.open("ab") if self.log else nullcontext(Stream.INHERITED) as output:
            self._process = ChildProcess(
                self.command,
                folder=self._cwd,
                environment=told,
                stdout=output,
                stderr=output,
                group=ProcessGroup.OWN_SESSION if self._apart else ProcessGroup.OWN_GROUP,
            ).start_blocking()
        if watchdog:
            watchdog.watch(self._process.pid)
        deadline = time.monotonic() + START_SECONDS
        while not all(map(answers, self._addresses)):
            if self.exit_code is not None or time.monotonic() > deadline:
                raise Trouble(f"{self.command[0]} did not start: {self.said()[-2000:]}")
            time.sleep(LOOK_SECONDS)

    @property
    def pid(self) -> int:
        """Its process id, also after its end."""
        assert self._process is not None, "it was never started"
        return self._process.pid

    @property
    def exit_code(self) -> int | None:
        """None while it runs."""
        return None if self._process is None else self._process.poll()

    def send(self, how: signal.Signals) -> None:
        """Send a signal to the program, and not to what it started."""
        assert self._process is not None, "it was never started"
        self._process.send_signal(how)

    def end(self, how: signal.Signals = signal.SIGTERM) -> int:
        """End it with this signal, and return its exit code.

        Raises:
            subprocess.TimeoutExpired: it did not end.
        """
        self.send(how)
        return self.wait()

    def wait(self, seconds: float = END_SECONDS) -> int:
        """Wait until it ends by itself, and return its exit code."""
        assert self._process is not None, "it was never started"
        code = self._process.wait(seconds)
        self._watching.close()
        return code

    def interrupt(self) -> int:
        """Press Ctrl-C in its terminal, and return its exit code."""
        with suppress(ProcessLookupError):
            os.killpg(self.pid, signal.SIGCONT)
            os.killpg(self.pid, signal.SIGINT)
        return self.wait()

    def stop(self) -> None:
        """Press Ctrl-C, and then kill whatever has not ended in time."""
        with suppress(subprocess.TimeoutExpired):
            self.interrupt()
        self.close()

    def close(self) -> None:
        """Kill it with all that it started."""
        if self._process is not None:
            with suppress(ProcessLookupError):
                os.killpg(self._process.pid, signal.SIGKILL)
            self._process.wait()
        self._watching.close()

    def until_said(self, pattern: str, seconds: float = 90.0) -> None:
        """Wait until its log has this.

        Raises:
            Trouble: it has not in time, or the program has ended.
        """
        deadline = time.monotonic() + seconds
        while not re.search(pattern, self.said()):
            if self.exit_code is not None or time.monotonic() > deadline:
                raise Trouble(f"never said {pattern}, but:\n{self.said()[-4000:]}")
            time.sleep(LOOK_SECONDS)

    def said(self) -> str:
        """Its log."""
        return self.log.read_text(errors="replace") if self.log and self.log.exists() else ""


def answers(address: tuple[str, int]) -> bool:
    """Whether something listens there."""
    with socket.socket() as probe:
        return probe.connect_ex(address) == 0


def free_port() -> int:
    """A loopback port that is free right now."""
    return free_ports(1)[0]


def free_ports(count: int) -> list[int]:
    """Different ones, of those that the system gives to nobody by itself."""
    base = free_base_port(count)
    return list(range(base + 1, base + 1 + count))


def free_base_port(nodes: int) -> int:
    """A base port such that every port ``swoosh init`` derives from it is free on loopback.

    No other process gets the same one, even before a node listens on its ports or while that node is down.
    """
    for base in random.sample(BASE_PORTS, len(BASE_PORTS)):
        ports = [base + number + offset for number in range(1, nodes + 1) for offset in (0, PEER_PORT_OFFSET)]
        if all(map(is_free, ports)) and _reserve(base):
            return base
    raise Trouble("no free ports on loopback")


def _reserve(base: int) -> bool:
    """Bind the UDP port of that number, as a lock. The oldest reservations end, so that long runs leave some."""
    with socket.socket(type=socket.SOCK_DGRAM) as reservation:
        try:
            reservation.bind((LOOPBACK, base))
        except OSError:
            return False
        _reservations.append(reservation.detach())
    if len(_reservations) > MAX_RESERVATIONS:
        os.close(_reservations.pop(0))
    return True


def is_free(port: int) -> bool:
    """Whether a loopback port is free right now."""
    with socket.socket() as probe:
        try:
            probe.bind((LOOPBACK, port))
        except OSError:
            return False
        return True
