"""Defines the items that `swoosh clean` lists: things that take disk space, and whether they may be removed."""

import os
import stat
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path

from cluster.agents.workspace.folders import delete_folders
from cluster.runtime.paths import is_dir, is_symlink

_STAT_BLOCK_BYTES = 512


class Removability(StrEnum):
    """Says whether an item may be removed."""

    UNNEEDED = "unneeded"
    UNMERGED = "unmerged"
    """Nothing uses the item, but it may be the only copy of some work.

    It is removed only if the user explicitly asks to remove unmerged work.
    """
    KEPT = "kept"


@dataclass(frozen=True, slots=True)
class CleanupItem:
    """Groups files or refs of one kind for `swoosh clean`.

    Attributes:
        parts: the paths or refs.
        size: their total size in bytes.
        remove: removes the parts that it is given. It raises OSError or RepositoryError if some remain.
    """

    what: str
    use: Removability
    parts: tuple[str, ...]
    size: int
    remove: Callable[[list[str]], Awaitable[None]]


async def remove_paths(paths: list[str]) -> None:
    """Delete files and folders, without following links.

    Raises:
        OSError: a path could not be deleted.
    """
    for path in map(Path, paths):
        if is_dir(path) and not is_symlink(path):
            await delete_folders(path)
        else:
            path.unlink(missing_ok=True)
    if left := [path for path in paths if os.path.lexists(path)]:
        raise OSError(f"{left[0]} cannot be deleted; it may have files of root, so use `sudo rm -r`")


def build_cleanup_item_from_paths(
    what: str, use: Removability, paths: Iterable[Path], remove: Callable[[list[str]], Awaitable[None]] = remove_paths
) -> CleanupItem:
    """Build a ``CleanupItem`` from those of the paths that exist."""
    found = sorted(set(filter(os.path.lexists, paths)))
    return CleanupItem(what, use, tuple(map(str, found)), sum(map(measure_disk_usage, found)), remove)


def measure_disk_usage(top: Path) -> int:
    """Return the disk space of a file or folder in bytes. Skip entries that are deleted meanwhile or cannot be read."""
    size = 0
    waiting = [str(top)]
    while waiting:
        with suppress(OSError):
            path = waiting.pop()
            about = os.lstat(path)
            size += about.st_blocks * _STAT_BLOCK_BYTES
            if stat.S_ISDIR(about.st_mode):
                waiting += [f"{path}/{name}" for name in os.listdir(path)]
    return size
