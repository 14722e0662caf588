"""The folders that the user wants to keep from one check to the next.

Between checks they lie beside the workspaces, where the sandbox hides them. They are moved, never copied: a cache is
either whole in its place, or in a workspace, and is then lost with that workspace if the merger is killed.
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path, PurePosixPath

from cluster.agents.workspace.folders import delete
from swoosh.hashing import digest_hex

FOLDER = "_caches"
"""No agent can have this name."""


class Caches:
    """The caches ``names`` for one new workspace below ``root``.

    ``unusable`` are those that would leave the workspace, or whose place is taken by tracked or included files.
    """

    def __init__(self, root: Path, workspace: Path, names: Iterable[str]) -> None:
        self._folder, self._workspace = root / FOLDER, workspace
        paths = {name: PurePosixPath(name) for name in sorted(names)}  # an outer folder goes before those in it
        self._named = {self._stored(path) for path in paths.values()}
        self.unusable = [name for name, path in paths.items() if not self._is_free(path)]
        self._paths = [path for name, path in paths.items() if name not in self.unusable]

    async def move_in(self) -> None:
        """Move the caches into the workspace, and delete those that are no longer named."""
        if stale := [each for each in self._folder.glob("*") if each not in self._named]:
            await delete(*stale)
        for path in self._paths:
            if _is_real_folder(self._stored(path)) and self._is_free(path):
                with suppress(OSError):  # the check then runs without it
                    (self._workspace / path).parent.mkdir(parents=True, exist_ok=True)
                    self._stored(path).rename(self._workspace / path)

    def move_out(self) -> None:
        """Take the caches out of the workspace, once nothing runs there. One that has become a link is left."""
        for path in self._paths:
            if _is_real_folder(self._workspace / path):
                with suppress(OSError):  # the next check then runs without it
                    self._folder.mkdir(exist_ok=True)
                    (self._workspace / path).rename(self._stored(path))

    def _stored(self, path: PurePosixPath) -> Path:
        return self._folder / digest_hex("folder", os.fsencode(path))[:16]

    def _is_free(self, path: PurePosixPath) -> bool:
        if path.is_absolute() or "\0" in str(path) or {"..", ".git"} & {part.lower() for part in path.parts}:
            return False
        above = (self._workspace / each for each in path.parents)
        is_reachable = all(_is_real_folder(each) or not os.path.lexists(each) for each in above)
        return is_reachable and not os.path.lexists(self._workspace / path)


def _is_real_folder(path: Path) -> bool:
    """Whether it is a folder, and no link leads there."""
    return os.path.isdir(path) and os.path.realpath(path) == str(path)
