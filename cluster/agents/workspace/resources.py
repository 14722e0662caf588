"""Tells whether the machine has enough disk space and memory left to start an attempt."""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

DISK_BYTES_MIN = 512 << 20
MEMORY_BYTES_MIN = 256 << 20
MEMORY_INFO = Path("/proc/meminfo")


def shortage(folders: Iterable[Path]) -> str | None:
    """What is short, on the disks of these folders or in memory, and what to do about it. Memory only on Linux."""
    for folder in folders:
        free = shutil.disk_usage(next(each for each in (folder, *folder.parents) if each.exists())).free
        if free < DISK_BYTES_MIN:
            return f"only {free >> 20} MiB are free on the disk of {folder}; free at least {DISK_BYTES_MIN >> 20} MiB"
    with suppress(OSError):
        found = re.search(r"MemAvailable:\s*(\d+) kB", MEMORY_INFO.read_text())
        if found and (available := int(found[1]) << 10) < MEMORY_BYTES_MIN:
            return f"only {available >> 20} MiB of memory are available; close other programs, or run fewer agents"
    return None
