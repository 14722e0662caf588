"""Reserves the names of agents with file locks.

On each machine, only one process at a time has a name. The lock is released when the process ends.
"""

import re
from itertools import count
from pathlib import Path
from typing import NamedTuple

from cluster.runtime.file_locks import is_file_locked_exclusively, try_lock_file

_NOT_ALPHANUMERIC_PATTERN = re.compile(r"[^a-z0-9]+")


class ReservedName(NamedTuple):
    """A name that is reserved for an agent.

    Attributes:
        text: the name, such as ``claude-2``.
        lock: while this file is open, here or in a program that inherited it, nobody else on this machine has the name.
    """

    text: str
    lock: int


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
