"""Measures how much disk space and memory a node uses."""

import os
from contextlib import suppress
from pathlib import Path


def size_of(path: Path) -> int:
    """Return the bytes of a file, or of all files below a directory. Hard links, as in snapshots, count once."""
    sizes = {}
    below = (Path(folder, name) for folder, _, names in os.walk(path) for name in names)
    for each in below if path.is_dir() else [path]:
        with suppress(FileNotFoundError):  # a node deletes files and folders meanwhile
            found = each.stat()
            sizes[found.st_ino] = found.st_size if each.is_file() else 0
    return sum(sizes.values())


def resident_bytes(pid: int) -> int:
    """Return the resident memory of a process."""
    return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")
