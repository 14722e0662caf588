"""Tells whether files exist, and never takes a file that cannot be read for a missing one.

The methods of ``Path`` hide errors such as "Permission denied" or a failing disk, as ``exists`` and ``glob`` do.
A caller would then create the file anew, or delete what depends on it. These functions raise OSError instead. Where an
unreadable file is as good as none, use ``os.path``.
"""

import errno
import stat
from collections.abc import Callable
from fnmatch import fnmatchcase
from pathlib import Path

USER_FILE_BYTES_MAX = 16 << 20
_MISSING = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.ENAMETOOLONG)


def exists(path: Path) -> bool:
    """Return whether anything is at ``path``, or at the place that it links to."""
    return _has_mode(path, lambda _: True)


def is_file(path: Path) -> bool:
    """Return whether ``path`` is a regular file, or a link to one."""
    return _has_mode(path, stat.S_ISREG)


def is_dir(path: Path) -> bool:
    """Return whether ``path`` is a directory, or a link to one."""
    return _has_mode(path, stat.S_ISDIR)


def is_symlink(path: Path) -> bool:
    """Return whether ``path`` is a symbolic link, even a broken one."""
    return _has_mode(path, stat.S_ISLNK, follow_symlinks=False)


def glob(directory: Path, pattern: str) -> list[Path]:
    """List the paths below ``directory`` that match a pattern without ``**``. A missing directory has none."""
    first, _, rest = pattern.partition("/")
    try:
        matches = [path for path in directory.iterdir() if fnmatchcase(path.name, first)]
    except OSError as error:
        if error.errno not in _MISSING:
            raise
        return []
    return [path for match in matches for path in glob(match, rest)] if rest else matches


def _has_mode(path: Path, test: Callable[[int], bool], *, follow_symlinks: bool = True) -> bool:
    try:
        return test(path.stat(follow_symlinks=follow_symlinks).st_mode)
    except OSError as error:
        if error.errno not in _MISSING:
            raise
        return False
    except ValueError:  # no file can have this name, for example because it contains a null byte
        return False


def read_user_bytes(path: Path) -> bytes:
    """Read a file that a user has named. Raise OSError if it is too large to be meant, or endless like a device."""
    with path.open("rb") as file:
        data = file.read(USER_FILE_BYTES_MAX + 1)
    if len(data) > USER_FILE_BYTES_MAX:
        raise OSError(errno.EFBIG, f"it has more than {USER_FILE_BYTES_MAX >> 20} MiB; name another file", str(path))
    return data
