"""Git does what it is asked for, although others work in the same repository."""

import asyncio
import os
import signal
from pathlib import Path

import pytest

from cluster.git.command import TIMEOUT_SECONDS_BY_COMMAND, GitError, build_author_variables, run_git_in_folder
from cluster.runtime.together import cancel_and_wait
from tests.helpers.common.gits import Repository


def stand_in(folder: Path, script: str) -> Path:
    """A program named git that others would find first."""
    path = folder / "bin" / "git"
    path.parent.mkdir()
    path.write_text(f"#!/bin/sh\n{script}")
    path.chmod(0o755)
    return path.parent


async def test_a_worktree_that_another_process_is_just_making_does_no_harm(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    refuses = "echo 'fatal: failed to read worktrees/t26.1/commondir: Success' >&2; exit 128"
    monkeypatch.setenv("PATH", f"{stand_in(tmp_path, f'test -e again && exec echo fine; touch again; {refuses}')}:/bin")
    assert await run_git_in_folder(tmp_path, "worktree", "list") == "fine"
    (tmp_path / "bin" / "git").write_text(f"#!/bin/sh\n{refuses}")
    with pytest.raises(GitError, match="failed to read worktrees"):
        await run_git_in_folder(tmp_path, "worktree", "list")


async def test_a_full_disk_is_named_although_git_cannot_write_its_message(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", f"{stand_in(tmp_path, 'exit 128')}:/bin")
    monkeypatch.setattr(os, "fstatvfs", lambda _: os.statvfs_result([0] * 10))
    with pytest.raises(GitError, match=r"git status: the disk of /.* is full; free some disk space"):
        await run_git_in_folder(tmp_path, "status")


async def test_git_takes_no_repository_around_the_folder_and_none_of_a_hook(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    atlas = Repository(tmp_path / "atlas")
    other = Repository(tmp_path / "other")
    (atlas.path / "folder").mkdir()
    with pytest.raises(GitError, match="not a git repository"):
        await run_git_in_folder(atlas.path / "folder", "status")
    for name, value in {"GIT_DIR": ".git", "GIT_WORK_TREE": ".", "GIT_INDEX_FILE": ".git/index"}.items():
        monkeypatch.setenv(name, str(other.path / value))
    assert await run_git_in_folder(atlas.path, "rev-parse", "--show-toplevel") == str(atlas.path)


async def test_git_works_where_bare_repositories_are_not_trusted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    atlas = Repository(tmp_path / "atlas")
    (tmp_path / "settings").write_text("[safe]\nbareRepository = explicit\n")
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", str(tmp_path / "settings"))
    assert await run_git_in_folder(atlas.path / ".git", "branch", "--show-current") == "main"


async def test_a_program_that_a_hook_leaves_running_keeps_nobody_waiting(tmp_path: Path) -> None:
    atlas = Repository(tmp_path / "atlas")
    atlas.hook("sleep 300 & echo $! > left; printf 'caf\\303\\251 %s' \"$(locale charmap)\" >&2; exit 1")
    with pytest.raises(GitError, match="café UTF-8"):
        await run_git_in_folder(atlas.path, "commit", "--allow-empty", "-m", "x", **build_author_variables("ada"))
    os.kill(int((atlas.path / "left").read_text()), signal.SIGKILL)


async def test_a_hook_that_hangs_is_stopped(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(TIMEOUT_SECONDS_BY_COMMAND, "commit", 0.2)
    atlas = Repository(tmp_path / "atlas")
    atlas.hook("exec sleep 300")
    with pytest.raises(GitError, match="git commit was stopped"):
        await run_git_in_folder(atlas.path, "commit", "--allow-empty", "-m", "x", **build_author_variables("ada"))


async def test_a_cancelled_command_stops_its_hooks(tmp_path: Path) -> None:
    atlas = Repository(tmp_path / "atlas")
    atlas.hook("trap 'touch told; exit 1' TERM\ntouch begun\nwhile :; do sleep 0.02; done")
    committing = asyncio.ensure_future(
        run_git_in_folder(atlas.path, "commit", "--allow-empty", "-m", "x", **build_author_variables("ada"))
    )
    await appears(atlas.path / "begun")
    await cancel_and_wait([committing])
    await appears(atlas.path / "told")


async def appears(path: Path) -> None:
    while not path.exists():
        await asyncio.sleep(0.01)
