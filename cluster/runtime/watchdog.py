"""Ends child processes when this process dies, even by SIGKILL, on any system.

A watchdog is a shell that waits on a pipe whose other end only this process has. The pipe closes however this process
ends. A shell starts in a millisecond; Python is started only then, to run this module as a program.
"""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from cluster.runtime import system
from cluster.runtime.children import PACKAGES, ChildProcess, Stream, python_command
from cluster.runtime.clock import SystemClock, stand_still

MARK = "SWOOSH_WATCHDOG"
"""The environment variable by which the processes of one command are recognized."""
GRACE_SECONDS = 4.0
"""How long a command has between SIGTERM and SIGKILL."""
_POLL_SECONDS = 0.05
_WAIT = "read -r leader; read -r nothing; "


@dataclass(frozen=True, slots=True)
class Watchdog:
    """A running watchdog. Its ``mark`` is unique among the running ones."""

    mark: str
    _pipe: int

    def watch(self, leader: int) -> None:
        """Name the child process, which must lead a session of its own. Call it once."""
        os.write(self._pipe, b"%d\n" % leader)


@dataclass(frozen=True, slots=True)
class ProcessTree:
    """A command and what it has started: its session, and each process that has its ``mark`` and works in its folder.

    The mark alone is not enough, since the command may have started a daemon that serves others too.
    """

    leader: int | None
    folder: Path
    mark: str

    def members(self) -> list[int]:
        """The ids of the processes that still run."""
        inside = os.path.join(self.folder.resolve(), "")
        return [
            each.pid
            for each in system.processes()
            if each.session == self.leader
            or (f"{each.folder}/".startswith(inside) and system.variable_of(each.pid, MARK) == self.mark)
        ]

    def send(self, number: signal.Signals) -> bool:
        """Send a signal to each of them once. Returns whether there were any."""
        members, found = self.members(), False
        if self.leader is not None:
            with suppress(ProcessLookupError, PermissionError):  # the group is empty
                os.killpg(self.leader, number)
                found = True
        for pid in members:
            with suppress(ProcessLookupError, PermissionError):
                if os.getpgid(pid) != self.leader:
                    os.kill(pid, number)
        return found or bool(members)


@contextmanager
def killing() -> Iterator[Watchdog]:
    """If this process dies during the block, the process group of the watched child gets SIGKILL at once."""
    with _running('[ -z "$leader" ] || kill -s KILL -- "-$leader"', (), ()) as watchdog:
        yield watchdog


@contextmanager
def stopping(folder: Path, held: Sequence[int] = ()) -> Iterator[Watchdog]:
    """If this process dies during the block, the ``ProcessTree`` of the watched child gets SIGTERM, and then SIGKILL.

    The child needs the watchdog's mark in the variable ``MARK``. The file descriptors ``held`` stay open until all its
    processes have ended, so a lock on one of them is held until then.
    """
    script = '"$@" "$$" "$leader" || [ -z "$leader" ] || kill -s KILL -- "-$leader"'
    with _running(script, python_command(__name__, folder.absolute()), held) as watchdog:
        yield watchdog


@contextmanager
def _running(script: str, arguments: Sequence[str], held: Sequence[int]) -> Iterator[Watchdog]:
    words = ("/bin/sh", "-c", _WAIT + script, "swoosh-watchdog", *arguments)
    # It may outlive this process, so it must not keep the user's folder in use.
    with ChildProcess(words, folder=PACKAGES, stdin=Stream.PIPE, pass_fds=held).start_blocking() as shell:
        assert shell.stdin is not None
        try:
            yield Watchdog(str(shell.pid), shell.stdin.fileno())
        finally:
            shell.kill()


def main(folder: str, mark: str, leader: str) -> None:
    """End a command whose parent has died. ``leader`` is empty if the parent died just as it started the command."""
    tree, clock = ProcessTree(int(leader) if leader else None, Path(folder), mark), SystemClock()
    deadline = clock.monotonic() + GRACE_SECONDS
    tree.send(signal.SIGTERM)
    while tree.members() and clock.monotonic() < deadline:
        stand_still(_POLL_SECONDS)
    tree.send(signal.SIGKILL)


if __name__ == "__main__":
    main(*sys.argv[1:])
