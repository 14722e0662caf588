"""Writes files outside a node's store so that they survive a crash. Errors are raised; they never end the process."""

import errno
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from cluster.runtime import system
from cluster.runtime.paths import is_dir

DRAFT_SUFFIX = ".draft"
"""A file has this suffix while it is still being written."""


@contextmanager
def replace_file_atomically(path: Path, *, writer: str = "", sync: bool = True) -> Iterator[Path]:
    """Yield a temporary path to write to.

    After the ``with`` block, that file atomically and durably replaces `path`. If the block fails, the temporary file
    is removed.

    After a crash, `path` is either the old or the new file, and never a partial file. If several writers may write the
    file at once, each must pass its own name as ``writer``. Failures raise OSError.

    Without ``sync``, nothing waits for the disk. Readers still see no partial file, but a power cut may leave one.
    """
    draft = path.with_name(f"{path.name}{writer and '.'}{writer}{DRAFT_SUFFIX}")
    try:
        yield draft
        if sync:
            open_and_sync_path(draft, system.sync_to_disk)
        draft.rename(path)
        if sync:
            sync_directory(path.parent)
    finally:
        draft.unlink(missing_ok=True)


def sync_directory(path: Path) -> None:
    """Make the entries of a directory durable, which a new file in that directory needs to survive a crash.

    Failures raise OSError.
    """
    try:
        open_and_sync_path(path, system.sync_to_disk)
    except OSError as error:
        if error.errno != errno.EINVAL:  # some network file systems sync no directories
            raise


def sync_tree_to_disk(path: Path) -> None:
    """Make a file or directory durable, including its name and all its content. Failures raise OSError."""
    for each in (path.parent, path, *path.rglob("*")):
        sync_directory(each) if is_dir(each) else open_and_sync_path(each, system.sync_to_disk)


def open_and_sync_path(path: Path, sync: Callable[[int], None]) -> None:
    """Open a file or directory, and call ``sync`` with its descriptor."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        sync(descriptor)
    finally:
        os.close(descriptor)
