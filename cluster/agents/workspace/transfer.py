"""Brings commits and their Git LFS objects from a private repository into the one that it was made from."""

from __future__ import annotations

import shlex
import shutil
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from cluster.agents.git.command import Git, GitError
from cluster.agents.workspace.source import Source
from cluster.runtime.durable import sync_tree
from swoosh.hashing import digest_file, is_hex

_SETTINGS = ("protocol.version=2", "protocol.file.allow=always", "core.fsync=committed")
_OPTIONS = ("--quiet", "--no-tags", "--no-prune", "--no-write-fetch-head", "--no-auto-gc")
_CHUNK_BYTES = 1 << 20


def saved_ref(task: str, commit: str) -> str:
    """The ref that keeps a commit of an attempt for good. It is no branch, so it is neither listed nor pushed."""
    return f"refs/swoosh/saved/{task}/{commit}"


async def transfer(private: Git, source: Source, refs: Mapping[str, str]) -> None:
    """Set ``refs``, {ref: commit}, in the source to commits of the private repository.

    The sending side of the fetch reads the private repository's settings, so it runs in the sandbox of ``private``.

    Raises:
        GitError, OSError: something is not there yet. Nothing is half written.
    """
    git_folder = private.folder / await private("rev-parse", "--git-dir")
    for store in {git_folder / "lfs", private.folder / ".git" / "lfs"}:  # they differ if .git is damaged
        _copy_lfs_objects(store, source.lfs_folder)
    sender = shlex.join((*private.wrapper, "git", "upload-pack"))
    settings = [word for setting in _SETTINGS for word in ("-c", setting)]
    wanted = "".join(f"+{commit}:{ref}\n" for ref, commit in refs.items())
    words = (*_OPTIONS, f"--upload-pack={sender}", "--stdin", str(git_folder))
    await source.git(*settings, "fetch", *words, send=wanted, GIT_ALLOW_PROTOCOL="file")
    arrived = await source.git("for-each-ref", "--format=%(objectname)", *refs)
    if missing := set(refs.values()) - set(arrived.split()):  # git only warns if it lacks a commit's history
        raise GitError(f"the history of commit {min(missing)} is shallow; run `git fetch --unshallow` in the workspace")


def _copy_lfs_objects(store: Path, target: Path) -> None:
    """Copy the objects that ``target`` lacks. One whose content does not match its name is left out."""
    for path in store.glob("objects/??/??/*"):
        copy = target / path.relative_to(store)
        if not is_hex(path.name, 64) or copy.exists() or not path.is_file():
            continue
        copy.parent.mkdir(parents=True, exist_ok=True)
        with TemporaryDirectory(dir=target) as temporary:
            draft = Path(shutil.copyfile(path, Path(temporary, path.name)))
            with draft.open("rb") as file:
                is_whole = digest_file(iter(partial(file.read, _CHUNK_BYTES), b"")).endswith(path.name)
            if is_whole:
                sync_tree(draft)
                draft.replace(copy)
