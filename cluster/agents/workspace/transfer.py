"""Transfers commits and their Git LFS objects from a workspace's private repository into the source repository from
which the workspace was made.
"""

import os
import shlex
import shutil
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from cluster.agents.workspace.private import create
from cluster.agents.workspace.source import SourceRepository
from cluster.git.command import Git, GitError, create_temporary_git_folder
from cluster.runtime.durable import sync_tree_to_disk
from cluster.runtime.paths import exists, is_file
from swoosh.hashing import compute_file_digest, is_hex

_FETCH_SETTINGS = (
    "protocol.version=2",
    "protocol.file.allow=always",
    "core.fsync=committed",
    f"core.hooksPath={os.devnull}",
)
_FETCH_OPTIONS = ("--quiet", "--no-tags", "--no-prune", "--no-write-fetch-head", "--no-auto-gc")
_KNOWN_REF_PREFIXES = ("refs/heads", "refs/tags", "refs/remotes", "refs/swoosh/workspaces")
_ARRIVED = "refs/arrived"
_NO_HEAD = "ref: refs/arrived/none"
_CHUNK_BYTES = 1 << 20


def format_saved_work_ref(task: str, commit: str) -> str:
    """Return the name of the ref that permanently keeps ``commit``, which an attempt at ``task`` has made.

    The ref is not a branch, so git neither lists it with the branches nor pushes it.
    """
    return f"refs/swoosh/saved/{task}/{commit}"


async def transfer_commits(private: Git, source: SourceRepository, refs: Mapping[str, str]) -> None:
    """Fetch commits from the repository ``private`` into ``source``, and point refs of ``source`` to them.

    ``refs`` maps each ref to its commit.

    The sending side of the fetch reads the private repository's settings, so that side runs in the sandbox of
    ``private``.

    Raises:
        GitError, OSError: The transfer failed. Nothing is left half written.
    """
    git_folder = await private.find_git_folder()
    for store in {git_folder / "lfs", private.folder / ".git" / "lfs"}:  # they differ if .git is damaged
        _copy_lfs_objects(store, source.lfs_folder)
    sender = shlex.join((*private.wrapper, "git", "upload-pack"))
    shared = [
        f"core.sharedRepository={value or 'true'}" for value in source.get_setting_values("core.sharedrepository")
    ]
    settings = [word for setting in (*_FETCH_SETTINGS, *shared) for word in ("-c", setting)]
    wanted = "".join(f"+{commit}:{_ARRIVED}/{commit}\n" for commit in dict.fromkeys(refs.values()))
    words = (*_FETCH_OPTIONS, f"--upload-pack={sender}", "--stdin", str(git_folder))
    async with _open_receiving_repository(source) as receiver:
        await receiver(*settings, "fetch", *words, send=wanted, GIT_ALLOW_PROTOCOL="file")
        missing = [commit for commit in refs.values() if not exists(receiver.folder / _ARRIVED / commit)]
    if missing:  # git only warns if it lacks a commit's history
        raise GitError(f"the history of commit {min(missing)} is shallow; run `git fetch --unshallow` in the workspace")
    updates = "".join(f"update {ref} {commit}\n" for ref, commit in refs.items())
    await source.git("-c", "core.fsync=committed", "update-ref", "--stdin", send=updates)


@asynccontextmanager
async def _open_receiving_repository(source: SourceRepository) -> AsyncIterator[Git]:
    """Yield a temporary repository to fetch into.

    It shares the object store of ``source``, but has only the source's branches, tags and workspace refs.

    This speeds up the fetch: a fetch reads every ref several times, and ``source`` has refs for every task that was
    ever done.
    """
    words = ("for-each-ref", "--format=%(refname) %(objectname)", *_KNOWN_REF_PREFIXES)
    refs = {name: held for line in (await source.git(*words)).split("\n") if line for name, held in [line.split(" ")]}
    with create_temporary_git_folder(source.git_folder) as folder:
        create(folder, replace(source, refs=refs, symbolic_refs={}), _NO_HEAD)
        objects = str(source.git_folder / "objects")
        yield Git(folder).with_variables(GIT_DIR=str(folder), GIT_OBJECT_DIRECTORY=objects)


def _copy_lfs_objects(store: Path, target: Path) -> None:
    """Copy the Git LFS objects that the folder ``target`` lacks from the folder ``store``.

    Skip an object whose content does not match the hash in its name.
    """
    for path in store.glob("objects/??/??/*"):
        copy = target / path.relative_to(store)
        if not is_hex(path.name, 64) or exists(copy) or not is_file(path):
            continue
        copy.parent.mkdir(parents=True, exist_ok=True)
        with TemporaryDirectory(dir=target) as temporary:
            draft = Path(shutil.copyfile(path, Path(temporary, path.name)))
            with draft.open("rb") as file:
                is_whole = compute_file_digest(iter(partial(file.read, _CHUNK_BYTES), b"")).endswith(path.name)
            if is_whole:
                sync_tree_to_disk(draft)
                draft.replace(copy)
