"""Manages the file through which other commands find a running `swoosh dev`.

The file is the named cluster ``~/.config/swoosh/@dev.toml``. So ``--cluster @dev`` reads the file, and sandboxes hide
the keys that it points to. The file is valid only while `swoosh dev` has it locked, so the file of a killed process is
never used.
"""

import json
import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from cluster.local_cluster.home import ClusterMembershipFile, get_user_config_folder
from cluster.runtime.file_locks import is_file_locked_exclusively, try_lock_file

DEV_CLUSTER_NAME = "@dev"
DEV_NOT_RUNNING_MESSAGE = "`swoosh dev` is not running; start it in another terminal"


class DevAlreadyRunning(Exception):
    """Signals that another `swoosh dev` of this user is running, and has locked the file ``@dev.toml``."""


class DevClusterFileWriter:
    """Writes the file ``@dev.toml`` for the `swoosh dev` process that holds the file's lock."""

    def __init__(self, lock: int) -> None:
        self._lock = lock

    def write_connection_details(self, endpoints: Sequence[str], key: Path) -> None:
        """Write the cluster's endpoints and the path of its key file, so that other commands can use the
        development cluster.
        """
        values = {"endpoints": endpoints, "key": str(key)}
        lines = (f"{name} = {json.dumps(value, ensure_ascii=False)}\n" for name, value in values.items())
        os.write(self._lock, "".join(["# This file counts only while `swoosh dev` runs.\n", *lines]).encode())


@contextmanager
def lock_dev_cluster_file() -> Iterator[DevClusterFileWriter]:
    """Lock the file ``@dev.toml`` during the block, so that this process is the user's only `swoosh dev`.

    The file starts empty, and is removed afterwards.

    Raise ``DevAlreadyRunning`` if another `swoosh dev` is running, and ``OSError`` if the file cannot be written.
    """
    path = _get_dev_cluster_file_path()
    lock = _acquire_dev_file_lock(path)
    try:
        os.ftruncate(lock, 0)
        yield DevClusterFileWriter(lock)
    finally:
        path.unlink(missing_ok=True)
        os.close(lock)


def find_running_dev_cluster() -> ClusterMembershipFile | None:
    """Return the endpoints and the key of this user's `swoosh dev`, if it runs and has published them."""
    with suppress(OSError, ValueError):
        if (
            is_file_locked_exclusively(_get_dev_cluster_file_path())
            and (found := ClusterMembershipFile.read(_get_dev_cluster_file_path())).endpoints
        ):
            return found
    return None


def _get_dev_cluster_file_path() -> Path:
    return get_user_config_folder() / f"{DEV_CLUSTER_NAME}.toml"


def _acquire_dev_file_lock(path: Path) -> int:
    while True:
        lock = try_lock_file(path)
        if lock is None:
            if is_file_locked_exclusively(path):  # and not only asked about by another command
                raise DevAlreadyRunning
        elif os.fstat(lock).st_nlink:
            return lock
        else:  # its last owner has just removed it
            os.close(lock)
