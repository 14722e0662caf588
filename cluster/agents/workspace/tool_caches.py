"""The caches of package managers and build tools, which all workspaces of one repository share.

They are in SWOOSH's own folder. So `swoosh clean` finds them, and a sandbox can let tools write them without opening
the user's caches. Strict sandboxes have a separate set, so that nothing written there is ever run with more rights.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from cluster.agents.interfaces import SandboxMode
from cluster.agents.policy.ecosystems.files import configured_for
from cluster.agents.policy.ecosystems.model import Cache, Ecosystem
from cluster.agents.workspace.source import Source

FOLDER = "_packages"
"""No agent can have this name."""


@dataclass(frozen=True, slots=True)
class ToolCaches:
    """The caches below ``root``, for the commands in one workspace."""

    root: Path
    mode: SandboxMode
    source: Source
    workspace: Path

    @property
    def folder(self) -> Path:
        """The folder with all of them."""
        return self.root / FOLDER / ("strict" if self.mode is SandboxMode.STRICT else "default")

    def create(self) -> None:
        """Make the folder, with links to the user's settings for those tools that keep both together."""
        self.folder.mkdir(parents=True, exist_ok=True)
        for cache in _caches(self._ecosystems()):
            if cache.settings and self._is_moved(cache) and not (self.folder / cache.name).is_symlink():
                self._link_settings(cache)

    def applied_to(self, environment: Mapping[str, str]) -> dict[str, str]:
        """The environment with the variables that make tools use the caches, and install into the workspace."""
        ecosystems = self._ecosystems()
        result = {name: value for each in ecosystems for name, value in each.variables.items()} | dict(environment)
        for cache in filter(self._is_moved, _caches(ecosystems)):
            place, name = str(self.folder / cache.name), cache.variable
            before = result.pop(name.upper(), "")
            result[name] = f"{before} {cache.option}{place}".strip() if cache.option else place
        return result

    def writable(self) -> list[Path]:
        """The folders that tools write: SWOOSH's own, and the caches that the user has named."""
        kept = (each for each in _caches(self._ecosystems()) if not each.only_strict and not self._is_moved(each))
        return list(dict.fromkeys([self.folder, *filter(os.path.isdir, map(_users_folder, kept))]))

    def offline_variables(self) -> dict[str, str]:
        """The variables with which tools use only what is in the caches."""
        return {name: value for each in self._ecosystems() for name, value in each.offline.items()}

    def _ecosystems(self) -> Sequence[Ecosystem]:
        top = _names_in(self.workspace)
        return configured_for({*top, *(name for folder in top for name in _names_in(self.workspace / folder))})

    def _is_moved(self, cache: Cache) -> bool:
        named = map(self.source.path, self.source.values("swoosh.writable"))
        if any(map(_users_folder(cache).is_relative_to, named)):
            return False
        if self.mode is SandboxMode.STRICT:
            return True
        # An agent that works in the checkout starts its own commands, and pnpm refuses packages from another store.
        return not (cache.only_strict or _named_by_user(cache) or self.workspace.is_relative_to(self.source.top))

    def _link_settings(self, cache: Cache) -> None:
        origin = _users_folder(cache)
        is_above = origin.name == ".cargo" and self.workspace.is_relative_to(origin.parent)
        for name in cache.settings:
            is_found_anyway = is_above and name.startswith("config")  # Cargo would read it twice, and double each list
            with suppress(OSError):  # the link exists already
                if (origin / name).exists() and not is_found_anyway:
                    (self.folder / cache.name).mkdir(exist_ok=True)
                    (self.folder / cache.name / name).symlink_to(origin / name)


def _caches(ecosystems: Sequence[Ecosystem]) -> Iterator[Cache]:
    yield from dict.fromkeys(cache for each in ecosystems for cache in each.caches)


def _named_by_user(cache: Cache) -> str | None:
    return None if cache.option else os.environ.get(cache.variable) or os.environ.get(cache.variable.upper())


def _users_folder(cache: Cache) -> Path:
    return Path.home() / (_named_by_user(cache) or cache.usual)


def _names_in(folder: Path) -> list[str]:
    with suppress(OSError):
        return os.listdir(folder)
    return []
