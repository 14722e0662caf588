"""Searches the variables and files that a workspace gets from the user for databases outside the workspace."""

import os
from collections.abc import Iterable, Mapping
from pathlib import Path, PurePath

from cluster.agents.interfaces import SandboxMode
from cluster.agents.policy.applications.databases import (
    SharedDatabase,
    find_databases_in_settings,
    find_databases_in_variables,
)
from cluster.agents.workspace.env_files import is_env_file, read_env_file
from cluster.agents.workspace.folders import read_file_start
from cluster.agents.workspace.includes import list_worktreeinclude_files_under
from cluster.agents.workspace.settings import WorkspaceSettings, read_sandbox_mode
from cluster.git.command import Git
from cluster.local_cluster.home import RepositoryHome

_COMMITTED_ENV_FILES = [
    f":(glob){folder}.env{suffix}"
    for folder in ("", "*/", "*/*/")
    for suffix in ("", ".local", ".development", ".test")
]
_SETTINGS_SUFFIXES = {
    *(".cfg", ".conf", ".ini", ".json", ".properties", ".toml", ".xml", ".yaml", ".yml"),
    *(".cjs", ".exs", ".js", ".mjs", ".php", ".py", ".rb", ".sh", ".ts"),
}
_SKIPPED_FOLDERS = {"node_modules", "site-packages", "vendor", "target", "dist", "build", "examples", "fixtures"}
_SETTINGS_BYTES_MAX = 64 << 10


async def find_shared_databases(home: RepositoryHome) -> list[SharedDatabase]:
    """Find the databases that inherited variables, copied files and a committed ``.env`` name.

    The sandbox passes on such a variable only if the user has allowed it.
    """
    templates = WorkspaceSettings.read(home).variables
    names = list[str]()
    if home.top != home.git_folder:
        git = Git(home.top)
        names += await list_worktreeinclude_files_under(git, ())
        names += await git.read_nul_terminated_entries("ls-files", "-z", "--", *_COMMITTED_ENV_FILES)
    inherited = os.environ if read_sandbox_mode(home) is SandboxMode.OFF else {}
    in_files = find_databases_in_files(home.top, names, templates)
    return find_databases_in_variables(inherited, None, templates) + in_files


def find_databases_in_files(top: Path, names: Iterable[str], templates: Mapping[str, str]) -> list[SharedDatabase]:
    """Find the databases in those files below ``top`` that may hold settings."""
    found = list[SharedDatabase]()
    for name in (each for each in names if _SKIPPED_FOLDERS.isdisjoint(each.split("/"))):
        if is_env_file(name):
            found += find_databases_in_variables(read_env_file(top / name), name, templates)
        elif PurePath(name).suffix in _SETTINGS_SUFFIXES:
            text = read_file_start(top / name, _SETTINGS_BYTES_MAX).decode(errors="replace")
            found += find_databases_in_settings(text, name, templates)
    return found
