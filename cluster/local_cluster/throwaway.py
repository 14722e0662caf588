"""Manages folders for clusters that exist only during one command, such as `swoosh dev` or `swoosh chaos`.

A command locks its folder. If it is killed, the lock is released, and the next command removes the folder.
"""

import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from cluster.runtime.file_locks import try_lock_file, wait_for_file_lock
from cluster.runtime.user import get_user_home_folder

_PREFIX = "throwaway-"
_LOCK = "lock"
_NODES = "nodes"


def get_command_state_folder(command: str) -> Path:
    """Return the XDG state folder for the files that a command may leave behind when it is killed."""
    return (
        Path(os.environ.get("XDG_STATE_HOME") or get_user_home_folder() / ".local" / "state").resolve()
        / "swoosh"
        / command
    )


@contextmanager
def create_throwaway_folder(parent: Path) -> Iterator[Path]:
    """Yield a path for a new cluster, in a folder that only this user can read and that is removed after the block.

    Raises:
        OSError: the folder cannot be created.
    """
    parent.mkdir(parents=True, exist_ok=True)
    folder = Path(tempfile.mkdtemp(prefix=_PREFIX, dir=parent))
    lock = wait_for_file_lock(folder / _LOCK)
    try:
        yield folder / _NODES
    finally:
        shutil.rmtree(folder, ignore_errors=True)
        os.close(lock)


def remove_abandoned_folders(parent: Path) -> int:
    """Remove the throwaway cluster folders in ``parent`` that killed commands have left behind, and return how many
    were removed.
    """
    removed = 0
    for nodes in list(parent.glob(f"{_PREFIX}*/{_NODES}")):  # a folder without it may not be locked yet
        if (lock := try_lock_file(nodes.parent / _LOCK)) is not None:
            shutil.rmtree(nodes.parent, ignore_errors=True)
            os.close(lock)
            removed += 1
    return removed


def drop_swoosh_variables() -> None:
    """Remove the SWOOSH_* environment variables except SWOOSH_SANDBOX, so that child processes do not inherit them.

    The variables may name the store and the outside systems of a real node, which a throwaway cluster must not use.
    """
    for name in [name for name in os.environ if name.startswith("SWOOSH_") and name != "SWOOSH_SANDBOX"]:
        del os.environ[name]
