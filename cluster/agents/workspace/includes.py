"""Gives a workspace the files that a fresh git checkout lacks: the user's git hooks, and the ignored files that
``.worktreeinclude`` names.
"""

import os
import re
import shlex
import shutil
from collections.abc import Collection, Sequence
from pathlib import Path

from cluster.agents.workspace.folders import copy_into_workspace
from cluster.agents.workspace.location import IN_CHECKOUT_WORKSPACES_FOLDER
from cluster.agents.workspace.private import find_hooks_folder, find_hooks_folder_in_checkout
from cluster.agents.workspace.source import SourceRepository
from cluster.git.command import Git, join_nul_terminated
from cluster.runtime.clock import SystemClock
from cluster.runtime.paths import is_file, is_symlink

WORKTREE_INCLUDE_FILE = ".worktreeinclude"
_REDUNDANT_EXCLUDE_RULES_MAX = 1_000
"""Limits the number of redundant git exclude rules in a workspace.

A rule for a copied file is redundant if another rule already ignores that file. Each additional rule slows git down.
"""


async def copy_git_hooks(git: Git, source: SourceRepository) -> None:
    """Make git run the same hooks in the workspace as in the user's repository ``source``.

    Editing the workspace's hooks does not change the user's hooks.
    """
    folder = find_hooks_folder(source)
    if relative := find_hooks_folder_in_checkout(source):
        if source.has_checkout:  # husky's folder is ignored, so no checkout has it
            untracked = await source.git.read_nul_terminated_entries(
                "ls-files", "-z", "--others", "--", f":(literal){relative}"
            )
            await _copy_and_git_ignore_files(git, source, untracked)
        return
    is_shared = not folder.is_relative_to(source.git_folder)
    for hook in folder.glob("*" if is_shared else "**/*"):
        if is_file(hook) and hook.suffix != ".sample":
            _copy_hook(hook, git.folder / ".git" / "hooks" / hook.relative_to(folder), git.folder, source, is_shared)


def _copy_hook(hook: Path, copy: Path, workspace: Path, source: SourceRepository, is_shared: bool) -> None:
    """Copy one git hook into the workspace.

    If the hook's script is in a shared folder or is linked from elsewhere, write a wrapper that calls the original
    instead, since the script may look for files near itself.
    """
    copy.parent.mkdir(parents=True, exist_ok=True)
    script = hook.resolve()
    if script.is_relative_to(source.top) and not script.is_relative_to(source.git_folder):
        tracked = workspace / script.relative_to(source.top)
        if is_file(tracked):
            copy.symlink_to(tracked)
            return
    if (is_shared or is_symlink(hook)) and os.access(hook, os.X_OK):
        copy.write_bytes(os.fsencode(f'#!/bin/sh\nexec {shlex.quote(str(hook))} "$@"\n'))
        copy.chmod(0o755)
    else:
        shutil.copy(hook, copy)


def build_hook_command(hook: Path, *arguments: str) -> tuple[str, ...]:
    """Build the command that runs a git hook.

    The command uses a git alias, so that the hook gets the same PATH as when git runs it, and needs no #! line.
    """
    return "git", "-c", "alias.swoosh-hook=!:; exec", "swoosh-hook", str(hook), *arguments


async def copy_worktreeinclude_files(git: Git, source: SourceRepository) -> list[str]:
    """Copy the ignored files of the user's checkout that match a pattern in its ``.worktreeinclude``, and list them."""
    names = await list_worktreeinclude_files(source)
    return await _copy_and_git_ignore_files(git, source, names) if names else []


async def list_worktreeinclude_files(source: SourceRepository) -> list[str]:
    """Return the ignored files of the user's checkout that ``.worktreeinclude`` selects for copying into a
    workspace.
    """
    return await list_worktreeinclude_files_under(source.git, ())


async def list_worktreeinclude_files_under(git: Git, paths: Sequence[str]) -> list[str]:
    """Return the files matched by ``.worktreeinclude`` that are at or below these paths.

    Without paths, search the whole checkout.
    """
    if not is_file(git.folder / WORKTREE_INCLUDE_FILE):
        return []
    words = (
        "--others",
        "--ignored",
        f"--exclude-from={WORKTREE_INCLUDE_FILE}",
        "--",
        f":(exclude){IN_CHECKOUT_WORKSPACES_FOLDER}",
    )
    named = await git.read_nul_terminated_entries("ls-files", "-z", *words, *(f":(literal){path}" for path in paths))
    return await select_git_ignored_paths(git, named)


async def _copy_and_git_ignore_files(git: Git, source: SourceRepository, names: Sequence[str]) -> list[str]:
    """Copy the files ``names`` from the user's checkout into the workspace, and return those that were copied.

    Make git ignore the copies, even if the agent rewrites .gitignore.
    """
    copied = []
    clock = SystemClock()
    for name in names:
        if copy_into_workspace(git.folder, name, source.top):
            copied.append(name)
        await clock.sleep(0)  # there may be very many, and heartbeats must go on
    copied.sort(key=lambda name: name.count("/"))  # secrets lie near the top, and packages deep down
    deep = copied[_REDUNDANT_EXCLUDE_RULES_MAX:]
    exclude_files_from_git(git.folder, sorted(set(copied) - set(await select_git_ignored_paths(git, deep))))
    return copied


def exclude_files_from_git(workspace: Path, names: Sequence[str]) -> None:
    """Make git ignore the files ``names`` in ``workspace``.

    Raise OSError if git's exclude file has been replaced with a link.
    """
    patterns = (re.sub(r"[\\*?\[ ]", r"\\\g<0>", name).replace("\n", "?") for name in names)
    add_git_exclude_patterns(workspace, [f"/{pattern}" for pattern in patterns])


def add_git_exclude_patterns(workspace: Path, patterns: Sequence[str]) -> None:
    """Make git ignore the files in ``workspace`` that match ``patterns``.

    Raises:
        OSError: A command has replaced git's exclude file with a link, which could lead to one of the user's files.
    """
    file = workspace.resolve() / ".git" / "info" / "exclude"
    if file.resolve() != file:
        raise OSError(f"{file} is a link; change the setup command so that it leaves this file in its place")
    with file.open("ab") as rules:
        rules.writelines(os.fsencode(f"\n{pattern}\n") for pattern in patterns)


async def select_git_ignored_paths(git: Git, paths: Collection[str]) -> list[str]:
    """Return the ``paths`` that a git ignore rule matches, whether git tracks them or not."""
    if not paths:
        return []
    words = ("check-ignore", "-z", "--stdin", "--no-index")  # with the index, a path in a submodule is an error
    _, listed = await git.run_yes_no_command(*words, send=join_nul_terminated(f"./{path}" for path in paths))
    return [path.removeprefix("./") for path in listed.split("\0")[:-1]]
