"""Turns a description of what a sandbox shows into the mount options of bubblewrap."""

import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum, auto
from pathlib import Path

_LINKS_MAX = 40


class MountAccess(Enum):
    """Says what a sandboxed command can do with a path and everything below it."""

    EMPTY = auto()
    """The command gets its own folder in place of the user's."""
    ABSENT = auto()
    """The command sees an empty folder or file, and cannot write there."""
    READ = auto()
    WRITE = auto()


@dataclass(frozen=True, slots=True)
class Mount:
    """Describes one mount. ``substitute`` is the file or folder that the command sees in place of the real one."""

    access: MountAccess
    substitute: Path | None = None


class MountTable:
    """Collects the mounts of a sandbox. A path's nearest mount decides, and a later mount replaces an earlier one.

    The root has the access ``root``.
    """

    def __init__(self, root: MountAccess) -> None:
        self._mounts = {Path("/"): Mount(root)}
        self._links: dict[Path, str] = {}
        """The links that lead to mounted paths, with their targets."""

    def add(self, path: Path, access: MountAccess, substitute: Path | None = None) -> None:
        """Mount the real path of ``path``, if it exists, and keep the links that lead there."""
        for real in resolve_existing_paths(path):
            if real != real.parent:
                self._mounts[real] = Mount(access, substitute)
            if real != path and access is not MountAccess.ABSENT:
                self._links |= _trace_links(path)

    def show(self, paths: Iterable[Path]) -> None:
        """Let the command read these paths, unless one has a mount of its own or contains an emptied folder."""
        kept = {above for path in self._mounts for above in (path, *path.parents)}
        for path in sorted(filter(os.path.exists, set(paths)), key=lambda each: len(each.parts)):
            real = Path(os.path.realpath(path))
            if real not in kept and not self.is_visible(real):
                self._mounts[real] = Mount(MountAccess.READ)
            if real != path:
                self._links |= _trace_links(path)

    def hide(self, paths: Iterable[Path]) -> None:
        """Hide those of the paths that are still visible."""
        for path in resolve_existing_paths(*paths):
            if self.is_visible(path):
                self.add(path, MountAccess.ABSENT)

    def get_access(self, path: Path) -> MountAccess:
        """Return what the command can do with this real path."""
        return self._mounts[self._find_mount_point(path)].access

    def is_visible(self, path: Path) -> bool:
        """Return whether the command can read what the user has at this real path."""
        return self.get_access(path) in (MountAccess.READ, MountAccess.WRITE)

    def prepare_options(self, empty_file: Path) -> list[str]:
        """Create the links that belong into substitute folders, and return the options for all the rest."""
        options = list[str]()
        last = list[str]()
        for path in sorted(self._mounts, key=lambda each: len(each.parts)):  # a mount covers earlier ones below it
            mount = self._mounts[path]
            source = str(mount.substitute or path)
            if path == path.parent:
                is_open = mount.access is MountAccess.WRITE
                options += ["--dev-bind", "/", "/"] if is_open else ["--ro-bind", "/", "/", "--dev", "/dev"]
                options += ["--proc", "/proc"]
            elif mount.access is MountAccess.READ:
                options += ["--ro-bind-try", source, str(path)]
            elif mount.access is MountAccess.WRITE or mount.substitute:
                options += ["--dev-bind-try" if path.is_relative_to("/dev") else "--bind-try", source, str(path)]
            elif not os.path.isdir(path):
                options += ["--ro-bind", str(empty_file), str(path)]
            else:
                options += ["--tmpfs", str(path)]
                last += ["--remount-ro", str(path)] if mount.access is MountAccess.ABSENT else []
        return [*options, *self._prepare_links(), *last]

    def _prepare_links(self) -> Iterator[str]:
        for link, target in self._links.items():
            if self.is_visible(link):
                continue
            point = self._find_mount_point(link)
            if (folder := self._mounts[point].substitute) is None:
                yield from ("--symlink", target, str(link))
                continue
            place = folder / link.relative_to(point)
            if os.path.realpath(place.parent) == str(place.parent):  # a command may have put a link there
                with suppress(OSError):  # an earlier command has needed it too
                    place.parent.mkdir(parents=True, exist_ok=True)
                    place.symlink_to(target)

    def _find_mount_point(self, path: Path) -> Path:
        while path not in self._mounts:
            path = path.parent
        return path


def _trace_links(path: Path) -> dict[Path, str]:
    """Return each link that is followed on the way to ``path``, with its target."""
    links = dict[Path, str]()
    reached = "/"
    left = list(path.absolute().parts[1:])
    while left and len(links) < _LINKS_MAX:
        step = os.path.normpath(os.path.join(reached, left.pop(0)))
        if os.path.islink(step):
            links[Path(step)] = target = os.readlink(step)
            left[:0] = Path(target).parts
        else:
            reached = step
    return links


def resolve_existing_paths(*paths: Path) -> list[Path]:
    """Return the real path of each of ``paths`` that exists.

    Leave out /dev/null, which is a common value of git settings.
    """
    real = (os.path.realpath(path) for path in paths if os.path.exists(path))
    return [Path(path) for path in real if path != os.devnull]


def is_below_any(path: Path, folders: Iterable[Path]) -> bool:
    """Return whether the path is one of the folders, or lies in one."""
    return any(path.is_relative_to(folder) for folder in folders)
