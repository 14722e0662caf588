"""Gives a workspace what a checkout lacks: the user's hooks, and the ignored files that ``.worktreeinclude`` names."""

from __future__ import annotations

import os
import re
import shlex
import shutil
from collections.abc import Collection, Sequence
from pathlib import Path

from cluster.agents.git.command import Git, join_nul_terminated
from cluster.agents.workspace.folders import copy_into_workspace
from cluster.agents.workspace.location import IN_CHECKOUT_FOLDER_NAME
from cluster.agents.workspace.private import find_hooks_folder, find_hooks_in_checkout
from cluster.agents.workspace.source import SourceRepository
from cluster.runtime.clock import SystemClock

WORKTREE_INCLUDE_FILE = ".worktreeinclude"
_OWN_EXCLUDE_RULES_MAX = 1_000
"""At most this many copied files get their own exclude rule although another rule ignores them.

Each rule slows git down.
"""


async def copy_hooks(git: Git, source: SourceRepository) -> None:
    """Make git run the same hooks in the workspace as in the source. Changing them there changes none of the user's."""
    folder = find_hooks_folder(source)
    if relative := find_hooks_in_checkout(source):
        if source.has_checkout:  # husky's folder is ignored, so no checkout has it
            untracked = await source.git.read_entries("ls-files", "-z", "--others", "--", f":(literal){relative}")
            await _copy_as_ignored(git, source, untracked)
        return
    is_shared = not folder.is_relative_to(source.git_folder)
    for hook in folder.glob("*" if is_shared else "**/*"):
        if hook.is_file() and hook.suffix != ".sample":
            _copy_hook(hook, git.folder / ".git" / "hooks" / hook.relative_to(folder), git.folder, source, is_shared)


def _copy_hook(hook: Path, copy: Path, workspace: Path, source: SourceRepository, is_shared: bool) -> None:
    """Copy one hook into the workspace.

    Call a script that lives elsewhere in place instead, since it may look for files near itself.
    """
    copy.parent.mkdir(parents=True, exist_ok=True)
    script = hook.resolve()
    if script.is_relative_to(source.top) and not script.is_relative_to(source.git_folder):
        tracked = workspace / script.relative_to(source.top)
        if tracked.is_file():
            copy.symlink_to(tracked)
            return
    if (is_shared or hook.is_symlink()) and os.access(hook, os.X_OK):
        copy.write_bytes(os.fsencode(f'#!/bin/sh\nexec {shlex.quote(str(hook))} "$@"\n'))
        copy.chmod(0o755)
    else:
        shutil.copy(hook, copy)


def build_hook_command(hook: Path, *arguments: str) -> tuple[str, ...]:
    """Build the command that runs a hook.

    It uses a git alias, so that the hook gets the PATH that git gives it, and needs no #! line.
    """
    return "git", "-c", "alias.swoosh-hook=!:; exec", "swoosh-hook", str(hook), *arguments


async def copy_included_files(git: Git, source: SourceRepository) -> None:
    """Copy the ignored files of the user's checkout that match a pattern in its ``.worktreeinclude``."""
    if names := await list_included_files(source):
        await _copy_as_ignored(git, source, names)


async def list_included_files(source: SourceRepository) -> list[str]:
    """Return the ignored files of the user's checkout that are copied into a workspace."""
    return await list_included_files_under(source.git, ())


async def list_included_files_under(git: Git, paths: Sequence[str]) -> list[str]:
    """Return the files matched by ``.worktreeinclude`` that are at or below these paths.

    Without paths, search the whole checkout.
    """
    if not (git.folder / WORKTREE_INCLUDE_FILE).is_file():
        return []
    words = (
        "--others",
        "--ignored",
        f"--exclude-from={WORKTREE_INCLUDE_FILE}",
        "--",
        f":(exclude){IN_CHECKOUT_FOLDER_NAME}",
    )
    named = await git.read_entries("ls-files", "-z", *words, *(f":(literal){path}" for path in paths))
    return await filter_ignored_paths(git, named)


async def _copy_as_ignored(git: Git, source: SourceRepository, names: Sequence[str]) -> None:
    """Copy files from the user's checkout.

    Make git ignore them in the workspace, even if the agent rewrites .gitignore.
    """
    copied, clock = [], SystemClock()
    for name in names:
        if copy_into_workspace(git.folder, name, source.top):
            copied.append(name)
        await clock.sleep(0)  # there may be very many, and heartbeats must go on
    copied.sort(key=lambda name: name.count("/"))  # secrets lie near the top, and packages deep down
    deep = copied[_OWN_EXCLUDE_RULES_MAX:]
    exclude_files(git.folder, sorted(set(copied) - set(await filter_ignored_paths(git, deep))))


def exclude_files(workspace: Path, names: Sequence[str]) -> None:
    """Make git ignore these files of a workspace. Raise OSError as ``exclude_patterns`` does."""
    patterns = (re.sub(r"[\\*?\[ ]", r"\\\g<0>", name).replace("\n", "?") for name in names)
    exclude_patterns(workspace, [f"/{pattern}" for pattern in patterns])


def exclude_patterns(workspace: Path, patterns: Sequence[str]) -> None:
    """Make git ignore the files of a workspace that match these patterns.

    Raises:
        OSError: a command there has replaced git's exclude file with a link, which could lead to one of the user's
            files.
    """
    file = workspace.resolve() / ".git" / "info" / "exclude"
    if file.resolve() != file:
        raise OSError(f"{file} is a link; change the setup command so that it leaves this file in its place")
    with file.open("ab") as rules:
        rules.writelines(os.fsencode(f"\n{pattern}\n") for pattern in patterns)


async def filter_ignored_paths(git: Git, paths: Collection[str]) -> list[str]:
    """Return those of the paths that an ignore rule matches, whether they are tracked or not."""
    if not paths:
        return []
    words = ("check-ignore", "-z", "--stdin", "--no-index")  # with the index, a path in a submodule is an error
    _, listed = await git.run_test(*words, send=join_nul_terminated(f"./{path}" for path in paths))
    return [path.removeprefix("./") for path in listed.split("\0")[:-1]]
