"""Manages the caches of package managers and build tools, which all workspaces of one repository share.

The caches are in SWOOSH's own folder. So `swoosh clean` finds them, and a sandbox can let tools write to them without
giving access to the user's caches. Sandboxes have a separate set of caches, so that no file written in a
sandbox is ever run with more rights.
"""

import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from cluster.agents.interfaces import SandboxMode
from cluster.agents.policy.ecosystems.files import SHARED_LOCK_FILE_NAMES, select_ecosystems_to_configure
from cluster.agents.policy.ecosystems.model import Ecosystem, ProjectFiles, ToolCache
from cluster.agents.workspace.folders import read_file_start
from cluster.agents.workspace.source import SourceRepository
from cluster.runtime.paths import exists, is_symlink
from cluster.runtime.user import get_user_home_folder

TOOL_CACHES_FOLDER_NAME = "_packages"
"""Names the folder that holds the caches of package managers and build tools.

The name is not a valid agent name, so it cannot collide with an agent's folder.
"""
_LOCK_HEADER_BYTES = 4_096


@dataclass(frozen=True, slots=True)
class ToolCaches:
    """Provides the shared caches of package managers and build tools, which lie below ``root``, to the commands in
    one workspace.
    """

    root: Path
    mode: SandboxMode
    source: SourceRepository
    workspace: Path

    @property
    def folder(self) -> Path:
        """Return the folder that contains all caches for this sandbox mode."""
        return self.root / TOOL_CACHES_FOLDER_NAME / ("strict" if self.mode is SandboxMode.STRICT else "default")

    def create_cache_folder(self) -> None:
        """Create the folder for the caches.

        If a tool reads its settings from its cache folder, add links there to the user's settings.
        """
        self.folder.mkdir(parents=True, exist_ok=True)
        for cache in _list_unique_caches(self._detect_ecosystems()):
            if cache.settings and self._is_cache_redirected(cache) and not is_symlink(self.folder / cache.name):
                self._link_user_settings(cache)

    def add_cache_variables(self, environment: Mapping[str, str]) -> dict[str, str]:
        """Return the environment with the variables that make tools use the caches, and install into the workspace."""
        ecosystems = self._detect_ecosystems()
        result = {name: value for each in ecosystems for name, value in each.variables.items()} | dict(environment)
        for cache in filter(self._is_cache_redirected, _list_unique_caches(ecosystems)):
            place = str(self.folder / cache.name)
            name = cache.variable
            before = result.pop(name.upper(), "")
            result[name] = f"{before} {cache.option}{place}".strip() if cache.option else place
        return result

    def list_writable_folders(self) -> list[Path]:
        """Return the cache folders that tools must be able to write to: SWOOSH's cache folder, and the user's own
        caches that are not redirected to it.
        """
        kept = (
            each
            for each in _list_unique_caches(self._detect_ecosystems())
            if not each.only_strict and not self._is_cache_redirected(each)
        )
        return list(dict.fromkeys([self.folder, *filter(os.path.isdir, map(_get_user_cache_folder, kept))]))

    def build_offline_variables(self) -> dict[str, str]:
        """Return the environment variables that make package managers and build tools work offline, using only
        their caches.
        """
        return {name: value for each in self._detect_ecosystems() for name, value in each.offline.items()}

    def _detect_ecosystems(self) -> Sequence[Ecosystem]:
        folders = [*(self.workspace / name for name in _list_folder_or_empty(self.workspace)), self.workspace]
        folder_by_name = {name: folder for folder in folders for name in _list_folder_or_empty(folder)}
        headers = {
            name: read_file_start(folder_by_name[name] / name, _LOCK_HEADER_BYTES).decode(errors="replace")
            for name in folder_by_name.keys() & SHARED_LOCK_FILE_NAMES
        }
        return select_ecosystems_to_configure(ProjectFiles(folder_by_name, headers))

    def _is_cache_redirected(self, cache: ToolCache) -> bool:
        named = map(self.source.resolve_setting_path, self.source.get_setting_values("swoosh.writable"))
        if any(map(_get_user_cache_folder(cache).is_relative_to, named)):
            return False
        if self.mode is SandboxMode.STRICT:
            return True
        # An agent that works in the checkout starts its own commands, and pnpm refuses packages from another store.
        return not (
            cache.only_strict or _get_user_configured_path(cache) or self.workspace.is_relative_to(self.source.top)
        )

    def _link_user_settings(self, cache: ToolCache) -> None:
        origin = _get_user_cache_folder(cache)
        is_above = origin.name == ".cargo" and self.workspace.is_relative_to(origin.parent)
        for name in cache.settings:
            is_found_anyway = is_above and name.startswith("config")  # Cargo would read it twice, and double each list
            with suppress(OSError):  # the link exists already
                if exists(origin / name) and not is_found_anyway:
                    (self.folder / cache.name).mkdir(exist_ok=True)
                    (self.folder / cache.name / name).symlink_to(origin / name)


def _list_unique_caches(ecosystems: Sequence[Ecosystem]) -> Iterator[ToolCache]:
    yield from dict.fromkeys(cache for each in ecosystems for cache in each.caches)


def _get_user_configured_path(cache: ToolCache) -> str | None:
    return None if cache.option else os.environ.get(cache.variable) or os.environ.get(cache.variable.upper())


def _get_user_cache_folder(cache: ToolCache) -> Path:
    return get_user_home_folder() / (_get_user_configured_path(cache) or cache.usual)


def _list_folder_or_empty(folder: Path) -> list[str]:
    with suppress(OSError):
        return os.listdir(folder)
    return []
