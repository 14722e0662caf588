"""Ends child processes when this process dies, even by SIGKILL, on any system.

A watchdog is a shell that waits on a pipe whose other end only this process has. The pipe closes however this process
ends. A shell is used because it starts in a millisecond. Only when the pipe closes does the shell start Python, to run
this module as a program.
"""

import os
import signal
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from cluster.runtime import system
from cluster.runtime.children import PACKAGE_ROOT, ChildProcess, StdioTarget, build_python_command
from cluster.runtime.clock import SystemClock, sleep_blocking

WATCHDOG_MARK_VARIABLE = "SWOOSH_WATCHDOG"
"""This environment variable holds a watchdog's mark, by which the watchdog recognises the processes that its
watched command has started.
"""
KILL_GRACE_SECONDS = 4.0
"""A watchdog waits this many seconds between sending SIGTERM and SIGKILL to its watched command."""
_EXIT_POLL_SECONDS = 0.05
_WAIT_FOR_PARENT_SCRIPT = "read -r leader; read -r nothing; "


@dataclass(frozen=True, slots=True)
class Watchdog:
    """Represents a running watchdog, which stops a child process if this process dies.

    Its ``mark`` is unique among the running watchdogs.
    """

    mark: str
    _pipe: int

    def watch_child(self, leader: int) -> None:
        """Tell the watchdog the process id ``leader`` of the child, which must lead a session of its own.

        Call this only once.
        """
        os.write(self._pipe, b"%d\n" % leader)


@dataclass(frozen=True, slots=True)
class ProcessTree:
    """Identifies a command and the processes that it has started.

    The tree consists of the session of ``leader``, and of each process that has ``mark`` in its environment and works
    inside ``folder``. The mark alone is not enough, since the command may have started a daemon that serves other
    programs too.
    """

    leader: int | None
    folder: Path
    mark: str

    def list_running_pids(self) -> list[int]:
        """Return the ids of the tree's processes that still run."""
        inside = os.path.join(self.folder.resolve(), "")
        return [
            each.pid
            for each in system.list_processes()
            if each.session == self.leader
            or (
                f"{each.folder}/".startswith(inside)
                and system.read_process_env_variable(each.pid, WATCHDOG_MARK_VARIABLE) == self.mark
            )
        ]

    def signal_all_processes(self, number: signal.Signals) -> bool:
        """Send the signal ``number`` once to each process of the tree.

        Return whether the tree had any running processes.
        """
        members = self.list_running_pids()
        found = False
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
def kill_child_if_parent_dies() -> Iterator[Watchdog]:
    """Yield a watchdog that sends SIGKILL to the watched child's process group at once if this process dies during
    the block.
    """
    with _run_watchdog_shell('[ -z "$leader" ] || kill -s KILL -- "-$leader"', (), ()) as watchdog:
        yield watchdog


@contextmanager
def stop_tree_if_parent_dies(folder: Path, held: Sequence[int] = ()) -> Iterator[Watchdog]:
    """Yield a watchdog that stops the watched child's ``ProcessTree`` if this process dies during the ``with`` block.

    It sends SIGTERM and then SIGKILL.

    The child needs the watchdog's mark in the variable ``WATCHDOG_MARK_VARIABLE``. The file descriptors ``held`` stay
    open until all of the child's processes have ended, so a lock on such a descriptor lasts until then.
    """
    script = '"$@" "$$" "$leader" || [ -z "$leader" ] || kill -s KILL -- "-$leader"'
    with _run_watchdog_shell(script, build_python_command(__name__, folder.absolute()), held) as watchdog:
        yield watchdog


@contextmanager
def _run_watchdog_shell(script: str, arguments: Sequence[str], held: Sequence[int]) -> Iterator[Watchdog]:
    words = ("/bin/sh", "-c", _WAIT_FOR_PARENT_SCRIPT + script, "swoosh-watchdog", *arguments)
    # It may outlive this process, so it must not keep the user's folder in use.
    with ChildProcess(
        words, folder=PACKAGE_ROOT, stdin=StdioTarget.PIPE, pass_fds=held
    ).start_without_event_loop() as shell:
        assert shell.stdin is not None
        try:
            yield Watchdog(str(shell.pid), shell.stdin.fileno())
        finally:
            shell.kill()


def main(folder: str, mark: str, leader: str) -> None:
    """Stop the process tree of a command whose parent has died.

    ``leader`` is the command's process id, or is empty if the parent died just as it started the command.
    """
    tree = ProcessTree(int(leader) if leader else None, Path(folder), mark)
    clock = SystemClock()
    deadline = clock.monotonic() + KILL_GRACE_SECONDS
    tree.signal_all_processes(signal.SIGTERM)
    while tree.list_running_pids() and clock.monotonic() < deadline:
        sleep_blocking(_EXIT_POLL_SECONDS)
    tree.signal_all_processes(signal.SIGKILL)


if __name__ == "__main__":
    main(*sys.argv[1:])
