"""The file by which other commands find a running `swoosh dev`.

It is a named cluster, ``~/.config/swoosh/@dev.toml``. So ``--cluster @dev`` reads it, and sandboxes hide the keys that
it leads to. It counts only while `swoosh dev` has it locked, so the file of a killed one is never used.
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from cluster.agents.home import Membership, config_folder
from cluster.agents.names import is_locked, try_lock

NAME = "@dev"
NOT_RUNNING = "`swoosh dev` is not running; start it in another terminal"


class AlreadyRunning(Exception):
    """Another `swoosh dev` of this user has the record."""


class Record:
    """The record, as the `swoosh dev` that has locked it writes it."""

    def __init__(self, lock: int) -> None:
        self._lock = lock

    def publish(self, endpoints: Sequence[str], key: Path) -> None:
        """Let other commands use the cluster at these endpoints, with the key in this file."""
        values = {"endpoints": endpoints, "key": str(key)}
        lines = (f"{name} = {json.dumps(value, ensure_ascii=False)}\n" for name, value in values.items())
        os.write(self._lock, "".join(["# This file counts only while `swoosh dev` runs.\n", *lines]).encode())


@contextmanager
def claim() -> Iterator[Record]:
    """Be the only `swoosh dev` of this user during the block. The record is empty at first, and is removed afterwards.

    Raises:
        AlreadyRunning: another one runs.
        OSError: the file cannot be written.
    """
    path = _path()
    lock = _lock(path)
    try:
        os.ftruncate(lock, 0)
        yield Record(lock)
    finally:
        path.unlink(missing_ok=True)
        os.close(lock)


def running() -> Membership | None:
    """Return the endpoints and the key of this user's `swoosh dev`, if it runs and has published them."""
    with suppress(OSError, ValueError):
        if is_locked(_path()) and (found := Membership.read(_path())).endpoints:
            return found
    return None


def _path() -> Path:
    return config_folder() / f"{NAME}.toml"


def _lock(path: Path) -> int:
    while True:
        lock = try_lock(path)
        if lock is None:
            if is_locked(path):  # and not only asked about by another command
                raise AlreadyRunning
        elif os.fstat(lock).st_nlink:
            return lock
        else:  # its last owner has just removed it
            os.close(lock)
