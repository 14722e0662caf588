"""Keeps what a setup command has made, and copies it into later workspaces.

ROOT/_prepared/KEY/files/       the files, at their places in a workspace
ROOT/_prepared/KEY/about.json   which they are, and which of them name the workspace in which they were made
ROOT/_prepared/KEY.lock         held while the setup runs, so that it runs once

The sandbox hides all this. Files are copied or reflinked, never hard-linked, so no edit in a workspace comes back. Each
copy is compared with what was kept. So a result may be deleted or damaged at any time: the setup then runs again.
"""

from __future__ import annotations

import json
import mmap
import os
import stat
from collections.abc import AsyncIterator, Collection, Iterable, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import msgspec

from cluster.agents.names import try_lock
from cluster.agents.workspace.folders import copy_tree, delete
from cluster.runtime.clock import Clock
from swoosh.hashing import digest_hex

FOLDER = "_prepared"
"""No agent can have this name."""
RESULTS_MAX = 6
"""How many results are kept for one repository. Those that were used longest ago go first."""
_FILES, _ABOUT = "files", "about.json"
_LOOK_SECONDS = 0.1
_TEXT_BYTES = 8_000
"""A file without a zero byte among so many is text, as for git."""
_ROOT_CHARS = 6

Stamps = Mapping[str, tuple[int, int, int]]
"""{path: (mode, size, time of the last change)}. Only a regular file has the last two."""


@dataclass(frozen=True, slots=True)
class _Kept:
    """A result that can be copied.

    Attributes:
        entries: the files and folders that the setup has made, without what is in them.
        replaced: the inputs that it has rewritten, such as an outdated lock file.
        place: how the path of its workspace ends.
        naming: the text files and links that contain ``place``.
        outside: what its links lead to outside of the workspace, such as an interpreter.
        digest: that of the stamps of all its files.
    """

    entries: tuple[str, ...]
    replaced: tuple[str, ...]
    place: str
    naming: tuple[str, ...]
    outside: tuple[str, ...]
    digest: str


@dataclass(frozen=True, slots=True)
class _About:
    """``kept`` is None for a setup whose result cannot be copied."""

    kept: _Kept | None


class Prepared:
    """The result with this ``key``, for one workspace. All workspaces that use it lie below ``anchor``."""

    def __init__(self, root: Path, key: str, workspace: Path, anchor: Path, clock: Clock) -> None:
        self._folder, self._workspace, self._clock = root / FOLDER / key, workspace, clock
        # The end of the path has no character that a script, a URL or JSON would escape.
        self._place = f"{anchor.name[-_ROOT_CHARS:]}/{workspace.relative_to(anchor)}"

    @property
    def cannot_be_kept(self) -> bool:
        """Whether an earlier run has shown that."""
        return self._about() == _About(None)

    @asynccontextmanager
    async def turn(self, seconds: float) -> AsyncIterator[bool]:
        """Wait for another run of this setup, but no longer than ``seconds``. Yields whether the wait has ended."""
        deadline = self._clock.monotonic() + seconds
        while (lock := try_lock(self._folder.with_suffix(".lock"))) is None and self._clock.monotonic() < deadline:
            await self._clock.sleep(_LOOK_SECONDS)
        try:
            yield lock is not None
        finally:
            if lock is not None:
                os.close(lock)

    async def restore(self) -> bool:
        """Copy the result into the workspace. False if there is none, or it is damaged or does not fit."""
        about = self._about()
        if about is None or (kept := about.kept) is None or not self._fits(kept):
            return False
        originals = {name: (self._workspace / name).read_bytes() for name in kept.replaced}
        with suppress(OSError):
            os.utime(self._folder)
            await copy_tree(f"{self._folder / _FILES}/.", self._workspace)
            if _digest(await self._stamps(self._workspace, (*kept.entries, *kept.replaced))) == kept.digest:
                for name in kept.naming:
                    _relocate(self._workspace / name, kept.place, self._place)
                return True
        await delete(*(self._workspace / name for name in kept.entries))
        for name, content in originals.items():
            (self._workspace / name).write_bytes(content)
        return False

    async def stamps(self) -> Stamps:
        """Those of all files in the workspace, for ``keep``."""
        return await self._stamps(self._workspace, {*os.listdir(self._workspace)} - {".git"})

    async def keep(self, before: Stamps, inputs: Collection[str], folders: Collection[str]) -> None:
        """Keep what has been made since ``before``. Call it during a turn. If it fails, the setup only runs again.

        Without its ``folders``, the setup may have installed somewhere else, so that a copy would lack the packages.
        """
        draft = self._folder.with_suffix(".draft")
        try:
            with suppress(OSError):
                await delete(draft, self._folder)
                (draft / _FILES).mkdir(parents=True)
                is_here = all((self._workspace / name).is_dir() for name in folders)
                if (kept := await self._copy(before, inputs, draft / _FILES) if is_here else None) is None:
                    await delete(draft / _FILES)
                (draft / _ABOUT).write_text(json.dumps(msgspec.to_builtins(_About(kept))))
                draft.rename(self._folder)
                await self._delete_old()
        finally:
            if draft.exists():
                await delete(draft)

    async def _copy(self, before: Stamps, inputs: Collection[str], copy: Path) -> _Kept | None:
        """None if the setup has changed a file that the key does not cover, or has made one that cannot be moved."""
        after = await self.stamps()
        changed = sorted(name for name, stamp in before.items() if after.get(name) != stamp)
        if not all(name in inputs and name in after and stat.S_ISREG(after[name][0]) for name in changed):
            return None
        new = (name for name in after.keys() - before.keys() if "/" not in name or os.path.dirname(name) in before)
        entries = sorted(name for name in new if os.path.basename(name) != "__pycache__")
        for name in (*entries, *changed):
            (copy / name).parent.mkdir(parents=True, exist_ok=True)
            await copy_tree(str(self._workspace / name), copy / name)
        stamps, place = await self._stamps(copy, (*entries, *changed)), os.fsencode(self._place)
        naming, outside = list[str](), set[str]()
        for name, (mode, size, _) in stamps.items():
            if stat.S_ISLNK(mode):
                if self._place in (target := os.readlink(copy / name)):
                    naming.append(name)
                elif os.path.isabs(target) and os.path.exists(target):
                    outside.add(target)
            elif size and not name.endswith(".pyc"):  # Python corrects the path in those as it loads them
                with open(copy / name, "rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as content:
                    if content.find(place) >= 0:
                        if b"\0" in content[:_TEXT_BYTES]:
                            return None
                        naming.append(name)
                await self._clock.sleep(0)
        return _Kept(
            tuple(entries), tuple(changed), self._place, tuple(naming), tuple(sorted(outside)), _digest(stamps)
        )

    def _about(self) -> _About | None:
        try:
            return msgspec.convert(json.loads((self._folder / _ABOUT).read_bytes()), _About)
        except (OSError, ValueError):
            return None

    def _fits(self, kept: _Kept) -> bool:
        """Whether nothing is in the way, and no link would lead the copy out of the workspace."""
        paths = [self._workspace / name for name in (*kept.entries, *kept.replaced)]
        return (
            all(path.resolve() == path and path.parent.is_dir() for path in paths)
            and not any(os.path.lexists(self._workspace / name) for name in kept.entries)
            and all(map(os.path.exists, kept.outside))
        )

    async def _stamps(self, top: Path, names: Iterable[str]) -> Stamps:
        stamps, waiting = dict[str, tuple[int, int, int]](), list(names)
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

    async def _delete_old(self) -> None:
        """Also delete what a killed process has left half written."""
        store = self._folder.parent
        results = sorted((each for each in store.iterdir() if not each.suffix), key=os.path.getmtime, reverse=True)
        wanted = {each.name for each in results[:RESULTS_MAX]}
        for key in {each.stem for each in store.iterdir()} - wanted:
            if (lock := try_lock(store / f"{key}.lock")) is not None:
                try:
                    await delete(*store.glob(f"{key}*"))
                finally:
                    os.close(lock)


def _digest(stamps: Stamps) -> str:
    return digest_hex("prepared", ascii(sorted(stamps.items())).encode())


def _relocate(path: Path, old: str, new: str) -> None:
    """Make a file or link name this workspace, as the scripts of a virtual environment and editable packages must."""
    if path.is_symlink():
        target = os.readlink(path)
        path.unlink()
        path.symlink_to(target.replace(old, new))
        return
    content, about = path.read_bytes(), path.stat()
    path.unlink()  # it may be read-only, or share its content with another file
    path.write_bytes(content.replace(os.fsencode(old), os.fsencode(new)))
    path.chmod(stat.S_IMODE(about.st_mode))
    os.utime(path, ns=(about.st_atime_ns, about.st_mtime_ns))
    for compiled in (path.parent / "__pycache__").glob(f"{path.stem}.*.pyc") if path.suffix == ".py" else ():
        compiled.unlink()
