"""Disks that lack something: room for more, a way to sync directories, or what was not synced before a power cut."""

import errno
import os
import resource
import stat
from collections.abc import Iterator
from contextlib import contextmanager

import pytest


@contextmanager
def full_disk(bytes_left: int = 100) -> Iterator[None]:
    """No file may become longer than this, as if the disk were full."""
    soft, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (bytes_left, hard))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, (soft, hard))


def sync_no_directories(monkeypatch: pytest.MonkeyPatch) -> None:
    """Do as some network file systems."""
    sync = os.fsync

    def refuse(descriptor: int) -> None:
        if stat.S_ISDIR(os.fstat(descriptor).st_mode):
            raise OSError(errno.EINVAL, "Invalid argument")
        sync(descriptor)

    monkeypatch.setattr(os, "fsync", refuse)


def synced(monkeypatch: pytest.MonkeyPatch) -> set[int]:
    """The inodes of all that is synced from now on."""
    found = set[int]()
    sync = os.fsync

    def fsync(descriptor: int) -> None:
        sync(descriptor)
        found.add(os.fstat(descriptor).st_ino)

    monkeypatch.setattr(os, "fsync", fsync)
    return found
