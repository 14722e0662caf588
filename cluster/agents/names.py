"""Reserves the names of agents with file locks.

On each machine, only one process at a time has a name. The lock is released when the process ends.
"""

from __future__ import annotations

import fcntl
import os
import re
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import NamedTuple

_NOT_ALPHANUMERIC_PATTERN = re.compile(r"[^a-z0-9]+")


class ReservedName(NamedTuple):
    """A name that is reserved for an agent.

    Attributes:
        text: the name, such as ``claude-2``.
        lock: while this file is open, here or in a program that inherited it, nobody else on this machine has the name.
    """

    text: str
    lock: int


def try_lock_file(path: Path) -> int | None:
    """Lock a file exclusively, and return its descriptor. Return None if the file is already locked.

    Closing the descriptor releases the lock.
    """
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        os.close(descriptor)
        return None
    return descriptor


def wait_for_file_lock(path: Path, *, shared: bool = False) -> int:
    """Wait until a file can be locked, and return its descriptor. Several processes can hold a ``shared`` lock."""
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
    fcntl.flock(descriptor, fcntl.LOCK_SH if shared else fcntl.LOCK_EX)
    return descriptor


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


def try_lock_agent_name(folder: Path, name: str) -> int | None:
    """Lock the name of an agent, and return the lock's descriptor. Return None if the name is in use."""
    return try_lock_file(folder / f"{name}.lock")


def list_agent_names_in_use(folder: Path) -> list[str]:
    """Return the names of the agents that are running on this machine."""
    return sorted(path.stem for path in folder.glob("*.lock") if is_file_locked_exclusively(path))


def to_agent_name(program: str) -> str:
    """Derive an agent's name from the path of its program: ``claude`` from ``/usr/bin/claude``."""
    return _NOT_ALPHANUMERIC_PATTERN.sub("-", Path(program).stem.lower()).strip("-") or "agent"


def reserve_numbered_agent_names(folder: Path, prefix: str, size: int) -> list[ReservedName]:
    """Reserve the first ``size`` free names among ``prefix-1``, ``prefix-2`` and so on."""
    reserved: list[ReservedName] = []
    for number in count(1):
        lock = try_lock_agent_name(folder, f"{prefix}-{number}")
        if lock is not None:
            reserved.append(ReservedName(f"{prefix}-{number}", lock))
        if len(reserved) == size:
            break
    return reserved


def reserve_agent_name(folder: Path, name: str) -> ReservedName:
    """Reserve exactly this name for an agent.

    Raises:
        OSError: the name is in use.
    """
    lock = try_lock_agent_name(folder, name)
    if lock is None:
        raise OSError(f"an agent named {name} is already running; choose another --name")
    return ReservedName(name, lock)
