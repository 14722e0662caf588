"""Remembers the last trial run of the setup and check that passed, so that a restart of `swoosh up` does not repeat it.

A failed trial is never remembered. Its cause, such as a database that is down, may go away without any change to a
file.
"""

import os
from contextlib import suppress
from importlib.metadata import version
from pathlib import Path

import msgspec

from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.agents.workspace.includes import list_worktreeinclude_files
from cluster.agents.workspace.private import find_hooks_folder
from cluster.agents.workspace.settings import WorkspaceSettings
from cluster.agents.workspace.source import SourceRepository
from cluster.local_cluster.files import get_passed_trial_path
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.durable import replace_file_atomically
from cluster.runtime.paths import is_dir
from swoosh.errors import DECODE_OR_DEPTH_ERRORS
from swoosh.hashing import compute_hex_digest
from swoosh.state import TaskRules


class PassedTrial(msgspec.Struct, frozen=True):
    """Stores the digest of a passed trial run's inputs, and its warnings."""

    inputs: str
    warnings: tuple[str, ...]


async def hash_trial_inputs(workspaces: WorkspaceFactory, commit: str, rules: TaskRules, seconds: float) -> str:
    """Return a digest of everything that a trial run depends on: files, commands, sandbox, hooks and programs."""
    source = await SourceRepository.read(workspaces.home.top, workspaces.home.git_folder)
    files = [
        *map(Path, os.get_exec_path()),
        *sorted(find_hooks_folder(source).glob("*")),
        source.git_folder / "info" / "exclude",
        *(source.top / name for name in await list_worktreeinclude_files(source)),
    ]
    tree = await source.git("rev-parse", f"{commit}^{{tree}}")
    own = WorkspaceSettings.read(workspaces.home)
    settings = (
        version("swoosh"),
        own.variables,
        own.teardown,
        rules.setup,
        rules.check,
        rules.caches,
        workspaces.sandbox,
        seconds,
    )
    return compute_hex_digest("trial", ascii((tree, settings, [*map(_fingerprint_path, files)])).encode())


def _fingerprint_path(path: Path) -> tuple[object, ...]:
    try:
        stat = path.stat()
    except OSError:
        return ()
    # Not a folder's time: pyenv and rbenv change that whenever a shell starts.
    return path, sorted(path.glob("[!.]*")) if is_dir(path) else (stat.st_size, stat.st_mode, stat.st_mtime_ns)


def load_passed_trial(home: RepositoryHome, inputs: str) -> PassedTrial | None:
    """Return the stored record of the last trial run that passed, if that trial's inputs had the digest ``inputs``.

    Otherwise return None.
    """
    try:
        last = msgspec.json.decode(get_passed_trial_path(home).read_bytes(), type=PassedTrial)
    except (OSError, *DECODE_OR_DEPTH_ERRORS):
        return None
    return last if last.inputs == inputs else None


def save_passed_trial(home: RepositoryHome, trial: PassedTrial) -> None:
    """Store a passed trial. Ignore a failure to write, which only makes the next start slower."""
    with suppress(OSError), replace_file_atomically(get_passed_trial_path(home)) as draft:
        draft.write_bytes(msgspec.json.encode(trial))
