"""Remembers the last trial run that passed, so that a restart does not repeat it.

A failure is never remembered: its cause, such as a database that is down, may leave no trace in any file.
"""

from __future__ import annotations

import os
from contextlib import suppress
from importlib.metadata import version
from pathlib import Path

import msgspec

from cluster.agents.home import Home
from cluster.agents.local.files import trial_file
from cluster.agents.workspace.factory import Workspaces
from cluster.agents.workspace.includes import included_files
from cluster.agents.workspace.private import hooks_folder
from cluster.agents.workspace.source import Source
from cluster.runtime.durable import new_file
from swoosh.errors import UNREADABLE
from swoosh.hashing import digest_hex
from swoosh.state import TaskRules


class PassedTrial(msgspec.Struct, frozen=True):
    """The digest of a trial's inputs, and its warnings."""

    inputs: str
    warnings: tuple[str, ...]


async def inputs_of(workspaces: Workspaces, commit: str, rules: TaskRules, seconds: float) -> str:
    """A digest of files, commands, sandbox, hooks and programs."""
    source = await Source.read(workspaces.home.top, workspaces.home.git_folder)
    files = [
        *map(Path, os.get_exec_path()),
        *sorted(hooks_folder(source).glob("*")),
        source.git_folder / "info" / "exclude",
        *(source.top / name for name in await included_files(source)),
    ]
    tree = await source.git("rev-parse", f"{commit}^{{tree}}")
    settings = version("swoosh"), rules.setup, rules.check, rules.caches, workspaces.sandbox, seconds
    return digest_hex("trial", ascii((tree, settings, [*map(_stamp, files)])).encode())


def _stamp(path: Path) -> tuple[object, ...]:
    try:
        stat = path.stat()
    except OSError:
        return ()
    # Not a folder's time: pyenv and rbenv change that whenever a shell starts.
    return path, sorted(path.glob("[!.]*")) if path.is_dir() else (stat.st_size, stat.st_mode, stat.st_mtime_ns)


def recall(home: Home, inputs: str) -> PassedTrial | None:
    """The last trial that passed, if it had these inputs."""
    try:
        last = msgspec.json.decode(trial_file(home).read_bytes(), type=PassedTrial)
    except (OSError, *UNREADABLE):
        return None
    return last if last.inputs == inputs else None


def remember(home: Home, trial: PassedTrial) -> None:
    """Store it. If that fails, the next start only takes longer."""
    with suppress(OSError), new_file(trial_file(home)) as draft:
        draft.write_bytes(msgspec.json.encode(trial))
