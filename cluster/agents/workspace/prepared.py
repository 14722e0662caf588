"""Keeps what a setup command has made, and copies it into later workspaces.

ROOT/_prepared/KEY/files/       the files, at their places in a workspace
ROOT/_prepared/KEY/about.json   which they are, and which of them name the workspace in which they were made
ROOT/_prepared/KEY.lock         held while the setup runs, so that it runs once

The sandbox hides all this. Files are copied or reflinked, never hard-linked, so no edit in a workspace comes back. Each
copy is compared with what was kept. So a result may be deleted or damaged at any time: the setup then runs again.
"""

import json
import mmap
import os
import stat
from collections.abc import AsyncIterator, Collection, Iterable, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import msgspec

from cluster.agents.workspace.folders import copy_tree, delete_folders
from cluster.runtime.clock import Clock
from cluster.runtime.file_locks import try_lock_file
from cluster.runtime.paths import exists, is_dir, is_symlink
from swoosh.hashing import compute_hex_digest

SETUP_CACHE_FOLDER_NAME = "_prepared"
"""Names the folder that holds cached setup results.

The name is not a valid agent name, so it cannot collide with an agent's folder.
"""
CACHED_SETUP_RESULTS_MAX = 6
"""Is the number of setup results that are cached for one repository. The least recently used results are deleted
first.
"""
_FILES = "files"
_ABOUT = "about.json"
_LOCK_POLL_SECONDS = 0.1
_BINARY_CHECK_BYTES = 8_000
"""Is the number of bytes at the start of a file that are examined to tell text from binary data.

As in git, a file counts as text if these bytes contain no zero byte.
"""
_ROOT_SUFFIX_CHARS = 6

FileStatsByPath = Mapping[str, tuple[int, int, int]]
"""Maps each path to its mode, size and modification time. The size and time are 0 for anything but a regular file."""


@dataclass(frozen=True, slots=True)
class _CachedSetupResult:
    """Describes a setup result that can be copied.

    Attributes:
        entries: the files and folders that the setup has created, without their contents.
        replaced: the inputs that it has rewritten, such as an outdated lock file.
        place: the end of its workspace's path.
        naming: the text files and links that contain ``place``.
        outside: the targets of its links outside the workspace, such as an interpreter.
        digest: the digest of the modes, sizes and times of all its files.
    """

    entries: tuple[str, ...]
    replaced: tuple[str, ...]
    place: str
    naming: tuple[str, ...]
    outside: tuple[str, ...]
    digest: str


@dataclass(frozen=True, slots=True)
class _CacheMetadata:
    """Holds the content of a cache entry's about.json. ``kept`` is None for a setup whose result cannot be copied."""

    kept: _CachedSetupResult | None


class SetupCacheEntry:
    """Stores and restores the cached result of a setup command, identified by ``key``, for one workspace.

    All workspaces that share the cached result are below the folder ``anchor``.
    """

    def __init__(self, root: Path, key: str, workspace: Path, anchor: Path, clock: Clock) -> None:
        self._folder = root / SETUP_CACHE_FOLDER_NAME / key
        self._workspace = workspace
        self._clock = clock
        # The end of the path has no character that a script, a URL or JSON would escape.
        self._place = f"{anchor.name[-_ROOT_SUFFIX_CHARS:]}/{workspace.relative_to(anchor)}"

    @property
    def is_uncacheable(self) -> bool:
        """Return whether an earlier run has shown that this setup's result cannot be copied."""
        return self._read_metadata() == _CacheMetadata(None)

    @property
    def has_result(self) -> bool:
        """Return whether a result is cached."""
        return (about := self._read_metadata()) is not None and about.kept is not None

    async def discard_if_outdated(self, folders: Collection[str]) -> None:
        """Stop using the cached result if the setup has just installed files with other names into ``folders``.

        The key has then missed an input, or a package without a fixed version has a new release.
        """
        with suppress(OSError):
            cached, new = [
                await self._stat_recursively(top, folders) for top in (self._folder / _FILES, self._workspace)
            ]
            if any("__pycache__" not in name for name in cached.keys() ^ new.keys()):
                (self._folder / _ABOUT).unlink()

    @asynccontextmanager
    async def acquire_lock(self, seconds: float) -> AsyncIterator[bool]:
        """Acquire the lock on this setup cache entry, waiting up to ``seconds`` for another run of the same setup
        command to finish.

        Yield whether the lock was acquired.
        """
        deadline = self._clock.monotonic() + seconds
        while (lock := try_lock_file(self._folder.with_suffix(".lock"))) is None and self._clock.monotonic() < deadline:
            await self._clock.sleep(_LOCK_POLL_SECONDS)
        try:
            yield lock is not None
        finally:
            if lock is not None:
                os.close(lock)

    async def restore_into_workspace(self) -> bool:
        """Copy the cached setup result into the workspace, and return whether that succeeded.

        Return False if no result is cached, or if the result is damaged or does not fit into this workspace.
        """
        about = self._read_metadata()
        if about is None or (kept := about.kept) is None or not self._can_restore_result(kept):
            return False
        originals = {name: (self._workspace / name).read_bytes() for name in kept.replaced}
        with suppress(OSError):
            os.utime(self._folder)
            await copy_tree(f"{self._folder / _FILES}/.", self._workspace)
            if (
                _hash_file_stats(await self._stat_recursively(self._workspace, (*kept.entries, *kept.replaced)))
                == kept.digest
            ):
                for name in kept.naming:
                    _rewrite_workspace_path(self._workspace / name, kept.place, self._place)
                return True
        await delete_folders(*(self._workspace / name for name in kept.entries))
        for name, content in originals.items():
            (self._workspace / name).write_bytes(content)
        return False

    async def stat_workspace_files(self) -> FileStatsByPath:
        """Return the mode, size and time of all files in the workspace, for ``store_result``."""
        return await self._stat_recursively(self._workspace, {*os.listdir(self._workspace)} - {".git"})

    async def store_result(self, before: FileStatsByPath, inputs: Collection[str], folders: Collection[str]) -> None:
        """Cache the files that the setup command has created since the file listing ``before`` was made.

        Call this method while holding the entry's lock. If caching fails, the only consequence is that the setup
        command runs again.

        ``folders`` are the folders that the setup command is expected to create. If any is missing, the result is
        marked as uncacheable, because the packages may have been installed outside the workspace.
        """
        draft = self._folder.with_suffix(".draft")
        try:
            with suppress(OSError):
                await delete_folders(draft, self._folder)
                (draft / _FILES).mkdir(parents=True)
                is_here = all(is_dir(self._workspace / name) for name in folders)
                if (kept := await self._copy_setup_output(before, inputs, draft / _FILES) if is_here else None) is None:
                    await delete_folders(draft / _FILES)
                (draft / _ABOUT).write_text(json.dumps(msgspec.to_builtins(_CacheMetadata(kept))))
                draft.rename(self._folder)
                await self._evict_old_results()
        finally:
            if exists(draft):
                await delete_folders(draft)

    async def _copy_setup_output(
        self, before: FileStatsByPath, inputs: Collection[str], copy: Path
    ) -> _CachedSetupResult | None:
        """Copy the files that the setup command has written into the folder ``copy``, and return their description.

        Return None if the command changed a file that the cache key does not cover, or created a file that cannot be
        moved to another workspace.
        """
        after = await self.stat_workspace_files()
        changed = sorted(name for name, stamp in before.items() if after.get(name) != stamp)
        if not all(name in inputs and name in after and stat.S_ISREG(after[name][0]) for name in changed):
            return None
        new = (name for name in after.keys() - before.keys() if "/" not in name or os.path.dirname(name) in before)
        entries = sorted(name for name in new if os.path.basename(name) != "__pycache__")
        for name in (*entries, *changed):
            (copy / name).parent.mkdir(parents=True, exist_ok=True)
            await copy_tree(str(self._workspace / name), copy / name)
        stamps = await self._stat_recursively(copy, (*entries, *changed))
        place = os.fsencode(self._place)
        naming = list[str]()
        outside = set[str]()
        for name, (mode, size, _) in stamps.items():
            if stat.S_ISLNK(mode):
                if self._place in (target := os.readlink(copy / name)):
                    naming.append(name)
                elif os.path.isabs(target) and os.path.exists(target):
                    outside.add(target)
            elif size and not name.endswith(".pyc"):  # Python corrects the path in those as it loads them
                with open(copy / name, "rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as content:
                    if content.find(place) >= 0:
                        if b"\0" in content[:_BINARY_CHECK_BYTES]:
                            return None
                        naming.append(name)
                await self._clock.sleep(0)
        return _CachedSetupResult(
            tuple(entries), tuple(changed), self._place, tuple(naming), tuple(sorted(outside)), _hash_file_stats(stamps)
        )

    def _read_metadata(self) -> _CacheMetadata | None:
        try:
            return msgspec.convert(json.loads((self._folder / _ABOUT).read_bytes()), _CacheMetadata)
        except OSError, ValueError:
            return None

    def _can_restore_result(self, kept: _CachedSetupResult) -> bool:
        """Return whether the cached setup result ``kept`` can be copied into the workspace.

        It cannot if an existing file is in the way, or if a link would lead the copy out of the workspace. It also
        cannot if the result links to a missing file outside the workspace.
        """
        paths = [self._workspace / name for name in (*kept.entries, *kept.replaced)]
        return (
            all(path.resolve() == path and is_dir(path.parent) for path in paths)
            and not any(os.path.lexists(self._workspace / name) for name in kept.entries)
            and all(map(os.path.exists, kept.outside))
        )

    async def _stat_recursively(self, top: Path, names: Iterable[str]) -> FileStatsByPath:
        stamps = dict[str, tuple[int, int, int]]()
        waiting = list(names)
        while waiting:
            name = waiting.pop()
            about = os.lstat(f"{top}/{name}")
            is_file = stat.S_ISREG(about.st_mode)
            stamps[name] = (about.st_mode, about.st_size, about.st_mtime_ns) if is_file else (about.st_mode, 0, 0)
            if stat.S_ISDIR(about.st_mode):
                waiting += [f"{name}/{each}" for each in os.listdir(f"{top}/{name}")]
            if len(stamps) % 1_000 == 0:  # there may be very many, and heartbeats must go on
                await self._clock.sleep(0)
        return stamps

    async def _evict_old_results(self) -> None:
        """Delete the least recently used setup results from the cache, and any results that a killed process has
        left half written.
        """
        store = self._folder.parent
        results = sorted((each for each in store.iterdir() if not each.suffix), key=os.path.getmtime, reverse=True)
        wanted = {each.name for each in results[:CACHED_SETUP_RESULTS_MAX]}
        for key in {each.stem for each in store.iterdir()} - wanted:
            if (lock := try_lock_file(store / f"{key}.lock")) is not None:
                try:
                    await delete_folders(*store.glob(f"{key}*"))
                finally:
                    os.close(lock)


def _hash_file_stats(stamps: FileStatsByPath) -> str:
    return compute_hex_digest("prepared", ascii(sorted(stamps.items())).encode())


def _rewrite_workspace_path(path: Path, old: str, new: str) -> None:
    """Replace the workspace path ``old`` with ``new`` in a file's content or a link's target.

    The scripts of a virtual environment and editable packages contain such paths.
    """
    if is_symlink(path):
        target = os.readlink(path)
        path.unlink()
        path.symlink_to(target.replace(old, new))
        return
    content = path.read_bytes()
    about = path.stat()
    path.unlink()  # it may be read-only, or share its content with another file
    path.write_bytes(content.replace(os.fsencode(old), os.fsencode(new)))
    path.chmod(stat.S_IMODE(about.st_mode))
    os.utime(path, ns=(about.st_atime_ns, about.st_mtime_ns))
    for compiled in (path.parent / "__pycache__").glob(f"{path.stem}.*.pyc") if path.suffix == ".py" else ():
        compiled.unlink()
