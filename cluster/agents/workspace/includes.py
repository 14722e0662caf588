"""Gives a workspace what a checkout lacks: the user's hooks, and the ignored files that ``.worktreeinclude`` names."""

from __future__ import annotations

import os
import re
import shlex
import shutil
from collections.abc import Sequence
from pathlib import Path

from cluster.agents.git.command import Git, GitError, zero_ended
from cluster.agents.workspace.folders import copy_into
from cluster.agents.workspace.location import IN_CHECKOUT
from cluster.agents.workspace.private import hooks_folder, hooks_in_checkout
from cluster.agents.workspace.source import Source
from cluster.runtime.clock import SystemClock

INCLUDE_FILE = ".worktreeinclude"


async def copy_hooks(git: Git, source: Source) -> None:
    """Make git run the same hooks in the workspace as in the source. Changing them there changes none of the user's."""
    folder = hooks_folder(source)
    if relative := hooks_in_checkout(source):
        if source.has_checkout:  # husky's folder is ignored, so no checkout has it
            untracked = await source.git.entries("ls-files", "-z", "--others", "--", f":(literal){relative}")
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


async def copy_included(git: Git, source: Source) -> None:
    """Copy the ignored files of the user's checkout that match a pattern in its ``.worktreeinclude``."""
    if not (source.top / INCLUDE_FILE).is_file():
        return
    words = ("--others", "--ignored", f"--exclude-from={INCLUDE_FILE}", "--", f":(exclude){IN_CHECKOUT}")
    named = await source.git.entries("ls-files", "-z", *words)
    await _copy_as_ignored(git, source, await _ignored(source.git, named))


async def _copy_as_ignored(git: Git, source: Source, names: Sequence[str]) -> None:
    """Copy files of the user's checkout. Git ignores them in the workspace, whatever its ``.gitignore`` says."""
    copied, clock = [], SystemClock()
    for name in names:
        if copy_into(git.folder, name, source.top / name):
            copied.append(name)
        await clock.sleep(0)  # there may be very many, and heartbeats must go on
    visible = sorted(set(copied) - set(await _ignored(git, copied)))
    patterns = (re.sub(r"[\\*?\[ ]", r"\\\g<0>", name).replace("\n", "?") for name in visible)
    with (git.folder / ".git" / "info" / "exclude").open("ab") as exclude:
        exclude.writelines(os.fsencode(f"\n/{pattern}\n") for pattern in patterns)


async def _ignored(git: Git, names: Sequence[str]) -> list[str]:
    if not names:
        return []
    try:
        return await git.entries("check-ignore", "-z", "--stdin", send=zero_ended(names))
    except GitError:  # it fails if none is ignored
        return []
