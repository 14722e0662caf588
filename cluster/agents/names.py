"""The names of agents. On one machine only one process at a time has a name, by a lock that ends with it."""

from __future__ import annotations

import fcntl
import os
import re
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import NamedTuple

_OTHER = re.compile(r"[^a-z0-9]+")


class Name(NamedTuple):
    """A name that is reserved for an agent.

    Attributes:
        text: the name, such as ``claude-2``.
        lock: while this file is open, here or in a program that inherited it, nobody else on this machine has the name.
    """

    text: str
    lock: int


def hold(path: Path) -> int | None:
    """Lock a file, and return its descriptor; None if somebody else has it. Closing it frees the lock."""
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        os.close(descriptor)
        return None
    return descriptor


def wait_for_lock(path: Path, *, shared: bool = False) -> int:
    """As ``hold``, but this waits until the lock is free. Several processes can have a ``shared`` one."""
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
    fcntl.flock(descriptor, fcntl.LOCK_SH if shared else fcntl.LOCK_EX)
    return descriptor


def is_held(path: Path) -> bool:
    """Whether somebody has locked a file with ``hold``. Two who ask at once do not take each other for that."""
    return _would_block(path, fcntl.LOCK_SH)


def is_shared(path: Path) -> bool:
    """Whether somebody has a shared lock on a file. It looks twice, since asking also locks the file for a moment."""
    return _would_block(path, fcntl.LOCK_EX) and not is_held(path) and _would_block(path, fcntl.LOCK_EX)


def _would_block(path: Path, kind: int) -> bool:
    try:
        with suppress(FileNotFoundError), path.open("r+b" if kind == fcntl.LOCK_EX else "rb") as file:
            fcntl.flock(file, kind | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    return False


def hold_name(folder: Path, name: str) -> int | None:
    """Lock the name of an agent."""
    return hold(folder / f"{name}.lock")


def names_in_use(folder: Path) -> list[str]:
    """The names of the agents that are running."""
    return sorted(path.stem for path in folder.glob("*.lock") if is_held(path))


def word_of(program: str) -> str:
    """A program's name as that of an agent: ``claude`` for ``/usr/bin/claude``."""
    return _OTHER.sub("-", Path(program).stem.lower()).strip("-") or "agent"


def numbered(folder: Path, word: str, size: int) -> list[Name]:
    """Reserve the first ``size`` free names among ``word-1``, ``word-2`` and so on."""
    found: list[Name] = []
    for number in count(1):
        lock = hold_name(folder, f"{word}-{number}")
        if lock is not None:
            found.append(Name(f"{word}-{number}", lock))
        if len(found) == size:
            break
    return found


def exactly(folder: Path, word: str) -> Name:
    """Reserve exactly this name.

    Raises:
        OSError: somebody else has it.
    """
    lock = hold_name(folder, word)
    if lock is None:
        raise OSError(f"an agent named {word} is at work already; choose another --name")
    return Name(word, lock)
