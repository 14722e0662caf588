"""Copies files into a workspace, and deletes workspaces."""

import os
import stat
from contextlib import suppress
from pathlib import Path

from cluster.runtime import system
from cluster.runtime.children import ChildProcess, ProcessGroupMode, StopMethod
from cluster.runtime.paths import is_file, is_symlink


def copy_into_workspace(folder: Path, name: str, checkout: Path) -> bool:
    """Copy the file or link ``checkout/name`` to ``folder/name``, by reflink if possible, and return whether it was
    copied.

    Copy nothing if the destination exists already, or if a link in the workspace would lead the copy elsewhere.
    """
    origin = checkout / name
    target = folder / name
    if os.path.lexists(target) or target.resolve() != target or not (is_symlink(origin) or is_file(origin)):
        return False
    try:
        target.parent.mkdir(parents=True, exist_ok=True)
    except FileExistsError, NotADirectoryError:  # the commit has a file in the place of a folder
        return False
    if is_symlink(origin):
        target.symlink_to(_choose_symlink_target(origin, folder, checkout))
        return True
    origin.copy(target, preserve_metadata=True)
    return True


def _choose_symlink_target(link: Path, folder: Path, checkout: Path) -> Path:
    """Return the path to which the workspace's copy of the symbolic ``link`` should point.

    If the link points to a file of the user's checkout, as after `npm link`, the copy points to the same file in the
    workspace.
    """
    place = Path(os.path.normpath(link.parent / link.readlink()))
    real = Path(os.path.realpath(link))
    if place.is_relative_to(checkout) and not link.readlink().is_absolute():
        return link.readlink()
    if real.is_relative_to(checkout) and os.path.exists(own := folder / real.relative_to(checkout)):
        return own
    return place  # ../shared/.env is not beside a workspace


async def copy_tree(origin: str, target: Path) -> None:
    """Copy a file or folder unchanged, by reflink if possible. Use a child process, as ``delete_folders`` does.

    Raises:
        OSError: not everything was copied.
    """
    copied = await ChildProcess(
        (*system.get_copy_tree_command(), "--", origin, target), group=ProcessGroupMode.INHERITED
    ).run()
    if copied.returncode:
        raise OSError(f"{origin} cannot be copied to {target}")


def grant_owner_access(folder: Path, *, files: bool = False) -> None:
    """Give the owning user full access to ``folder`` and all folders below it.

    With ``files``, also give that user read access to all files in them.
    """
    if is_symlink(folder):
        return
    _add_permission_bits(folder, stat.S_IRWXU)
    for place, folders, names in os.walk(folder):
        for name in folders:
            _add_permission_bits(Path(place, name), stat.S_IRWXU)
        for name in names if files else ():
            _add_permission_bits(Path(place, name), stat.S_IRUSR)


def _add_permission_bits(path: Path, bits: int) -> None:
    with suppress(OSError):
        mode = path.lstat().st_mode
        if not stat.S_ISLNK(mode) and mode & bits != bits:
            path.chmod(stat.S_IMODE(mode) | bits)


async def delete_folders(*folders: Path) -> None:
    """Delete folders as far as possible, including read-only parts such as Go's modules.

    Use a child process, because a large folder would keep the event loop from sending heartbeats.
    """
    if await _run_rm_command(folders):
        return
    for folder in folders:
        grant_owner_access(folder)
    await _run_rm_command(folders)


async def _run_rm_command(folders: tuple[Path, ...]) -> bool:
    # It finishes even if this is cancelled, because the next workspace may get the same folder.
    removed = await ChildProcess(("rm", "-rf", "--", *folders)).run(stop=StopMethod.LET_FINISH)
    return removed.returncode == 0


def read_file_start(path: Path, bytes_max: int = 256 << 20) -> bytes:
    """Read the start of the file. Return no bytes unless it is a regular file."""
    with suppress(OSError):
        if is_file(path):
            with path.open("rb") as file:
                return file.read(min(path.stat().st_size, bytes_max))
    return b""
