"""Another user than root, for tests of who may use a file. The tests may run as root or as an ordinary user."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

NOBODY = 65_534


def give_all(directory: Path, user: int) -> None:
    """Make a user and its group the owner of a directory and everything in it."""
    for path in (directory, *directory.rglob("*")):
        os.chown(path, user, user, follow_symlinks=False)


@contextmanager
def as_ordinary_user() -> Iterator[None]:
    """Root becomes nobody for a while; another user stays who it is."""
    if os.geteuid() != 0:
        yield
        return
    os.setegid(NOBODY)
    os.seteuid(NOBODY)
    try:
        yield
    finally:
        os.seteuid(0)
        os.setegid(0)


@contextmanager
def public_directory() -> Iterator[Path]:
    """A temporary directory that every user may enter, unlike pytest's."""
    with TemporaryDirectory() as name:
        Path(name).chmod(0o755)
        yield Path(name)


@contextmanager
def closed_to_users(path: Path) -> Iterator[None]:
    """Keep an ordinary user from a file or directory for a while: it belongs to root, or has no permissions."""
    before = path.stat()
    if os.geteuid() == 0:
        os.chown(path, 0, 0)
        path.chmod(0o700)
    else:
        path.chmod(0)
    try:
        yield
    finally:
        os.chown(path, before.st_uid, before.st_gid)
        path.chmod(before.st_mode)
