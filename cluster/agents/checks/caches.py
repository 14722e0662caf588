"""Preserves the cache folders that the user has configured from one check to the next.

Between checks, the caches are stored beside the workspaces, where the sandbox hides them. They are moved and never
copied. So a cache is either complete in its storage folder, or is in a workspace. If the merger is killed while a cache
is in a workspace, the cache is lost with that workspace.
"""

import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path, PurePosixPath

from cluster.agents.workspace.folders import delete_folders
from swoosh.hashing import compute_hex_digest

CACHE_STORAGE_FOLDER = "_caches"
"""Names the folder beside the agents' workspaces in which the caches of checks are stored. No agent can have this
name.
"""


class CheckCaches:
    """Moves the cache folders ``names`` into and out of one new workspace below ``root``.

    ``unusable`` lists the names that point outside the workspace, or at a path that tracked or included files occupy.
    """

    def __init__(self, root: Path, workspace: Path, names: Iterable[str]) -> None:
        self._folder = root / CACHE_STORAGE_FOLDER
        self._workspace = workspace
        paths = {name: PurePosixPath(name) for name in sorted(names)}  # an outer folder goes before those in it
        self._configured = {self._build_cache_storage_path(path) for path in paths.values()}
        self.unusable = [name for name, path in paths.items() if not self._is_usable_cache_path(path)]
        self._paths = [path for name, path in paths.items() if name not in self.unusable]

    async def move_into_workspace(self) -> None:
        """Move the caches into the workspace, and delete stored caches that are no longer configured."""
        if stale := [each for each in self._folder.glob("*") if each not in self._configured]:
            await delete_folders(*stale)
        for path in self._paths:
            if _is_folder_without_symlinks(self._build_cache_storage_path(path)) and self._is_usable_cache_path(path):
                with suppress(OSError):  # the check then runs without it
                    (self._workspace / path).parent.mkdir(parents=True, exist_ok=True)
                    self._build_cache_storage_path(path).rename(self._workspace / path)

    def move_out_of_workspace(self) -> None:
        """Move the caches from the workspace back to their storage folder, except any cache that has become a symbolic
        link.

        Call this only when no command is running in the workspace.
        """
        for path in self._paths:
            if _is_folder_without_symlinks(self._workspace / path):
                with suppress(OSError):  # the next check then runs without it
                    self._folder.mkdir(exist_ok=True)
                    (self._workspace / path).rename(self._build_cache_storage_path(path))

    def _build_cache_storage_path(self, path: PurePosixPath) -> Path:
        return self._folder / compute_hex_digest("folder", os.fsencode(path))[:16]

    def _is_usable_cache_path(self, path: PurePosixPath) -> bool:
        if path.is_absolute() or "\0" in str(path) or {"..", ".git"} & {part.lower() for part in path.parts}:
            return False
        above = (self._workspace / each for each in path.parents)
        is_reachable = all(_is_folder_without_symlinks(each) or not os.path.lexists(each) for each in above)
        return is_reachable and not os.path.lexists(self._workspace / path)


def _is_folder_without_symlinks(path: Path) -> bool:
    """Return whether ``path`` is a folder, and none of the path's components is a symbolic link."""
    return os.path.isdir(path) and os.path.realpath(path) == str(path)
