"""Locks files between processes. A lock ends with its process, even if that is killed."""

import fcntl
import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from cluster.runtime.clock import sleep_blocking

LOCK_WAIT_SECONDS_MAX = 60.0
LOCK_POLL_SECONDS = 0.05


def try_lock_file(path: Path) -> int | None:
    """Lock a file exclusively, and return its descriptor. Return None if the file is already locked.

    Closing the descriptor releases the lock.
    """
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    return _try_lock(os.open(path, os.O_RDWR | os.O_CREAT, 0o600))


def try_lock_directory(path: Path) -> int | None:
    """Lock a directory, as `try_lock_file` locks a file."""
    return _try_lock(os.open(path, os.O_RDONLY))


def _try_lock(descriptor: int, kind: int = fcntl.LOCK_EX) -> int | None:
    try:
        fcntl.flock(descriptor, kind | fcntl.LOCK_NB)
    except BlockingIOError:
        os.close(descriptor)
        return None
    return descriptor


def wait_for_file_lock(path: Path, *, shared: bool = False) -> int:
    """Wait until a file can be locked, and return its descriptor. Several processes can hold a ``shared`` lock.

    Raises:
        TimeoutError: Another process has kept the lock for ``LOCK_WAIT_SECONDS_MAX``.
    """
    kind = fcntl.LOCK_SH if shared else fcntl.LOCK_EX
    for _ in iter_lock_polls():
        if (descriptor := _try_lock(os.open(path, os.O_RDWR | os.O_CREAT, 0o600), kind)) is not None:
            return descriptor
    raise TimeoutError(describe_kept_lock(path))


def iter_lock_polls() -> Iterator[None]:
    """Yield whenever a lock should be tested again, until the wait for it has lasted too long."""
    for _ in range(round(LOCK_WAIT_SECONDS_MAX / LOCK_POLL_SECONDS)):
        yield
        sleep_blocking(LOCK_POLL_SECONDS)


def describe_kept_lock(path: Path) -> str:
    """Say that a wait for the lock on ``path`` has ended in vain, and what to do."""
    return (
        f"another process has kept the lock on {path} for {LOCK_WAIT_SECONDS_MAX:g} s; "
        "look for a `swoosh` process that is suspended or still running, and end it"
    )


def is_file_locked_exclusively(path: Path) -> bool:
    """Return whether a file is locked exclusively.

    The test uses a shared lock, so two callers that test the file at once do not disturb each other.
    """
    return _would_file_lock_block(path, fcntl.LOCK_SH)


def has_shared_lock(path: Path) -> bool:
    """Return whether somebody holds a shared lock on a file.

    The lock is tested twice, because another caller's test also locks the file for a moment.
    """
    return (
        _would_file_lock_block(path, fcntl.LOCK_EX)
        and not is_file_locked_exclusively(path)
        and _would_file_lock_block(path, fcntl.LOCK_EX)
    )


def _would_file_lock_block(path: Path, kind: int) -> bool:
    try:
        with suppress(FileNotFoundError), path.open("r+b" if kind == fcntl.LOCK_EX else "rb") as file:
            fcntl.flock(file, kind | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    return False
