"""Tells whether the machine has enough disk space and memory left to start an attempt."""

from __future__ import annotations

import shutil
from collections.abc import Iterable
from pathlib import Path

from cluster.runtime import system

DISK_BYTES_MIN = 512 << 20
MEMORY_BYTES_MIN = 256 << 20


def shortage(folders: Iterable[Path]) -> str | None:
    """What is short, on the disks of these folders or in memory, and what to do about it."""
    for folder in folders:
        free = shutil.disk_usage(next(each for each in (folder, *folder.parents) if each.exists())).free
        if free < DISK_BYTES_MIN:
            advice = f"free at least {DISK_BYTES_MIN >> 20} MiB, for example with `swoosh clean`"
            return f"only {free >> 20} MiB are free on the disk of {folder}; {advice}"
    if (available := system.available_memory()) < MEMORY_BYTES_MIN:
        return f"only {available >> 20} MiB of memory are available; close other programs, or run fewer agents"
    return None
