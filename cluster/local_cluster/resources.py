"""Tells whether the machine has enough disk space left to start a node or an attempt."""

import shutil
from collections.abc import Iterable
from pathlib import Path

from humanize import naturalsize

from cluster.runtime.paths import exists

FREE_DISK_BYTES_MIN = 512 << 20


def describe_disk_shortage(folders: Iterable[Path]) -> str | None:
    """Return a message with advice if the disk of one of these folders is nearly full, and otherwise None."""
    for folder in folders:
        free = shutil.disk_usage(next(each for each in (folder, *folder.parents) if exists(each))).free
        if free < FREE_DISK_BYTES_MIN:
            advice = f"free at least {naturalsize(FREE_DISK_BYTES_MIN, binary=True)}, for example with `swoosh clean`"
            return f"only {naturalsize(free, binary=True)} are free on the disk of {folder}; {advice}"
    return None
