"""What `swoosh clean` lists: things that take disk space, and whether they may go."""

from __future__ import annotations

import os
import stat
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path

from cluster.agents.workspace.folders import delete

_BLOCK_BYTES = 512


class Use(StrEnum):
    """Whether an item may be removed."""

    UNNEEDED = "unneeded"
    UNMERGED = "unmerged"
    """Nothing uses it, but it may be the only copy of some work. It is removed only if the user asks for that."""
    KEPT = "kept"


@dataclass(frozen=True, slots=True)
class Item:
    """Files or refs of one kind.

    Attributes:
        parts: the paths or refs.
        size: in bytes.
        remove: removes those of the parts that it is given. It raises OSError or RepositoryError if some are left.
    """

    what: str
    use: Use
    parts: tuple[str, ...]
    size: int
    remove: Callable[[list[str]], Awaitable[None]]


async def remove_paths(paths: list[str]) -> None:
    """Delete files and folders. Links are not followed.

    Raises:
        OSError: one is left.
    """
    for path in map(Path, paths):
        if path.is_dir() and not path.is_symlink():
            await delete(path)
        else:
            path.unlink(missing_ok=True)
    if left := [path for path in paths if os.path.lexists(path)]:
        raise OSError(f"{left[0]} cannot be deleted; it may have files of root, so use `sudo rm -r`")


def files(
    what: str, use: Use, paths: Iterable[Path], remove: Callable[[list[str]], Awaitable[None]] = remove_paths
) -> Item:
    """The item of those paths that exist."""
    found = sorted(set(filter(os.path.lexists, paths)))
    return Item(what, use, tuple(map(str, found)), sum(map(size_of, found)), remove)


def size_of(top: Path) -> int:
    """The disk space of a file or folder. What is deleted meanwhile, or cannot be read, does not count."""
    size, waiting = 0, [str(top)]
    while waiting:
        with suppress(OSError):
            path = waiting.pop()
            about = os.lstat(path)
            size += about.st_blocks * _BLOCK_BYTES
            if stat.S_ISDIR(about.st_mode):
                waiting += [f"{path}/{name}" for name in os.listdir(path)]
    return size
