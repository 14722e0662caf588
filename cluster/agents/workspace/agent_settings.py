"""Gives an agent's workspace the settings and instructions for coding agents that the user's checkout has.

Instructions that are committed come with the workspace's commit, like any other file. Those that are not are copied.
Files that grant permissions are always the user's version, so that no submission widens the permissions of its reviewer
or of later attempts. Like the changes of a setup command, that is undone when the work is saved.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from pathlib import Path, PurePath

from cluster.agents.workspace.folders import copy_into
from cluster.agents.workspace.includes import exclude
from cluster.agents.workspace.source import Source

_PERMISSIONS = (
    *(".claude/settings.json", ".claude/settings.local.json", ".claude/hooks", ".mcp.json"),
    *(".codex/config.toml", ".codex/hooks.json", ".codex/rules", ".gemini/settings.json", ".gemini/policies"),
    *("opencode.json", "opencode.jsonc", ".opencode/opencode.json", ".opencode/opencode.jsonc"),
)
_FOLDERS = (".agents", ".claude", ".codex", ".gemini", ".opencode")
_INSTRUCTIONS = ("AGENTS.md", "AGENTS.override.md", "CLAUDE.md", "CLAUDE.local.md", "GEMINI.md", ".geminiignore")
"""They may be in any folder."""
_NOT_SETTINGS = {"worktrees", "node_modules", "sessions", "__pycache__", ".venv", ".git"}
"""What agents and their plugins keep beside the settings. It can be very large."""


async def apply(folder: Path, source: Source) -> tuple[str, ...]:
    """Prepare the workspace ``folder``. Returns the files that now differ from what its commit or earlier work has."""
    if not source.has_checkout:
        return ()
    copied = [name for name in await _untracked(source) if copy_into(folder, name, source.top)]
    exclude(folder, copied)
    ours, users = _permissions(folder), _permissions(source.top)
    replaced = sorted(name for name in {*ours, *users} if ours.get(name) != users.get(name))
    for name in replaced:
        _clear(folder, name)
    for name in users:
        if not os.path.exists(folder / name):  # also one that was reached through a link which is gone now
            _clear(folder, name)
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(source.top / name, folder / name)
    return tuple(replaced)


async def _untracked(source: Source) -> list[str]:
    """The files for agents that git does not track, ignored or not. Other untracked folders are not searched."""
    found: list[str] = []
    for entry in await source.git.read_entries("ls-files", "-z", "--others", "--directory"):
        path = PurePath(entry)
        is_for_agents = path.parts[0] in _FOLDERS or path.name in _INSTRUCTIONS or entry in _PERMISSIONS
        if is_for_agents and _NOT_SETTINGS.isdisjoint(path.parts):
            found += _below(source.top, entry) if entry.endswith("/") else [entry]
    return found


def _below(top: Path, name: str) -> Iterator[str]:
    """The files below ``top/name``, and the links to folders."""
    for place, folders, files in os.walk(top / name):
        folders[:] = [each for each in folders if each not in _NOT_SETTINGS]
        linked = [each for each in folders if Path(place, each).is_symlink()]
        yield from (str(Path(place, each).relative_to(top)) for each in (*files, *linked))


def _permissions(top: Path) -> dict[str, bytes]:
    """The content of each file that can grant permissions."""
    files = (file for name in _PERMISSIONS for file in (name, *_below(top, name)))
    return {file: (top / file).read_bytes() for file in files if os.path.isfile(top / file)}


def _clear(folder: Path, name: str) -> None:
    """Delete a file of the workspace, or whatever is in its way. A link is never followed: it could lead anywhere."""
    path = folder
    for part in PurePath(name).parts:
        path /= part
        if path.is_symlink() or not path.is_dir():
            path.unlink(missing_ok=True)
            return
    shutil.rmtree(path)
