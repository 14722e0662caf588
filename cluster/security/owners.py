"""Manages the ownership of a node's files.

Operators often run commands as root, while the node runs as a user of its own.

A file that root creates for a node gets the node's user as its owner. If the process still may not open a file, the
message names the file's owner and the command that changes it.
"""

import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from grp import getgrgid
from pathlib import Path
from pwd import getpwuid
from shlex import quote

from cluster.runtime.paths import exists


def copy_ownership(path: Path, like: os.stat_result) -> None:
    """Give the file at ``path`` the owner and group in ``like``, as far as this process may.

    Only root can change the owner.
    """
    with suppress(OSError):
        os.chown(path, like.st_uid if os.geteuid() == 0 else -1, like.st_gid, follow_symlinks=False)


def chown_to_directory_owner(paths: Iterable[Path], directory: Path) -> None:
    """Make the owner of ``directory`` the owner of the files at and below `paths`.

    Only files that root owns are changed, and only if this process runs as root.
    """
    if os.geteuid() != 0 or not exists(directory):
        return
    like = directory.stat()
    for top in paths:
        with suppress(OSError):  # a file has gone, or its file system is damaged
            for path in _walk_tree(top):
                if path.lstat().st_uid == 0:
                    copy_ownership(path, like)


def explain_permission_error(path: Path, home: Path) -> str:
    """Explain why this process may not use `path`, and what to do about it.

    `path` is a file or directory inside the node's directory `home`.
    """
    barred = (each for each in reversed(path.parents) if not _has_access(each, os.X_OK))
    closed = next(barred, None) or next(
        (each for each in _walk_tree(path) if not _has_access(each, os.R_OK | os.W_OK)), path
    )
    me = os.geteuid()
    owner = closed.lstat().st_uid
    user = _get_user_name(me)
    reason = f"{closed} belongs to {_get_user_name(owner)}, and {_get_user_name(me)} may not use it"
    if closed in home.parents:
        return f"{reason}: let {user} enter it, or move {home} elsewhere"
    if owner == me:
        return f"{reason}: chmod -R u+rwX {quote(str(home))}"
    if (host := home.stat().st_uid) not in (0, me):
        return f"{reason}: run this as {_get_user_name(host)}, to whom {home} belongs"
    return f"{reason}: as root, run chown -R {user}:{_get_group_name(os.getegid())} {quote(str(home))}"


def _walk_tree(path: Path) -> Iterator[Path]:
    yield path
    yield from path.rglob("*")


def _has_access(path: Path, mode: int) -> bool:
    """Return whether this process has the given access to an existing file."""
    return os.access(path, mode, effective_ids=os.access in os.supports_effective_ids)


def _get_user_name(uid: int) -> str:
    try:
        return getpwuid(uid).pw_name
    except KeyError:
        return str(uid)


def _get_group_name(gid: int) -> str:
    try:
        return getgrgid(gid).gr_name
    except KeyError:
        return str(gid)
