"""Writes files outside a node's store so that they survive a crash. Errors are raised; they never end the process."""

from __future__ import annotations

import errno
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from cluster.runtime import system

DRAFT = ".draft"
"""The suffix of a file that is still being written."""


@contextmanager
def new_file(path: Path, *, writer: str = "") -> Iterator[Path]:
    """Give a temporary path to write to, which atomically and durably replaces `path` after the block. After an error
    it is removed. After a crash the old or the new file is there, never a partial one. If several may write the
    file at once, each needs a name of its own as ``writer``. Raises OSError."""
    draft = path.with_name(f"{path.name}{writer and '.'}{writer}{DRAFT}")
    try:
        yield draft
        sync_path(draft, system.sync)
        draft.rename(path)
        sync_names(path.parent)
    finally:
        draft.unlink(missing_ok=True)


def sync_names(path: Path) -> None:
    """Make the names in a directory durable. Only then does a new file survive a crash. Raises OSError."""
    try:
        sync_path(path, system.sync)
    except OSError as error:
        if error.errno != errno.EINVAL:  # some network file systems sync no directories
            raise


def sync_tree(path: Path) -> None:
    """Make a file or directory durable: its name and all that is in it. Raises OSError."""
    for each in (path.parent, path, *path.rglob("*")):
        sync_names(each) if each.is_dir() else sync_path(each, system.sync)


def sync_path(path: Path, sync: Callable[[int], None]) -> None:
    """Open a file or directory, and call ``sync`` with its descriptor."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        sync(descriptor)
    finally:
        os.close(descriptor)
