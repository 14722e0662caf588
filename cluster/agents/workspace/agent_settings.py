"""Gives an agent's workspace the settings and instructions for coding agents that the user's checkout has.

Committed instructions come with the workspace's commit, like any other file. Uncommitted instructions are copied. Files
that grant permissions are always replaced by the user's version, so that no submission widens the permissions of its
reviewer or of later attempts. That replacement is undone when the work is saved, as the changes of a setup command are.
"""

import os
import shutil
from collections.abc import Iterator
from pathlib import Path, PurePath

from cluster.agents.adapters.registry import ADAPTERS_BY_NAME
from cluster.agents.workspace.folders import copy_into_workspace
from cluster.agents.workspace.includes import exclude_files_from_git
from cluster.agents.workspace.source import SourceRepository
from cluster.runtime.paths import is_dir, is_symlink

_PROJECT_FILES = [agent.project_files for agent in ADAPTERS_BY_NAME.values()]
"""Covers all coding agents, since another kind of agent may review or continue the work."""
_PERMISSION_FILES = [name for each in _PROJECT_FILES for name in each.permissions]
_AGENT_CONFIG_FOLDERS = {name for each in _PROJECT_FILES for name in each.folders}
_INSTRUCTION_FILE_NAMES = {name for each in _PROJECT_FILES for name in each.instructions}
_SKIPPED_FOLDER_NAMES = {"worktrees", "node_modules", "sessions", "__pycache__", ".venv", ".git"}
"""Lists the folders that are not copied with the agent settings.

Agents and their plugins keep these folders beside the settings, and they can be very large.
"""


async def copy_user_agent_settings(folder: Path, source: SourceRepository) -> tuple[str, ...]:
    """Copy the user's agent settings into the workspace ``folder``.

    Files that grant permissions are added, replaced or deleted to match the user's checkout. Return the paths of those
    files, which now differ from the workspace's commit or resumed work.
    """
    if not source.has_checkout:
        return ()
    copied = [
        name for name in await _list_untracked_agent_files(source) if copy_into_workspace(folder, name, source.top)
    ]
    exclude_files_from_git(folder, copied)
    ours = _read_permission_files(folder)
    users = _read_permission_files(source.top)
    replaced = sorted(name for name in {*ours, *users} if ours.get(name) != users.get(name))
    for name in replaced:
        _delete_path_or_blocking_file(folder, name)
    for name in users:
        if not os.path.exists(folder / name):  # also one that was reached through a link which is gone now
            _delete_path_or_blocking_file(folder, name)
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(source.top / name, folder / name)
    return tuple(replaced)


async def _list_untracked_agent_files(source: SourceRepository) -> list[str]:
    """List the agent settings and instructions that git does not track, ignored or not.

    Do not search other untracked folders.
    """
    found: list[str] = []
    for entry in await source.git.read_nul_terminated_entries("ls-files", "-z", "--others", "--directory"):
        path = PurePath(entry)
        is_for_agents = (
            path.parts[0] in _AGENT_CONFIG_FOLDERS or path.name in _INSTRUCTION_FILE_NAMES or entry in _PERMISSION_FILES
        )
        if is_for_agents and _SKIPPED_FOLDER_NAMES.isdisjoint(path.parts):
            found += _walk_files(source.top, entry) if entry.endswith("/") else [entry]
    return found


def _walk_files(top: Path, name: str) -> Iterator[str]:
    """Yield the files below ``top/name``, and the links to folders."""
    for place, folders, files in os.walk(top / name):
        folders[:] = [each for each in folders if each not in _SKIPPED_FOLDER_NAMES]
        linked = [each for each in folders if is_symlink(Path(place, each))]
        yield from (str(Path(place, each).relative_to(top)) for each in (*files, *linked))


def _read_permission_files(top: Path) -> dict[str, bytes]:
    """Return the content of each agent settings file below ``top`` that can grant permissions, by relative path."""
    files = (file for name in _PERMISSION_FILES for file in (name, *_walk_files(top, name)))
    return {file: (top / file).read_bytes() for file in files if os.path.isfile(top / file)}


def _delete_path_or_blocking_file(folder: Path, name: str) -> None:
    """Delete the path ``name`` in the workspace ``folder``.

    If a file or link is in the place of a parent folder, delete that instead. Never follow a link, which could lead
    anywhere.
    """
    path = folder
    for part in PurePath(name).parts:
        path /= part
        if is_symlink(path) or not is_dir(path):
            path.unlink(missing_ok=True)
            return
    shutil.rmtree(path)
