"""Manages the process of `swoosh up`: only one runs for a repository, it can detach from its terminal, and another
process can stop it.
"""

import os
import signal
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NoReturn

from cluster.local_cluster.copies import find_original_repository, record_folder_identity
from cluster.local_cluster.files import get_up_log_path
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.clock import Clock
from cluster.runtime.file_locks import try_lock_file, wait_for_file_lock

STOP_POLL_SECONDS = 0.1
STOP_SECONDS_MAX = 600.0


def raise_if_called_by_agent(home: RepositoryHome, command: str) -> None:
    """Raise ``PermissionError`` if an agent or a check, and not a person, runs the SWOOSH ``command``.

    That is so in a workspace, and when the caller has changed from its workspace to the user's checkout. Calls in other
    repositories are allowed, since a project's tests may run SWOOSH in repositories of their own.
    """
    if home.is_workspace or _is_called_from_workspace_of(home):
        raise PermissionError(f"only a person runs `swoosh {command}`; an agent or a check cannot, from its workspace")


def _is_called_from_workspace_of(home: RepositoryHome) -> bool:
    """Return whether the caller runs in an agent's workspace that was created from this repository.

    That is so if the variable SWOOSH_FOLDER names a workspace that borrows this repository's git objects.
    """
    if folder := os.environ.get("SWOOSH_FOLDER"):
        with suppress(OSError):
            borrowed = Path(folder, ".git", "objects", "info", "alternates").read_text().splitlines()
            return any((home.git_folder / "objects").samefile(each) for each in borrowed)
    return False


@contextmanager
def hold_swoosh_up_lock(home: RepositoryHome) -> Iterator[None]:
    """Hold the repository's `swoosh up` lock, and store this process's id in it for `swoosh stop`.

    Wait until temporary nodes have ended, and register the repository unless it is a copy.

    Raises:
        OSError: another `swoosh up` holds the lock, or the temporary nodes do not end.
    """
    lock = try_lock_file(home.up_lock_path)
    while lock is None and not home.is_swoosh_up_running:  # somebody was only asking whether it is held
        lock = try_lock_file(home.up_lock_path)
    if lock is None:
        raise OSError(
            f"`swoosh up` is running already for {home.top}; `swoosh report` shows how far it is, and `swoosh stop` "
            "ends it"
        )
    try:
        os.ftruncate(lock, 0)
        os.write(lock, f"{os.getpid()}\n".encode())
        temporary = wait_for_file_lock(home.temporary_nodes_lock_path)
        os.ftruncate(temporary, 0)  # if their process was killed, it has left their endpoints
        os.close(temporary)
        if find_original_repository(home) is None:
            record_folder_identity(home)
        yield
    finally:
        os.ftruncate(lock, 0)
        os.close(lock)


async def stop_swoosh_up_process(home: RepositoryHome, clock: Clock) -> None:
    """Tell the running `swoosh up` of a repository to stop, and wait until it has.

    Raises:
        OSError: its process cannot be found, belongs to another user, or does not end.
    """
    pid = home.up_lock_path.read_text().strip()
    try:
        if not pid.isdecimal():  # it is just starting or ending
            raise ProcessLookupError
        os.kill(int(pid), signal.SIGTERM)
        with suppress(ProcessLookupError):
            os.kill(int(pid), signal.SIGCONT)  # it may have been suspended with Ctrl-Z
    except ProcessLookupError, PermissionError:
        if home.is_swoosh_up_running:
            raise OSError("`swoosh up` cannot be stopped from here; press Ctrl-C in its terminal") from None
    deadline = clock.monotonic() + STOP_SECONDS_MAX
    while home.is_swoosh_up_running and home.up_lock_path.read_text().strip() in (pid, ""):
        if clock.monotonic() >= deadline:
            raise TimeoutError(
                f"`swoosh up` has not ended within {STOP_SECONDS_MAX:g} s. Read {get_up_log_path(home)}, or end it "
                f"at once with `kill -9 {pid}`; its next start saves the agents' work"
            )
        await clock.sleep(STOP_POLL_SECONDS)


def replace_this_process(command: tuple[str, ...], variables: Mapping[str, str]) -> NoReturn:
    """Run ``command`` under this process's id, with these further variables."""
    os.execve(command[0], command, {**os.environ, **variables})


def fork_to_background() -> Callable[[Path], None]:
    """Fork, and continue in the child process in a new session. Call this before an event loop runs.

    The child still prints to the terminal, while the parent waits and forwards Ctrl-C. So the user sees the startup,
    and gets the exit code if the startup fails. Only the child returns. Its result is a function that releases the
    terminal and sends all further output to a file.
    """
    sys.stdout.flush()
    sys.stderr.flush()
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    reading, writing = os.pipe()
    child = os.fork()
    if child:
        os.close(writing)
        for number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(number, lambda *_: os.kill(child, signal.SIGTERM))
        code = 0 if os.read(reading, 1) else os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        sys.exit(code if code >= 0 else 128 - code)
    os.close(reading)
    os.setsid()

    def leave_terminal(log: Path) -> None:
        with open(os.devnull, "rb") as nothing, log.open("ab") as file:
            for source, standard in ((nothing, 0), (file, 1), (file, 2)):
                os.dup2(source.fileno(), standard)
        with suppress(BrokenPipeError):  # the waiting process was killed
            os.write(writing, b".")
        os.close(writing)

    return leave_terminal
