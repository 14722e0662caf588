"""Gives a workspace what a checkout lacks: the user's hooks, and the ignored files that ``.worktreeinclude`` names."""

from __future__ import annotations

import os
import re
import shlex
import shutil
from collections.abc import Collection, Sequence
from pathlib import Path

from cluster.agents.git.command import Git, join_nul_terminated
from cluster.agents.workspace.folders import copy_into
from cluster.agents.workspace.location import IN_CHECKOUT
from cluster.agents.workspace.private import hooks_folder, hooks_in_checkout
from cluster.agents.workspace.source import Source
from cluster.runtime.clock import SystemClock

INCLUDE_FILE = ".worktreeinclude"
_EXCLUDED_MAX = 1_000
"""How many copied files get a rule of their own although another rule ignores them. Each rule slows git down."""


async def copy_hooks(git: Git, source: Source) -> None:
    """Make git run the same hooks in the workspace as in the source. Changing them there changes none of the user's."""
    folder = hooks_folder(source)
    if relative := hooks_in_checkout(source):
        if source.has_checkout:  # husky's folder is ignored, so no checkout has it
            untracked = await source.git.read_entries("ls-files", "-z", "--others", "--", f":(literal){relative}")
            await _copy_as_ignored(git, source, untracked)
        return
    is_shared = not folder.is_relative_to(source.git_folder)
    for hook in folder.glob("*" if is_shared else "**/*"):
        if hook.is_file() and hook.suffix != ".sample":
            _copy_hook(hook, git.folder / ".git" / "hooks" / hook.relative_to(folder), git.folder, source, is_shared)


def _copy_hook(hook: Path, copy: Path, workspace: Path, source: Source, is_shared: bool) -> None:
    """A script that lives elsewhere may look for files near itself, so it is called in its place and not copied."""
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


def hook_command(hook: Path, *arguments: str) -> tuple[str, ...]:
    """The words that run a hook. Through an alias, it gets the PATH that git gives it, and needs no #! line."""
    return "git", "-c", "alias.swoosh-hook=!:; exec", "swoosh-hook", str(hook), *arguments


async def copy_included(git: Git, source: Source) -> None:
    """Copy the ignored files of the user's checkout that match a pattern in its ``.worktreeinclude``."""
    if names := await included_files(source):
        await _copy_as_ignored(git, source, names)


async def included_files(source: Source) -> list[str]:
    """The ignored files of the user's checkout that a workspace gets."""
    return await included_among(source.git, ())


async def included_among(git: Git, paths: Sequence[str]) -> list[str]:
    """Those of the ``included_files`` that are at or below these paths. Without any, the whole checkout is searched."""
    if not (git.folder / INCLUDE_FILE).is_file():
        return []
    words = ("--others", "--ignored", f"--exclude-from={INCLUDE_FILE}", "--", f":(exclude){IN_CHECKOUT}")
    named = await git.read_entries("ls-files", "-z", *words, *(f":(literal){path}" for path in paths))
    return await ignored_among(git, named)


async def _copy_as_ignored(git: Git, source: Source, names: Sequence[str]) -> None:
    """Copy files of the user's checkout. Git ignores them in the workspace, also if the agent rewrites .gitignore."""
    copied, clock = [], SystemClock()
    for name in names:
        if copy_into(git.folder, name, source.top):
            copied.append(name)
        await clock.sleep(0)  # there may be very many, and heartbeats must go on
    copied.sort(key=lambda name: name.count("/"))  # secrets lie near the top, and packages deep down
    deep = copied[_EXCLUDED_MAX:]
    exclude(git.folder, sorted(set(copied) - set(await ignored_among(git, deep))))


def exclude(workspace: Path, names: Sequence[str]) -> None:
    """Have git ignore these files of a workspace. Raises OSError as ``exclude_patterns`` does."""
    patterns = (re.sub(r"[\\*?\[ ]", r"\\\g<0>", name).replace("\n", "?") for name in names)
    exclude_patterns(workspace, [f"/{pattern}" for pattern in patterns])


def exclude_patterns(workspace: Path, patterns: Sequence[str]) -> None:
    """Have git ignore the files of a workspace that fit these patterns.

    Raises:
        OSError: a command there has replaced git's list with a link, which could lead to a file of the user's.
    """
    file = workspace.resolve() / ".git" / "info" / "exclude"
    if file.resolve() != file:
        raise OSError(f"{file} is a link; change the setup command so that it leaves this file in its place")
    with file.open("ab") as rules:
        rules.writelines(os.fsencode(f"\n{pattern}\n") for pattern in patterns)


async def ignored_among(git: Git, paths: Collection[str]) -> list[str]:
    """Those of the paths that a rule ignores, whether they are tracked or not."""
    if not paths:
        return []
    words = ("check-ignore", "-z", "--stdin", "--no-index")  # with the index, a path in a submodule is an error
    _, listed = await git.run_test(*words, send=join_nul_terminated(f"./{path}" for path in paths))
    return [path.removeprefix("./") for path in listed.split("\0")[:-1]]
